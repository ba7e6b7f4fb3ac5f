package broker

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// Addr is the address that clients get from the name server, host:port.
func (b *Broker) Addr() string { return b.addressIn(b.config()).Addr }

// haAddr is the address of the replication port that slaves are told.
func (b *Broker) haAddr() string { return b.addressIn(b.config()).HAAddr }

// registeredHAAddr is what the name servers get for haAddr: "" if the broker has no such port.
func (b *Broker) registeredHAAddr() string {
	if !b.hasHAPort {
		return ""
	}
	return b.haAddr()
}

// ListensOn is the IP address that the broker listens on.
func (b *Broker) ListensOn() netip.Addr { return b.listens }

// ListenPort is the port that the broker listens on. Addr may have another.
func (b *Broker) ListenPort() int { return b.listenPort }

// NameServers returns the addresses of the name servers that the broker registers with.
// A DNS name with several addresses appears once for each, as name/ip:port.
func (b *Broker) NameServers() []string { return slices.Clone(b.resolver.Expand(b.givenNameServers())) }

func (b *Broker) givenNameServers() []string { return b.withAdded(b.config()) }

func (b *Broker) portInRoutes(c *Config) int { return cmp.Or(c.AdvertisedPort, b.listenPort) }

// addressIn returns the addresses that the broker has under c.
func (b *Broker) addressIn(c *Config) replica.Address {
	return replica.Address{
		Addr:   net.JoinHostPort(c.Advertise, strconv.Itoa(b.portInRoutes(c))),
		HAAddr: net.JoinHostPort(cmp.Or(c.HAAdvertise, c.Advertise), strconv.Itoa(b.haPort)),
	}
}

// movesTo returns replica.Config.Moves for when next is in force.
func (b *Broker) movesTo(next *Config) []replica.Address {
	if b.config() == nil {
		return nil
	}
	moves, to := b.replicaCfg.Load().Moves, b.addressIn(next)
	if to == b.addressIn(b.config()) {
		return moves
	}
	return append(slices.DeleteFunc(slices.Clone(moves), func(a replica.Address) bool { return a == to }), to)
}

// publishPort turns listenPort in a request into advertisedPort.
//
// A Java broker keeps its listener when listenPort changes, and registers the new port. That is
// how containers are told the port under which they were published. Saved as listenPort, the value
// would move the listener at the next start, away from where that port leads.
func (b *Broker) publishPort(t settings.Target, request remoting.Fields) remoting.Fields {
	const name = "listenPort"
	text, asked := request.Get(name)
	port, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
	if !asked || err != nil || port == 0 || t.Forbids(name) { // Target.Change says why not
		return request
	}
	request = slices.DeleteFunc(slices.Clone(request), func(f remoting.Field) bool { return f.Name == name })
	switch int(port) {
	case b.portInRoutes(b.config()):
	case b.listenPort:
		request.Set(settings.PortInRoutes, "0")
	default:
		request.Set(settings.PortInRoutes, text)
	}
	return request
}

// checkAddresses rejects a change that would take the running broker out of its clients' reach.
func (b *Broker) checkAddresses(next *Config) error {
	now := b.config()
	if len(next.NameServers) == 0 && len(now.NameServers) > 0 && b.opts.OwnNameServer == "" {
		return errors.New("namesrvAddr must not become empty")
	}
	for _, host := range []string{next.Advertise, next.HAAdvertise} {
		if err := settings.CheckHost(host); err != nil && host != now.Advertise && host != now.HAAdvertise {
			return err
		}
	}
	return nil
}

// withOwn puts the name server of this process, unless that is "", before the others and drops it
// from them. Two connections of one broker to one name server would displace each other.
func withOwn(own string, others []string) []string {
	if own == "" {
		return others
	}
	all := []string{own}
	for _, addr := range others {
		if addr != own && strings.Replace(addr, "localhost:", "127.0.0.1:", 1) != own {
			all = append(all, addr)
		}
	}
	return all
}
