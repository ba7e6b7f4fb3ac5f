package grpcapi

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/proxied"
	"github.com/gantrymq/gantry/remoting"
)

// Options are what a Server is made of. It takes its limits, its memory and its logger from the gateway.
type Options struct {
	// NameServers, if set, returns the addresses to which remoting clients are referred.
	NameServers func() []string

	Access *access.Control // nil: every call is allowed
	// Proxy says whether the connections of Serve begin with a PROXY preamble.
	Proxy remoting.ProxyMode
	// TrustedProxies are those that may name a client's address, in a preamble or a header.
	TrustedProxies proxied.Networks
	// IsPrivate, if set, reports whether the server has no users and is meant only for its own machine.
	// It then rejects the calls that a proxy has forwarded.
	IsPrivate func() bool
}

// A Server answers gRPC clients. Its methods may be called concurrently.
type Server struct {
	opts      Options
	gateway   *gateway.Gateway
	shared    gateway.Options
	log       *slog.Logger
	transport *grpctransport.Server
	wrongPort base.RefusalLog

	listenersMu sync.Mutex
	listeners   []net.Listener

	calls   atomic.Int64    // calls and runs that have no response yet
	drained <-chan struct{} // nil before Drain
}

// New returns a server without a listener. It is a gateway.Edge, which the caller has to pass to the gateway's Shutdown.
func New(gw *gateway.Gateway, opts Options) *Server {
	s := &Server{opts: opts, gateway: gw, shared: gw.Options()}
	s.log = s.shared.Logger
	s.transport = grpctransport.NewServer(grpctransport.Options{
		Methods: s.methods(), Refuse: s.refuseCall, Stranger: s.serveStranger, Memory: s.shared.Memory, Logger: s.log,
	})
	return s
}

// Drain implements gateway.Edge.
func (s *Server) Drain() {
	s.closeListeners()
	s.drained = s.transport.Drain()
}

// flushTime is how long AwaitRequests lets clients read the last answers.
const flushTime = 250 * time.Millisecond

// AwaitRequests implements gateway.Edge.
func (s *Server) AwaitRequests(ctx context.Context) {
	// Peers close their connections after the last response, but some have stopped responding.
	for busy := true; busy; {
		busy = s.calls.Load() > 0
		select {
		case <-time.After(flushTime):
		case <-s.drained:
			busy = false
		case <-ctx.Done():
			busy = false
		}
	}
}

// Close implements gateway.Edge.
func (s *Server) Close() { s.transport.Close() }
