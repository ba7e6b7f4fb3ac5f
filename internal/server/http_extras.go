package server

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/gantrymq/gantry/internal/base/fdlimit"
)

type extraKey struct{}

// keepExtrasBrief keeps the few connections that a full process still accepts free for probes and scrapes. Each
// serves one request. If that is a receive, which could wait, the connection is closed as if it had not fitted.
func keepExtrasBrief(s *http.Server, l net.Listener) {
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if fdlimit.IsExtra(l, c.RemoteAddr()) {
			return context.WithValue(ctx, extraKey{}, true)
		}
		return ctx
	}
	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(extraKey{}) != nil {
			if r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/receive") {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}
