package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/admin/statictopics"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

var forMove = need{`"shape two-groups", without async`, func(p *Plan) bool { return p.Shape == TwoGroups && p.isRedundant() }}

// A logicalQueue is a queue of a static topic, with its one producer and its one consumer. Its parts
// lie in several replica groups, so no ledger follows it.
type logicalQueue struct {
	reader
	cluster *cluster

	mu     sync.Mutex
	leader int           // the index of the group at which its clients try
	sent   []model.Found // what was acknowledged; the offset is -1 during a move
	got    []string      // in the order of the first deliveries
}

// moveStaticTopic moves the queues of a static topic between the groups, while clients send and pull.
// Half of the time a master dies while it saves a mapping, and the operator repeats the command.
// The consumer must get every acknowledged message in order, and so must one that begins afterwards.
func (n *nemesis) moveStaticTopic(*host) {
	n.count(nil)
	for _, g := range n.groups {
		_, release := g.holdRetention()
		defer release()
	}
	a, closeAdmin := n.admin()
	defer closeAdmin()
	name, ctx := fmt.Sprint("Moved-", n.name, "-", n.lastID.Add(1)), context.Background()
	n.eventually(tools, func() error {
		_, err := statictopics.Grow(ctx, a, name, queues, []string{n.name})
		return err
	})
	for _, g := range n.groups { // a consumer's heartbeats would create it
		g.eventually(tools, func() error { return g.operator.updateGroup(g.operator.master(), remoting.NewGroupConfig(name)) })
	}
	producers, consumers := n.newCrew(), n.newCrew()
	defer stopCrews(producers, consumers)
	var logical []*logicalQueue
	for i := range queues {
		q := &logicalQueue{reader: reader{Topic: name, Group: name, Queue: i}, cluster: n.cluster, leader: slices.Index(n.groups, n.group)}
		logical = append(logical, q)
		producers.start(worker, q.produce)
		consumers.start(worker, q.consume)
	}
	other := n.otherGroup()
	for _, targets := range [][]string{{other.name}, {n.name, other.name}} {
		n.pause(3 * time.Second)
		remap := func() error {
			_, err := statictopics.Remap(ctx, a, name, targets)
			return err
		}
		if n.chance(2) {
			var first sync.WaitGroup
			first.Go(func() {
				err := remap()
				n.note("the move of", name, "ends with:", err)
				base.ReachedIf(err != nil, "move-of-static-topic-interrupted")
			})
			victim := pick(n.random, n.groups...).master
			n.dieAtWrite(victim, Write{TableWrite, 1 + n.random.IntN(30)}, n.powerIfHarmless(victim))
			first.Wait()
			n.pause(4 * time.Second)
			n.recover()
		}
		n.eventually(tools, remap)
		n.note(name, "is moved to", targets)
	}
	time.Sleep(time.Second)
	stopCrews(producers)
	for _, q := range logical {
		n.eventually(model.Delivery, q.checkConsumed)
		n.eventually(model.Keeping, func() error { return q.checkHistory(n.operator) })
	}
	stopCrews(consumers)
	n.deleteEverywhere(reader{Topic: name, Group: name})
}

// atLeader calls f with the master of the group that leads the queue. The clients follow a move only
// when the old leader rejects them, so no message overtakes an earlier one.
func (q *logicalQueue) atLeader(f func(addr string) error) error {
	q.mu.Lock()
	tried := q.leader
	q.mu.Unlock()
	err := f(q.cluster.groups[tried].operator.master())
	if call.Code(err) == remoting.CodeNotLeaderForQueue {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.leader = (tried + 1) % len(q.cluster.groups)
	}
	return err
}

func (q *logicalQueue) produce(ctx context.Context, c *client) {
	for q.cluster.rest(ctx, 3) {
		id := c.group.newID(q.Topic)
		h := remoting.SendMessageRequest{ProducerGroup: producerGroup, Topic: q.Topic, QueueID: int32(q.Queue), BornTimestamp: time.Now().UnixMilli()}
		var resp remoting.SendMessageResponse
		if q.atLeader(func(addr string) error { return c.ask(addr, remoting.ReqSendMessage, &h, id, &resp) }) == nil {
			q.mu.Lock()
			q.sent = append(q.sent, model.Found{ID: id, Offset: resp.QueueOffset})
			q.mu.Unlock()
		}
	}
}

// consume asks for the committed offset before each pull, as a consumer does after a rebalance.
func (q *logicalQueue) consume(ctx context.Context, c *client) {
	for q.cluster.rest(ctx, 6) {
		_ = q.atLeader(func(addr string) error { // the next pull follows
			offset, err := c.committedOffset(addr, q.reader)
			if err != nil {
				return err
			}
			found, next, err := c.pull(addr, q.reader, offset)
			if err != nil {
				return err
			}
			q.receive(foundOf(found))
			h := remoting.UpdateOffsetRequest{ConsumerGroup: q.Group, Topic: q.Topic, QueueID: int32(q.Queue), CommitOffset: next}
			return c.ask(addr, remoting.ReqUpdateConsumerOffset, &h, "", nil)
		})
	}
}

func (q *logicalQueue) receive(found []model.Found) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, f := range found {
		if !slices.Contains(q.got, f.ID) {
			q.got = append(q.got, f.ID)
		}
	}
}

func (q *logicalQueue) checkConsumed() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.sent) == 0 {
		return fmt.Errorf("%s/%d has taken no message", q.Topic, q.Queue)
	}
	return q.checkHasAll(q.got)
}

// checkHasAll returns an error unless ids has the acknowledged messages in the order of their sending.
func (q *logicalQueue) checkHasAll(ids []string) error {
	for _, m := range q.sent {
		i := slices.Index(ids, m.ID)
		if i < 0 {
			return fmt.Errorf("%v lacks %s of offset %d, or has got it before an earlier one", q.reader, m.ID, m.Offset)
		}
		ids = ids[i:]
	}
	return nil
}

// checkHistory reads the queue from its beginning, and from the offset of one message. The producer must have stopped.
func (q *logicalQueue) checkHistory(c *client) error {
	r := reader{Topic: q.Topic, Group: inspector, Queue: q.Queue}
	return q.atLeader(func(addr string) error {
		var ids []string
		for offset, next := int64(-1), int64(0); next > offset; {
			found, after, err := c.pull(addr, r, next)
			if err != nil {
				return err
			}
			offset, next, ids = next, after, append(ids, namesOf(foundOf(found), func(f model.Found) string { return f.ID })...)
		}
		for _, m := range []model.Found{q.sent[len(q.sent)/2], q.sent[len(q.sent)-1]} {
			if m.Offset < 0 {
				continue
			}
			if found, _, err := c.pull(addr, r, m.Offset); len(found) == 0 || idOf(found[0]) != m.ID {
				return errors.Join(fmt.Errorf("%s is not at its offset %d of %s/%d", m.ID, m.Offset, q.Topic, q.Queue), err)
			}
		}
		return q.checkHasAll(ids)
	})
}
