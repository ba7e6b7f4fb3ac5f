package server

import (
	"context"
	"fmt"

	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/remoting"
)

// RelayOptions configure the port at which remoting clients reach all brokers.
type RelayOptions struct {
	Listen string
	Host   string // in routes; "": the address that a client has reached
	Port   int    // in routes; 0: that of Listen
	// LendsRights is for remotingListenPort of the image's mqproxy; see proxy.RelayOptions.
	LendsRights bool
}

// startRelay opens that port for the broker or the proxy of this process.
func (p *Process) startRelay(_ context.Context, s *Servers) (err error) {
	o, c := &p.opts, p.opts.Connections
	if o.Relay == nil {
		return nil
	}
	relay := proxy.RelayOptions{Listen: o.Relay.Listen, Host: o.Relay.Host, Port: o.Relay.Port, LendsRights: o.Relay.LendsRights, Server: remoting.ServerOptions{
		Options:     remoting.Options{Logger: o.Logger, Memory: o.Memory, TLS: c.TLS, Admit: o.Access.Admit(nil)},
		TLSRequired: c.TLSRequired, Proxy: c.Proxy, TrustedProxies: c.TrustedProxies,
	}}
	if s.Broker != nil {
		s.Relay, err = s.Broker.StartRelay(relay)
	} else {
		relay.Server.GRPC, relay.Server.Malformed = s.Proxy.ServeConn, s.Proxy.Metrics.Malformed
		relay.Cluster, relay.Refused = o.Proxy.Cluster, s.Proxy.Refused
		s.Relay, err = proxy.StartRelay(relay)
	}
	if err != nil {
		return fmt.Errorf("the relay's port (--relay-listen, or remotingListenPort of mqproxy): %v", err)
	}
	return nil
}
