// Package fdlimit keeps the connections of a process from taking the descriptors that its files need.
//
// The kernel gives out the lowest free descriptor. A connection whose descriptor is among the highest
// that the limit allows is closed at once, so those numbers are left to files. That needs no count,
// covers all listeners together, and also sees the descriptors of a program that embeds Gantry.
package fdlimit

import (
	"errors"
	"fmt"
	"net"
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
var ErrReserved = fmt.Errorf("the remaining descriptors are reserved for files; raise the limit (ulimit -n): %w", syscall.EMFILE)

// reserved is the sum of what Reserve was asked for.
var reserved atomic.Int64

// Reserve keeps n more descriptors from connections until release is called. All reserves together
// take at most half of the limit.
func Reserve(n int) (release func()) {
	reserved.Add(int64(n))
	return sync.OnceFunc(func() { reserved.Add(-int64(n)) })
}

// fits reports whether c leaves so many quarters of the reserve free.
func fits(c net.Conn, quarters int) bool {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return true
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return true
	}
	limit := Limit()
	reserve := min(leastReserve+int(reserved.Load()), limit/2)
	_ = raw.Control(func(fd uintptr) { ok = fd < uintptr(limit-reserve/4*quarters) }) // a closed connection holds none
	return ok
}

// Dialed passes on the results of a dial, unless the connection leaves too little for files. It may use
// a quarter of the reserve, so that a broker which is full of clients still reaches its name servers.
func Dialed(c net.Conn, err error) (net.Conn, error) {
	if err != nil || fits(c, 3) {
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

type listener struct {
	net.Listener
	reportedAt atomic.Pointer[time.Time]
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		switch {
		case base.IsShortage(err) || errors.Is(err, syscall.ENOBUFS):
			return nil, temporary{err}
		case err != nil || fits(c, 4):
			return c, err
		}
		c.Close()
		// The caller pauses after an error. One for each connection would leave the others waiting.
		if last := l.reportedAt.Load(); last == nil || time.Since(*last) >= reportInterval {
			l.reportedAt.Store(new(time.Now()))
			return nil, temporary{fmt.Errorf("connections to %s are closed: %w", l.Addr(), ErrReserved)}
		}
	}
}

// temporary is a net.Error after which a server goes on accepting.
type temporary struct{ error }

func (t temporary) Unwrap() error { return t.error }
func (temporary) Temporary() bool { return true }
func (temporary) Timeout() bool   { return false }
