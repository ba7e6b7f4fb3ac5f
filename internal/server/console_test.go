package server

import (
	"crypto/tls"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/namesrv"
)

func TestConsoleBeyondLoopback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tc := range []struct {
			user                string
			tlsRequired         bool
			root, page, metrics int
		}{{"", false, 200, 404, 200}, {"op", false, 401, 401, 200}, {"op", true, 403, 403, 403}} {
			p := newProcess(t, Options{
				Network:     memnet.New().Host(),
				NameServer:  &namesrv.Options{Listen: "127.0.0.1:0"},
				HTTP:        HTTPOptions{Listen: "127.0.0.1:0", User: tc.user, Password: tc.user},
				Connections: Connections{TLS: new(tls.Config), TLSRequired: tc.tlsRequired},
			})
			err := p.Start(t.Context())
			if err == nil {
				p.http.loopback, p.opts.HTTP.Console = false, true
				err = p.startConsole()
			}
			if err != nil {
				t.Fatal(err)
			}
			for path, want := range map[string]int{"/": tc.root, "/topics": tc.page, "/metrics": tc.metrics, "/readyz": 200} {
				w := httptest.NewRecorder()
				p.http.server.Handler.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
				if w.Code != want {
					t.Errorf("%+v: %s: %d", tc, path, w.Code)
				}
			}
		}
	})
}
