package memnet

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/vnet"
)

var (
	loopback4 = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	loopback6 = netip.IPv6Loopback()
)

// A Host is a machine with addresses and ports. Its loopback addresses are its own.
type Host struct {
	*Process // for tests that end no process

	addrs     []netip.Addr
	listeners []*listener
	conns     []*conn // those that are open, oldest first
	lastPort  uint16
	boots     int // processes of an earlier boot have ended
	off       bool
	readPause time.Duration
	blocked   map[uint16]int // by port, how many calls of Block are in effect
}

// A Process is a user of a host's network, whose sockets end with it.
type Process struct {
	net    *Net
	host   *Host
	boot   int
	killed bool
}

var _ vnet.Network = (*Process)(nil)

// Host adds a machine with these IP addresses. With none it has only its loopback addresses.
// An address that another host has moves to the new one.
func (n *Net) Host(addrs ...string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{addrs: parseAll(addrs), lastPort: firstFreePort, blocked: map[uint16]int{}}
	h.Process = &Process{net: n, host: h}
	for _, ip := range h.addrs {
		n.hosts[ip] = h
	}
	return h
}

// Addr returns the first address of the host.
func (h *Host) Addr() netip.Addr {
	if len(h.addrs) == 0 {
		return loopback4
	}
	return h.addrs[0]
}

// Start returns a new process of the host, and switches the host on if it is off.
func (h *Host) Start() *Process {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.off = false
	return &Process{net: h.net, host: h, boot: h.boots}
}

// Kill closes the sockets of the process, as the kernel does when a process ends. The process
// can open no others.
func (p *Process) Kill() {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	p.killed = true
	for _, l := range slices.Clone(p.host.listeners) {
		if l.process == p {
			l.closeLocked()
		}
	}
	for _, c := range slices.Clone(p.host.conns) {
		if c.process == p {
			c.closeLocked()
		}
	}
}

// PowerOff ends all processes of the host, and tells their peers nothing: the connections stay
// half open. After Start, a peer gets a reset when it next writes or sends a keep-alive probe.
func (h *Host) PowerOff() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.off = true
	h.boots++
	for _, c := range slices.Clone(h.conns) {
		c.vanishLocked()
	}
	for _, l := range slices.Clone(h.listeners) {
		l.closeLocked()
	}
}

// ReadSlowly lets each read on the host wait, and return few bytes, until heal is called.
// Writers block once they have filled the window.
func (h *Host) ReadSlowly(pause time.Duration) (heal func()) {
	set := func(d time.Duration) {
		h.net.mu.Lock()
		defer h.net.mu.Unlock()
		h.readPause = d
	}
	set(pause)
	return func() { set(0) }
}

// Block lets no new connection reach a port of the host, as a firewall does, until heal is
// called. Those that are open continue.
func (h *Host) Block(port int) (heal func()) {
	change := func(sign int) {
		h.net.mu.Lock()
		defer h.net.mu.Unlock()
		h.blocked[uint16(port)] += sign
	}
	change(1)
	return sync.OnceFunc(func() { change(-1) })
}

func (p *Process) endedLocked() bool { return p.killed || p.boot != p.host.boots }

func (h *Host) has(ip netip.Addr) bool { return ip.IsLoopback() || slices.Contains(h.addrs, ip) }

// LookUp knows localhost and the names of [Net.SetName].
func (p *Process) LookUp(_ context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	name := strings.ToLower(host)
	if ips := p.net.names[name]; len(ips) > 0 {
		return slices.Clone(ips), nil
	}
	if name == "localhost" {
		return []netip.Addr{loopback4}, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

// Interfaces returns the loopback interface, and one with the addresses of the host.
func (p *Process) Interfaces() ([]vnet.Interface, error) {
	return []vnet.Interface{
		{Name: "lo", Up: true, Addrs: []netip.Addr{loopback4, loopback6}},
		{Name: "eth0", Up: true, Addrs: slices.Clone(p.host.addrs)},
	}, nil
}
