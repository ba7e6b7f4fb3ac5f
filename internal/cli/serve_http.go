package cli

import (
	"context"
	"errors"
	"fmt"
	"html"
	"net"
	"net/http"
	"net/http/pprof"
	"time"
)

// httpServer serves metrics and health checks.
type httpServer struct {
	addr   string
	server *http.Server
	failed chan error    // receives the error of a failed listener
	done   chan struct{} // closed when Serve has returned
}

// Bounds of the HTTP port. A profile takes 30 s unless another time is asked for.
const (
	httpReadTimeout  = 10 * time.Second
	httpWriteTimeout = 2 * time.Minute
	httpMaxHeader    = 16 << 10
	httpCloseTimeout = time.Second
)

func startHTTP(addr string, s *servers, profiles bool) (*httpServer, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", index(profiles))
	mux.Handle("GET /metrics", s.metrics())
	mux.HandleFunc("GET /healthz", answer(s.healthy))
	mux.HandleFunc("GET /readyz", answer(s.ready))
	if profiles {
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	}
	h := &httpServer{
		addr: l.Addr().String(),
		server: &http.Server{
			Handler: mux, ReadTimeout: httpReadTimeout, WriteTimeout: httpWriteTimeout, MaxHeaderBytes: httpMaxHeader,
		},
		failed: make(chan error, 1),
		done:   make(chan struct{}),
	}
	go func() {
		defer close(h.done)
		if err := h.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			h.failed <- err
		}
	}()
	return h, nil
}

// close ends the port. Requests that outlast httpCloseTimeout are cut off.
func (h *httpServer) close() {
	ctx, cancel := context.WithTimeout(context.Background(), httpCloseTimeout)
	defer cancel()
	if h.server.Shutdown(ctx) != nil {
		h.server.Close() //nolint:errcheck // nothing is left to be lost
	}
	<-h.done
}

var indexPage = `<!doctype html>
<html lang="en">
<title>Gantry</title>
<h1>Gantry ` + html.EscapeString(version()) + `</h1>
<p>This port is for monitoring. RocketMQ clients connect to the name server.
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
