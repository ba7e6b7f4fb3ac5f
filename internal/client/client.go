package client

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A Client is one identity towards a cluster (upstream: MQClientInstance).
type Client struct {
	opts    Options
	log     *slog.Logger
	rc      *remoting.Client
	uniq    *message.UniqKeys
	sending *limiter // what producers have in flight
	routes  routeTable
	servers *nameservers.List
	beatNow chan struct{} // capacity 1: a heartbeat is due
	states  sync.Map      // *remoting.Conn to *connState
	// lacksBatchAck has the addresses of the brokers that do not know that request, as the first releases of RocketMQ 5.
	lacksBatchAck sync.Map

	cancel    context.CancelFunc // ends the loops
	wg        sync.WaitGroup     // loops and look-ups of routes
	closeOnce sync.Once

	mu struct {
		sync.Mutex
		closed  bool // nothing new is made
		stopped bool // nothing runs any more
		// registration counts changes of producers, consumers and what they subscribe
		// to; each change needs a heartbeat.
		registration uint64
		producers    map[string]*Producer // by group
		consumers    map[string]*Consumer // by group
		requests     map[string]chan *message.Ext
		avoid        map[string]time.Time // brokers that failed, and until when they are passed over
	}
}

// connState is the client's state for one connection.
type connState struct {
	// beating is held during a heartbeat or an unregistration, so that they arrive
	// in order.
	beating    base.Semaphore
	registered uint64 // the registration that the last heartbeat sent; guarded by beating
	watchdog   call.Watchdog
}

// New returns a client. It connects when there is something to send. The caller
// has to call Close.
func New(opts Options) (*Client, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("client options: %w", err)
	}
	c := &Client{
		opts:    opts,
		log:     opts.Logger,
		uniq:    message.NewUniqKeys(opts.ip, os.Getpid(), rand.Uint32(), nil),
		sending: newLimiter(opts.maxInFlight, opts.maxInFlightBytes),
		beatNow: make(chan struct{}, 1),
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	if opts.CurrentNameServers == nil {
		spawn := func(watch func(context.Context)) { c.wg.Go(func() { watch(ctx) }) }
		c.opts.CurrentNameServers = nameservers.ResolverFor(opts.Network, opts.Dial, c.log).Follow(opts.NameServers, spawn)
	}
	c.servers = nameservers.Following(c.opts.CurrentNameServers, func(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
		return c.invoke(ctx, addr, req, c.opts.Timeout)
	})
	c.routes.init()
	c.mu.producers = make(map[string]*Producer)
	c.mu.consumers = make(map[string]*Consumer)
	c.mu.requests = make(map[string]chan *message.Ext)
	c.mu.avoid = make(map[string]time.Time)
	c.rc = remoting.NewClient(remoting.ClientOptions{
		Options: remoting.Options{
			Mux:       c.mux(),
			Network:   opts.Network,
			TLS:       opts.TLS,
			OnConnect: func(*remoting.Conn) { base.Signal(c.beatNow) },
			OnClose:   func(conn *remoting.Conn, _ error) { c.states.Delete(conn) },
			Logger:    opts.Logger,
		},
		Timeout:     opts.Timeout,
		DialTimeout: min(opts.Timeout, defaultTimeout),
		Dial:        opts.Dial,
	})
	c.wg.Go(func() { c.keepRoutes(ctx) })
	c.wg.Go(func() { c.keepHeartbeats(ctx) })
	return c, nil
}

// Close closes consumers and producers as their Close does, and then all
// connections. It may be called more than once; it must not be called by a
// handler of a consumer.
func (c *Client) Close() error {
	c.closeOnce.Do(func() {
		c.mu.Lock()
		c.mu.closed = true
		producers, consumers := maps.Clone(c.mu.producers), maps.Clone(c.mu.consumers)
		c.mu.Unlock()
		var wg sync.WaitGroup
		for _, cs := range consumers {
			wg.Go(func() { cs.Close() }) // Close logs its own errors.
		}
		for _, p := range producers {
			wg.Go(func() { p.Close() })
		}
		wg.Wait()
		c.mu.Lock()
		c.mu.stopped = true
		c.mu.Unlock()
		c.cancel()
		c.rc.Close()
		c.wg.Wait()
	})
	return nil
}

// spawn runs f on a goroutine that Close waits for, unless the client is closed.
func (c *Client) spawn(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.stopped {
		return false
	}
	c.wg.Go(f)
	return true
}

// Invoke sends any request to the server at addr and returns its answer; an error
// code in the answer is not a Go error, see remoting.Command.Err. Without a
// deadline in ctx, Options.Timeout bounds it. req is not changed.
func (c *Client) Invoke(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
	timeout := c.opts.Timeout
	if d, ok := ctx.Deadline(); ok {
		timeout = time.Until(d)
	}
	return c.invoke(ctx, addr, req, timeout)
}

// Options returns the options of the client, with their defaults.
func (c *Client) Options() Options { return c.opts }

// NameServers returns the addresses of the name servers.
func (c *Client) NameServers() []string { return slices.Clone(c.opts.CurrentNameServers()) }

// InvokeNameServer sends a request to the name server that answered last and,
// as long as one does not answer or is about to stop, to the others.
func (c *Client) InvokeNameServer(ctx context.Context, req *remoting.Command) (*remoting.Command, error) {
	return c.servers.Invoke(ctx, req)
}

// invoke is Invoke within timeout.
func (c *Client) invoke(ctx context.Context, addr string, req *remoting.Command, timeout time.Duration) (*remoting.Command, error) {
	if err := Avoided(ctx, addr); err != nil {
		return nil, err
	}
	within, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := c.rc.Conn(within, addr)
	if err != nil {
		return nil, closedError(err)
	}
	return c.invokeOn(ctx, within, conn, req)
}

// invokeOn sends a request on a connection. within is ctx with our own bound.
func (c *Client) invokeOn(ctx, within context.Context, conn *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	return c.beginOn(within, conn, req).waitWithin(ctx, within)
}

// A begun is a request whose response nobody has waited for yet. Requests to one address leave in the
// order in which they are begun. Wait for each once.
type begun struct {
	c    *Client
	conn *remoting.Conn
	call remoting.Call
	left time.Duration // of Options.Timeout, after connecting
	err  error         // why the request has not left
}

// begin is the first half of invoke with Options.Timeout.
func (c *Client) begin(ctx context.Context, addr string, req *remoting.Command) begun {
	if err := Avoided(ctx, addr); err != nil {
		return begun{err: err}
	}
	began := time.Now()
	conn, err := c.rc.Conn(ctx, addr) // DialTimeout bounds it
	if err != nil {
		return begun{err: closedError(err)}
	}
	b := c.beginOn(ctx, conn, req)
	b.left = c.opts.Timeout - time.Since(began)
	return b
}

func (c *Client) beginOn(ctx context.Context, conn *remoting.Conn, req *remoting.Command) begun {
	b := begun{c: c, conn: conn}
	if c.opts.Check != nil {
		b.err = c.opts.Check(req)
	}
	if b.err == nil && ctx.Err() != nil {
		b.err = fmt.Errorf("%s to %s: %w", remoting.RequestName(req.Code), conn.RemoteAddr(), ctx.Err())
	}
	if b.err == nil {
		b.call, b.err = conn.Begin(c.sign(req))
	}
	return b
}

// wait is the second half of invoke. The timeout runs from this call, so the time that the requests
// before this one have taken does not count.
func (b begun) wait(ctx context.Context) (*remoting.Command, error) {
	within, cancel := context.WithTimeout(ctx, b.left)
	defer cancel()
	return b.waitWithin(ctx, within)
}

func (b begun) waitWithin(ctx, within context.Context) (*remoting.Command, error) {
	if b.err != nil {
		return nil, b.err
	}
	resp, err := b.call.Wait(within)
	if b.c.state(b.conn).watchdog.Note(ctx, within, b.conn, err) {
		b.c.log.Info("connection closed, the peer does not answer", "remote", b.conn.RemoteAddr())
	}
	return resp, err
}

// oneway sends a request that is not answered.
func (c *Client) oneway(ctx context.Context, addr string, req *remoting.Command) error {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	return closedError(c.rc.InvokeOneway(ctx, addr, c.sign(req)))
}

// call sends a request within timeout and returns its answer if that is a
// success. Else the error wraps a *remoting.Error.
func (c *Client) call(ctx context.Context, addr string, req *remoting.Command, timeout time.Duration) (*remoting.Command, error) {
	resp, err := c.invoke(ctx, addr, req, timeout)
	if err == nil {
		err = call.Check(addr, req, resp, nil)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// requestTo returns a request that names its broker, as Java's do. A relay has all brokers at one address.
func requestTo(broker string, code int32, h remoting.Header) *remoting.Command {
	req := remoting.NewRequest(code, h)
	if broker != "" {
		req.Ext.Set("bname", broker)
	}
	return req
}

// sign returns req with the client's signature, if it has credentials. The client
// reads a static topic by its physical queues, so a request for a queue says that.
func (c *Client) sign(req *remoting.Command) *remoting.Command {
	return c.opts.Credentials.Sign(statictopic.MarkPhysical(req))
}

// state returns what is remembered of a connection.
func (c *Client) state(conn *remoting.Conn) *connState {
	if s, ok := c.states.Load(conn); ok {
		return s.(*connState)
	}
	s, _ := c.states.LoadOrStore(conn, &connState{beating: make(base.Semaphore, 1)})
	if conn.Context().Err() != nil { // OnClose may have been called before
		c.states.Delete(conn)
	}
	return s.(*connState)
}

// closedError translates the error of a closed remoting client to ErrClosed.
func closedError(err error) error {
	if err == remoting.ErrClosed {
		return ErrClosed
	}
	return err
}

// changedLocked notes that the brokers need a new heartbeat.
func (c *Client) changedLocked() {
	c.mu.registration++
	base.Signal(c.beatNow)
}
