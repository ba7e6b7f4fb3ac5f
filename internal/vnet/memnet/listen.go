package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
)

// Free ports are taken from Linux's range. They lie apart, since a broker also takes the
// ports beside its own.
const firstFreePort, lastFreePort, freePortStep = 32768, 60999, 5

type listener struct {
	process *Process
	addr    netip.AddrPort
	backlog []*conn
	closed  bool
	changed sync.Cond
}

// Listen opens a port.
func (p *Process) Listen(addr string) (net.Listener, error) {
	found, err := p.resolve(context.Background(), addr)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	at, h := found[0], p.host
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	switch {
	case p.endedLocked():
		err = net.ErrClosed
	case !at.Addr().IsUnspecified() && !h.has(at.Addr()):
		err = os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)
	case at.Port() == 0:
		at = netip.AddrPortFrom(at.Addr(), h.freePortLocked())
	case h.listenerLocked(at) != nil:
		err = os.NewSyscallError("bind", syscall.EADDRINUSE)
	}
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
	}
	l := &listener{process: p, addr: at}
	l.changed.L = &p.net.mu
	h.listeners = append(h.listeners, l)
	return l, nil
}

// resolve returns what host:port stands for: one address at least.
func (p *Process) resolve(ctx context.Context, addr string) (found []netip.AddrPort, err error) {
	host, service, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return nil, &net.AddrError{Err: "invalid port", Addr: service}
	}
	if host == "" {
		host = "::"
	}
	ips, err := p.LookUp(ctx, host)
	for _, ip := range ips {
		found = append(found, netip.AddrPortFrom(ip, uint16(port)))
	}
	return found, err
}

// listenerLocked returns the listener that overlaps with at, or nil.
func (h *Host) listenerLocked(at netip.AddrPort) *listener {
	for _, l := range h.listeners {
		if l.addr == at || l.addr.Port() == at.Port() && (l.addr.Addr().IsUnspecified() || at.Addr().IsUnspecified()) {
			return l
		}
	}
	return nil
}

// freePortLocked returns a port that no listener has.
func (h *Host) freePortLocked() uint16 {
	for {
		h.lastPort += freePortStep
		if h.lastPort > lastFreePort {
			h.lastPort -= lastFreePort - firstFreePort
		}
		if h.listenerLocked(netip.AddrPortFrom(netip.IPv6Unspecified(), h.lastPort)) == nil {
			return h.lastPort
		}
	}
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for len(l.backlog) == 0 && !l.closed {
		l.changed.Wait()
	}
	if l.closed {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	c := l.backlog[0]
	l.backlog = slices.Delete(l.backlog, 0, 1)
	return c, nil
}

func (l *listener) Close() error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	h := l.process.host
	h.listeners = slices.DeleteFunc(h.listeners, func(other *listener) bool { return other == l })
	for _, c := range l.backlog {
		c.closeLocked()
	}
	l.closed, l.backlog = true, nil
	l.changed.Broadcast()
}
