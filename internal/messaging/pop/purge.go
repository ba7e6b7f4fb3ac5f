package pop

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// EndRetries ends the copies in a group's retry topics whose messages were first popped before a time in ms, and
// returns their number. That is for a purge of the topic, which does not reach those topics. With dryRun it only counts.
// An offset cannot pass over a message, so among the unread copies it stops at the first that stays.
func (t *Tracker) EndRetries(group, topic string, before int64, dryRun bool) (n int64, err error) {
	names := popwire.RetryTopics(group, topic)
	if t.env.Queues(names[0])+t.env.Queues(names[1]) == 0 {
		return 0, nil
	}
	t.lockedReads.Add(1)
	defer t.lockedReads.Add(-1)
	g, err := t.lock(group, topic)
	if err != nil {
		return 0, err
	}
	defer g.Unlock()
	for _, retry := range []int32{popwire.RetriedV1, popwire.RetriedV2} {
		for id := range t.env.Queues(g.topics[retry]) {
			ended, err := g.endRetriesIn(g.queue(source{retry, id}), before, dryRun)
			if n += ended; err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

func (g *groupTopic) endRetriesIn(q *queue, before int64, dryRun bool) (int64, error) {
	var popped []message.QueueOffset
	for off := range q.inFlight {
		if g.wasFirstPoppedBefore(q, off, before) {
			popped = append(popped, off)
		}
	}
	first, end := g.tracker.queueRange(q.topic, q.id)
	committed, _ := g.committed(q)
	from := max(committed, first)
	to := from
	for to < end && g.wasFirstPoppedBefore(q, to, before) {
		to++
	}
	n := int64(len(popped)) + int64(to-from)
	if dryRun {
		return n, nil
	}
	slices.Sort(popped)
	for _, off := range popped {
		g.noteRemoved(q, off, off+1)
		if err := g.acknowledge(q.inFlight[off], off); err != nil {
			return n, err
		}
	}
	if to == from {
		return n, nil
	}
	g.noteRemoved(q, from, to)
	return n, cmp.Or(g.writeQueueRecord(q, reviveRecord{tag: tagProgress, Next: to}), g.commit(q, to))
}

// wasFirstPoppedBefore reports whether a copy in a retry queue is known to be of a message that the group had before a time.
func (g *groupTopic) wasFirstPoppedBefore(q *queue, off message.QueueOffset, before int64) bool {
	if stored, err := g.tracker.env.Store.StoreTimeAt(q.topic, q.id, off); err == nil && stored < before { // saves reading the body
		return true
	}
	got, err := g.tracker.env.Store.Get(q.topic, q.id, off, store.GetOptions{Max: 1})
	if err != nil || len(got.Records) == 0 || got.Records[0].QueueOffset != off {
		return false
	}
	m, err := message.Decode(got.Records[0].Bytes)
	if err != nil {
		return false
	}
	text, _ := m.Properties.Get(propFirstPop)
	firstPop, err := strconv.ParseInt(text, 10, 64)
	return m.StoreTimestamp < before || err == nil && firstPop < before
}

// EndPurged acknowledges the messages of a topic that a purge has ended while they waited for a retry. They
// would otherwise count as retries, and hold up their keys or their queues, until their delays end.
func (t *Tracker) EndPurged(topic string) (err error) {
	t.each(func(g *groupTopic) {
		if g.topic != topic {
			return
		}
		var handles []popwire.Handle
		for _, q := range g.queues {
			first, _ := t.queueRange(q.topic, q.id)
			var purged []message.QueueOffset
			for u := range g.unfinishedIn(q) {
				if u.offset < first && u.state == waitwire.StateRetrying {
					handles, purged = append(handles, u.handle()), append(purged, u.offset)
				}
			}
			slices.Sort(purged) // neighbours then share an entry of the history
			for _, off := range purged {
				g.noteRemoved(q, off, off+1)
			}
		}
		for i := 0; i < len(handles) && err == nil; i++ {
			_, err = g.ackSome(handles[i : i+1])
		}
	})
	return err
}
