package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"html"
	"net"
	"net/http"
	"net/http/pprof"
	"sync/atomic"
	"time"

	web "github.com/gantrymq/gantry/internal/admin/console"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/remoting"
)

// httpServer serves the console, metrics and health checks.
type httpServer struct {
	addr, url string
	loopback  bool
	console   atomic.Pointer[web.Console] // nil while the servers start, and on a port without one
	server    *http.Server
	failed    chan error    // receives the error of a failed listener
	done      chan struct{} // closed when Serve has returned
}

// Bounds of the HTTP port. A profile takes 30 s unless another time is asked for.
const (
	httpReadTimeout  = 10 * time.Second
	httpWriteTimeout = 2 * time.Minute
	httpMaxHeader    = 16 << 10
	httpCloseTimeout = time.Second
)

func startHTTP(s *servers, o *serverOptions) (*httpServer, error) {
	l, err := net.Listen("tcp", o.http)
	if err != nil {
		return nil, err
	}
	h := &httpServer{
		addr: l.Addr().String(), loopback: l.Addr().(*net.TCPAddr).IP.IsLoopback(),
		failed: make(chan error, 1), done: make(chan struct{}),
	}
	h.server = &http.Server{Handler: h.routes(s, o), ReadTimeout: httpReadTimeout, WriteTimeout: httpWriteTimeout, MaxHeaderBytes: httpMaxHeader}
	// Monitoring may stay plain under --tls-required, but not under mutual TLS.
	mutual := o.conns.tls != nil && o.conns.tls.ClientAuth != tls.NoClientCert
	l = certs.Listener(l, o.conns.tls, mutual)
	if h.url = "http://" + h.addr; mutual || o.conns.tlsRequired && o.httpUsers().Any() {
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
// read a broker's figures, and profiles the right to change its settings.
func (h *httpServer) routes(s *servers, o *serverOptions) http.Handler {
	users := o.httpUsers()
	withoutConsole := http.NewServeMux()
	withoutConsole.Handle("GET /{$}", users.Require(remoting.ReqGetBrokerRuntimeInfo, index(o.pprof)))
	mux := http.NewServeMux()
	mux.Handle("/", h.pages(o, withoutConsole))
	mux.Handle("GET /metrics", users.Require(remoting.ReqGetBrokerRuntimeInfo, s.metrics()))
	for pattern, check := range map[string]func() error{"GET /healthz": s.healthy, "GET /readyz": s.ready} {
		if o.access != nil {
			check = withoutReason(check)
		}
		mux.Handle(pattern, answer(check))
	}
	if o.pprof {
		for name, profile := range map[string]http.HandlerFunc{"": pprof.Index, "profile": pprof.Profile, "trace": pprof.Trace} {
			mux.Handle("GET /debug/pprof/"+name, users.Require(remoting.ReqUpdateBrokerConfig, profile))
		}
	}
	return mux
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

// close ends the port. Requests that outlast httpCloseTimeout are cut off.
func (h *httpServer) close() {
	ctx, cancel := context.WithTimeout(context.Background(), httpCloseTimeout)
	defer cancel()
	if h.server.Shutdown(ctx) != nil {
		h.server.Close() //nolint:errcheck // nothing is left to be lost
	}
	<-h.done
	if c := h.console.Load(); c != nil {
		c.Close()
	}
}

var indexPage = `<!doctype html>
<html lang="en">
<title>Gantry</title>
<h1>Gantry ` + html.EscapeString(version()) + `</h1>
<p>This port is for monitoring. RocketMQ clients connect to the name server.
<p>The console appears on the port of --http once the server is ready. That port must be on a loopback address, or
have users: those of access control, or consoleUser with consolePassword.
<ul>
<li><a href="metrics">/metrics</a>: figures for Prometheus
<li><a href="healthz">/healthz</a>: 200 unless the broker has failed
<li><a href="readyz">/readyz</a>: 200 while clients are served
`

// index answers with a page that lists what the port serves.
func index(profiles bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, indexPage)
		if profiles {
			fmt.Fprintln(w, `<li><a href="debug/pprof/">/debug/pprof/</a>: profiles`)
		}
		fmt.Fprintln(w, "</ul>")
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

// healthy returns the broker's failure, if any. A process that is starting or
// stopping is healthy, so that a supervisor does not interrupt a long recovery.
func (s *servers) healthy() error {
	if b := s.broker.Load(); b != nil {
		return b.Healthy()
	}
	return nil
}

// ready returns an error unless all servers run and are healthy.
func (s *servers) ready() error {
	if p := phase(s.phase.Load()); p != ready {
		return errors.New(p.String())
	}
	return s.healthy()
}
