package server

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/httpapi"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/proxied"
	"github.com/gantrymq/gantry/internal/base/rawio"
)

// httpIdleTimeout is longer than clients keep idle connections, so that no send meets a closing one.
const httpIdleTimeout = 2 * time.Minute

// gateway returns the gateway behind the HTTP edge, or nil.
func (p *Process) gateway() *gateway.Gateway {
	switch s := p.Servers(); {
	case s.Proxy != nil:
		return s.Proxy.Gateway()
	case s.Broker != nil:
		return s.Broker.Gateway()
	}
	return nil
}

// checkMessages checks, once the servers run, that the HTTP edge can work if it is asked for.
func (p *Process) checkMessages() error {
	switch o := &p.opts; {
	case !o.HTTP.Messages:
	case p.http == nil || p.gateway() == nil:
		return errors.New("--http-messages needs --http and the gRPC server: leave out --grpc-listen off and grpcServerPort=-1")
	case !p.http.loopback && !p.http.users(o).Any():
		o.Logger.Warn("the HTTP port has no users: whoever reaches it can send and receive messages, and create topics and groups", "addr", p.http.addr)
	}
	return nil
}

// routeMessages adds the HTTP edge, or else a response that says how to get it.
func (h *httpServer) routeMessages(p *Process, mux *http.ServeMux) {
	o := &p.opts
	if !o.HTTP.Messages {
		httpapi.Mount(mux, h.secured(o.Connections, http.HandlerFunc(httpapi.ServeOff)))
		return
	}
	users := h.users(o)
	own, _, _ := net.SplitHostPort(o.HTTP.Listen) // the port listens on it
	mux.Handle("GET /openapi.yaml", h.secured(o.Connections, http.HandlerFunc(httpapi.ServeOpenAPI)))
	httpapi.Mount(mux, httpapi.New(httpapi.Options{
		Gateway: p.gatewayOnceReady, Manage: p.manage, Memory: o.Memory,
		AdmitsHost: func(host string) bool { return !h.loopback || users.AdmitsHost(host, own) },
		Identify:   func(r *http.Request, from netip.Addr) (access.Caller, error) { return h.identify(o, r, from) },
	}))
}

// identify returns the sender of a request to the HTTP edge. Under access control it knows the users and the
// whitelisted addresses of the other edges. Otherwise the port's own user guards it, if there is one.
func (h *httpServer) identify(o *Options, r *http.Request, from netip.Addr) (access.Caller, error) {
	if lack := h.lackOfTLS(o.Connections, r); lack != "" {
		return access.Caller{}, fmt.Errorf("%w: %s", access.ErrDenied, lack)
	}
	name, password, given := r.BasicAuth()
	switch {
	case o.Access == nil && o.HTTP.User != "" && !h.users(o).IsOwn(name, password):
		const why = "the name or the password is not that of consoleUser and consolePassword"
		h.noteRefusal(r, why)
		return access.Caller{}, fmt.Errorf("%w: %s", access.ErrUnauthenticated, why)
	case h.lackOfUsers(o, r) != "":
		return access.Caller{}, fmt.Errorf("%w: %s", access.ErrDenied, proxied.NeedsUsers)
	case given:
		return o.Access.Login(name, password, from)
	}
	return o.Access.AuthenticateCall("", "", from)
}

// A limitedListener accepts connections whose socket buffers fit the budget.
type limitedListener struct {
	net.Listener
	memory *base.Budget
}

func (l limitedListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	l.memory.LimitSocket(nc)
	if tcp, ok := nc.(*net.TCPConn); ok {
		return rawConn{rawio.Wrap(tcp), tcp}, nil
	}
	return nc, err
}

// A rawConn reads and writes past the scheduler, as the connections of the other edges do.
type rawConn struct {
	net.Conn
	tcp *net.TCPConn
}

// CloseWrite lets a client read the rejection of a body that it is still sending.
func (c rawConn) CloseWrite() error { return c.tcp.CloseWrite() }
