package sim

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/spread"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// spreading promises that no group can miss a message on the queues that a spread adds.
const spreading model.Promise = "spreading"

// A spread copies all groups and users, which the workload changes takes for its own.
var forSpread = need{`"shape two-groups", without async and without "work changes"`, func(p *Plan) bool {
	return p.Shape == TwoGroups && p.isRedundant() && !p.works("changes")
}}

// spreadTopic spreads a topic of the other group of brokers, whose consumer group is offline. It kills
// the master at one of the requests that concern the topic, or when the command has ended.
func (n *nemesis) spreadTopic(master *host) {
	source := n.otherGroup()
	name := fmt.Sprint("Spread-", n.name, "-", n.lastID.Add(1))
	r := reader{Topic: name, Group: name}
	n.eventually(tools, func() error {
		c, addr := source.operator, source.operator.master()
		config := remoting.NewGroupConfig(r.Group)
		err := errors.Join(c.updateTopic(addr, r.Topic, queues, ""), c.updateGroup(addr, config),
			c.ask(addr, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: r.Group, Topic: r.Topic}, "", nil))
		return err
	})
	keyed := source.createKeyedTopics(name)

	const requests = 4 // create, give offsets, read, open
	var seen atomic.Int32
	fatal, moment := 1+n.random.Int32N(requests+2), make(chan struct{}, 2)
	a, closeAdmin := n.watchedAdmin(func(req *remoting.Command) error {
		if req.Ext.Value("topic") == r.Topic && seen.Add(1) == fatal {
			moment <- struct{}{}
		}
		return nil
	})
	defer closeAdmin()
	spread := func() error { return n.spreadBy(a, r.Topic, keyed.pattern) }
	ended := make(chan error, 1)
	go func() {
		ended <- spread()
		moment <- struct{}{}
	}()
	<-moment
	n.pause(pick(n.random, time.Microsecond, 2*time.Millisecond, 20*time.Millisecond))
	n.kill(master)
	first := <-ended
	n.note(n.name, "gets", r.Topic, "by a spread, which ends with:", first)
	base.ReachedIf(first != nil, "spread-interrupted")
	base.ReachedIf(first == nil, "master-dies-after-spread")
	n.pause(6 * time.Second) // in some runs the slave is elected, and in others the master returns
	n.recover()
	n.checkSpread(r, first == nil)
	n.eventually(tools, spread)
	n.checkSpread(r, true)
	n.checkKeyedTopics(keyed)
	n.deleteEverywhere(r)
}

// spread gives some topics of the other group to the group of the step.
func (n *nemesis) spread(topics ...string) error {
	a, done := n.admin()
	defer done()
	return n.spreadBy(a, topics...)
}

func (n *nemesis) spreadBy(a *admin.Admin, topics ...string) error {
	// Faults give the brokers different settings.
	p, err := spread.Prepare(context.Background(), spread.EnvOf(a), spread.Request{Broker: n.name, Topics: topics, Force: true})
	if err != nil {
		return err
	}
	return spread.CarryOut(context.Background(), spread.EnvOf(a), p)
}

// deleteEverywhere deletes the topic and the group of a reader.
func (n *nemesis) deleteEverywhere(r reader) {
	for _, g := range n.groups {
		g.eventually(tools, func() error {
			c, addr := g.operator, g.operator.master()
			return errors.Join(c.ask(addr, remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: r.Topic}, "", nil),
				c.ask(addr, remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: r.Group}, "", nil))
		})
	}
}

// checkSpread checks that a reader has the first offset of each queue if its topic takes messages.
// Without an offset, a consumer may begin at the end.
func (n *nemesis) checkSpread(r reader, mustBeOpen bool) {
	var topic remoting.TopicConfig
	var all remoting.ConsumerOffsets
	n.eventually(tools, func() error {
		addr := n.operator.master()
		err := n.operator.ask(addr, remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: r.Topic}, "", &topic)
		if call.Code(err) == remoting.CodeTopicNotExist {
			topic, err = remoting.TopicConfig{}, nil
		}
		return errors.Join(err, n.operator.ask(addr, remoting.ReqGetAllConsumerOffset, nil, "", &all))
	})
	if topic.Perm&remoting.PermWrite == 0 {
		if mustBeOpen {
			n.must(spreading, fmt.Errorf("a spread has succeeded, but %s takes no messages for %s", n.name, r.Topic))
		}
		return
	}
	for q := range int32(queues) {
		if offset, ok := all.OffsetTable[r.Topic+"@"+r.Group][q]; !ok || offset != 0 {
			n.must(spreading, fmt.Errorf("%s takes messages for %s, but its group would not begin queue %d at the start", n.name, r.Topic, q))
		}
	}
}
