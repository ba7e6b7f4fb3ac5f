package ops

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/storage/erasure"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// beginErasure implements changes.Env.BeginErasure.
func (b *Broker) beginErasure(ctx context.Context, topic string, before int64) (finish func(logEnd message.PhysicalOffset) error) {
	first, err := b.erasureMark(topic, before)
	if err == nil {
		_ = b.storeErasure(ctx, first) // the purge may be what frees the disk, and the second mark makes up for this one
	}
	return func(logEnd message.PhysicalOffset) error {
		second, err := b.markAfterErasure(ctx, topic, before, logEnd)
		if err != nil {
			return err
		}
		second.To = max(second.To, first.To) // the purge has hidden the messages that tell that position
		return b.storeErasure(ctx, second)
	}
}

// markAfterErasure returns the mark for a topic that was purged or removed when the log ended at a position.
// Every message that the topic has now stays.
func (b *Broker) markAfterErasure(ctx context.Context, topic string, before int64, logEnd message.PhysicalOffset) (erasure.Mark, error) {
	if err := b.awaitDispatched(ctx); err != nil {
		return erasure.Mark{}, err
	}
	isPast := before <= b.env.Now()
	for _, q := range b.env.Store.TopicQueues(topic) {
		staying, _, err := b.readForErasure(topic, q, q.MinOffset, 1)
		if err != nil {
			return erasure.Mark{}, err
		}
		for _, m := range staying {
			before, logEnd = min(before, m.StoreTimestamp), min(logEnd, m.PhysicalOffset)
		}
	}
	if isPast {
		return b.erasureMark(topic, before)
	}
	return erasure.Mark{Topic: topic, To: logEnd}, nil
}

func (b *Broker) awaitDispatched(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, lookup.PositionWait)
	defer cancel()
	return b.env.Store.WaitDispatched(waiting)
}

// storeErasure puts a mark into effect.
func (b *Broker) storeErasure(ctx context.Context, mark erasure.Mark) error {
	_, err := b.replicate(ctx, func() (store.PutResult, error) {
		m := mark.Message()
		m.BornTimestamp, m.BornHost = b.env.Now(), b.env.StoreHost
		res, err := b.env.Store.PutAside(m)
		if err != nil {
			return res, err
		}
		return res, b.env.Store.Replication().Flush(ctx) // also under ASYNC_FLUSH, because the purge is durable too
	})
	if err != nil {
		return err
	}
	if err := b.awaitDispatched(ctx); err != nil {
		return err
	}
	for _, letters := range b.env.Topics.DLQTopics() {
		if err := b.letters.Recount(ctx, letters); err != nil {
			return err
		}
	}
	return b.transactions.EndErased(ctx, mark.Topic)
}

// erasureMark returns the mark for the messages that a topic has got before a time.
func (b *Broker) erasureMark(topic string, before int64) (erasure.Mark, error) {
	mark := erasure.Mark{Topic: topic, StoredBefore: before, BornBefore: before}
	if before == math.MaxInt64 {
		return mark, nil
	}
	keptFrom, left := message.PhysicalOffset(math.MaxInt64), maxBornTimesRead
	for _, q := range b.env.Store.TopicQueues(topic) {
		first, _, err := b.env.Store.OffsetByTime(topic, q.QueueID, before, store.Lower)
		if err != nil {
			return erasure.Mark{}, fmt.Errorf("find the first message that stays in queue %d: %w", q.QueueID, err)
		}
		lastOld, _, err := b.readForErasure(topic, q, first-1, 1)
		if err != nil {
			return erasure.Mark{}, err
		}
		if len(lastOld) > 0 && lastOld[0].StoreTimestamp < before {
			mark.To = max(mark.To, lastOld[0].PhysicalOffset+1)
		} else if start, _ := b.lookup.QueueRange(topic, q.QueueID); start < first { // messages may stay in the archive
			mark.BornBefore = 0
		}
		next := first
		for next < q.MaxOffset && (next == first || left > 0) {
			staying, after, err := b.readForErasure(topic, q, next, min(max(left, 1), 32))
			if err != nil {
				return erasure.Mark{}, err
			}
			if after <= next {
				break
			}
			for _, m := range staying {
				keptFrom, mark.BornBefore = min(keptFrom, m.PhysicalOffset), min(mark.BornBefore, m.BornTimestamp)
			}
			next, left = after, left-len(staying)
		}
		if next < q.MaxOffset {
			mark.BornBefore = 0
		}
	}
	mark.To = min(mark.To, keptFrom)
	return mark, nil
}

// maxBornTimesRead limits the messages that an erasure reads. Any message that stays may have been born early: a timer,
// a late commit, or one from a producer with a slow clock. So if more of them stay, no copy is erased for its born time.
const maxBornTimesRead = 1000

// readForErasure returns up to n messages of a queue from an offset on, and the offset after them.
func (b *Broker) readForErasure(topic string, q store.QueueInfo, from message.QueueOffset, n int) ([]message.Ext, message.QueueOffset, error) {
	if from < q.MinOffset || from >= q.MaxOffset {
		return nil, from, nil
	}
	got, err := b.env.Store.Get(topic, q.QueueID, from, store.GetOptions{Max: n})
	messages, decodeErr := got.Messages()
	if err := errors.Join(err, decodeErr); err != nil {
		return nil, from, fmt.Errorf("read offset %d of queue %d: %w", from, q.QueueID, err)
	}
	return messages, got.NextOffset, nil
}

// checkCopiesErasable implements changes.Env.CheckCopiesErasable. An archive outlasts the marks in the log, and
// can lose only its oldest messages. So an archived topic of a group must have no copy that is to be erased.
func (b *Broker) checkCopiesErasable(ctx context.Context, topic string, before int64) error {
	mark, err := b.erasureMark(topic, before)
	if err != nil {
		return err
	}
	mark.At = math.MaxInt64
	var planned erasure.Table
	planned.Add(mark)
	for _, name := range slices.Sorted(maps.Keys(b.env.Topics.Table().Topics)) {
		if name == topic || !erasure.HasCopies(name) || !b.queues.Covers(name) {
			continue
		}
		for id := range b.readQueues(name) {
			hasCopy, err := b.hasRecordOf(ctx, &planned, name, id)
			if err != nil {
				return fmt.Errorf("nothing is erased, because the archive of %s cannot be searched for messages of topic %s: %w", name, topic, err)
			}
			if hasCopy {
				return errorf(ErrInvalid, "nothing is erased, because the archived topic %s has messages of topic %s, and an archive cannot lose single messages; "+
					"first erase them with %s", name, topic, commandToErase(name))
			}
		}
	}
	return nil
}

func commandToErase(topic string) string {
	if group, ok := letterwire.GroupOf(topic); ok {
		return "gantry deadletter purge " + group + " --erase"
	}
	return "gantry topic purge " + topic + " --erase"
}

// hasRecordOf reports whether a queue has a record that some marks cover, in the log or in the archive.
func (b *Broker) hasRecordOf(ctx context.Context, marks *erasure.Table, topic string, queueID int32) (bool, error) {
	if err := b.queues.AwaitRange(ctx, topic, queueID); err != nil {
		return false, err
	}
	next, end := b.lookup.QueueRange(topic, queueID)
	for next < end {
		if err := b.queues.Await(ctx, topic, queueID, next); err != nil {
			return false, err
		}
		got, err := b.queues.Get(topic, queueID, next, store.GetOptions{})
		records, decodeErr := got.Messages()
		if err := errors.Join(err, decodeErr); err != nil {
			return false, err
		}
		if slices.ContainsFunc(records, func(m message.Ext) bool { return marks.Covers(&m) }) {
			return true, nil
		}
		if got.NextOffset <= next {
			return false, fmt.Errorf("queue %d has no message at offset %d: %v", queueID, next, got.Status)
		}
		next = got.NextOffset
	}
	return false, nil
}

// isErased reports whether a record was erased with the messages of its topic. A list leaves out what it cannot judge.
func (b *Broker) isErased(m *message.Ext) bool {
	isErased, err := b.env.Store.Replication().IsErased(m)
	return isErased || err != nil
}
