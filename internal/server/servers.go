package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/api/grpcapi"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/namesrv"
)

// Servers are the servers of a process. Those that do not run are nil.
type Servers struct {
	NameServer *namesrv.Server
	Proxy      *proxy.Server
	Controller *controller.Server
	Broker     *broker.Broker
	Relay      *proxy.Relay
}

func (p *Process) startNameServer(ctx context.Context, s *Servers) (err error) {
	if o := p.opts.NameServer; o != nil {
		s.NameServer, err = namesrv.Start(ctx, *o)
	}
	return err
}

func (p *Process) startProxy(ctx context.Context, s *Servers) (err error) {
	o := &p.opts
	if o.Proxy == nil {
		return nil
	}
	if o.Access == nil && o.Credentials.AccessKey != "" {
		o.Logger.Warn("access control is off here: every client has the permissions of innerClientAuthenticationCredentials")
	}
	if o.Proxy.TLS == nil {
		host, _, _ := net.SplitHostPort(o.Proxy.Listen) // listening reports a malformed address
		dir := o.Proxy.Dir
		if dir != "" {
			dir = filepath.Join(dir, "grpc")
		}
		if o.Proxy.TLS, err = grpcapi.SelfSigned(dir, o.Logger, host); err != nil {
			return err
		}
	}
	if o.Proxy.UsersFrom != "" {
		o.Access.ExpectReplacement()
		p.users = &userCopier{opts: o}
		p.users.refresh(ctx)
	}
	s.Proxy, err = proxy.Start(o.Proxy.ServerOptions)
	return err
}

func (p *Process) startController(ctx context.Context, s *Servers) (err error) {
	if p.opts.Controller == nil {
		return nil
	}
	if s.Controller, err = controller.Start(ctx, *p.opts.Controller); err != nil {
		return fmt.Errorf("%w: %w", ErrController, err)
	}
	// After a disaster the witness may lead, and must then know the operator who promotes the standby.
	if p.opts.Controller.Witness && p.opts.Access.HasUsers() {
		p.users = &userCopier{opts: &p.opts, record: s.Controller.Record}
	}
	return nil
}

// startBroker first gives the broker the addresses of the servers beside it. Their ports
// are known only once they listen.
func (p *Process) startBroker(ctx context.Context, s *Servers) (err error) {
	o := p.opts.Broker
	if o == nil {
		return nil
	}
	o.NoDirectPuts, o.Standalone = true, s.NameServer != nil
	if s.NameServer != nil && !p.opts.KeepNameServers {
		o.OwnNameServer = locally(s.NameServer.Addr()).String()
	}
	if s.Controller != nil && p.opts.SoleController {
		o.Config.Controllers = []string{locally(s.Controller.Addr()).String()}
	}
	if s.NameServer != nil {
		o.NameServerBeside = s.NameServer.Addr().String()
	}
	if s.Controller != nil {
		o.ControllerBeside = s.Controller.Addr().String()
	}
	p.machineNameServers = o.Config.NameServers
	if p.InCluster() {
		// A machine that the controllers reject, or have elsewhere, must not add a replica either.
		o.MayJoin = func() bool { return s.Controller.IsAdmitted() && !p.mustStartAgain(s.Controller) }
		o.IsControllerIdle = func() bool { return s.Controller.Seat() == "" }
		if r := s.Controller.Record(); r.IsStored() {
			o.Config.NameServers, o.Config.Controllers = p.nameServersUnder(r, nil), r.Controllers()
		}
	}
	if p.http != nil {
		o.MetricsAddr = p.http.addr
	}
	if c := p.opts.Connections; c.TLSRequired && c.Certs != nil {
		o.ClientTLSFor = s.ownTLS(c.Certs.Client(false))
	}
	if s.Broker, err = broker.Start(ctx, *o); err == nil && p.InCluster() {
		s.Controller.SetBroker(s.Broker.Addr())
	}
	return err
}

// ownTLS returns config for the connections that lead to the name server or controller
// of this process, and nil for others. The broker needs TLS to reach these two when every
// port requires it, while its other name servers may have none.
func (s Servers) ownTLS(config *tls.Config) func(net.Conn) *tls.Config {
	return func(conn net.Conn) *tls.Config {
		if s.NameServer != nil && leadsTo(conn, s.NameServer.Addr()) || s.Controller != nil && leadsTo(conn, s.Controller.Addr()) {
			return config
		}
		return nil
	}
}

// leadsTo reports whether an outgoing connection ends at a listener of this machine.
func leadsTo(conn net.Conn, listener netip.AddrPort) bool {
	from, to := conn.LocalAddr().(*net.TCPAddr), conn.RemoteAddr().(*net.TCPAddr)
	if to.Port != int(listener.Port()) {
		return false
	}
	if listener.Addr().IsUnspecified() {
		return to.IP.IsLoopback() || to.IP.Equal(from.IP)
	}
	return to.IP.Equal(listener.Addr().AsSlice())
}

// Shutdown stops the broker before the controller and the name server, because it
// needs them until it has handed over and unregistered. It returns an error for each server
// that did not stop cleanly.
func (s Servers) Shutdown(ctx context.Context) (errs []error) {
	if s.Proxy != nil {
		s.Proxy.Shutdown(ctx)
	}
	if s.Broker != nil {
		if err := s.Broker.Shutdown(ctx); err != nil {
			errs = append(errs, fmt.Errorf("stop the broker: %w", err))
		}
	}
	if s.Relay != nil { // after the servers that respond through it
		s.Relay.Shutdown(ctx)
	}
	if s.Controller != nil {
		if err := s.Controller.Close(); err != nil {
			errs = append(errs, err)
		}
	}
	if s.NameServer != nil {
		if err := s.NameServer.Shutdown(ctx); err != nil {
			errs = append(errs, fmt.Errorf("stop the %w: %w", errNameServer, err))
		}
	}
	return errs
}

// locally returns the address at which this process reaches a listener of its own.
func locally(own netip.AddrPort) netip.AddrPort {
	switch ip := own.Addr(); {
	case !ip.IsUnspecified():
		return own
	case ip.Is4():
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), own.Port())
	}
	return netip.AddrPortFrom(netip.IPv6Loopback(), own.Port())
}
