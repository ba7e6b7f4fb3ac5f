package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	gantry "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// hiding promises that, without a fault, a popped message does not come again before its invisible time ends, nor after its ack.
const hiding model.Promise = "hiding"

var hidden = reader{Topic: "Hidden", Group: "hiding"}

// The invisible times of a pop, and those that its consumer changes them to.
const shorterTime, poppedTime, longerTime = 500 * time.Millisecond, 4 * time.Second, 8 * time.Second

func startInvisible(g *group, c *crews) {
	paces := 4
	if g.plan.has(TightQuota) {
		// A queue then has one or two messages in flight, and the consumer keeps each for seconds. It could not work off a backlog in time.
		paces = 20
	}
	c.producers.start(worker, g.sendEvery(paces, func() (*model.Message, string) { return g.newMessage(hidden), "" }))
	c.consumers.start(worker, func(ctx context.Context, c *client) {
		h := &hider{client: c, byID: map[string]*delivery{}}
		for g.rest(ctx, 4) {
			h.takeTurn(c.master())
		}
	})
}

// A hider is the only member of its group, so it knows when each message may come again.
type hider struct {
	*client
	byID map[string]*delivery
	open []*delivery // neither acknowledged nor redelivered
}

// A delivery is the first one of a message.
type delivery struct {
	flight
	from    string           // the address of the broker
	handles []popwire.Handle // any of them acknowledges it
	// visibleAt is when its invisible time ends at the earliest, by the wall clock.
	visibleAt   time.Time
	ackAt       time.Time // zero if the consumer leaves it
	isAcked     bool      // within its invisible time
	isSuspended bool      // its redelivery counts as no attempt
}

func wallClock() time.Time { return time.UnixMilli(time.Now().UnixMilli()) }

func (h *hider) takeTurn(addr string) {
	began := wallClock()
	flights := h.group.popOnce(h.client, addr, hidden, poppedTime)
	arrived := wallClock()
	for _, f := range flights {
		id := idOf(f.decoded)
		if d := h.byID[id]; d != nil || f.Handle.Retry != popwire.NotRetried {
			h.takeAgain(addr, f, d, arrived)
			continue
		}
		d := &delivery{flight: f, from: addr, handles: []popwire.Handle{f.Handle}, visibleAt: began.Add(poppedTime)}
		h.byID[id], h.open = d, append(h.open, d)
		h.treat(addr, d)
	}
	h.open = slices.DeleteFunc(h.open, func(d *delivery) bool {
		switch id := idOf(d.decoded); {
		case h.byID[id] != d:
			return true
		case !d.ackAt.IsZero() && !wallClock().Before(d.ackAt):
			h.acknowledge(addr, d)
			return true
		case began.Sub(d.visibleAt) > lateness && h.group.isUndisturbed.Load():
			h.group.fail(timing, fmt.Errorf("without a fault, %s is not redelivered %v after its invisible time", id, lateness))
		}
		return false
	})
}

// treat draws what happens to a first delivery. A longer time is used beyond the end of the pop's.
func (h *hider) treat(addr string, d *delivery) {
	switch rand.IntN(8) {
	case 0, 1:
		d.ackAt = wallClock()
	case 2:
		d.isSuspended = rand.IntN(2) == 0
		h.change(addr, d, shorterTime, false)
	case 3:
		h.change(addr, d, longerTime, rand.IntN(2) == 0)
	case 4, 5:
		d.ackAt = wallClock().Add((poppedTime + longerTime) / 2)
		h.change(addr, d, longerTime, rand.IntN(2) == 0)
	case 6:
		h.change(addr, d, longerTime, rand.IntN(2) == 0)
		h.change(addr, d, poppedTime/2, false)
	}
}

// change sets the invisible time, as a consumer does or by the renewal of a gRPC server. A request
// that fails may take effect at any time, so nothing is known of the message afterwards.
func (h *hider) change(addr string, d *delivery, to time.Duration, byRenewal bool) {
	began, old := wallClock(), d.handles[len(d.handles)-1]
	req := gantry.ChangeRequest(hidden.Group, hidden.Topic, old, to)
	req.Ext.Set("suspend", fmt.Sprint(d.isSuspended))
	if byRenewal {
		req = gantry.RenewRequest(hidden.Group, hidden.Topic, old, []popwire.Handle{old}, to, 0)
	}
	resp, err := h.invokeWithin(requestTimeout, addr, req)
	var changed []popwire.Handle
	switch {
	case err != nil:
	case !byRenewal:
		changed = make([]popwire.Handle, 1)
		changed[0], err = gantry.DecodeChange(resp, old)
	case resp.Code == remoting.CodeSuccess:
		changed, err = gantry.DecodeRenewal(resp, old)
	}
	if err == nil && len(changed) != 1 {
		err = fmt.Errorf("it is not renewed: code %d", resp.Code)
	}
	if h.group.mustWork("a change of the invisible time", err); err != nil || !d.isHidden() {
		h.forget(d)
		return
	}
	d.visibleAt, d.handles = began.Add(to), append(d.handles, changed[0])
}

// forget leaves a message to the ledger, which only asks that it comes.
func (h *hider) forget(d *delivery) { h.byID[idOf(d.decoded)] = &delivery{} }

// isHidden reports whether the invisible time lasts, so that no broker can have begun to redeliver the message.
func (d *delivery) isHidden() bool { return wallClock().Before(d.visibleAt) }

// acknowledge uses any handle of the delivery.
func (h *hider) acknowledge(addr string, d *delivery) {
	h.group.receive(hidden, idOf(d.decoded))
	handle := d.handles[rand.IntN(len(d.handles))]
	var err error
	if rand.IntN(3) > 0 {
		err = h.ack(addr, handle)
	} else {
		err = h.ask(addr, remoting.ReqBatchAckMessage, nil, batchAck(hidden, handle), nil)
	}
	if h.group.mustWork("an ack", err); err != nil || !d.isHidden() {
		h.forget(d)
		return
	}
	d.isAcked = true
}

func (h *hider) ack(addr string, handle popwire.Handle) error {
	resp, err := h.invokeWithin(requestTimeout, addr, gantry.AckRequest(hidden.Group, hidden.Topic, handle))
	if err != nil {
		return err
	}
	return gantry.DecodeAck(resp)
}

// takeAgain acknowledges a redelivery. first is nil if the first delivery was lost.
func (h *hider) takeAgain(addr string, f flight, first *delivery, arrived time.Time) {
	g, id := h.group, idOf(f.decoded)
	g.receive(hidden, id)
	g.mustWork("an ack", h.ack(addr, f.Handle))
	if first == nil {
		return
	}
	h.forget(&delivery{flight: f})
	base.ReachedIf(len(first.handles) > 1 && first.from != addr && !g.ledger.MayRepeat(), "changed-invisible-time-outlasts-a-switchover")
	switch early := first.visibleAt.Sub(arrived); {
	case first.handles == nil || g.ledger.MayRepeat():
	case first.isAcked:
		g.fail(hiding, fmt.Errorf("without a fault, %s has come again after its ack", id))
	case early > 0:
		g.fail(hiding, fmt.Errorf("without a fault, %s has come again %v before the end of its invisible time", id, early))
	case (f.decoded.ReconsumeTimes == 0) != first.isSuspended && g.isUndisturbed.Load():
		g.fail(hiding, fmt.Errorf("the second delivery of %s has reconsumeTimes %d; suspended: %t", id, f.decoded.ReconsumeTimes, first.isSuspended))
	}
}
