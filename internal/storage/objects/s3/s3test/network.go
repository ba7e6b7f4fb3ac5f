package s3test

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"testing"

	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// Serve returns a network in memory in which every host name leads to the handler, with plain HTTP.
// So a test can use a vendor's endpoint, and no request leaves the process.
func Serve(t testing.TB, handler http.Handler) vnet.Network {
	host := memnet.New().Host()
	l, err := host.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return oneServer{host, l.Addr().String()}
}

type oneServer struct {
	vnet.Network
	addr string
}

func (n oneServer) Dial(ctx context.Context, kind, _ string) (net.Conn, error) {
	return n.Network.Dial(ctx, kind, n.addr)
}

// Setenv gives the test the credentials of a Server.
func Setenv(t testing.TB) {
	t.Setenv("AWS_ACCESS_KEY_ID", AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", SecretKey)
	t.Setenv("AWS_SESSION_TOKEN", "")
}

// URL returns the location of the prefix p at the dialect's endpoint.
func (d Dialect) URL() string { return "s3://" + Bucket + "/p?endpoint=http://" + d.Endpoint }
