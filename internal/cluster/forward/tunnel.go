package forward

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// redialInterval is how long a tunnel that has failed or was rejected is not replaced.
	redialInterval = 100 * time.Millisecond
	// graceTime is how long an old master may still respond through a tunnel.
	graceTime = time.Second
	// onceTimeout bounds Forwarder.Once.
	onceTimeout = 10 * time.Second
)

// A client is a connection whose requests are forwarded.
type client struct {
	f       *Forwarder
	conn    *remoting.Conn
	ctx     context.Context // ends when the connection has closed and its oneway requests have ended
	last    atomic.Pointer[turn]
	pending atomic.Int64 // the cost of its turns
	freed   base.Broadcast
	// heartbeat is the last one, if the client has only producers.
	heartbeat atomic.Pointer[remoting.Command]
	id        atomic.Pointer[string] // if it has consumers

	mu     sync.Mutex
	tunnel *tunnel
}

func (f *Forwarder) clientOf(conn *remoting.Conn) *client {
	if c, ok := f.clients.Load(conn); ok {
		return c.(*client)
	}
	ctx, end := context.WithCancel(context.Background())
	c, lost := f.clients.LoadOrStore(conn, &client{f: f, conn: conn, ctx: ctx})
	if lost {
		end()
		return c.(*client)
	}
	context.AfterFunc(conn.Context(), func() {
		defer end()
		f.AwaitEarlier(ctx, conn)
		f.clients.Delete(conn)
	})
	return c.(*client)
}

// A tunnel is one client's connection to the master of one epoch. It closes with the client's
// connection, which ends the client's pops at the master.
type tunnel struct {
	duty  replica.Duty
	began time.Time
	// hopeless says that this master has been out of reach for so long that no request waits for it.
	hopeless bool
	opened   chan struct{}  // closed when the attempt to connect is over
	conn     *remoting.Conn // nil after a failure
	refused  atomic.Bool    // the peer is not the master
	retire   context.CancelFunc
}

func (t *tunnel) isOpened() bool {
	select {
	case <-t.opened:
		return true
	default:
		return false
	}
}

func (t *tunnel) usable() bool {
	return t.isOpened() && t.conn != nil && t.conn.Context().Err() == nil && !t.refused.Load()
}

// await waits for the attempt to connect, and reports whether the tunnel is usable.
func (t *tunnel) await(ctx context.Context, deadline time.Time) bool {
	if t.hopeless {
		deadline = t.began.Add(redialInterval)
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	select {
	case <-t.opened:
	case <-ctx.Done():
	}
	return t.usable()
}

// tunnelTo returns the client's tunnel to a master, which it begins to open if there is none.
func (c *client) tunnelTo(duty replica.Duty) *tunnel {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.tunnel; t != nil {
		needsRedial := t.isOpened() && !t.usable() && time.Since(t.began) >= redialInterval
		if t.duty == duty && !needsRedial {
			return t
		}
		t.retire()
	}
	ctx, retire := context.WithCancel(c.ctx)
	t := &tunnel{duty: duty, began: time.Now(), hopeless: c.f.outage.lasts(duty), opened: make(chan struct{}), retire: retire}
	c.tunnel = t
	c.f.running.Go(func() { c.keepOpen(ctx, t) })
	return t
}

// keepOpen opens a tunnel and closes it after ctx has ended.
func (c *client) keepOpen(ctx context.Context, t *tunnel) {
	dialer := c.f.newDialer(c.fromMaster())
	defer dialer.Close()
	opening, cancel := context.WithTimeout(ctx, replica.SwitchTime)
	defer cancel()
	conn, err := c.f.open(opening, dialer, t.duty, c.conn.Source(), c.consumerID())
	if err == nil {
		c.introduce(opening, conn)
	}
	if ctx.Err() == nil && c.f.outage.note(t.duty, t.began, err) {
		c.f.env.Log.Warn("the requests of clients cannot be forwarded to the master", "master", t.duty.Master, "err", err)
	}
	t.conn = conn
	close(t.opened)
	if err != nil {
		return
	}
	select {
	case <-ctx.Done():
		base.Sleep(c.ctx, graceTime)
	case <-conn.Context().Done():
	}
}

// newDialer returns a client that signs only the member's own requests.
func (f *Forwarder) newDialer(handlers *remoting.Mux) *remoting.Client {
	opts := f.env.Client
	opts.Mux = handlers
	opts.Sign = func(req *remoting.Command) *remoting.Command {
		isOwnRequest := req.Code == remoting.ReqBeginForwarding || req.Code == remoting.ReqGetBrokerConfig
		if sign := f.env.Client.Sign; sign != nil && isOwnRequest {
			return sign(req)
		}
		return req
	}
	return remoting.NewClient(opts)
}

var errUnprotected = errors.New("it would judge them by this broker's address, because it is a Java broker, and access control is on")

// open connects to a master on behalf of a client.
//
// A Java broker knows no tunnels. It would take the requests for this member's, and grant them
// what this member's address may do. So it gets them only where nobody's rights are checked.
func (f *Forwarder) open(ctx context.Context, dialer *remoting.Client, to replica.Duty, client netip.AddrPort, clientID string) (*remoting.Conn, error) {
	conn, err := dialer.Conn(ctx, to.Master)
	if err != nil {
		return nil, err
	}
	invoke := call.Invoker(func(ctx context.Context, _ string, req *remoting.Command) (*remoting.Command, error) {
		return conn.Invoke(ctx, req)
	})
	addr, _ := client.MarshalText() // never fails
	begin := ownreq.New(ownreq.BeginForwarding, remoting.BeginForwardingRequest{Epoch: to.Epoch, ClientAddr: string(addr)})
	if clientID != "" {
		begin.Ext.Set(ownfield.ClientID, clientID)
	}
	_, err = invoke.Call(ctx, to.Master, begin, nil)
	if ownreq.IsUnknown(err) {
		var config *remoting.Command
		config, err = invoke.Call(ctx, to.Master, remoting.NewRequest(remoting.ReqGetBrokerConfig, nil), nil)
		checksRights := func() bool { return !f.env.Open || access.EnabledIn(config.Body) }
		if err == nil && checksRights() {
			err = errUnprotected
		}
	}
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// Once sends one request of a client to a master, through a tunnel of its own.
func (f *Forwarder) Once(ctx context.Context, master string, client netip.Addr, req *remoting.Command) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, onceTimeout)
	defer cancel()
	dialer := f.newDialer(nil)
	defer dialer.Close()
	conn, err := f.open(ctx, dialer, replica.Duty{Master: master}, netip.AddrPortFrom(client, 0), "")
	if err != nil {
		return nil, fmt.Errorf("open a tunnel: %w", err)
	}
	return conn.Invoke(ctx, passedOn(req))
}

// An outage is the time for which no tunnel to one master could be opened.
type outage struct {
	mu     sync.Mutex
	of     replica.Duty
	since  time.Time
	logged bool
}

// note records the result of an attempt, and reports once for each outage that it has lasted.
func (o *outage) note(to replica.Duty, began time.Time, err error) (log bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case err == nil:
		o.of = replica.Duty{}
		return false
	case o.of != to:
		o.of, o.since, o.logged = to, began, false
	}
	if err == errUnprotected { // waiting will not help
		o.since = time.Time{}
	}
	log = !o.logged && time.Since(o.since) > replica.SwitchTime
	o.logged = o.logged || log
	return log
}

func (o *outage) lasts(to replica.Duty) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.of == to && time.Since(o.since) > replica.SwitchTime
}
