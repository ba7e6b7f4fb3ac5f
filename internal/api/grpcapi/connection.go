package grpcapi

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/peer"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/rawio"
)

const maxConnections = 1 << 15

// connections are the open connections of a server.
type connections struct {
	// The bytes that count against maxRunning and maxBuffered.
	running, buffered atomic.Int64
	memory            *base.Budget
	waiting           atomic.Int64 // requests that wait for a loan

	mu     sync.Mutex
	open   map[uint64]*connection // by id
	lastID uint64
	closed bool
}

// add tracks nc. It closes nc and returns nil if the server takes no more.
func (cs *connections) add(nc net.Conn) *connection {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.closed || len(cs.open) >= maxConnections {
		nc.Close()
		return nil
	}
	if cs.open == nil {
		cs.open = make(map[uint64]*connection)
	}
	cs.lastID++
	c := &connection{Conn: nc, id: cs.lastID, owner: cs, closed: make(chan struct{})}
	if gated, ok := nc.(*GatedConn); ok {
		c.Conn, c.admit = gated.Conn, gated.Admit
	}
	c.remote = sync.OnceValue(func() netip.AddrPort { return addrPort(nc.RemoteAddr()) })
	cs.open[c.id] = c
	return c
}

func (cs *connections) all() []*connection {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.Collect(maps.Values(cs.open))
}

func (cs *connections) close() {
	cs.mu.Lock()
	cs.closed = true
	cs.mu.Unlock()
	for _, c := range cs.all() {
		c.Close()
	}
}

// A connection carries calls. It says nothing about their clients: a proxy may use one
// connection for many clients, or a new one for each call.
type connection struct {
	net.Conn
	id       uint64
	owner    *connections
	remote   func() netip.AddrPort       // for calls only: a PROXY preamble has been read by then
	admit    func(context.Context) error // that of a GatedConn, or nil
	closed   chan struct{}
	buffers  buffers
	borrower base.Borrower
	closing  sync.Once
}

// A GatedConn is a connection for ServeConn whose calls are refused while Admit returns an error.
type GatedConn struct {
	net.Conn
	Admit func(context.Context) error
}

// peerAddr leads from the context of a call to its connection. A stats.Handler
// could do that too, but makes gRPC allocate events for every call.
type peerAddr struct {
	net.Addr
	conn *connection
}

func (c *connection) RemoteAddr() net.Addr { return peerAddr{c.Conn.RemoteAddr(), c} }

func connectionOf(ctx context.Context) *connection {
	p, _ := peer.FromContext(ctx)
	return p.Addr.(peerAddr).conn
}

func (c *connection) Close() (err error) {
	c.closing.Do(func() {
		defer close(c.closed)
		c.account(func(b *buffers) { b.closed = true })
		c.owner.mu.Lock()
		delete(c.owner.open, c.id)
		c.owner.mu.Unlock()
		err = c.Conn.Close()
	})
	return err
}

// addrPort returns the zero value for an address that is not one of TCP.
func addrPort(a net.Addr) netip.AddrPort {
	at, _ := netip.ParseAddrPort(a.String())
	return at
}

// A rawListener accepts connections whose reads and writes bypass the scheduler.
type rawListener struct {
	net.Listener
	memory *base.Budget
}

func (l rawListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	l.memory.LimitSocket(nc)
	return rawio.Wrap(nc), err
}

// A trackingListener adds what it accepts to conns.
type trackingListener struct {
	net.Listener
	conns *connections
}

func (l trackingListener) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c := l.conns.add(nc); c != nil {
			return c, nil
		}
	}
}

// A handedListener accepts the connections that are passed to hand.
type handedListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newHandedListener() *handedListener {
	return &handedListener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *handedListener) hand(c net.Conn) {
	select {
	case l.conns <- c:
	case <-l.closed:
		c.Close()
	}
}

func (l *handedListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *handedListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *handedListener) Addr() net.Addr { return &net.TCPAddr{} }
