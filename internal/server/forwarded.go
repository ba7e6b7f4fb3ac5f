package server

import (
	"net/http"

	"github.com/gantrymq/gantry/internal/base/proxied"
)

// lackOfUsers logs and returns why a request that needs no login is rejected, or "". A loopback port without
// users is open only to this machine, and a reverse proxy would open it to all who reach the proxy.
func (h *httpServer) lackOfUsers(o *Options, r *http.Request) string {
	if !h.loopback || o.NoAuth || o.Access != nil || o.Connections.Mutual() || !isForwarded(r) {
		return ""
	}
	if name, password, _ := r.BasicAuth(); h.users(o).IsOwn(name, password) {
		return ""
	}
	h.noteRefusal(r, proxied.NeedsUsers)
	return proxied.NeedsUsers
}

func isForwarded(r *http.Request) bool {
	for name := range r.Header {
		if proxied.IsHeader(name) {
			return true
		}
	}
	return false
}

// unlessForwarded guards pages that need no login.
func (h *httpServer) unlessForwarded(o *Options, next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if lack := h.lackOfUsers(o, r); lack != "" {
			http.Error(w, lack, http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	}
}
