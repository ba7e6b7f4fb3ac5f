// Package fdlimit keeps the connections of a process from taking the descriptors that its files need.
//
// The kernel gives out the lowest free descriptor. A connection whose descriptor is among the highest
// that the limit allows is closed at once, so those numbers are left to files. That needs no count,
// covers all listeners together, and also sees the descriptors of a program that embeds Gantry.
// Only the few connections that keep a cluster together may use the reserve, and those are counted.
//
// The same listeners bound the memory of connections; see Charge.
package fdlimit

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// leastReserve is for state files, certificates and outgoing connections of a process without a store.
const leastReserve = 64

// reportInterval is the least time between two errors of a listener about refused connections.
const reportInterval = 10 * time.Second

// ErrReserved says that a connection was closed because it would have used the reserve.
var ErrReserved = fmt.Errorf("the remaining file descriptors are reserved for files; raise the limit (ulimit -n): %w", syscall.EMFILE)

// reserved is the sum of what Reserve was asked for.
var reserved atomic.Int64

// Reserve keeps n more descriptors from connections until release is called. All reserves together
// take at most a quarter of the limit.
func Reserve(n int) (release func()) {
	reserved.Add(int64(n))
	return sync.OnceFunc(func() { reserved.Add(-int64(n)) })
}

// So many connections may be in the reserve: of each favoured listener, and of those that the process
// opens itself. Neither kind gets more than a quarter of it.
const (
	listenerShare = 16
	dialShare     = 32
)

// A share lists the connections of one kind that are in the reserve. It cannot be a range of numbers,
// because the files that are opened after clients have taken the rest would fill that range.
type share struct {
	mu      sync.Mutex
	sockets []extra // some may be closed
}

// An extra is a connection of a share.
type extra struct {
	raw    syscall.RawConn
	remote net.Addr
}

var dialed share

// admits reports whether c may stay open: it is below the reserve, or fewer than most connections of s
// are in the reserve.
func (s *share) admits(c net.Conn, most int) bool {
	raw, ok := socketOf(c)
	if !ok {
		return true
	}
	limit := Limit()
	reserve := min(leastReserve+int(reserved.Load()), limit/4)
	_ = raw.Control(func(fd uintptr) { ok = fd < uintptr(limit-reserve) }) // a closed connection holds none
	return ok || s.add(extra{raw, c.RemoteAddr()}, min(most, reserve/4))
}

// add lists a socket, unless most are listed and still open.
func (s *share) add(socket extra, most int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sockets = slices.DeleteFunc(s.sockets, func(e extra) bool { return isClosed(e.raw) })
	if len(s.sockets) >= most {
		return false
	}
	s.sockets = append(s.sockets, socket)
	return true
}

// has reports whether the open connection from an address is listed.
func (s *share) has(remote net.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.sockets, func(e extra) bool { return e.remote.String() == remote.String() && !isClosed(e.raw) })
}

// socketOf returns false for a connection that is not the operating system's.
func socketOf(c net.Conn) (syscall.RawConn, bool) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return nil, false
	}
	raw, err := socket.SyscallConn()
	return raw, err == nil
}

func isClosed(raw syscall.RawConn) bool { return raw.Control(func(uintptr) {}) != nil }

// Dialed passes on the results of a dial, unless the connection leaves too little for files. Some may
// use the reserve, so that a broker which is full of clients still reaches its name servers.
func Dialed(c net.Conn, err error) (net.Conn, error) {
	if err != nil || dialed.admits(c, dialShare) {
		return c, err
	}
	c.Close()
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: c.RemoteAddr(), Err: ErrReserved}
}

// Listener returns a listener that closes the connections which would use the reserve. Now and then
// its Accept tells of that by ErrReserved. That error, and any other for lack of descriptors or
// memory, is Temporary.
func Listener(l net.Listener) net.Listener {
	if _, ok := l.(*listener); ok {
		return l
	}
	return &listener{Listener: l}
}

// Favour lets a few connections of l use the reserve, so that probes and replicas reach a process that
// is full of clients. from selects them by their source and must not block; nil selects all. Call it
// before Accept. It does nothing unless l is a result of Listener.
func Favour(l net.Listener, from func(netip.Addr) bool) {
	if l, ok := l.(*listener); ok {
		l.isFavoured, l.from = true, from
	}
}

// IsExtra reports whether the connection of l from an address is one of the few that got in although the process was full.
func IsExtra(l net.Listener, remote net.Addr) bool {
	own, ok := l.(*listener)
	return ok && (own.share.has(remote) || own.memory.beyond.has(remote))
}

type listener struct {
	net.Listener
	isFavoured bool
	from       func(netip.Addr) bool
	share      share
	memory     memory
	reportedAt atomic.Pointer[time.Time]
}

// shareFor returns how many connections of l may be in the reserve if c is one of them.
func (l *listener) shareFor(c net.Conn) int {
	if !l.isFavoured {
		return 0
	}
	if source, ok := c.RemoteAddr().(*net.TCPAddr); ok && l.from != nil && !l.from(source.AddrPort().Addr()) {
		return 0
	}
	return listenerShare
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		switch {
		case base.IsShortage(err) || errors.Is(err, syscall.ENOBUFS):
			return nil, temporary{err}
		case err != nil:
			return nil, err
		case l.share.admits(c, l.shareFor(c)):
			if l.fitsMemory(c) {
				return c, nil
			}
			c.Close() // the quota has logged it
			continue
		}
		c.Close()
		// The caller pauses after an error. One for each connection would leave the others waiting.
		if last := l.reportedAt.Load(); last == nil || time.Since(*last) >= reportInterval {
			l.reportedAt.Store(new(time.Now()))
			return nil, temporary{fmt.Errorf("connections to %s are closed: %w", l.Addr(), ErrReserved)}
		}
	}
}

// temporary is a net.Error after which a server continues accepting.
type temporary struct{ error }

func (t temporary) Unwrap() error { return t.error }
func (temporary) Temporary() bool { return true }
func (temporary) Timeout() bool   { return false }
