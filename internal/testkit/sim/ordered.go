package sim

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Each of these topics has one group, which must get the messages of a producer in order.
var (
	orderedPops = reader{Topic: "OrderedPops", Group: "poppingInOrder"}
	locked      = reader{Topic: "Locked", Group: "locking"}

	inOrder = []reader{orderedPops, locked, fifo, pushedInOrder, lite, keyedInOrder}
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
	c.producers.start(worker, g.sendTo(orderedPops))
	c.consumers.start(worker, g.popInOrder, g.popInOrder)
}

// popInOrder is one of several members of a group. Now and then it drops the rest of what it has
// popped. No member may then get a later message before those.
func (g *group) popInOrder(ctx context.Context, c *client) {
	for g.rest(ctx, 8) {
		addr := c.master()
		for _, f := range g.popOnce(c, addr, orderedPops, time.Second) {
			if f.Repeats == 0 && rand.IntN(30) == 0 || g.acknowledge(c, addr, orderedPops, f) != nil {
				break
			}
		}
	}
}

func startLocks(g *group, c *crews) {
	c.producers.start(worker, g.sendTo(locked))
	for _, member := range []string{"a", "b"} {
		c.consumers.start(worker, onAllQueues(locked, func(r reader) work { return g.consumeLocked(r, member) }))
	}
}

// consumeLocked is one of several members of a group that pulls in order. They take turns: the
// one that gets the lock of the queue goes on at the offset that the last one has committed.
func (g *group) consumeLocked(r reader, member string) work {
	return func(ctx context.Context, c *client) {
		for g.rest(ctx, 8) {
			addr, asked := c.master(), time.Now()
			if granted, _ := c.lock(addr, r, member); granted {
				g.fail("", g.ledger.Locked(r, member, g.nameOf(addr), asked))
				g.takeTurn(ctx, c, addr, r)
				// If this fails the member keeps the lock, and has the next turn too.
				answered := g.ledger.Unlocking(r, member)
				answered(c.ask(addr, remoting.ReqUnlockBatchMQ, nil, g.lockBody(r, member), nil))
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
