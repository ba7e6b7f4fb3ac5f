package sim

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// subscribeElsewhere lets the only new member of a consumer group subscribe at this group of brokers
// alone. The other group then gets the topic by hand, in most runs while the master or all of these
// brokers are down. It has never heard of that member, and must still keep its message.
func (n *nemesis) subscribeElsewhere(master *host) {
	other := n.groups[1-slices.Index(n.groups, n.group)]
	defer other.keepLog(math.MaxInt32)() // the ledger does not know the message, and would let it expire
	name := fmt.Sprint("Elsewhere-", n.name, "-", n.lastID.Add(1))
	r := reader{Topic: name, Group: name}
	create := func(g *group) error {
		c, addr := g.operator, g.operator.master()
		return errors.Join(c.updateTopic(addr, r.Topic, 1, ""), c.updateGroup(addr, waitingGroup(r.Group)),
			c.ask(addr, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: r.Group, Topic: r.Topic}, "", nil))
	}
	popAt := func(g *group, tags string) int {
		h := popRequest(r, time.Second)
		h.Exp = tags
		return len(g.popWith(g.operator, g.operator.master(), r, h))
	}
	n.eventually(tools, func() error { return create(n.group) })
	n.eventually(tools, func() error {
		m := deployedMember{n.operator, name, newTags}
		hb := m.heartbeat(r)
		for _, b := range n.brokers { // consumers send their heartbeats to every member
			_ = n.operator.ask(b.Addr, remoting.ReqHeartBeat, nil, encode(&hb), nil) // it may be down
		}
		return n.operator.ask(n.operator.master(), remoting.ReqHeartBeat, nil, encode(&hb), nil)
	})
	n.pause(10 * time.Second) // the slaves may copy the subscription, and the name servers learn of the topic
	switch n.random.IntN(3) {
	case 1:
		n.kill(master)
	case 2:
		for _, b := range n.brokers {
			n.kill(b)
		}
	}
	other.eventually(tools, func() error {
		return errors.Join(create(other), other.operator.ask(other.operator.master(), remoting.ReqSendMessage, &remoting.SendMessageRequest{
			ProducerGroup: name, Topic: r.Topic, DefaultTopic: "TBW102", Properties: property(message.PropTags, "b"),
		}, name, nil))
	})
	base.ReachedIf(!slices.ContainsFunc(n.brokers, (*host).isUp), "subscription-known-only-at-dead-brokers")
	for range 3 {
		popAt(other, oldTags)
		n.pause(pick(n.random, time.Second, 4*time.Second))
	}
	n.recover()
	popAt(other, oldTags)
	other.eventually(model.Delivery, func() error {
		if popAt(other, newTags) == 0 {
			return fmt.Errorf("%s has skipped a message of %v that a subscription at %s wants", other.name, r, n.name)
		}
		return nil
	})
	n.deleteEverywhere(r)
}
