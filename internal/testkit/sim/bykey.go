package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// byKeyWorkload is the name of the workload of a group that is ordered by key.
const byKeyWorkload = "order-by-key"

var orderedByKey = reader{Topic: "OrderedByKey", Group: "poppingByKey"}

// keysInAQueue is how many message groups share each queue.
const keysInAQueue = 3

func prepareByKey(g *group, addr string) error {
	return g.operator.createGroup(addr, orderedByKey, remoting.GroupConfig{RetryMaxTimes: endlessRetries, Attributes: map[string]string{"+consume.order": "key"}})
}

func startByKey(g *group, c *crews) {
	c.producers.start(worker, g.sendKeysInBursts)
	c.consumers.start(worker, g.popByKey, g.popByKey, g.popByKey)
}

// sendKeysInBursts sends several messages of one key at a time, so that some have to wait. The ledger
// counts each key as a producer.
func (g *group) sendKeysInBursts(ctx context.Context, c *client) {
	for g.rest(ctx, 8) {
		key := rand.IntN(keysInAQueue * queues)
		for range 1 + rand.IntN(4) {
			m := g.newMessageIn(key%queues, orderedByKey)
			m.Producer = fmt.Sprint("key", key)
			g.sendBesideFaults(c, m, property(message.PropShardingKey, m.Producer))
		}
	}
}

// popByKey is one of several members of the group. Now and then it drops a message, gives it back, or
// takes long over it. Only the key of that message may then wait.
func (g *group) popByKey(ctx context.Context, c *client) {
	const invisible = time.Second
	for lastAddr := ""; g.rest(ctx, 4); {
		addr, asked, h := c.master(), time.Now(), popRequest(orderedByKey, invisible)
		h.Order = rand.IntN(4) == 0 // as from a gRPC server that still takes the group for ordered by queue
		flights := g.popWith(c, addr, orderedByKey, h)
		if g.isUndisturbed.Load() {
			g.checkByKeyWithoutFault(flights, asked)
		}
		if len(flights) == 0 {
			continue
		}
		isRetry := func(f flight) bool { return f.decoded.ReconsumeTimes > 0 }
		base.ReachedIf(lastAddr != "" && addr != lastAddr && slices.ContainsFunc(flights, isRetry), "held-key-comes-from-another-master")
		lastAddr = addr
		i := rand.IntN(len(flights))
		switch lot := rand.IntN(20); {
		case flights[i].decoded.ReconsumeTimes > 1: // the key must get on
		case lot == 0:
			flights = slices.Delete(flights, i, i+1)
		case lot == 1: // over a minute, the checkpoint is stored as a timer
			_ = g.acknowledgeAll(c, addr, orderedByKey, slices.Delete(slices.Clone(flights), i, i+1))
			flights = flights[i : i+1]
			flights[0].Handle = g.changeOrdered(c, addr, orderedByKey, flights[0], anyOf(3*invisible, 3*invisible, 61*time.Second))
			base.Sleep(ctx, 2*invisible)
		case lot < 5:
			g.receive(orderedByKey, idOf(flights[i].decoded))
			g.changeOrdered(c, addr, orderedByKey, flights[i], invisible/4+rand.N(2*invisible))
			flights = slices.Delete(flights, i, i+1)
		}
		_ = g.acknowledgeAll(c, addr, orderedByKey, flights) // the messages come again
	}
}

// checkByKeyWithoutFault checks that waiting uses no attempt, and that a pop finds nothing only if all keys are held.
func (g *group) checkByKeyWithoutFault(flights []flight, asked time.Time) {
	for _, f := range flights {
		id := idOf(f.decoded)
		if before := g.ledger.Deliveries(id) - 1; int(f.decoded.ReconsumeTimes) != before {
			g.fail(model.Contents, fmt.Errorf("without a fault, %s comes after %d tries, and counts %d", id, before, f.decoded.ReconsumeTimes))
		}
	}
	// Under a full quota the broker does not read ahead, so a key waits while others fill its queue's share.
	if len(flights) == 0 && !g.plan.has(TightQuota) {
		// The margin is for dispatching, and for the response to another member that is still on its way.
		g.fail("", g.ledger.CheckNoKeyWaits(orderedByKey.Group, orderedByKey.Topic, asked.Add(-time.Second)))
	}
}
