package remoting

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/rawio"
)

// abandonTime is for how long the kernel may continue sending the requests of a connection that a client has closed.
//
// A client closes the connection to a master that a partition hides, and repeats its requests at the new master.
// Linux would retransmit the first attempts for minutes. If the old master had been elected again by then,
// it would store them once more: out of order, and for a timer even after its recall.
const abandonTime = 3 * time.Second

// A Conn is one connection of a Server or a Client. Both sides may send requests on
// it.
//
// One goroutine reads it. Handlers run on goroutines of their own. A goroutine that
// queues bytes while no other is writing becomes the writer until the queue is
// empty, so that many answers leave in one system call.
type Conn struct {
	ep     *endpoint
	id     uint64
	client bool     // we dialled it
	inner  bool     // it comes from this process; see Server.ServeInner
	raw    net.Conn // as accepted or dialled
	nc     net.Conn // raw, or TLS over it; set under mu before opened
	remote atomic.Pointer[netip.AddrPort]
	local  netip.AddrPort
	// forwarded is set by SetForwarded.
	forwarded atomic.Bool
	hidden    atomic.Bool            // set by HideSource
	relayed   atomic.Bool            // set by SetRelayed
	clientID  atomic.Pointer[string] // set by SetClientID
	// notePeer sets these.
	needsReset, repeatsPulls, oldPeer atomic.Bool

	ctx    context.Context // ends when the connection closes
	cancel context.CancelCauseFunc
	value  atomic.Value

	// Times by endpoint.clock for the sweeper; 0: not in progress.
	active     atomic.Int64 // the last read, write or answer
	handshake  atomic.Int64 // a handshake began
	frameSince atomic.Int64 // part of a frame arrived, and not yet the rest
	tokenSince atomic.Int64 // the same, of a frame that has the token of the budget
	writeSince atomic.Int64 // a piece began to be written
	loanSince  atomic.Int64 // a body with a loan began, or its last base.StallBytes arrived

	borrower    base.Borrower
	queuedLoans atomic.Int32 // of bodies that wait to be written

	// Owned by the reading goroutine.
	in        frameReader
	headers   headerDecoder
	spare     *inbound // a finished inline request, reused for the next one
	unwritten bool     // answers of inline handlers may wait for the next frame
	logged    bool     // why the peer is rejected is in the log already
	declined  int      // requests of a declined run that have not been dispatched yet

	onePiece [1][]byte // saves writeAll an allocation when all frames are small

	mu struct {
		sync.Mutex
		opened    bool // PROXY preamble and TLS handshake are over
		closed    bool
		err       error // why closed
		draining  bool
		finishing bool

		inFlight int       // requests whose handlers run
		held     int       // requests deferred with Later
		charged  int64     // bytes of the request budget for running, held and incoming requests
		token    bool      // one of them has the token of the budget
		room     sync.Cond // inFlight or out.bytes fell; the reading goroutine waits

		calls  map[int32]chan *Command // by opaque, of capacity 1
		opaque int32
		// The response to the call starved waits for a loan, until giveUp is called.
		starved int32
		giveUp  context.CancelFunc

		out     outQueue
		writing bool // some goroutine is in writeAll
	}
}

func newConn(e *endpoint, nc net.Conn) *Conn {
	c := &Conn{ep: e, id: e.lastID.Add(1), raw: nc, nc: nc}
	e.opts.Memory.LimitSocket(nc)
	c.setRemote(addrPort(nc.RemoteAddr()))
	c.local = addrPort(nc.LocalAddr())
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.in.conn = c
	c.in.from(nc)
	c.mu.room.L = &c.mu
	c.active.Store(e.clock.Load())
	return c
}

// ID is unique among the connections of one server or client.
func (c *Conn) ID() uint64 { return c.id }

// RemoteAddr is the address of the peer: that of a PROXY preamble if there was
// one. It is the zero value on connections that are not TCP.
func (c *Conn) RemoteAddr() netip.AddrPort { return *c.remote.Load() }

func (c *Conn) setRemote(a netip.AddrPort) { c.remote.Store(&a) }

// SetForwarded says that the peer only passes on the requests of a client. RemoteAddr
// returns the client's address from then on.
func (c *Conn) SetForwarded(client netip.AddrPort) {
	c.setRemote(client)
	c.forwarded.Store(true)
}

// Forwarded reports whether SetForwarded was called.
func (c *Conn) Forwarded() bool { return c.forwarded.Load() }

// LocalAddr is our address of the connection.
func (c *Conn) LocalAddr() netip.AddrPort { return c.local }

// TLS returns the state of TLS, or nil without it.
func (c *Conn) TLS() *tls.ConnectionState {
	c.mu.Lock()
	t, ok := c.nc.(*tls.Conn)
	c.mu.Unlock()
	if !ok {
		return nil
	}
	s := t.ConnectionState()
	return &s
}

// Context ends when the connection closes; its cause is the reason.
func (c *Conn) Context() context.Context { return c.ctx }

// Value returns what SetValue stored, or nil.
func (c *Conn) Value() any { return c.value.Load() }

// SetValue stores something with the connection, always of the same type.
func (c *Conn) SetValue(v any) { c.value.Store(v) }

// Close closes the connection at once.
func (c *Conn) Close() error {
	c.shut(ErrClosed)
	return nil
}

func (c *Conn) String() string { return fmt.Sprintf("connection %d with %s", c.id, c.RemoteAddr()) }

// serve reads the connection until it closes, then releases it.
func (c *Conn) serve() {
	defer c.ep.remove(c)
	err := c.open()
	opened := err == nil
	if opened {
		c.mu.Lock()
		c.mu.opened = true
		c.mu.Unlock()
		if f := c.ep.opts.OnConnect; f != nil {
			f(c)
		}
		err = c.explain(c.readLoop())
	}
	c.shut(err)
	c.in.release()
	cause := context.Cause(c.ctx)
	if f := c.ep.opts.OnClose; f != nil && opened {
		f(c, cause)
	}
	c.logClose(cause, opened) // last: the log may block
}

func (c *Conn) logClose(cause error, opened bool) {
	log := c.ep.log.Info
	if c.logged || errors.Is(cause, io.EOF) || errors.Is(cause, ErrClosed) || errors.Is(cause, ErrShutdown) {
		log = c.ep.log.Debug
	} else if !opened {
		c.noteRefusal(cause)
		return
	} else if c.noteBadFrame(cause) {
		return
	}
	log("connection closed", "conn", c.id, "remote", c.RemoteAddr(), "err", cause)
}

// shut closes the connection. The first reason counts.
func (c *Conn) shut(err error) {
	c.mu.Lock()
	if c.mu.closed {
		c.mu.Unlock()
		return
	}
	c.mu.closed, c.mu.err = true, err
	calls, charged, token := c.mu.calls, c.mu.charged, c.mu.token
	c.mu.calls, c.mu.charged, c.mu.token = nil, 0, false
	c.ep.queued.Add(-c.mu.out.bytes)
	c.ep.held.Add(-int64(c.mu.held))
	c.returnLoans(c.mu.out.loans)
	c.mu.out = outQueue{}
	c.mu.room.Signal()
	// Cancelled under the lock: OnClose relies on the context having ended.
	c.cancel(err)
	c.mu.Unlock()

	c.ep.requests.give(charged, token)
	for _, call := range calls {
		close(call)
	}
	if c.client {
		rawio.LimitUnacknowledged(rawio.Wrap(rawio.Beneath(c.raw)), abandonTime)
	}
	c.raw.Close()
}

// checkTime closes the connection if one of its timeouts has expired.
func (c *Conn) checkTime(now time.Duration) {
	l := &c.ep.limits
	over := func(since *atomic.Int64, limit time.Duration) bool {
		t := since.Load()
		return limit > 0 && t != 0 && now-time.Duration(t) > limit
	}
	switch {
	case over(&c.handshake, l.HandshakeTimeout):
		c.shut(ErrHandshakeTimeout)
	case over(&c.frameSince, l.FrameTimeout), over(&c.tokenSince, l.FrameTimeout/tokenHurry):
		c.shut(ErrFrameTimeout)
	case over(&c.writeSince, l.WriteTimeout):
		c.shut(ErrSlowReader)
	case over(&c.loanSince, base.StallTime) && c.ep.opts.Memory.Short():
		c.shut(fmt.Errorf("%w, and others wait for its memory", ErrFrameTimeout))
	case over(&c.writeSince, base.StallTime) && c.queuedLoans.Load() > 0 && c.ep.opts.Memory.Short():
		c.shut(fmt.Errorf("%w, and others wait for its memory", ErrSlowReader))
	case over(&c.active, l.IdleTimeout):
		c.mu.Lock()
		busy := c.mu.inFlight > 0 || !over(&c.active, l.IdleTimeout) // a handler may have just answered
		c.mu.Unlock()
		if !busy {
			c.shut(ErrIdle)
		}
	}
}

// drain makes the connection reject new requests, and close when nothing is
// left to be answered.
func (c *Conn) drain() {
	c.mu.Lock()
	c.mu.draining = true
	c.finishLocked()
	c.mu.Unlock()
}

// finishLocked closes a draining connection on which nothing is left to do.
func (c *Conn) finishLocked() {
	m := &c.mu
	if !m.draining || m.closed || m.finishing ||
		m.inFlight > 0 || m.held > 0 || m.out.bytes > 0 || m.writing || len(m.calls) > 0 {
		return
	}
	m.finishing = true
	t, secure := c.nc.(*tls.Conn)
	c.ep.wg.Add(1) // not closed: the reading goroutine is still counted
	go func() {
		defer c.ep.wg.Done()
		if !c.prepareClose() && secure {
			t.CloseWrite()
		}
		c.shut(ErrShutdown)
	}()
}

// Invoke sends a request and waits for its answer, or until ctx ends or the
// connection closes. An answer with a code that is not success is no error
// here; see Command.Err. req may be used again, also at the same time.
// If ctx has already ended, nothing is sent.
func (c *Conn) Invoke(ctx context.Context, req *Command) (*Command, error) {
	if err := ctx.Err(); err != nil {
		return nil, c.callError(req.Code, err)
	}
	call, err := c.Begin(req)
	if err != nil {
		return nil, err
	}
	return call.Wait(ctx)
}

// A Call is a request that has been sent.
type Call struct {
	conn         *Conn
	code, opaque int32
	response     chan *Command
}

// Begin is the first half of Invoke. Requests leave in the order in which Begin returns. After
// an error nothing was sent; otherwise the caller must call Wait once.
func (c *Conn) Begin(req *Command) (call Call, err error) {
	call = Call{conn: c, code: req.Code, response: make(chan *Command, 1)}
	call.opaque, err = c.send(req, call.response)
	return call, err
}

// Wait is the second half of Invoke.
func (call Call) Wait(ctx context.Context) (*Command, error) {
	c := call.conn
	select {
	case resp, ok := <-call.response:
		if !ok {
			return nil, c.callError(call.code, fmt.Errorf("%w: %w", ErrClosed, context.Cause(c.ctx)))
		}
		return resp, nil
	case <-ctx.Done():
		c.forget(call.opaque)
		return nil, c.callError(call.code, ctx.Err())
	}
}

func (c *Conn) callError(code int32, err error) error {
	return fmt.Errorf("%s to %s: %w", RequestName(code), c.RemoteAddr(), err)
}

// InvokeOneway sends a request that is not answered. It does not wait for the
// peer. req may be used again.
func (c *Conn) InvokeOneway(req *Command) error {
	_, err := c.send(withOwnBody(req), nil)
	return err
}

// send queues a request. call, unless nil, gets its answer.
func (c *Conn) send(req *Command, call chan *Command) (opaque int32, err error) {
	if sign := c.ep.opts.Sign; sign != nil {
		plain := *req
		if plain.typed != nil {
			plain.SetHeader(plain.typed)
		}
		req = sign(&plain)
	}
	cmd := *req
	cmd.sign()
	if c.oldPeer.Load() {
		cmd.Language = cmd.Language.forOldPeer()
	}
	cmd.Flag, cmd.release, cmd.loan = 0, nil, nil
	if call == nil {
		cmd.Flag = FlagOneway
	}
	c.mu.Lock()
	write := false
	switch {
	case c.mu.err != nil && c.mu.err != ErrClosed: // the peer may close before the request, and its reason must not get lost
		err = fmt.Errorf("%w: %w", ErrClosed, c.mu.err)
	case c.mu.closed || !c.mu.opened:
		err = ErrClosed
	case call != nil && len(c.mu.calls) >= c.ep.limits.MaxCalls:
		err = ErrBusy
	default:
		c.mu.opaque++
		cmd.Opaque = c.mu.opaque
		if err = c.queueLocked(&cmd); err == nil {
			write = c.becomeWriterLocked()
			if call != nil {
				if c.mu.calls == nil {
					c.mu.calls = make(map[int32]chan *Command)
				}
				c.mu.calls[cmd.Opaque] = call
			}
		}
	}
	if write {
		c.ep.wg.Add(1)
	}
	c.mu.Unlock()
	if write {
		go c.writeOnly()
	}
	if errors.Is(err, ErrSlowReader) {
		c.shut(err)
	}
	if err != nil {
		return 0, fmt.Errorf("%s to %s: %w", RequestName(req.Code), c.RemoteAddr(), err)
	}
	return cmd.Opaque, nil
}

// forget gives up waiting for an answer.
func (c *Conn) forget(opaque int32) {
	c.mu.Lock()
	delete(c.mu.calls, opaque)
	if c.mu.giveUp != nil && c.mu.starved == opaque {
		c.mu.giveUp()
	}
	c.finishLocked()
	c.mu.Unlock()
}
