package remoting

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vnet"
)

var (
	// ErrClosed: the connection, server or client has been closed.
	ErrClosed = errors.New("remoting: closed")
	// ErrShutdown: the connection was closed since its server shut down.
	ErrShutdown = errors.New("remoting: shut down")
	// ErrBusy: too many requests wait for their answers on a connection.
	ErrBusy = errors.New("remoting: too many calls on the connection")
	// ErrIdle, ErrFrameTimeout, ErrHandshakeTimeout, ErrSlowReader: a bound
	// of Limits was reached, and the connection closed.
	ErrIdle             = errors.New("remoting: connection idle")
	ErrFrameTimeout     = errors.New("remoting: frame did not arrive in time")
	ErrHandshakeTimeout = errors.New("remoting: handshake not finished in time")
	ErrSlowReader       = errors.New("remoting: peer does not read")
	// ErrTooManyConns: the connection exceeds Limits.MaxConns.
	ErrTooManyConns = errors.New("remoting: too many connections")
	// ErrAnswered: the request is not one of the connection's, or has been
	// answered before.
	ErrAnswered = errors.New("remoting: request answered already")
)

// Options are what a Server and a Client have in common.
type Options struct {
	// Mux has the handlers of requests that peers send. nil: all are
	// answered REQUEST_CODE_NOT_SUPPORTED.
	Mux *Mux
	// Inline chooses the requests whose handlers run on the goroutine that reads the
	// connection, one after the other. That is cheapest, and answers to pipelined
	// requests leave in one write; but such a handler must not wait for anything or keep
	// the body, nor the request unless it answers Later. Inline is called before the body
	// is read. nil: none.
	Inline func(req *Command) bool
	// Runs handles pipelined requests of some kinds together. nil: none.
	Runs RunHandler
	// Admit is called before each handler, on its goroutine. An error is the answer,
	// and the handler does not run. nil: all requests are admitted.
	Admit func(c *Conn, req *Command) error
	// Sign returns the command to be sent in place of an outgoing request, which it
	// must not change. nil: requests are sent as they are.
	Sign func(req *Command) *Command
	// Limits bounds memory and time. Zero: the defaults.
	Limits Limits
	// Memory is the budget of the process; only this module can set it. Bodies above 64 KiB
	// borrow from it, and the defaults of the totals in Limits follow its size. nil: none.
	Memory *base.Budget
	// Network is where a client connects; only this module can set it. nil: the operating system's.
	Network vnet.Network
	// TLS is the configuration of TLS. nil: a server closes connections
	// that begin with a TLS handshake, a client does not use TLS.
	TLS *tls.Config
	// OnConnect and OnClose are called for each connection, OnConnect before its first
	// request is handled, OnClose when it is closed and will not be read any more. err
	// says why: io.EOF if the peer closed it. Handlers of its requests may still run
	// then.
	OnConnect func(c *Conn)
	OnClose   func(c *Conn, err error)
	// Observe is called for each handled request with the code of the answer and the
	// time since its frame had been read. It may be nil.
	Observe func(c *Conn, req *Command, code int32, took time.Duration)
	Logger  *slog.Logger // nil: discard
}

// An endpoint is what the connections of a server or client share.
type endpoint struct {
	opts     Options
	accept   acceptOptions // of a server
	limits   Limits
	log      *slog.Logger
	handlers map[int32]Handler

	// clock is the time since start at the sweeper's last tick, in ns and never 0. It
	// is exact enough for timeouts and cheaper to read than time.Now.
	start time.Time
	clock atomic.Int64

	requests       budget       // memory of requests being read or handled
	queued         atomic.Int64 // bytes waiting to be written
	held           atomic.Int64 // requests deferred with Later
	readBuffers    atomic.Int64 // bytes of read buffers beyond the smallest
	maxReadBuffers int64
	lastID         atomic.Uint64
	refused        atomic.Uint64

	rejectsStartsUntil atomic.Int64 // a result of now; see mayFollowFailedQuery

	grpcClients, httpClients wrongPortLog
	refusals                 refusalLogs

	wg    sync.WaitGroup // connections, their handlers and writers
	stop  chan struct{}  // closed by closeAll
	once  sync.Once      // closes stop
	swept chan struct{}  // closed when the sweeper has ended

	tasks   chan task // to idle workers
	idle    atomic.Int32
	workers sync.WaitGroup

	mu struct {
		sync.Mutex
		conns    map[uint64]*Conn // by id
		draining bool
		closed   bool
	}
}

// maxReadBuffers bounds what the read buffers of all connections may take
// beyond the smallest.
const maxReadBuffers = 64 << 20

func newEndpoint(opts Options) *endpoint {
	e := &endpoint{opts: opts, limits: opts.Limits.within(opts.Memory.Size()).withDefaults(), log: base.LoggerOrDiscard(opts.Logger), start: time.Now()}
	if opts.Mux != nil {
		e.handlers = maps.Clone(opts.Mux.handlers)
	}
	if e.opts.Inline == nil {
		e.opts.Inline = func(*Command) bool { return false }
	}
	e.clock.Store(1)
	e.maxReadBuffers = min(maxReadBuffers, cmp.Or(opts.Memory.Size()/8, maxReadBuffers))
	e.requests.max = e.limits.MaxRequestTotal
	e.mu.conns = make(map[uint64]*Conn)
	e.stop, e.swept, e.tasks = make(chan struct{}), make(chan struct{}), make(chan task)
	go e.sweeper()
	return e
}

// wait waits, after closeAll, until nothing runs any more.
func (e *endpoint) wait() {
	e.wg.Wait()
	e.workers.Wait()
}

// now is the time since the endpoint was made.
func (e *endpoint) now() time.Duration { return time.Since(e.start) }

// add registers a connection, or returns why it is rejected.
func (e *endpoint) add(c *Conn) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.mu.closed:
		return ErrClosed
	case e.mu.draining:
		return ErrShutdown
	case len(e.mu.conns) >= e.limits.MaxConns:
		e.refused.Add(1)
		return ErrTooManyConns
	}
	e.mu.conns[c.id] = c
	e.wg.Add(1)
	return nil
}

func (e *endpoint) remove(c *Conn) {
	e.mu.Lock()
	delete(e.mu.conns, c.id)
	e.mu.Unlock()
	e.wg.Done()
}

func (e *endpoint) all() []*Conn {
	e.mu.Lock()
	defer e.mu.Unlock()
	conns := make([]*Conn, 0, len(e.mu.conns))
	for _, c := range e.mu.conns {
		conns = append(conns, c)
	}
	return conns
}

// Bounds of the sweeper's tick.
const (
	minSweep = 5 * time.Millisecond
	maxSweep = 2 * time.Second
)

// sweeper closes connections whose timeout has expired. One goroutine that checks
// them all periodically costs far less than a deadline on each read.
func (e *endpoint) sweeper() {
	defer close(e.swept)
	tick := maxSweep
	for _, d := range []time.Duration{e.limits.IdleTimeout, e.limits.FrameTimeout, e.limits.WriteTimeout, e.limits.HandshakeTimeout} {
		if d > 0 {
			tick = min(tick, max(d/10, minSweep))
		}
	}
	base.Every(e.stop, tick, func() {
		now := e.now()
		e.clock.Store(max(int64(now), 1))
		for _, c := range e.all() {
			c.checkTime(now)
		}
		e.dismissWorkers()
	})
}

// drain stops new requests and waits for the running and the held ones, at most
// until ctx ends; then connections are closed anyway.
func (e *endpoint) drain(ctx context.Context) error {
	e.mu.Lock()
	e.mu.draining = true
	e.mu.Unlock()
	for _, c := range e.all() {
		c.drain()
	}
	idle := make(chan struct{})
	go func() {
		e.wg.Wait()
		close(idle)
	}()
	var err error
	select {
	case <-idle:
	case <-ctx.Done():
		err = ctx.Err()
	}
	e.closeAll(ErrShutdown)
	return err
}

// closeAll closes all connections and stops the sweeper. It may be called more
// than once.
func (e *endpoint) closeAll(err error) {
	e.mu.Lock()
	e.mu.closed = true
	e.mu.Unlock()
	for _, c := range e.all() {
		c.shut(err)
	}
	e.once.Do(func() { close(e.stop) })
	<-e.swept
}

// Stats are the counts of a server or client at one moment.
type Stats struct {
	Conns        int
	InFlight     int    // requests whose handlers run
	Held         int    // requests deferred with Later
	Calls        int    // sent requests that wait for an answer
	QueuedBytes  int64  // to be written
	RequestBytes int64  // of Limits.MaxRequestTotal
	Refused      uint64 // connections beyond Limits.MaxConns so far
}

func (e *endpoint) stats() Stats {
	s := Stats{QueuedBytes: e.queued.Load(), RequestBytes: e.requests.used.Load(), Refused: e.refused.Load()}
	for _, c := range e.all() {
		s.Conns++
		c.mu.Lock()
		s.InFlight += c.mu.inFlight
		s.Held += c.mu.held
		s.Calls += len(c.mu.calls)
		c.mu.Unlock()
	}
	return s
}

// addrPort returns the IP address and port of a, the zero value if it has none.
func addrPort(a interface{ String() string }) netip.AddrPort {
	if t, ok := a.(interface{ AddrPort() netip.AddrPort }); ok {
		p := t.AddrPort()
		return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
	}
	p, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.AddrPort{}
	}
	return p
}
