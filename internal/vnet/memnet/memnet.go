// Package memnet is a network in memory: hosts with addresses and ports, names, and TCP
// streams between them. It has the faults of a real network: delays, partitions in one or
// both directions, resets, half-open connections and slow readers.
//
// Every wait is one that package synctest sees, so servers and clients on it run in virtual
// time. A network must be created and used inside one bubble, or outside of any. It has no
// goroutine, and needs no closing.
//
//	n := memnet.New()
//	a, b := n.Host("10.0.0.1"), n.Host("10.0.0.2") // each is a vnet.Network
//	heal := n.Partition(a, b)
//
// All methods may be called concurrently.
package memnet

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Net is a set of hosts that can reach each other.
type Net struct {
	// Set these before the first connection. They are called with the network's lock held.

	// Latency returns the time that a segment takes, before any Delay. nil: none.
	Latency func(from, to *Host) time.Duration
	// Tap sees the bytes of each segment when they arrive. It must not keep them.
	Tap func(from, to netip.AddrPort, data []byte)
	// AfterFunc starts the timers of the network. They must fire also while the process
	// that has caused them is stopped. nil: time.AfterFunc.
	AfterFunc func(time.Duration, func()) *time.Timer

	mu    sync.Mutex // guards the network, with all its hosts and connections
	hosts map[netip.Addr]*Host
	names map[string][]netip.Addr
	links map[route]*link
}

// A route is one direction between two hosts.
type route struct{ from, to *Host }

// A link holds the faults of a route. Faults of one kind add up, and end one by one.
type link struct {
	drops, rejects int
	delay          time.Duration
}

// New returns a network without hosts.
func New() *Net {
	return &Net{hosts: map[netip.Addr]*Host{}, names: map[string][]netip.Addr{}, links: map[route]*link{}}
}

// SetName gives a name these addresses. Without any, the name is unknown from now on.
func (n *Net) SetName(name string, addrs ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[strings.ToLower(name)] = parseAll(addrs)
}

func parseAll(addrs []string) (ips []netip.Addr) {
	for _, addr := range addrs {
		ips = append(ips, netip.MustParseAddr(addr))
	}
	return ips
}

// Drop loses what one host sends to another, until heal is called. Senders retransmit with
// growing intervals, as TCP does, and give up after a quarter of an hour. No connection
// between the two can begin, since a handshake needs both directions.
func (n *Net) Drop(from, to *Host) (heal func()) {
	return n.fault(route{from, to}, func(l *link, sign int) { l.drops += sign })
}

// Partition is Drop in both directions.
func (n *Net) Partition(a, b *Host) (heal func()) {
	there, back := n.Drop(a, b), n.Drop(b, a)
	return func() { there(); back() }
}

// Reject responds with a reset to what one host sends to another, as a firewall does, until
// heal is called. The receiver is told nothing, so its end stays half open.
func (n *Net) Reject(from, to *Host) (heal func()) {
	return n.fault(route{from, to}, func(l *link, sign int) { l.rejects += sign })
}

// Delay adds to the time that segments take from one host to another, until heal is called.
func (n *Net) Delay(from, to *Host, d time.Duration) (heal func()) {
	return n.fault(route{from, to}, func(l *link, sign int) { l.delay += time.Duration(sign) * d })
}

func (n *Net) fault(r route, add func(l *link, sign int)) (heal func()) {
	change := func(sign int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.links[r] == nil {
			n.links[r] = new(link)
		}
		add(n.links[r], sign)
	}
	change(1)
	return sync.OnceFunc(func() { change(-1) })
}

// Reset breaks the connections between two hosts at both ends. New ones can begin at once.
func (n *Net) Reset(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range slices.Clone(a.conns) {
		if c.peer.host == b {
			c.breakLocked(errReset)
			c.peer.breakLocked(errReset)
		}
	}
}

// linkLocked returns the faults of a route. A host that is switched off receives nothing.
func (n *Net) linkLocked(from, to *Host) (l link) {
	if found := n.links[route{from, to}]; found != nil {
		l = *found
	}
	if to.off {
		l.drops++
	}
	return l
}

// delayLocked returns the time that the next segment of a route takes.
func (n *Net) delayLocked(from, to *Host) time.Duration {
	d := n.linkLocked(from, to).delay
	if n.Latency != nil {
		d += n.Latency(from, to)
	}
	return d
}

func (n *Net) afterFunc(d time.Duration, f func()) *time.Timer {
	locked := func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		f()
	}
	if n.AfterFunc != nil {
		return n.AfterFunc(d, locked)
	}
	return time.AfterFunc(d, locked)
}
