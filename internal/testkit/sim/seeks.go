package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// An asynchronous failover may lose what these steps have been told.
var withoutAsync = need{"a plan without async", func(p *Plan) bool { return !p.has(Async) }}

// crashAndHeal lets the master die at one of its next writes. In some runs a slave is elected, and
// in others the master returns.
func (n *nemesis) crashAndHeal(w Write) {
	n.dieAtWrite(n.master, w, n.powerIfHarmless(n.master))
	n.pause(4 * time.Second)
	n.awaitHealth()
}

// sendUnread sends some messages to each queue of a topic, and returns those that were acknowledged.
func (n *nemesis) sendUnread(topic string, each int) (sent []*model.Message) {
	for i := range each * queues {
		n.eventually(healing, func() error {
			m := n.newMessageIn(i%queues, reader{Topic: topic})
			m.Readers = nil
			err := n.send(n.operator, n.operator.master(), m, "", 0)
			if err == nil {
				sent = append(sent, m)
			}
			return err
		})
	}
	return sent
}

// createTopicBySend lets a producer create a topic, and crashes the master at once. The topic must
// outlast that as its messages do: every member serves them, and the name servers have a route.
func (n *nemesis) createTopicBySend(master *host) {
	n.count(master)
	_, release := n.holdRetention()
	defer release()
	name := fmt.Sprint("FirstUse-", n.name, "-", n.lastID.Add(1))
	n.sendUnread(name, 1)
	n.crashAndHeal(Write{AnyWrite, 1 + n.random.IntN(3)})
	n.checkTopics(map[string]int{name: queues})
	for _, h := range n.names {
		n.eventually(changes, func() error {
			return n.operator.ask(h.nameServerAddr(), remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: name}, "", nil)
		})
	}
	base.Reached("first-use-outlasts-crash")
	n.deleteEverywhere(reader{Topic: name, Group: name})
}

// seekGroups moves two groups to the middle of a topic, by offsets or by a time, and perhaps crashes the
// master. One pulls, and has consumed everything. The other pops, and has acknowledged every second
// message. Both must continue with the later half: no message of it is skipped, and none of the earlier half comes.
// A third group is moved forward while it has retries.
func (n *nemesis) seekGroups(master *host) {
	n.count(master)
	_, release := n.holdRetention()
	defer release()
	name := fmt.Sprint("Sought-", n.name, "-", n.lastID.Add(1))
	pulling, popping := reader{Topic: name, Group: name + "-pulling"}, reader{Topic: name, Group: name + "-popping"}
	n.eventually(tools, func() error {
		c, addr, config := n.operator, n.operator.master(), remoting.GroupConfig{RetryMaxTimes: endlessRetries}
		return errors.Join(c.updateTopic(addr, name, queues, ""), c.createGroup(addr, pulling, config), c.createGroup(addr, popping, config))
	})
	earlier := n.sendUnread(name, 2)
	time.Sleep(100 * time.Millisecond)
	middle := time.Now().UnixMilli()
	later := n.sendUnread(name, 2)
	retrying := n.seekPastRetries(name, earlier, later, middle)
	popped := time.Now()
	n.consumeBeforeSeek(pulling, popping, later[len(later)-queues:])

	byTime := n.ledger.ClockError() == 0 && n.chance(2)
	for _, first := range later[:queues] {
		for _, r := range []reader{pulling, popping} {
			h := remoting.ResetOffsetRequest{Topic: name, Group: r.Group, QueueID: int32(first.Queue), Offset: first.Offset, IsForce: true}
			if byTime {
				h.Offset, h.Timestamp = -1, middle
			}
			n.eventually(tools, func() error {
				return n.operator.ask(n.operator.master(), remoting.ReqInvokeBrokerToResetOffset, &h, "", nil)
			})
		}
	}
	if time.Since(popped)+n.ledger.ClockError() >= poppedTime {
		earlier = nil // those in flight may be in the retry topic, which a seek leaves alone
	}
	if n.chance(2) {
		n.crashAndHeal(n.drawWrite(n.master))
		base.Reached("master-crashes-after-seek")
	}
	for _, first := range later[:queues] {
		n.eventually(changes, func() error {
			offset, err := n.operator.committedOffset(n.operator.master(), inQueue(pulling, first.Queue))
			// A send that has failed may be stored too, just before the first one that was acknowledged.
			if err == nil && (offset > first.Offset || offset == 0 || offset < first.Offset && !byTime) {
				n.must(changes, fmt.Errorf("%s was moved to %v, and is at offset %d", pulling.Group, first, offset))
			}
			return err
		})
	}
	n.popAfterSeek(popping, earlier, later, popped.Add(poppedTime+lateness))
	n.checkEndedRetries(retrying)
	n.deleteEverywhere(pulling)
	n.deleteEverywhere(popping)
}

// consumeBeforeSeek is given the last message of each queue.
func (n *nemesis) consumeBeforeSeek(pulling, popping reader, last []*model.Message) {
	c := n.operator
	for _, m := range last {
		h := remoting.UpdateOffsetRequest{ConsumerGroup: pulling.Group, Topic: m.Topic, QueueID: int32(m.Queue), CommitOffset: m.Offset + 1}
		n.eventually(tools, func() error { return c.ask(c.master(), remoting.ReqUpdateConsumerOffset, &h, "", nil) })
	}
	for i, f := range n.popOnce(c, c.master(), popping, poppedTime) {
		if i%2 == 0 {
			_ = n.acknowledge(c, c.master(), popping, f) // it then stays in flight
		}
	}
}

// popAfterSeek pops until it has all wanted messages, and at least until a time.
func (n *nemesis) popAfterSeek(r reader, unwanted, wanted []*model.Message, until time.Time) {
	got := map[string]bool{}
	n.eventually(model.Delivery, func() error {
		addr := n.operator.master()
		for _, f := range n.popOnce(n.operator, addr, r, poppedTime) {
			got[idOf(f.decoded)] = true
			_ = n.acknowledge(n.operator, addr, r, f) // it then comes again
		}
		for _, m := range unwanted {
			if got[m.ID] {
				n.must("", &model.Violation{Promise: changes, Text: r.Group + " was moved past, and has got", Message: m})
			}
		}
		for _, m := range wanted {
			if !got[m.ID] {
				return &model.Violation{Promise: model.Delivery, Text: r.Group + " was moved back, and has not got again", Message: m}
			}
		}
		if time.Now().Before(until) {
			return errors.New("the invisible time has not ended")
		}
		return nil
	})
}
