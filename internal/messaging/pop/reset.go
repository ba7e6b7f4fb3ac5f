package pop

import (
	"cmp"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// Pops reports whether a group has popped a topic recently or has messages of it in flight.
func (t *Tracker) Pops(group, topic string) bool {
	g := t.find(groupTopicKey{group, topic})
	if g == nil {
		return false
	}
	g.Lock()
	defer g.Unlock()
	return g.latestPop != 0
}

// Reset resets a group's consumer offset in one queue of the topic stored, which may be a retry topic. It calls move, which sets the offset, while
// no pop can change it, and then acknowledges the queue's messages in flight.
func (t *Tracker) Reset(group, stored string, queueID int32, move func() error) error {
	return t.reset(group, stored, queueID, move, false)
}

func (t *Tracker) reset(group, stored string, queueID int32, move func() error, isSeek bool) error {
	topic, retry := popwire.Origin(group, stored)
	g, err := t.lock(group, topic)
	if err != nil {
		return move() // a stopped tracker has nothing in flight
	}
	defer g.Unlock()
	g.resets++
	if err := move(); err != nil || g.latestPop == 0 && !g.isLite() {
		return err
	}
	// Put the new offset into the reset record. A slave or a recovery that saw only the acks would
	// keep the old offset and skip those messages.
	q := g.queue(source{retry, queueID})
	to, _ := g.committed(q)
	g.unblock(q)
	return g.resetQueue(q, reviveRecord{tag: tagReset, Next: to, Exact: true}, isSeek)
}

// Drop acknowledges all messages in flight of the groups and topics that match, for the deletion of
// a group or topic. It drops them from memory even if it returns an error.
func (t *Tracker) Drop(match func(group, topic string) bool) (err error) {
	t.each(func(g *groupTopic) {
		for _, q := range g.queues {
			if !match(g.group, g.topic) && !match(g.group, q.topic) {
				continue
			}
			g.resets++
			if g.latestPop != 0 {
				_, end := t.queueRange(q.topic, q.id)
				deleted := t.env.Queues(q.topic) == 0 || message.IsLight(q.topic) && end == 0 // a new topic of that name begins at 0
				err = cmp.Or(err, g.resetQueue(q, reviveRecord{tag: tagReset, Exact: deleted}, false))
			}
		}
	})
	t.polls.wakeAll(match)
	return err
}

// resetQueue writes a reset record, which makes recovery ignore the queue's earlier progress, and
// acknowledges all messages in flight in the queue, except the leftovers of a seek. If a write fails,
// the messages are still dropped from memory.
func (g *groupTopic) resetQueue(q *queue, reset reviveRecord, isSeek bool) error {
	g.minPopTime = g.latestPop + 1
	g.pulled.forget(q.source)
	leftover := g.leftoverOf(q.order)
	if q.order != nil {
		g.setOrder(q, nil)
	}
	// Pending writes go first, so that no progress record from before the reset follows it.
	err := cmp.Or(g.writePending(), g.writeQueueRecord(q, reset))
	if err == nil && isSeek && leftover != nil {
		err = g.writeOrder(q, leftover)
	}
	for _, k := range slices.Clone(g.open) {
		if k.queue != q {
			continue
		}
		if err == nil && isSeek && g.outlastsSeek(k) {
			err = g.leaveOver(k)
		} else if err == nil {
			err = g.acknowledge(k, k.unacked()...)
		}
		if err != nil {
			g.end(k, k.unacked()...)
		}
	}
	return err
}
