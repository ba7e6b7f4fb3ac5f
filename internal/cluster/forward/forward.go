// Package forward serves the requests of clients that have not noticed a change of master. A
// Java client asks for its route every 30 s, and not after an error. So a member that is no
// longer the master passes what such a client sends on to the master, and returns the response.
//
// # Tunnels
//
// Each client connection gets a connection of its own to the master, a tunnel. The member opens
// it with GANTRY_BEGIN_FORWARDING, which it signs, and which names the client's address. All
// further requests are the client's, unchanged and with the client's signature. So the master
// judges them as if the client were connected to it, and the member's rights never count.
//
// A request that has come through a tunnel is never forwarded again. A broker that is not the
// master rejects it, and the first member tries again when it knows the next master.
//
// # Order
//
// Requests that change something reach the master in the order in which they arrived, also when
// they wait for the end of a switch or are tried again; see turn.
//
// All methods may be called concurrently.
package forward

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// retryInterval is how often a waiting request looks whether its master is known.
const retryInterval = 5 * time.Millisecond

// Node is the part of replica.Node that forwarding uses.
type Node interface {
	Duty() replica.Duty
	Enter() bool
	Leave()
	CheckMember(context.Context, netip.Addr) error
}

// Env is what a Forwarder works with. Every field must be set.
type Env struct {
	Node Node
	// Refresh makes the broker ask the controller for its role soon.
	Refresh func()
	// Admits is failover.Agent.Admits.
	Admits func(client netip.AddrPort) bool
	// Client has the options of connections to other members. Its Sign is used for the
	// member's own requests only.
	Client remoting.ClientOptions
	// Open says that this broker has no access control.
	Open bool
	Log  *slog.Logger
}

// A Kind says how a request is treated.
type Kind int

const (
	// Store is a request that would store a second message if it were repeated.
	Store Kind = iota
	// Change is one that changes something, and may be repeated.
	Change
	// Read is one that may wait at the master for long, and needs no order.
	Read
	// Query is one that changes nothing, but must not overtake a Change. If the master does not respond in
	// time, the broker serves it from what it has, because some clients take a failure for "nothing found".
	Query
)

// A Forwarder passes the requests of one broker's clients on.
type Forwarder struct {
	env Env
	// turns counts the requests whose order is being kept, so that a master usually need not look for them.
	turns     atomic.Int64
	clients   sync.Map // *remoting.Conn to *client
	consumers sync.Map // *remoting.Conn of a tunnel to this broker, to its client id
	outage    outage
	running   sync.WaitGroup
	followed  atomic.Pointer[replica.Duty] // see Follow
	lastSend  atomic.Int64                 // seconds since 1970

	reads     context.Context // ends with StopHolding
	stopReads context.CancelFunc
}

// New returns a forwarder. The caller must call Wait after its server has closed.
func New(env Env) *Forwarder {
	f := &Forwarder{env: env}
	f.reads, f.stopReads = context.WithCancel(context.Background())
	return f
}

// StopHolding ends the requests that wait at the master for messages, at shutdown.
func (f *Forwarder) StopHolding() { f.stopReads() }

// Wait returns when all tunnels are closed.
func (f *Forwarder) Wait() { f.running.Wait() }

// Enter reports whether this broker serves the next requests of a connection itself, and at once.
// If so, a planned switch waits until Leave is called.
func (f *Forwarder) Enter(ctx context.Context, c *remoting.Conn, kind Kind) bool {
	isInTurn := kind == Read || f.turns.Load() == 0 || f.mayGoFirst(ctx, c)
	return isInTurn && f.admits(c, kind) && f.env.Node.Enter()
}

// admits reports false for a message that has to wait, because this master may have been replaced.
func (f *Forwarder) admits(c *remoting.Conn, kind Kind) bool {
	return kind != Store || f.env.Admits(c.RemoteAddr())
}

// Leave ends the requests for which Enter returned true.
func (f *Forwarder) Leave() { f.env.Node.Leave() }

// Wrap returns a handler that calls own on the master, and elsewhere forwards the request. It also
// calls own if no master can be reached, which then rejects the request or serves it as a slave may.
// inline is that of remoting.Options: only such a call of own must end before the next begins.
func (f *Forwarder) Wrap(kind Kind, own remoting.Handler, inline func(*remoting.Command) bool) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if kind == Store {
			f.NoteSend(c, cmd)
		}
		if f.Enter(ctx, c, kind) {
			defer f.Leave()
			return own(ctx, c, cmd)
		}
		r := &request{f: f, client: f.clientOf(c), kind: kind, cmd: cmd, own: own, inline: inline(cmd)}
		if kind != Read && !r.takeTurn(ctx) {
			return nil, ctx.Err()
		}
		// The wait for a turn does not count. The request would be rejected untried, and later ones would pass it.
		r.deadline = time.Now().Add(replica.SwitchTime)
		cmd.Body = bytes.Clone(cmd.Body)    // it may lie in the connection's buffer
		if kind != Read && cmd.IsOneway() { // its sender need not stay
			ctx = r.client.ctx
		}
		f.running.Go(func() { r.respond(ctx) })
		return remoting.Later, nil
	}
}

// AsksDirectly reports whether the sender of a request looks for the master by itself.
func AsksDirectly(cmd *remoting.Command) bool { return cmd.Ext.Value(ownfield.Direct) == "true" }

func notMaster() *remoting.Command {
	resp := remoting.NewResponse(remoting.CodeServiceNotAvailable, replica.ErrNotMaster.Error())
	resp.Ext.Set(ownfield.NotMaster, "true")
	return resp
}

// Begin handles GANTRY_BEGIN_FORWARDING. The member may have heard of the election first, so the
// response waits until this broker has reached that epoch.
func (f *Forwarder) Begin(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	h, err := ownreq.Decode(ownreq.BeginForwarding, cmd)
	if err != nil {
		return nil, err
	}
	var client netip.AddrPort
	if err := client.UnmarshalText([]byte(h.ClientAddr)); err != nil {
		return nil, remoting.Errorf(remoting.CodeInvalidParameter, "clientAddr is %.60q: want an IP address and a port", h.ClientAddr)
	}
	if c.Forwarded() {
		return nil, remoting.Errorf(remoting.CodeNoPermission, "this connection is a client's already")
	}
	if err := f.env.Node.CheckMember(ctx, c.Source().Addr()); err != nil {
		return nil, remoting.Errorf(remoting.CodeNoPermission, "only a replica of this broker may forward requests: %v", err)
	}
	if f.env.Node.Duty().Epoch < h.Epoch {
		f.env.Refresh()
	}
	for began := time.Now(); f.env.Node.Duty().Epoch < h.Epoch; {
		if time.Since(began) > replica.SwitchTime || !base.Sleep(ctx, retryInterval) {
			return notMaster(), nil
		}
	}
	c.SetForwarded(client)
	f.noteTunnel(c, cmd.Ext.Value(ownfield.ClientID))
	return handler.Success(), nil
}
