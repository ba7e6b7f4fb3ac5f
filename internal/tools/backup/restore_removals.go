package backup

import (
	"context"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/queueends"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// If the last removal of a topic is later than the restored time, there may have been another one since the
// tables' moment. Unless removals.Former.Earlier has it, it shows only in a queue that begins again at 0.

// topicSpans has, by queue, where the records of a topic are in the log.
type topicSpans map[int32]base.Range[message.PhysicalOffset]

// removeFrom returns the first position from at on that divides no queue, and forgets the queues before it.
func (t topicSpans) removeFrom(at message.PhysicalOffset) message.PhysicalOffset {
	for again := true; again; {
		again = false
		for id, q := range t {
			if q.From < at {
				at, again = max(at, q.To), true
				delete(t, id)
			}
		}
	}
	return at
}

// findReplacedRemovals returns such removals of some topics. own are the removals of the tables.
func (r *restore) findReplacedRemovals(ctx context.Context, names []string, own removals.Table) (removals.Table, error) {
	topics, found := make(map[string]topicSpans), make(removals.Table)
	for _, topic := range names {
		topics[topic] = make(topicSpans)
	}
	if len(topics) == 0 {
		return nil, nil
	}
	ends, err := queueends.Load(statefile.QueueEnds.In(r.fs, r.dir))
	if err != nil {
		return nil, err
	}
	for _, e := range ends {
		if t := topics[e.Topic]; t != nil && e.Offset > 0 && !e.IsVoid(own, message.PhysicalOffset(r.LogStart)) {
			t[e.QueueID] = base.Range[message.PhysicalOffset]{From: -1}
		}
	}
	return found, walk(ctx, r.files(), r.shape().LogFileSize, r.LogStart, r.LogEnd, func(it logwalk.Item, v *message.View) bool {
		if v == nil || !v.SysFlag.Queued() {
			return true
		}
		t := topics[string(v.TopicBytes())]
		if t == nil || own.Covers(v.Topic(), v.PhysicalOffset) {
			return true
		}
		q, begun := t[v.QueueID]
		if begun && v.QueueOffset == 0 && it.From >= r.Tables.LogEnd {
			found[v.Topic()], begun = t.removeFrom(max(q.To, message.PhysicalOffset(r.Tables.LogEnd))), false
		}
		if !begun {
			q.From = v.PhysicalOffset
		}
		t[v.QueueID] = base.Range[message.PhysicalOffset]{From: q.From, To: message.PhysicalOffset(it.To)}
		return true
	})
}
