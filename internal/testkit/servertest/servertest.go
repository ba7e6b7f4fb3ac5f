// Package servertest starts servers that stop with the test. It does not import package broker,
// so that the broker's own tests can use it. Package admintest has brokers and whole clusters.
package servertest

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/namesrv"
)

// stopLimit only ends a shutdown that hangs.
const stopLimit = 20 * time.Second

// A Server is a name server, a broker or a whole process.
type Server interface {
	Shutdown(context.Context) error
}

// Start starts a server by its function, such as broker.Start. The test may stop it early.
func Start[S Server, O any](tb testing.TB, start func(context.Context, O) (S, error), o O) S {
	tb.Helper()
	s, err := start(tb.Context(), o)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { Stop(tb, s) })
	return s
}

// Stop shuts a server down, and fails the test if that fails.
func Stop(tb testing.TB, s Server) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), stopLimit)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		tb.Errorf("stop %T: %v", s, err)
	}
}

// NameServer starts a name server that has no files.
func NameServer(tb testing.TB, network vnet.Network, listen string) *namesrv.Server {
	tb.Helper()
	return Start(tb, namesrv.Start, namesrv.Options{Listen: listen, Network: network})
}

// Controller starts a single controller with files in memory, and returns its address.
func Controller(tb testing.TB, network vnet.Network) (addr string) {
	tb.Helper()
	c, err := controller.Start(tb.Context(), controller.Options{Dir: "/c", Listen: "127.0.0.1:0", FS: memfs.New(), Network: network})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { c.Close() })
	return c.Addr().String()
}

// Set gives a server's options these settings, each "name=value".
func Set(tb testing.TB, options interface {
	Set(name, value string) error
}, settings ...string) {
	tb.Helper()
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		if err := options.Set(name, value); err != nil {
			tb.Fatal(err)
		}
	}
}
