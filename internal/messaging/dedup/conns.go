package dedup

import (
	"context"
	"errors"
	"net/netip"
	"sync"
)

// A Conn is the connection of a remoting producer. Its context ends when it closes.
type Conn interface {
	RemoteAddr() netip.AddrPort
	Context() context.Context
}

// A Source is where the messages of a send come from. It is the zero value unless that is a remoting producer.
type Source struct {
	Conn Conn
	// IsWholeSender says that what has come over another connection is never taken for this producer's. That is for
	// a producer whose ids the next process at its address may make too, since one that has ended looks like
	// one that has lost its connection.
	IsWholeSender bool
}

var errOtherConn = errors.New("another connection has sent the same id and content, and may be another producer; a dedup key would tell")

// conns are the open connections that have sent to a topic with a window.
type conns struct {
	byAddr sync.Map // of Conn, by plain(RemoteAddr)
}

func (cs *conns) note(c Conn) {
	addr := plain(c.RemoteAddr())
	if known, _ := cs.byAddr.Load(addr); known == c {
		return
	}
	cs.byAddr.Store(addr, c)
	context.AfterFunc(c.Context(), func() { cs.byAddr.CompareAndDelete(addr, c) })
}

func (cs *conns) isOpen(addr netip.AddrPort) bool {
	c, ok := cs.byAddr.Load(addr)
	return ok && c.(Conn).Context().Err() == nil
}

// plain returns an address as a stored message has it.
func plain(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}

// isOneProducer reports whether a source counts as the producer of a message that came from an address.
//
// A client id does not settle that: a producer sends for up to 30 s before it tells its id, and two containers can
// have the same one. But a remoting client has one connection to a broker at a time, and gives that up before it
// opens another. So two hosts, or two connections that are both open, are two producers. A client may also have
// given up a connection without the broker's noticing; its retry is then stored, as on any doubt.
func (f *Filter) isOneProducer(s Source, other netip.AddrPort) bool {
	own, other := plain(s.Conn.RemoteAddr()), plain(other)
	if own == other {
		return true
	}
	areBothOpen := s.Conn.Context().Err() == nil && f.conns.isOpen(other)
	return own.Addr() == other.Addr() && !areBothOpen && !s.IsWholeSender
}
