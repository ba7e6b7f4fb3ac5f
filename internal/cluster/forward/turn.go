package forward

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/remoting"
)

// The requests of one client that are on their way may take maxPending bytes, each at least
// minCost. At that limit the client's connection is not read.
const (
	maxPending = 16 << 20
	minCost    = 16 << 10
)

// A turn is the place of a request among those of its connection.
//
// A request enters a tunnel only when the one before it has entered the same tunnel or has ended.
// So many requests can be on their way at once. A master that rejects one of them also rejects
// all later ones, and they enter the next tunnel in the same order.
//
// The methods do nothing on nil.
type turn struct {
	before  *turn // only the request's goroutine uses it
	cost    int64
	in      atomic.Pointer[tunnel]
	ended   atomic.Bool
	changed base.Broadcast
}

// takeTurn puts the request after the others of its client. It returns false if ctx ends first.
func (r *request) takeTurn(ctx context.Context) bool {
	c, t := r.client, &turn{cost: int64(max(len(r.cmd.Body), minCost))}
	if !c.awaitPendingBelow(ctx, maxPending) {
		return false
	}
	c.pending.Add(t.cost)
	r.f.turns.Add(1)
	t.before, r.turn = c.last.Swap(t), t
	return true
}

func (c *client) awaitPendingBelow(ctx context.Context, limit int64) bool {
	for {
		freed := c.freed.Wait()
		if c.pending.Load() < limit {
			return true
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return false
		}
	}
}

// mayGoFirst reports whether no earlier request of a connection is waiting. A master lets those end
// first. If the request took a turn instead, a busy client would never get back to the short way.
func (f *Forwarder) mayGoFirst(ctx context.Context, conn *remoting.Conn) bool {
	return f.env.Node.Duty().Own && f.AwaitEarlier(ctx, conn)
}

// AwaitEarlier waits until the changes that a connection has asked for are made, or for
// replica.SwitchTime at most. It reports whether they are.
func (f *Forwarder) AwaitEarlier(ctx context.Context, conn *remoting.Conn) bool {
	c, ok := f.clients.Load(conn)
	if !ok {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, replica.SwitchTime)
	defer cancel()
	return c.(*client).awaitPendingBelow(ctx, 1)
}

func (r *request) endTurn() {
	t := r.turn
	if t == nil {
		return
	}
	r.turn, t.before = nil, nil
	t.ended.Store(true)
	t.changed.Wake()
	r.f.turns.Add(-1)
	r.client.pending.Add(-t.cost)
	r.client.freed.Wake()
}

// await returns when the request may enter a tunnel or, for nil, be served here. It waits until
// the deadline at most, since a master may never respond to the request before.
func (t *turn) await(ctx context.Context, next *tunnel, deadline time.Time) {
	if t == nil || t.before == nil {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for ctx.Err() == nil {
		changed := t.before.changed.Wait()
		sharesTunnel := next != nil && t.before.in.Load() == next
		if t.before.ended.Load() || sharesTunnel {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (t *turn) sent(in *tunnel) {
	if t != nil {
		t.in.Store(in)
		t.changed.Wake()
	}
}
