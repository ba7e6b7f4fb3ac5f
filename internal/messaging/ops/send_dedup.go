package ops

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/dedup"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// This file applies package dedup to sends.

func newDuplicateFilter(b *Broker) *dedup.Filter {
	s := b.env.Store
	log := s.Replication()
	return dedup.New(dedup.Env{
		Query: s.QueryRecords, Dispatched: log.Dispatched, End: b.logEnd, Follows: log.Follows, Ended: log.Ended,
		Times: s.SearchTimes, Now: b.env.Now, TimerPrecision: b.timerPrecision,
	})
}

// windowFor returns the time within which a send is dropped as a duplicate, or 0.
func windowFor(req *SendRequest, topic *remoting.TopicConfig) time.Duration {
	if len(topic.Attributes) == 0 || req.IsCopy {
		return 0
	}
	return metadata.DedupWindow(topic)
}

// addUnlessDuplicate is addPut for a message or a batch of a topic that may have a window.
func (r *sendRun) addUnlessDuplicate(ctx context.Context, window time.Duration, item store.PutItem, o *SendOutcome, k Kind) error {
	if window == 0 {
		r.addPut(item, o, k, 1)
		return nil
	}
	b, msgs := r.b, item.Batch
	if item.Message != nil {
		msgs = []*message.Message{item.Message}
	}
	r.put() // the earlier sends of the run lie before the end for which a duplicate waits
	topic := msgs[0].Topic
	firsts, err := b.duplicates.Once(ctx, window, msgs, func() (store.PutResult, bool) {
		r.addPut(item, o, k, 1)
		r.put()
		return o.Stored, o.Err == nil
	})
	if err != nil {
		b.env.Observer.NotDeduplicated(topic)
		b.uncheckedSends.Note(b.env.Log, slog.LevelWarn, topic, "the check for duplicates is incomplete, so a duplicate may be stored", "topic", topic, "err", err)
		b.env.Log.Debug("a message is stored without a check for duplicates", "topic", topic, "physicalOffset", int64(o.Stored.PhysicalOffset))
	}
	if firsts == nil {
		return nil
	}
	return r.dropDuplicate(msgs, firsts, o)
}

// dropDuplicate gives a duplicate the result of its first copy.
//
// The first send may have failed for a flush or a slave, or may not have waited for them. The producer
// takes this response for the promise that its message is safe. So the duplicate waits as if it were
// stored at the end of the log, and fails as such a send would.
func (r *sendRun) dropDuplicate(msgs []*message.Message, firsts []dedup.Copy, o *SendOutcome) error {
	b, topic, first := r.b, msgs[0].Topic, firsts[0]
	if err := b.env.Store.Writable(); err != nil {
		return putError(err)
	}
	offsetIDs := make([]string, len(firsts))
	for i := range firsts {
		offsetIDs[i] = firsts[i].OffsetID
	}
	o.Duplicate, o.firstOffsetIDs = true, strings.Join(offsetIDs, ",")
	o.QueueID, o.UniqKey, o.RecallHandle = first.QueueID, first.ID, b.recallHandle(topic, first.ID, first.Due)
	o.Stored = store.PutResult{QueueOffset: first.QueueOffset, PhysicalOffset: first.At}
	o.logEnd = b.logEnd()
	if b.env.Store.Tuning().Flush == store.FlushSync {
		o.awaitsFlush, r.sends.flushTo = true, o.logEnd
	}
	b.env.Observer.Deduplicated(topic, len(msgs))
	return nil
}
