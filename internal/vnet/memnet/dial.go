package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// A handshake that gets no response is repeated after a second, then after twice as long
// each time, and given up as Linux does.
const firstHandshakeRetry, handshakeTries = time.Second, 7

// Dial connects from the first address of the host.
func (p *Process) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return p.DialFrom(ctx, netip.Addr{}, addr)
}

// DialFrom tries the addresses of a name in turn. An address that no host has does not respond.
func (p *Process) DialFrom(ctx context.Context, from netip.Addr, addr string) (net.Conn, error) {
	found, err := p.resolve(ctx, addr)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	var first error
	for _, to := range found {
		c, err := p.connect(ctx, from, to)
		if err == nil {
			return c, nil
		}
		if first == nil {
			first = &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
		}
	}
	return nil, first
}

func (p *Process) connect(ctx context.Context, from netip.Addr, to netip.AddrPort) (*conn, error) {
	if to.Addr().IsUnspecified() {
		to = netip.AddrPortFrom(loopback4, to.Port())
	}
	switch {
	case from.IsValid() && !p.host.has(from):
		return nil, os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)
	case from.IsValid():
	case p.host.has(to.Addr()):
		from = to.Addr()
	default:
		from = p.host.Addr()
	}
	wait := p.roundTrip(to.Addr())
	for try := range handshakeTries {
		if ctx.Err() != nil || wait > 0 && !base.Sleep(ctx, wait) {
			return nil, dialError(ctx.Err())
		}
		if c, err := p.handshake(from, to); c != nil || err != nil {
			return c, err
		}
		wait = firstHandshakeRetry << try
	}
	return nil, os.NewSyscallError("connect", syscall.ETIMEDOUT)
}

// dialError words the end of a context as package net does.
func dialError(err error) error {
	if err == context.DeadlineExceeded {
		return dialTimeout{}
	}
	return err
}

type dialTimeout struct{}

func (dialTimeout) Error() string     { return "i/o timeout" }
func (dialTimeout) Timeout() bool     { return true }
func (dialTimeout) Is(err error) bool { return err == context.DeadlineExceeded }

// hostLocked returns the host that an address leads to, or nil.
func (p *Process) hostLocked(ip netip.Addr) *Host {
	if p.host.has(ip) {
		return p.host
	}
	return p.net.hosts[ip]
}

func (p *Process) roundTrip(to netip.Addr) time.Duration {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	other := p.hostLocked(to)
	if other == nil {
		return 0
	}
	return p.net.delayLocked(p.host, other) + p.net.delayLocked(other, p.host)
}

// handshake returns neither a connection nor an error if there is no response.
func (p *Process) handshake(from netip.Addr, to netip.AddrPort) (*conn, error) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.endedLocked() {
		return nil, net.ErrClosed
	}
	other := p.hostLocked(to.Addr())
	if other == nil {
		return nil, nil
	}
	there, back := n.linkLocked(p.host, other), n.linkLocked(other, p.host)
	if there.drops+back.drops > 0 {
		return nil, nil
	}
	if other.blocked[to.Port()] > 0 {
		return nil, os.NewSyscallError("connect", syscall.EHOSTUNREACH)
	}
	l := other.listenerLocked(to)
	if l == nil || there.rejects+back.rejects > 0 {
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	ours, theirs := p.newConnLocked(netip.AddrPortFrom(from, p.host.freePortLocked())), l.process.newConnLocked(to)
	ours.peer, theirs.peer = theirs, ours
	l.backlog = append(l.backlog, theirs)
	l.changed.Broadcast()
	return ours, nil
}
