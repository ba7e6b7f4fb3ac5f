package sim

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vnet"
)

// A loss is a way in which a response with messages fails to reach an application.
type loss string

const (
	noLoss           loss = ""
	connectionBreaks loss = "a connection that breaks"
	silentDrop       loss = "a connection that is dropped silently"
	deadlinePasses   loss = "a receive whose deadline passes"
	receiveCancelled loss = "a receive that is cancelled"
)

var losses = []loss{connectionBreaks, silentDrop, deadlinePasses, receiveCancelled}

// deliveryMark is the tag of the messages that applications get. Only a response with messages has it.
const deliveryMark = "marks-a-delivery"

// A dialer makes the connections of an application, and loses responses on them.
type dialer struct {
	ctx     context.Context // of the application
	network vnet.Network
	servers []*host
	// nextLoss, unless nil, says what happens to a response with messages.
	nextLoss func() loss

	mu       sync.Mutex
	last     net.Conn
	receives context.Context
	giveUp   context.CancelCauseFunc
}

func newDialer(ctx context.Context, network vnet.Network, servers []*host) *dialer {
	d := &dialer{ctx: ctx, network: network, servers: servers}
	d.receives, d.giveUp = context.WithCancelCause(ctx)
	return d
}

// dial connects to any server that accepts, as a load balancer does.
func (d *dialer) dial(ctx context.Context, _ string) (conn net.Conn, err error) {
	for _, i := range rand.Perm(len(d.servers)) {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		conn, err = d.network.Dial(attempt, "tcp", d.servers[i].Addr)
		cancel()
		if err == nil {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.last = conn
			return &lossyConn{Conn: conn, dialer: d}, nil
		}
	}
	return nil, err
}

// lastDialed returns the address of the newest connection.
func (d *dialer) lastDialed() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last.RemoteAddr().String()
}

// disconnect breaks the newest connection.
func (d *dialer) disconnect() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.last.Close()
}

// receiving returns the context for a receive.
func (d *dialer) receiving() context.Context {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.receives
}

func (d *dialer) giveUpReceives(reason error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.giveUp(reason)
	d.receives, d.giveUp = context.WithCancelCause(d.ctx)
}

// A lossyConn is the application's end of a connection.
type lossyConn struct {
	net.Conn
	dialer    *dialer
	isDropped atomic.Bool // nothing reaches the server any longer, not even the close
}

// settleTime lets the other goroutines of an application finish what they can do without waiting.
const settleTime = time.Millisecond

// Read loses a response after the server has written it, and before gRPC has seen it.
func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.dialer.nextLoss == nil || !bytes.Contains(p[:n], []byte(deliveryMark)) {
		return n, err
	}
	l := c.dialer.nextLoss()
	base.ReachedIf(l != noLoss, "response-with-messages-is-lost")
	switch l {
	case connectionBreaks:
		c.Conn.Close()
		return 0, io.ErrUnexpectedEOF
	case silentDrop:
		c.drop()
		return 0, io.ErrUnexpectedEOF
	case deadlinePasses:
		c.resetReceives(context.DeadlineExceeded)
	case receiveCancelled:
		c.resetReceives(context.Canceled)
	}
	return n, err
}

// drop acts as a balancer that takes the server's bytes and passes none on. It returns when the
// application notices, some seconds later.
func (c *lossyConn) drop() {
	c.isDropped.Store(true)
	go func() {
		_, _ = io.Copy(io.Discard, c.Conn) // until the server closes
		c.Conn.Close()
	}()
	base.Sleep(c.dialer.ctx, time.Second+rand.N(10*time.Second))
}

// resetReceives returns when gRPC has reset the streams of all receives. An earlier response that
// gRPC has read whole reaches its caller first, because no server could notice the loss of that.
func (c *lossyConn) resetReceives(reason error) {
	time.Sleep(settleTime)
	c.dialer.giveUpReceives(reason)
	time.Sleep(settleTime)
}

func (c *lossyConn) Write(p []byte) (int, error) {
	if c.isDropped.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *lossyConn) SetReadDeadline(t time.Time) error {
	if c.isDropped.Load() {
		return nil
	}
	return c.Conn.SetReadDeadline(t)
}

func (c *lossyConn) Close() error {
	if c.isDropped.Load() {
		return nil
	}
	return c.Conn.Close()
}

// rareLoss loses one response of a hundred, in any way.
func rareLoss() loss {
	if rand.IntN(100) > 0 {
		return noLoss
	}
	return losses[rand.IntN(len(losses))]
}
