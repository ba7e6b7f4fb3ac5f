package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	gantry "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A reader that pops reads all queues.
var (
	popped    = reader{Topic: "Popped", Group: "popping"}
	jobs      = reader{Topic: "Jobs", Group: "working"}
	jobsTopic = topic{name: jobs.Topic, attributes: "+message.type=PRIORITY"}
)

func startPops(g *group, c *crews) {
	c.producers.start(worker, g.sendTo(popped))
	c.consumers.start(worker, g.pop(popped, 4))
}

// startPriorities has a slow consumer, so that a pop has messages of several priorities.
func startPriorities(g *group, c *crews) {
	c.producers.start(worker, g.sendEvery(3, func() (*model.Message, string) {
		m := g.newMessage(jobs)
		return m, property(message.PropPriority, m.Queue)
	}))
	// It must still keep up. Retries come after all new messages, so behind a backlog they would never come.
	paces := 12
	if slices.Contains(g.plan.Settings, "maxTransferCountOnMessageInMemory=4") {
		paces = 4
	}
	c.consumers.start(worker, g.pop(jobs, paces))
}

// A flight is a message that was popped.
type flight struct {
	popwire.Message
	decoded message.Ext
}

// pop acknowledges what it gets. It ignores some first deliveries, so those must come again. It takes
// a few messages only when they count several tries, so a count that stands still keeps them away for ever.
func (g *group) pop(r reader, paces int) work {
	return g.gathering(func(ctx context.Context, c *client) {
		const invisible = 2 * time.Second
		tries := map[string]int32{} // of the messages that it has ignored
		isAcked := map[string]bool{}
		for g.rest(ctx, paces) {
			addr, visibleAt := c.master(), wallClock().Add(invisible)
			flights := g.popOnce(c, addr, r, invisible)
			if g.ledger.MayRepeat() {
				clear(isAcked)
			}
			if r == jobs {
				g.fail(model.Order, checkPriorities(flights))
			}
			var done []flight
			for _, f := range flights {
				id, count := idOf(f.decoded), f.decoded.ReconsumeTimes
				if before, ok := tries[id]; ok && count != before && g.isUndisturbed.Load() {
					g.fail(contents, fmt.Errorf("without a fault, %s comes after %d tries, and counts %d", id, before, count))
				}
				if isAcked[id] {
					g.fail(hiding, fmt.Errorf("without a fault, %s has come again after its ack", id))
				}
				delete(tries, id)
				if count < leastTries(id) || count == 0 && rand.IntN(5) == 0 {
					tries[id] = count + 1
				} else {
					done = append(done, f)
				}
			}
			err := anyOf(g.acknowledgeAll, g.acknowledgeAtOnce)(c, addr, r, done)
			g.mustWork("an ack of "+r.Group, err)
			for _, f := range done {
				isAcked[idOf(f.decoded)] = err == nil && wallClock().Before(visibleAt)
			}
		}
	})
}

// leastTries returns how often a consumer that pops fails a message in any case.
func leastTries(id string) int32 {
	if markOf(id)%10 > 0 {
		return 0
	}
	return 2 + markOf(id)/10%2
}

// checkPriorities returns an error unless the new messages of a pop have the highest priority first.
func checkPriorities(flights []flight) error {
	fresh := slices.DeleteFunc(slices.Clone(flights), func(f flight) bool { return f.decoded.ReconsumeTimes > 0 })
	for i := 1; i < len(fresh); i++ {
		if before, m := fresh[i-1].decoded, fresh[i].decoded; m.QueueID > before.QueueID {
			return fmt.Errorf("a pop has %s of priority %d before %s of priority %d", idOf(before), before.QueueID, idOf(m), m.QueueID)
		}
	}
	return nil
}

// popRequest returns a pop of all messages. As in RocketMQ, a broker whose clock is ahead takes
// a pop for outdated, so the pop claims a later time.
func popRequest(r reader, invisible time.Duration) *remoting.PopMessageRequest {
	h := &remoting.PopMessageRequest{
		ConsumerGroup: r.Group, Topic: r.Topic, QueueID: -1, MaxMsgNums: drawPopLimit(), InvisibleTime: invisible.Milliseconds(),
		BornTime: time.Now().Add(farDelay).UnixMilli(), ExpType: remoting.ExpressionTag, Exp: "*", Order: slices.Contains(inOrder, r),
	}
	switch r {
	case filteredPops:
		h.ExpType, h.Exp = remoting.ExpressionSQL92, wantedSQL
	case popped: // a long poll
		h.PollTime = 1000
	}
	return h
}

func (g *group) popOnce(c *client, addr string, r reader, invisible time.Duration) []flight {
	return g.popWith(c, addr, r, popRequest(r, invisible))
}

// popWith returns no messages if the pop fails.
func (g *group) popWith(c *client, addr string, r reader, h *remoting.PopMessageRequest) (flights []flight) {
	got := &model.Response{Group: r.Group, Member: c.name, From: g.nameOf(addr), Asked: time.Now(), InOrder: h.Order, Invisible: time.Duration(h.InvisibleTime) * time.Millisecond}
	if r == orderedByKey {
		got.InOrder, got.ByKey = true, true
	}
	resp, err := c.invokeWithin(requestTimeout, addr, remoting.NewRequest(remoting.ReqPopMessage, h))
	if err != nil {
		return nil
	}
	result, err := gantry.DecodePop(resp, g.name, r.Group) // a rejection has no messages
	if r != pausing {
		g.mustWork("a pop of "+r.Group, err)
	}
	for _, p := range result.Messages {
		m, err := p.Decode(r.Topic)
		if err != nil {
			g.fail(model.Delivery, fmt.Errorf("%v has popped a message that cannot be decoded: %w", r, err))
			return nil
		}
		g.checkContent(m, p.Handle.Retry == popwire.NotRetried)
		flights = append(flights, flight{p, m})
		got.Found = append(got.Found, model.Found{ID: idOf(m), Offset: int64(m.QueueOffset), HasFailed: p.Repeats > 0 || (got.ByKey && m.ReconsumeTimes > 0)})
	}
	g.fail("", g.ledger.Delivered(got))
	return flights
}

// acknowledge receives a message. Its ack may fail, but not for an offset that the broker does not know.
func (g *group) acknowledge(c *client, addr string, r reader, f flight) error {
	g.receive(r, idOf(f.decoded))
	answered := g.ledger.Acknowledging(r.Group, c.name, idOf(f.decoded))
	err := c.exchange(addr, gantry.AckRequest(r.Group, r.Topic, f.Handle), nil)
	answered(err)
	if call.Code(err) == remoting.CodeNoMessage && isOffsetRefused(err) && g.mustSettle(f.decoded) {
		g.fail(settling, fmt.Errorf("%v cannot acknowledge %s: %w", r, idOf(f.decoded), err))
	}
	return err
}

// mustSettle reports whether the broker must know the offset of a message in flight. The ledger
// does not know what may have happened to a copy in a retry topic.
func (g *group) mustSettle(m message.Ext) bool {
	return m.ReconsumeTimes == 0 && g.ledger.MustKeep(idOf(m))
}

// isOffsetRefused tells RocketMQ's remark from that of a handle which a later pop has replaced.
func isOffsetRefused(err error) bool { return strings.Contains(err.Error(), "offset is illegal") }
