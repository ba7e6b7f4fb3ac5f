package sim

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

const (
	redelivery model.Promise = "redelivery" // the messages of a lost response come again within a minute
	promptness model.Promise = "promptness" // a simple consumer that waits gets a new message within promptTime, and no error from a drain
)

const promptTime = 5 * time.Second

func pushKind(isOrdered bool) string {
	if isOrdered {
		return "an ordered group of push consumers"
	}
	return "a group of push consumers"
}

// once returns a loss the first time, and then none. pending counts the losses that are still to come.
func once(l loss, pending *atomic.Int32) func() loss {
	pending.Add(1)
	var isDone atomic.Bool
	return func() loss {
		if isDone.Swap(true) {
			return noLoss
		}
		pending.Add(-1)
		return l
	}
}

// loseResponses has a group for each kind of consumer and each kind of loss, which loses its first
// response with messages. Sometimes the master dies soon afterwards.
func (n *nemesis) loseResponses(master *host) {
	t := n.beginTrial(n.group)
	t.sendToAllQueues(n.random.IntN(3)) // a response then has a whole batch
	var pending atomic.Int32
	for _, l := range losses {
		t.startSimple(t.newWatcher("after "+string(l)+", a simple consumer", false), func(c *simpleConsumer) { c.nextLoss = once(l, &pending) })
		for _, isOrdered := range []bool{false, true} {
			w := t.newWatcher("after "+string(l)+", "+pushKind(isOrdered), isOrdered)
			t.startPush(w, once(l, &pending), func(c *pushConsumer) { n.rest(c.ctx, 10) })
		}
	}
	time.Sleep(startTime)
	t.sendToAllQueues(2)
	limit := time.Minute
	if n.chance(3) {
		n.pause(time.Second)
		if t.crash(master) {
			limit += n.invisibleTimeOverrun()
		}
	}
	t.await(redelivery, limit)
	base.ReachedIf(pending.Load() == 0, "each-group-has-lost-a-response")
	t.end()
}

// invisibleTimeOverrun is for messages whose server has died with their lease. They come again when
// their invisible time of a minute is over by the clock of the new master, and are then worked on.
func (n *nemesis) invisibleTimeOverrun() time.Duration {
	var skews []time.Duration
	for _, h := range n.brokers {
		skews = append(skews, h.skew)
	}
	return slices.Max(skews) - slices.Min(skews) + promptTime
}

// slowListeners has groups that take longer over their first message than its invisible time lasts.
// In half of them that member's connection breaks meanwhile, long after the message has arrived.
func (n *nemesis) slowListeners(*host) {
	t := n.beginTrial(n.group)
	slowTime := pick(n.random, 70*time.Second, 70*time.Second, 140*time.Second)
	for _, isOrdered := range []bool{false, true} {
		for _, reconnects := range []bool{false, true} {
			what := pushKind(isOrdered) + " with a slow listener"
			if reconnects {
				what += " that connects again"
			}
			var hasBegun atomic.Bool
			t.startPush(t.newWatcher(what, isOrdered), nil, func(c *pushConsumer) {
				if hasBegun.Swap(true) {
					return
				}
				if base.Sleep(c.ctx, 2*startTime) && reconnects {
					c.disconnect()
				}
				hasFinished := base.Sleep(c.ctx, slowTime-2*startTime)
				base.ReachedIf(hasFinished && reconnects, "slow-listener-has-connected-again")
			})
		}
	}
	time.Sleep(startTime)
	t.sendToAllQueues(2)
	time.Sleep(slowTime - 10*time.Second)
	t.sendToAllQueues(1) // in an ordered group, one of these comes only if the late ack counts
	t.await(model.Delivery, 10*time.Second+promptTime)
	t.end()
}

// startWaiting starts a simple consumer that refreshes its route, and one that does not. onError may be nil.
func (t *trial) startWaiting(onError func(error)) {
	t.startSimple(t.newWatcher("a simple consumer", false), func(c *simpleConsumer) { c.onError = onError })
	t.startSimple(t.newWatcher("a simple consumer with an old route", false), func(c *simpleConsumer) { c.onError, c.keepsRoute = onError, true })
	time.Sleep(startTime)
}

// sendSeldom sends a few messages, to some groups in turn, each after the one before has come.
func (t *trial) sendSeldom(to ...*group) {
	for i := range 4 {
		t.n.pause(pick(t.n.random, time.Second, 8*time.Second))
		t.send(to[i%len(to)], t.n.random.IntN(queues))
		t.await(promptness, promptTime)
	}
}

// keepConsumersWaiting gives simple consumers little traffic, also after their topic was spread and
// after a failover.
func (n *nemesis) keepConsumersWaiting(master *host) {
	homes, spreads := n.groups, forSpread.isMet(n.plan) && n.chance(2)
	if spreads {
		homes = []*group{n.otherGroup()}
	}
	t := n.beginTrial(homes...)
	t.startWaiting(nil)
	t.sendSeldom(t.homes...)
	if spreads {
		t.spread()
		t.sendSeldom(n.group)
		base.Reached("consumers-wait-after-spread")
	}
	if n.chance(2) && t.crash(master) {
		time.Sleep(startTime)
		t.sendSeldom(t.homes...)
		base.Reached("consumers-wait-after-crash")
	}
	t.end()
}

// otherGroup is for a plan with two groups.
func (n *nemesis) otherGroup() *group { return n.groups[1-slices.Index(n.groups, n.group)] }

// spread gives the topic to the group of the step.
func (t *trial) spread() {
	n := t.n
	n.eventually(tools, func() error { return n.spread(t.topic) })
	n.note(n.name, "gets", t.topic, "by a spread")
	t.homes = n.groups
}

// drainUnderConsumers drains a group and stops its brokers, while simple consumers wait for the
// messages of the other group. As the manual asks, they have no endpoint in the drained group.
func (n *nemesis) drainUnderConsumers(*host) {
	t := n.beginTrial(n.groups...)
	other := n.otherGroup()
	t.servers = slices.Concat(n.proxies, other.brokers)
	t.startWaiting(func(err error) { t.fail(promptness, fmt.Errorf("during a drain, a simple consumer fails: %w", err)) })
	graceEnds := time.Now().Add(drainwire.Grace)
	n.setDrain(drainwire.Forced)
	n.wasDrained = true
	n.note(n.name, "is draining")
	t.sendSeldom(other)
	time.Sleep(time.Until(graceEnds))
	for _, i := range n.random.Perm(len(n.brokers)) {
		n.terminate(n.brokers[i])
	}
	t.sendSeldom(other)
	base.Reached("consumers-outlast-a-drained-group")
	t.stop()
	n.endOutages()
	n.setDrain(drainwire.Off)
	n.eventually(draining, func() error { return n.checkRoutedPerm(remoting.PermRead | remoting.PermWrite) })
	t.end()
}
