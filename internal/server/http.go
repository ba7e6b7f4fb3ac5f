package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/admin/console"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/fdlimit"
	"github.com/gantrymq/gantry/remoting"
)

// httpServer serves the console, metrics, health checks and the HTTP edge.
type httpServer struct {
	addr, url string
	loopback  bool
	console   atomic.Pointer[console.Console] // nil while the servers start, and on a port without one
	server    *http.Server
	failed    chan error    // receives the error of a failed listener
	done      chan struct{} // closed when Serve has returned
	log       *slog.Logger
	refusals  base.RefusalLog
}

// Bounds of the HTTP port. A profile takes 30 s unless another time is asked for.
const (
	httpReadTimeout  = 10 * time.Second
	httpWriteTimeout = 2 * time.Minute
	httpMaxHeader    = 16 << 10
	httpCloseTimeout = time.Second
	// httpConnCost is the memory of a connection whose request waits for messages.
	httpConnCost = 48 << 10
)

// An HTTPPort says where the HTTP port listens.
type HTTPPort struct {
	Addr, URL  string
	HasConsole bool
}

// HTTP describes the HTTP port. ok is false if the process has none.
func (p *Process) HTTP() (port HTTPPort, ok bool) {
	if p.http == nil {
		return HTTPPort{}, false
	}
	return HTTPPort{p.http.addr, p.http.url, p.http.console.Load() != nil}, true
}

func startHTTP(p *Process) (*httpServer, error) {
	o := &p.opts
	l, err := o.Network.Listen(o.HTTP.Listen)
	if err != nil {
		return nil, err
	}
	fdlimit.Favour(l, nil) // a probe that is rejected would have the process restarted
	fdlimit.Charge(l, o.Memory.Quota(), httpConnCost, o.Connections.TLS != nil)
	h := &httpServer{
		addr: l.Addr().String(), loopback: l.Addr().(*net.TCPAddr).IP.IsLoopback(),
		failed: make(chan error, 1), done: make(chan struct{}), log: o.Logger,
	}
	h.server = &http.Server{Handler: withClientAddress(o.Connections.TrustedProxies, p.closingWhileStopping(h.routes(p))), ReadTimeout: httpReadTimeout, WriteTimeout: httpWriteTimeout, MaxHeaderBytes: httpMaxHeader}
	keepExtrasBrief(h.server, l)
	if o.HTTP.Messages {
		h.server.IdleTimeout, l = httpIdleTimeout, limitedListener{l, o.Memory}
	}
	// Health probes have no certificate and often no TLS, so the port accepts their
	// connections, and secured rejects every other request on them.
	l = certs.Listener(l, certs.WithOptionalClients(o.Connections.TLS), false, o.Logger)
	if h.url = "http://" + h.addr; o.Connections.TLSRequired {
		h.url = "https://" + h.addr
	}
	go func() {
		defer close(h.done)
		if err := h.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			h.failed <- err
		}
	}()
	return h, nil
}

// routes lists what the port serves. Under access control, metrics need the right to
// read a broker's statistics, and profiles the right to change its settings.
func (h *httpServer) routes(p *Process) http.Handler {
	o := &p.opts
	users := h.users(o)
	require := func(code int32, next http.Handler) http.Handler {
		if users.Login == nil {
			return h.unlessForwarded(o, h.underOwnName(o, next))
		}
		return users.Require(code, next)
	}
	withoutConsole := http.NewServeMux()
	withoutConsole.Handle("GET /{$}", require(remoting.ReqGetBrokerRuntimeInfo, h.index(o)))
	pages := http.NewServeMux()
	if users.Any() {
		pages.Handle("/", h.pages(withoutConsole))
	} else {
		pages.Handle("/", h.unlessForwarded(o, h.pages(withoutConsole)))
	}
	pages.Handle("GET /metrics", require(remoting.ReqGetBrokerRuntimeInfo, p.metrics))
	for name, profile := range o.HTTP.Profiles {
		pages.Handle("GET /debug/pprof/"+name, require(remoting.ReqUpdateBrokerConfig, profile))
	}
	mux := http.NewServeMux()
	mux.Handle("/", h.secured(o.Connections, pages))
	h.routeMessages(p, mux)
	probe := func(check func() error) http.HandlerFunc {
		if o.Access != nil || o.Connections.Mutual() {
			check = withoutReason(check)
		}
		return answer(check)
	}
	mux.Handle("GET /livez", probe(p.alive))
	mux.Handle("GET /healthz", probe(p.healthy))
	// It is a parameter and not a path, so that a server which does not know it still responds to the probe.
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		check := p.readyForAll
		if r.URL.Query().Get("for") == "consumers" {
			check = p.readyForConsumers
		}
		probe(check)(w, r)
	})
	return mux
}

// underOwnName guards a page that needs no login. A loopback port rejects a request for it under a foreign
// host name, as the console does: a web site that points its own name at 127.0.0.1 could otherwise read it.
func (h *httpServer) underOwnName(o *Options, next http.Handler) http.HandlerFunc {
	own, _, _ := net.SplitHostPort(o.HTTP.Listen) // the port listens on it
	return func(w http.ResponseWriter, r *http.Request) {
		if h.loopback && !console.IsLocalHost(r.Host, own) {
			h.noteRefusal(r, "the Host header names another machine")
			http.Error(w, "This page needs no login, so it responds only as localhost or 127.0.0.1. To use another name, switch on access control.", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	}
}

// secured rejects a request whose connection lacks the TLS or the client certificate
// that c requires. The handshake has verified a certificate that is there.
func (h *httpServer) secured(c Connections, next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if lack := h.lackOfTLS(c, r); lack != "" {
			http.Error(w, lack, http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	}
}

// lackOfTLS logs and returns what the connection of a request lacks, or "".
func (h *httpServer) lackOfTLS(c Connections, r *http.Request) string {
	switch {
	case c.TLSRequired && r.TLS == nil:
		h.noteRefusal(r, certs.ErrPlain.Error())
		return "This port requires TLS: use https:// with this address."
	case c.Mutual() && (r.TLS == nil || len(r.TLS.PeerCertificates) == 0):
		h.noteRefusal(r, "no client certificate, which is required")
		return "This port requires a client certificate."
	}
	return ""
}

// noteRefusal logs why a visitor of the port is not let in.
func (h *httpServer) noteRefusal(r *http.Request, why string) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // Requests without a host share one key.
	h.refusals.Note(h.log, slog.LevelInfo, host+why, "HTTP request rejected", "remote", r.RemoteAddr, "err", why)
}

// withoutReason hides why a check fails. Supervisors ask without a user.
func withoutReason(check func() error) func() error {
	return func() error {
		if check() != nil {
			return errors.New("unavailable")
		}
		return nil
	}
}

// stopAccepting closes the listener, and gives the running requests a moment to end. After a linger it comes
// before the other servers stop: a client tries its next address when a connection fails, but not after an error.
func (h *httpServer) stopAccepting() {
	ctx, cancel := context.WithTimeout(context.Background(), httpCloseTimeout/4)
	defer cancel()
	_ = h.server.Shutdown(ctx) // a receive may wait longer, and ends with the gateway
}

// close ends the port. Requests that outlast httpCloseTimeout are cut off.
func (h *httpServer) close() {
	ctx, cancel := context.WithTimeout(context.Background(), httpCloseTimeout)
	defer cancel()
	if h.server.Shutdown(ctx) != nil {
		h.server.Close()
	}
	<-h.done
	if c := h.console.Load(); c != nil {
		c.Close()
	}
}

// answer returns a handler that answers "ok", or 503 with the error of check.
func answer(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	}
}
