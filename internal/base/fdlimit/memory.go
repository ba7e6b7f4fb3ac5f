package fdlimit

import (
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// The bytes of an idle connection: its goroutine and buffers, and what TLS adds to those.
const (
	ConnCost = 14 << 10
	tlsCost  = 12 << 10
)

// recountInterval is how soon a closed connection gives its memory back to other listeners and uses.
const recountInterval = time.Second

// Charge counts each connection of l against a quota, with cost bytes and more if the port has TLS. l then closes
// those for which there is no room. As with file descriptors, a few favoured ones still get in, and so do a few
// from this machine, such as those of the console. Call Charge before Accept. It does nothing unless l is a
// result of Listener.
func Charge(l net.Listener, quota *base.Quota, cost int64, hasTLS bool) {
	if hasTLS {
		cost += tlsCost
	}
	if l, ok := l.(*listener); ok && quota != nil {
		l.memory.meter, l.memory.cost = quota.Meter(base.ForConnections, "port "+l.Addr().String()), cost
	}
}

// memory counts the open connections of a listener. It asks their sockets, because a connection that
// was wrapped to report its closing would no longer be a *net.TCPConn, which the fast paths need.
type memory struct {
	meter  *base.Meter // nil: there is no bound
	cost   int64
	beyond share // the connections for which the quota had no room

	mu        sync.Mutex
	sockets   []syscall.RawConn // some may be closed
	isWatched bool              // watch will run
}

func (l *listener) fitsMemory(c net.Conn) bool {
	raw, isSocket := socketOf(c)
	if !isSocket || l.memory.meter == nil || l.memory.add(raw) {
		return true
	}
	mayExceed := l.shareFor(c) > 0 || isFromThisMachine(c)
	return mayExceed && l.memory.beyond.add(extra{raw, c.RemoteAddr()}, listenerShare)
}

func isFromThisMachine(c net.Conn) bool {
	from, isTCP := c.RemoteAddr().(*net.TCPAddr)
	to, isLocalTCP := c.LocalAddr().(*net.TCPAddr)
	return isTCP && isLocalTCP && from.IP.Equal(to.IP)
}

// add counts a socket, unless the quota has no room for it.
func (m *memory) add(raw syscall.RawConn) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.meter.Room() < m.cost {
		m.recountLocked()
	}
	if m.meter.Check(m.cost) != nil {
		return false
	}
	m.sockets = append(m.sockets, raw)
	m.meter.Add(m.cost)
	if !m.isWatched {
		m.isWatched = true
		time.AfterFunc(recountInterval, m.watch)
	}
	return true
}

// watch recounts at intervals, for as long as a connection is open.
func (m *memory) watch() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recountLocked()
	m.isWatched = len(m.sockets) > 0
	if m.isWatched {
		time.AfterFunc(recountInterval, m.watch)
	}
}

func (m *memory) recountLocked() {
	m.sockets = slices.DeleteFunc(m.sockets, isClosed)
	m.meter.Set(int64(len(m.sockets)) * m.cost)
}
