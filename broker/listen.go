package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/cluster/localaddr"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vnet"
)

// AdvertisedHost returns the host that clients are told when a server listens on
// bind: bind itself or, when it stands for all addresses, the address of this
// machine that RocketMQ would choose for brokerIP1. That is one of an interface
// that is up; bridges such as docker0 come last, IPv4 comes before IPv6 and a
// public address before a private one.
func AdvertisedHost(bind string) (string, error) { return localaddr.Advertised(vnet.OS(), bind) }

// listen opens the port and the VIP port two below it.
func listen(n vnet.Network, host string, port int) (main, vip net.Listener, err error) {
	const tries = 32
	for range tries {
		if main, err = n.Listen(net.JoinHostPort(host, strconv.Itoa(port))); err != nil {
			return nil, nil, fmt.Errorf("listen: %w", err)
		}
		got := main.Addr().(*net.TCPAddr).Port
		vip, err = n.Listen(net.JoinHostPort(host, strconv.Itoa(got-2)))
		if err == nil {
			return main, vip, nil
		}
		main.Close()
		if port != 0 {
			return nil, nil, fmt.Errorf("listen on the VIP channel, two below port %d: %w", port, err)
		}
	}
	return nil, nil, fmt.Errorf("listen: no two free ports with one between them: %w", err)
}

// resolve finds the address that routes and message ids carry.
func (b *Broker) resolve(ctx context.Context, a net.Addr) error {
	at := a.(*net.TCPAddr).AddrPort()
	b.listens = at.Addr().Unmap()
	b.listenPort = int(at.Port())
	b.haPort = b.listenPort + 1 // until the port is open
	cfg := b.config()
	if err := settings.CheckHost(cfg.Advertise); err != nil {
		return err
	}
	ip, err := lookUp(ctx, b.opts.Network, cfg.Advertise)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil { // the name may be known only outside a container, or once a load balancer exists
		b.log.Warn("the advertised host has no address here, so message ids carry the loopback address", "host", cfg.Advertise, "err", err)
		ip = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	b.storeHost = netip.AddrPortFrom(ip.Unmap(), uint16(b.portInRoutes(cfg)))
	b.addr = b.Addr()
	return nil
}

// lookUp returns an address of host: one of IPv4 if it has any, since some clients read no other.
func lookUp(ctx context.Context, n vnet.Network, host string) (netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip, nil
	}
	ips, err := n.LookUp(ctx, host)
	if err != nil {
		return netip.Addr{}, err
	}
	return ips[max(slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() }), 0)], nil
}

// openPorts returns the listeners for clients that other machines can reach, and that ask for
// neither a signature nor a certificate.
func (b *Broker) openPorts() (open []string) {
	if b.checksClients() {
		return nil
	}
	if !b.listens.IsLoopback() {
		open = append(open, netip.AddrPortFrom(b.listens, uint16(b.listenPort)).String())
	}
	for _, at := range []*net.TCPAddr{b.grpcListens.Load(), b.relayListens.Load()} {
		if at != nil && !at.IP.IsLoopback() {
			open = append(open, at.String())
		}
	}
	return open
}

// checksClients reports whether clients need a signature or a certificate.
func (b *Broker) checksClients() bool {
	cfg, secure := b.config(), b.opts.TLS
	needsCertificate := b.opts.TLSRequired && secure != nil && secure.ClientAuth >= tls.RequireAnyClientCert
	return cfg.Access.ACL || cfg.Access.Authentication || needsCertificate
}

// isPrivate reports whether only its loopback addresses keep other machines from the broker, and nobody has waived that.
func (b *Broker) isPrivate() bool {
	return !b.opts.NoAuth && b.access == nil && !b.checksClients() && len(b.openPorts()) == 0
}

// companions returns where the other servers of this process listen.
func (b *Broker) companions() (nameServer, controller, relay string) {
	if at := b.relayListens.Load(); at != nil {
		relay = at.String()
	}
	if b.opts.IsControllerIdle == nil || !b.opts.IsControllerIdle() {
		controller = b.opts.ControllerBeside
	}
	return cmp.Or(b.opts.NameServerBeside, b.opts.OwnNameServer), controller, relay
}
