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

// eraseCopies implements changes.Env.EraseCopies.
func (b *Broker) eraseCopies(ctx context.Context, topic string, before int64) error {
	mark, err := b.erasureMark(topic, before)
	if err != nil {
		return err
	}
	_, err = b.replicate(ctx, func() (store.PutResult, error) {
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
	waiting, cancel := context.WithTimeout(ctx, lookup.PositionWait)
	defer cancel()
	if err := b.env.Store.WaitDispatched(waiting); err != nil {
		return err
	}
	for _, letters := range b.env.Topics.DLQTopics() {
		if err := b.letters.Recount(ctx, letters); err != nil {
			return err
		}
	}
	return b.transactions.EndErased(ctx, topic)
}

// erasureMark returns the mark for the messages that a topic has got before a time.
//
// A copy tells the age of its message only by the born time, which comes from the producer's clock. So that
// a slow clock costs no retry of a message that stays, the mark spares all that was born since the first such message.
func (b *Broker) erasureMark(topic string, before int64) (erasure.Mark, error) {
	mark := erasure.Mark{Topic: topic, StoredBefore: before, BornBefore: before}
	if before == math.MaxInt64 {
		return mark, nil
	}
	for _, q := range b.env.Store.TopicQueues(topic) {
		if q.MinOffset >= q.MaxOffset {
			continue
		}
		first, _, err := b.env.Store.OffsetByTime(topic, q.QueueID, before, store.Lower)
		if err != nil {
			return mark, fmt.Errorf("find the first message that stays in queue %d: %w", q.QueueID, err)
		}
		got, err := b.env.Store.Get(topic, q.QueueID, first, store.GetOptions{Max: 1})
		staying, decodeErr := got.Messages()
		if err := errors.Join(err, decodeErr); err != nil {
			return mark, fmt.Errorf("read the first message that stays in queue %d: %w", q.QueueID, err)
		}
		if len(staying) > 0 && staying[0].StoreTimestamp >= before {
			mark.BornBefore = min(mark.BornBefore, staying[0].BornTimestamp)
		}
	}
	return mark, nil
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
