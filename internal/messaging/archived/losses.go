package archived

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// This file finds out which messages a full disk has removed before they were in the archive.
// A loss is reported only when it is certain.

// A departure is what the master remembers of a queue's messages that have left the log. A topic
// keeps its departures when it gets another policy or a new generation.
type departure struct {
	mu sync.Mutex
	// The offsets from from to before to have left the log while the archive's extent was not known.
	from, to message.QueueOffset
	// reportedTo is the offset before which the loss of messages has been reported.
	reportedTo atomic.Int64
}

func (q *queue) departure() *departure {
	d, _ := q.departures.LoadOrStore(q.id, new(departure))
	return d.(*departure)
}

// LeftLog is told which messages have left the log, and returns those of them that have ended.
// If only the archive can tell, Env.Expired gets them later.
func (s *Store) LeftLog(ranges []store.Expiry) (ended []store.Expiry) {
	for _, e := range ranges {
		if t := s.topicOf(e.Topic); t != nil && !e.Purged {
			e.From = t.queue(e.QueueID).leftLog(e.From, e.To)
		}
		if e.From < e.To {
			ended = append(ended, e)
		}
	}
	return ended
}

// leftLog returns the offset from which the messages of a range are known to have ended.
func (q *queue) leftLog(from, to message.QueueOffset) message.QueueOffset {
	// A copy publishes its view before it clears these flags, so they are read first.
	mayHaveMore := q.copying.Load() || q.unconfirmed.Load()
	v := q.view.Load()
	if v != nil && !v.foreign {
		from = max(from, v.own.End)
	}
	if !q.copies || !q.s.env.IsMaster() || from >= to {
		return from
	}
	isKnown := v != nil && v.term == q.s.term.Load() && !v.foreign && (v.own.Begun || len(q.inherited) == 0) && !mayHaveMore
	if isKnown || q.ids == "" {
		q.reportLoss(from, to)
		return from
	}
	d := q.departure()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.from == d.to {
		d.from = from
	}
	d.to = to
	q.s.env.Log.Warn("messages have left the log, and may not be in the archive; those that it lacks are reported when it responds",
		"topic", q.name, "queueID", q.id, "queueOffset", from, "messages", to-from)
	return to
}

// unsettled returns the offsets that have left the log while the archive's extent was not known.
func (d *departure) unsettled() (from, to message.QueueOffset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.from, d.to
}

// settle reports those of the unsettled offsets that the archive lacks. The caller holds q.work,
// and has checked the queue.
func (q *queue) settle() {
	d := q.departure()
	d.mu.Lock()
	from, to := d.from, d.to
	d.from, d.to = 0, 0
	d.mu.Unlock()
	q.reportLateLoss(max(from, q.view.Load().own.End), to)
}

// reportLoss reports offsets that have left the log without a copy, each once. It returns the first new one.
func (q *queue) reportLoss(from, to message.QueueOffset) message.QueueOffset {
	d := q.departure()
	from = max(from, message.QueueOffset(d.reportedTo.Load()))
	if from < to {
		d.reportedTo.Store(int64(to))
		q.s.dropped.Add(int64(to - from))
		q.s.env.Log.Error("messages have left the log before they were known to be in the archive", "topic", q.name, "queueID", q.id, "queueOffset", from, "messages", to-from)
	}
	return from
}

// reportLateLoss is reportLoss for offsets that LeftLog has not returned, so no group has had them counted.
func (q *queue) reportLateLoss(from, to message.QueueOffset) {
	if from = q.reportLoss(from, to); from < to {
		q.s.env.Expired([]store.Expiry{{Topic: q.name, QueueID: q.id, From: from, To: to}})
	}
}

// inheritedTo returns the offset before which a queue that begins is read from the old generations.
// That is the first offset of the log, unless a full disk has just removed messages. Some of those
// may be newer than this master's term, and the old generations then have another log's messages
// at their offsets.
func (q *queue) inheritedTo(ctx context.Context, v *view, inLog message.QueueOffset) (message.QueueOffset, error) {
	from, to := q.departure().unsettled()
	if from == to || v.missing != nil {
		return inLog, nil
	}
	old := v.inherited.Within(from, inLog)
	r, found, err := old.Search(ctx, archive.ByPosition, q.s.termBegan.Load())
	switch {
	case errors.Is(err, objects.ErrNotFound), errors.Is(err, base.ErrCorrupt): // damage must not stop the copies
		return from, nil
	case found || err != nil:
		return r.Offset, err
	}
	_, end := old.Range()
	return min(max(from, end), inLog), nil
}
