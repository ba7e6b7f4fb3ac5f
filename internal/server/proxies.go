package server

import (
	"errors"
	"net/http"
	"net/netip"

	"github.com/gantrymq/gantry/internal/base/proxied"
	"github.com/gantrymq/gantry/remoting"
)

// checkProxies rejects options with which any client could claim an address that access control
// allows. Ignoring the preambles would be no safer: all clients would have the load balancer's address.
func (o *Options) checkProxies() error {
	if c := o.Connections; o.Access != nil && c.Proxy != remoting.ProxyOff && len(c.TrustedProxies) == 0 {
		return errors.New("with access control, --proxy-protocol needs --proxy-from: name the networks of the load balancers")
	}
	return nil
}

// withClientAddress gives the requests of trusted proxies the address of their client.
func withClientAddress(trusted proxied.Networks, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		peer, _ := netip.ParseAddrPort(r.RemoteAddr) // no network has the zero value
		from, err := trusted.Client(peer, r.Header.Values)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if from != peer {
			r = r.Clone(r.Context())
			r.RemoteAddr = from.String()
		}
		next.ServeHTTP(w, r)
	})
}
