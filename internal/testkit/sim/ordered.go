package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	gantry "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Each of these topics has one group, which must get the messages of a producer in order.
var (
	orderedPops = reader{Topic: "OrderedPops", Group: "poppingInOrder"}
	locked      = reader{Topic: "Locked", Group: "locking"}

	inOrder = []reader{orderedPops, locked, fifo, pushedInOrder, lite, keyedInOrder, orderedByKey}
)

// endlessRetries keeps a broker from making dead letters.
const endlessRetries = 1e6

func orderedGroup(r reader) func(*group, string) error {
	return func(g *group, addr string) error {
		return g.operator.createGroup(addr, r, remoting.GroupConfig{RetryMaxTimes: endlessRetries, ConsumeMessageOrderly: true})
	}
}

// createGroup creates the group of a reader. It gets offsets, because a gRPC consumer without
// them would begin at the end of the queues.
func (c *client) createGroup(addr string, r reader, config remoting.GroupConfig) error {
	config.GroupName = r.Group
	err := c.updateGroup(addr, config)
	for r.Queue = 0; r.Queue < queues && err == nil; r.Queue++ {
		err = c.resetOffset(addr, r, 0)
	}
	return err
}

func startOrderedPops(g *group, c *crews) {
	c.producers.start(worker, g.sendInBursts(orderedPops))
	c.consumers.start(worker, g.popInOrder, g.popInOrder)
}

// sendInBursts returns a producer after which a pop finds several messages in one queue.
func (g *group) sendInBursts(r reader) work {
	return func(ctx context.Context, c *client) {
		for g.rest(ctx, 10) {
			queue := rand.IntN(queues)
			for range 1 + rand.IntN(4) {
				g.sendBesideFaults(c, g.newMessageIn(queue, r), "")
			}
		}
	}
}

// popInOrder is one of several members of a group. Now and then it drops the rest of what it has
// popped, or acknowledges all but one message. No member may then get a later message before those.
func (g *group) popInOrder(ctx context.Context, c *client) {
	const invisible = time.Second
	for g.rest(ctx, 8) {
		addr := c.master()
		flights := g.popOnce(c, addr, orderedPops, invisible)
		if len(flights) == 0 {
			continue
		}
		i := rand.IntN(len(flights))
		switch lot := rand.IntN(20); {
		case flights[i].Repeats > 0: // the group must get on
		case lot == 0:
			flights = flights[:i]
		case lot == 1: // the work on one message takes longer than the pop allows
			flights[i].Handle = g.changeOrdered(c, addr, orderedPops, flights[i], 3*invisible)
			base.Sleep(ctx, 2*invisible)
		case lot < 6:
			for _, f := range flights {
				g.receive(orderedPops, idOf(f.decoded))
			}
			if lot < 4 { // otherwise its ack is lost
				g.changeOrdered(c, addr, orderedPops, flights[i], invisible/4+rand.N(2*invisible))
			}
			flights = slices.Delete(flights, i, i+1)
		}
		_ = g.acknowledgeAll(c, addr, orderedPops, flights) // the messages come again
	}
}

// changeOrdered changes the invisible time of a message of an ordered pop. It returns the handle to continue with.
func (g *group) changeOrdered(c *client, addr string, r reader, f flight, to time.Duration) popwire.Handle {
	answered := g.ledger.ChangingInvisible(r.Group, c.name, idOf(f.decoded), to)
	var changed popwire.Handle
	resp, err := c.invokeWithin(requestTimeout, addr, gantry.ChangeRequest(r.Group, r.Topic, f.Handle, to))
	if err == nil {
		changed, err = gantry.DecodeChange(resp, f.Handle)
	}
	answered(err)
	g.mustWork("a change of the invisible time in an ordered pop", err)
	if err != nil {
		return f.Handle
	}
	return changed
}

func startLocks(g *group, c *crews) {
	c.producers.start(worker, g.sendTo(locked))
	for _, member := range []string{"a", "b"} {
		c.consumers.start(worker, onAllQueues(locked, func(r reader) work { return g.consumeLocked(r, member) }))
	}
}

// consumeLocked is one of several members of a group that pulls in order. They take turns: the
// one that gets the lock of the queue continues at the offset that the last one has committed.
func (g *group) consumeLocked(r reader, member string) work {
	return func(ctx context.Context, c *client) {
		for g.rest(ctx, 8) {
			addr, asked := c.master(), time.Now()
			granted, err := c.lock(addr, r, member)
			base.ReachedIf(!granted && err == nil, "members-compete-for-a-lock")
			if granted {
				g.fail("", g.ledger.Locked(r, member, g.nameOf(addr), asked))
				g.takeTurn(ctx, c, addr, r)
				g.ledger.Unlocking(r, member)
				// If this fails the member keeps the lock, and has the next turn too.
				_ = c.ask(addr, remoting.ReqUnlockBatchMQ, nil, g.lockBody(r, member), nil)
			}
		}
	}
}

func (g *group) takeTurn(ctx context.Context, c *client, addr string, r reader) {
	offset, err := c.committedOffset(addr, r)
	for pulls := 0; pulls < 10 && err == nil && g.rest(ctx, 3); pulls++ {
		var found []message.Ext
		found, offset, err = g.pullChecked(c, addr, r, offset)
		for _, m := range found {
			g.receive(r, idOf(m))
		}
	}
}

func (c *client) lock(addr string, r reader, member string) (granted bool, err error) {
	var result remoting.LockBatchResult
	err = c.ask(addr, remoting.ReqLockBatchMQ, nil, c.group.lockBody(r, member), &result)
	return len(result.Locked) > 0, err
}

func (g *group) lockBody(r reader, member string) string {
	queue := remoting.MessageQueue{Topic: r.Topic, BrokerName: g.name, QueueID: int32(r.Queue)}
	return encode(&remoting.LockBatch{ConsumerGroup: r.Group, ClientID: member, Queues: []remoting.MessageQueue{queue}})
}
