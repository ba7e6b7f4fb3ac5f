package remoting

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestHandOver(t *testing.T) {
	const preamble = "PROXY TCP4 192.0.2.1 192.0.2.2 1234 10911\r\n"
	for name, c := range map[string]struct {
		opts   ServerOptions
		before string
		served bool
	}{
		"plain":            {served: true},
		"PROXY optional":   {opts: ServerOptions{Proxy: ProxyOptional}, served: true},
		"after a preamble": {opts: ServerOptions{Proxy: ProxyRequired}, before: preamble, served: true},
		"no preamble":      {opts: ServerOptions{Proxy: ProxyRequired}},
		"no TLS":           {opts: ServerOptions{Options: Options{TLS: testTLS(t)}, TLSRequired: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.opts.GRPC = func(nc net.Conn) {
				if from := nc.RemoteAddr().String(); c.before != "" && from != "192.0.2.1:1234" {
					t.Errorf("%s: from %s", name, from)
				}
				time.Sleep(time.Hour) // longer than every timeout
				io.CopyN(nc, nc, int64(len(h2Preface)))
			}
			s := newTestServer(t, c.opts)
			defer s.Close()
			if got := string(converse(s, c.before+h2Preface)); (got == h2Preface) != c.served {
				t.Errorf("%s: answer %q", name, got)
			}
		})
	}
}
