package grpcapi

import (
	"bytes"
	"context"
	"net"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/remoting"
)

// A remoting client has the address of "gantry proxy" as that of its name server.
func TestRemotingClientIsToldWhereToGo(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		r.server.opts.NameServers = func() []string { return []string{"a:9876", "b:9876"} }
		client := remoting.NewClient(remoting.ClientOptions{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return r.listener.DialContext(ctx) }})
		defer client.Close()
		for range 2 {
			resp, err := client.Invoke(t.Context(), "proxy:8081", nameservers.RouteRequest("T"))
			if err != nil || resp.Code != remoting.CodeRequestCodeNotSupported || !strings.HasSuffix(resp.Remark, "namesrvAddr: a:9876;b:9876") {
				t.Errorf("got %v, %v", resp, err)
			}
		}
		c.send("m")
	})
}

func FuzzRefuseRemoting(f *testing.F) {
	f.Add(must(remoting.AppendFrame(nil, nameservers.RouteRequest("T"))))
	f.Add([]byte{0, 0xff, 0xff, 0xff})
	f.Add([]byte{0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, data []byte) {
		var out bytes.Buffer
		refuseRemoting(bytes.NewReader(data), &out, "advice")
		for rest := out.Bytes(); len(rest) > 0; {
			resp, n, err := remoting.DecodeFrame(rest)
			if err != nil || !resp.IsResponse() || resp.Remark != "advice" {
				t.Fatalf("wrote %v, %v", resp, err)
			}
			rest = rest[n:]
		}
	})
}
