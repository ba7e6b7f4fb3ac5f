package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// This file has the promise that a key keeps its queue in a cluster of several groups of brokers. In
// another queue, the key's new messages could overtake its unread ones.

// keyedTopics has a topic for each reason why its keys must keep their queues. Each is named as its group.
type keyedTopics struct {
	home    *group
	pattern string
	readers []reader
}

// createKeyedTopics creates them at one group. Their names begin with a prefix and a dash.
func (g *group) createKeyedTopics(prefix string) *keyedTopics {
	k := &keyedTopics{home: g, pattern: prefix + "-*"}
	create := func(kind, attributes string, hasOrder, hasOrderedGroup bool) {
		r := reader{Topic: prefix + "-" + kind, Group: prefix + "-" + kind}
		k.readers = append(k.readers, r)
		req := topicRequest(r.Topic, queues, attributes)
		req.Order = hasOrder
		g.eventually(tools, func() (err error) {
			c, addr := g.operator, g.operator.master()
			if c.hasTopic(addr, r.Topic) != nil { // a compaction topic cannot be made twice
				err = c.ask(addr, remoting.ReqUpdateAndCreateTopic, req, "", nil)
			}
			if err == nil && hasOrderedGroup {
				err = orderedGroup(r)(g, addr)
			}
			return err
		})
	}
	create("fifo", fifoType, false, false)
	create("order", "", true, false)
	create("lite", liteParent.attributes, false, false)
	create("readInOrder", "", false, true)
	if g.plan.archives() {
		create("compacted", keyedTopic.attributes, false, false)
	}
	return k
}

const fifoType = "+message.type=FIFO"

// hasTopic returns nil if a broker has a topic.
func (c *client) hasTopic(addr, topic string) error {
	return c.ask(addr, remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: topic}, "", nil)
}

// checkKeyedTopics follows a spread that has chosen the topics by their pattern. It must have left
// them out, and a drain of their home must name them. They are then deleted.
func (n *nemesis) checkKeyedTopics(k *keyedTopics) {
	var all drainwire.Inventory
	n.eventually(tools, func() error {
		return k.home.operator.ask(k.home.operator.master(), remoting.ReqGetDrain, nil, "", &all)
	})
	for _, r := range k.readers {
		n.eventually(tools, func() error {
			err := n.operator.hasTopic(n.operator.master(), r.Topic)
			if err == nil {
				n.must(model.Order, fmt.Errorf("a spread has given %s queues at %s, so its keys change their queues", r.Topic, n.name))
			}
			if call.Code(err) == remoting.CodeTopicNotExist {
				return nil
			}
			return err
		})
		if !slices.ContainsFunc(all.Items, func(i drainwire.Item) bool { return i.Kind == drainwire.KeyedTopic && i.Topic == r.Topic }) {
			n.must(draining, fmt.Errorf("a drain of %s would move the keys of %s, but it names only %s", k.home.name, r.Topic, describeItems(all.Items)))
		}
		n.deleteEverywhere(r)
	}
}

// messageGroups is enough for some of them to be at each group of brokers.
const messageGroups = 12

// keepKeysInPlace sends message groups and lite topics to two groups of brokers, through every
// server, before, while and after one of the groups has no master. The consumers start only then.
func (n *nemesis) keepKeysInPlace(master *host) {
	t := n.beginTrial(n.groups...)
	keyed := n.otherGroup().createKeyedTopics(t.topic)
	n.eventually(tools, func() error { return n.spread(keyed.pattern) })
	n.checkKeyedTopics(keyed)

	chats := reader{Topic: t.topic + "Chats", Group: t.topic + "Chats"}
	fifoAttributes := pick(n.random, "", fifoType)
	for _, g := range n.groups {
		g.eventually(tools, func() error {
			c, addr := g.operator, g.operator.master()
			return errors.Join(c.updateTopic(addr, t.topic, queues, fifoAttributes), c.updateTopic(addr, chats.Topic, queues, liteParent.attributes))
		})
	}
	w := t.newWatcher(pushKind(true), true)
	time.Sleep(startTime)
	t.sendKeys(chats.Topic)
	t.judge()
	n.takeMasterAway(master)
	for range 2 { // the second time, the servers know that the master is away
		t.sendKeys(chats.Topic)
	}
	n.recover()
	time.Sleep(startTime) // a server that has just started may not be in the route yet
	t.sendKeys(chats.Topic)
	t.checkKeysInPlace(t.topic, chats.Topic)
	t.startPush(w, nil, func(*pushConsumer) {})
	t.await(model.Delivery, patience)
	n.deleteEverywhere(chats)
	t.end()
}

// takeMasterAway leaves the group without a master until the next heal, or until an election. The
// name servers then list only its slave or no member, and sometimes they forget all brokers.
func (n *nemesis) takeMasterAway(master *host) {
	switch n.random.IntN(8) {
	case 0:
		n.freeze(master)
	case 1, 2:
		n.killSlaves(master)
		n.kill(master)
	case 3, 4:
		n.killSlaves(master)
		n.terminate(master)
	default:
		n.freeze(n.controllers[0])
		n.kill(master)
	}
	if n.chance(3) {
		for _, h := range n.names {
			n.restart(h) // a crash could be a third fault
		}
	}
}

// sendKeys sends a message of each message group and lite topic through each server that runs. A
// message that has failed is not awaited.
func (t *trial) sendKeys(liteTopic string) {
	n := t.n
	c := n.newGRPCClient(n.newID("producer"))
	defer c.close()
	var servers []pb.MessagingServiceClient
	for i, h := range n.grpcServers() {
		if h.isUp() && !h.impaired[process] {
			servers = append(servers, pb.NewMessagingServiceClient(c.endpoints[i]))
		}
	}
	send := func(server pb.MessagingServiceClient, topic, key string, properties *pb.SystemProperties) (id string, err error) {
		m := &model.Message{ID: n.newID(key), Topic: topic, Indirect: true}
		m.Producer = m.ID
		_, err = n.sendByGRPC(func(f grpcCall) error { return f.within(c.sign(context.Background()), requestTimeout, server) }, m, properties)
		return m.ID, err
	}
	var sending sync.WaitGroup
	for i := range messageGroups {
		key := streamName(i)
		sending.Go(func() {
			for _, server := range shuffled(servers) {
				if id, err := send(server, t.topic, key, &pb.SystemProperties{MessageType: pb.MessageType_FIFO, MessageGroup: &key}); err == nil {
					t.expect(id, key)
				} else {
					base.Reached("key-is-rejected-without-master")
				}
			}
		})
		sending.Go(func() {
			_, _ = send(servers[i%len(servers)], liteTopic, key, &pb.SystemProperties{MessageType: pb.MessageType_LITE, LiteTopic: &key})
		})
	}
	sending.Wait()
}

// checkKeysInPlace reads all queues of some topics. All messages of a key must be in one of them.
func (t *trial) checkKeysInPlace(topics ...string) {
	type place struct{ id, queue string }
	for _, topic := range topics {
		first := map[string]place{}
		for _, g := range t.homes {
			for q := range queues {
				var found []model.Found
				g.eventually(reading, func() (err error) {
					found, err = g.operator.readQueue(g.operator.master(), topic, q)
					return err
				})
				for _, f := range found {
					key, _, _ := strings.Cut(f.ID, "#")
					here := place{f.ID, fmt.Sprint(g.name, "/", q)}
					first[key] = cmp.Or(first[key], here)
					if other := first[key]; other.queue != here.queue {
						t.n.must(model.Order, fmt.Errorf("%s has %s in %s, and %s of the same key in %s", topic, other.id, other.queue, here.id, here.queue))
					}
				}
			}
		}
		if len(first) < messageGroups {
			t.fail(healing, fmt.Errorf("%s has messages of only %d of its %d keys", topic, len(first), messageGroups))
		}
	}
}
