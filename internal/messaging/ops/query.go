package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Bounds of one query by key. Upstream returns 64 messages at most, and 32 for a
// unique key.
const (
	maxQueryMessages  = 1024
	maxUniqueMessages = 32
	MaxQueryBytes     = 8 << 20
)

// archiveQueryWait is how long a query that has found messages in the log waits for those of the archive.
const archiveQueryWait = 2 * time.Second

// dispatchWait bounds how long a query waits for the dispatcher. The wait lets a
// client find the message that it has just sent.
const dispatchWait = 500 * time.Millisecond

// awaitDispatch waits until everything that was stored before can be read by
// queue and key, or for dispatchWait.
func (b *Broker) awaitDispatch(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, dispatchWait)
	defer cancel()
	_ = b.env.Store.WaitDispatched(ctx) // after a timeout the query sees what has been dispatched
}

// Query returns the newest records of a topic that have a key, concatenated, oldest first. It
// compares the keys, where RocketMQ compares only their hashes. To get older records, set
// opts.Before to the physical offset of the first.
func (b *Broker) Query(ctx context.Context, topic, key string, opts store.QueryOptions) ([]byte, error) {
	b.awaitDispatch(ctx)
	if !b.queries.Acquire(ctx.Done()) {
		return nil, ctx.Err()
	}
	opts.Max = min(max(opts.Max, 1), maxQueryMessages)
	if opts.UniqueKey {
		opts.Max = maxUniqueMessages
	}
	var found [][]byte // the newest first
	size := 0
	full := errors.New("the result is full")
	err := b.env.Store.QueryRecords(ctx, topic, key, opts, func(rec []byte) error {
		if len(found) > 0 && size+len(rec) > MaxQueryBytes {
			return full
		}
		found, size = append(found, rec), size+len(rec)
		return nil
	})
	b.queries.Release() // the archive has its own limit
	if err == nil && len(found) < opts.Max && (len(found) == 0 || !opts.UniqueKey) {
		found, err = b.addArchived(ctx, found, topic, key, opts)
	}
	slices.Reverse(found)
	body := slices.Concat(found...)
	switch {
	case err == nil, errors.Is(err, full), errors.Is(err, store.ErrNotFound):
	case len(body) > 0: // a record is damaged; return the messages that could be read
		b.env.Log.Error("query result is incomplete: a record cannot be read", "topic", topic, "err", err)
	default:
		return nil, err
	}
	return body, nil
}

// TopicsWithKey returns the topics that have a message with a key or a unique key. It includes
// those whose query fails, so that a Query of them reports the error, and those with an archive.
func (b *Broker) TopicsWithKey(ctx context.Context, key string) (topics []string, err error) {
	b.awaitDispatch(ctx)
	if !b.queries.Acquire(ctx.Done()) {
		return nil, ctx.Err()
	}
	defer b.queries.Release()
	found := errors.New("the topic has the key")
	for topic := range b.env.Topics.Table().Topics {
		for _, unique := range []bool{false, true} {
			err := b.env.Store.QueryRecords(ctx, topic, key, store.QueryOptions{Max: 1, UniqueKey: unique}, func([]byte) error { return found })
			if err != nil && !errors.Is(err, store.ErrNotFound) || b.queues.Covers(topic) {
				topics = append(topics, topic)
				break
			}
		}
	}
	return topics, ctx.Err()
}

// RecordAt returns the record at a position of the log, also from the archive.
func (b *Broker) RecordAt(ctx context.Context, at message.PhysicalOffset) ([]byte, error) {
	return b.archivedOr(ctx, at, b.namedRecord)
}

// AnyRecordAt is RecordAt for a caller that may read the whole log. It also finds records that are
// in no consume queue: those of deleted topics, and those that still wait for the slaves' acks.
// It finds purged ones only for a replica, which compares or repairs its log.
func (b *Broker) AnyRecordAt(ctx context.Context, at message.PhysicalOffset, forReplica bool) ([]byte, error) {
	if err := b.makeReadable(at); err != nil {
		return nil, err
	}
	if forReplica {
		return b.recordAt(ctx, at, b.env.Store.RecordAt)
	}
	return b.archivedOr(ctx, at, b.unpurgedRecord)
}

// archivedOr is recordAt, unless the archive has the record.
func (b *Broker) archivedOr(ctx context.Context, at message.PhysicalOffset, read func(message.PhysicalOffset) ([]byte, error)) ([]byte, error) {
	if rec, err := b.queues.ArchivedRecord(at, ""); !errors.Is(err, store.ErrNotFound) {
		return slices.Clone(rec), err
	}
	return b.recordAt(ctx, at, read)
}

func (b *Broker) recordAt(ctx context.Context, at message.PhysicalOffset, read func(message.PhysicalOffset) ([]byte, error)) ([]byte, error) {
	if !b.queries.Acquire(ctx.Done()) {
		return nil, ctx.Err()
	}
	defer b.queries.Release()
	rec, err := read(at)
	noRecord := errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrCorrupt) && !errors.As(err, new(base.DamagedRecord))
	if err != nil && !noRecord && !errors.Is(err, store.ErrClosed) {
		return nil, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	if err != nil {
		return nil, noMessage(err, "can not find message by the offset, %d", at)
	}
	return rec, nil
}

// Bounds of one call of Browse.
const (
	maxUnits     = 4096
	maxUnitBytes = 4 << 20 // of their records
)

// Browse returns up to n records of a queue without regard to any group.
func (b *Broker) Browse(ctx context.Context, topic string, queueID int32, from message.QueueOffset, n int) ([]store.Record, error) {
	first, _ := b.QueueRange(topic, queueID)
	if err := b.queues.Await(ctx, topic, queueID, max(from, first)); err != nil {
		return nil, err
	}
	if !b.queries.Acquire(ctx.Done()) {
		return nil, ctx.Err()
	}
	defer b.queries.Release()
	first, _ = b.QueueRange(topic, queueID) // it may have become known only now
	got, err := b.queues.Get(topic, queueID, max(from, first), store.GetOptions{Max: min(max(n, 1), maxUnits), MaxBytes: maxUnitBytes})
	return got.Records, err
}

// QueueRange returns the offsets of the first message of a queue and of the next
// one to come. Both are 0 for a queue that never had a message.
func (b *Broker) QueueRange(topic string, queueID int32) (first, end message.QueueOffset) {
	first, end, err := b.queues.QueueRange(topic, queueID)
	if err != nil {
		return 0, 0
	}
	return first, end
}

// QueueEnd returns the end of a queue, counting messages that were just sent.
func (b *Broker) QueueEnd(ctx context.Context, topic string, queueID int32) message.QueueOffset {
	b.awaitDispatch(ctx)
	_, end := b.QueueRange(topic, queueID)
	confirmed, _ := b.confirmedEnd(topic, queueID) // after an error it is no bound
	return min(end, confirmed)
}

// OffsetByTime is store.Store.OffsetByTime, with 0 for a queue without messages.
func (b *Broker) OffsetByTime(topic string, queueID int32, ms int64, bound store.Bound) (message.QueueOffset, error) {
	off, err := b.queues.OffsetByTime(context.Background(), topic, queueID, ms, bound)
	if errors.Is(err, store.ErrNotFound) {
		return off, nil
	}
	return off, err
}

// TimeAt returns the store time of a message in ms, or 0 if it cannot be read.
func (b *Broker) TimeAt(topic string, queueID int32, off message.QueueOffset) int64 {
	ms, err := b.queues.StoreTimeAt(topic, queueID, off)
	if err != nil {
		return 0
	}
	return ms
}

// EarliestTime returns the store time of the first message of a queue in ms, or -1.
func (b *Broker) EarliestTime(topic string, queueID int32) int64 {
	if first, end := b.QueueRange(topic, queueID); first < end {
		_ = b.queues.Await(context.Background(), topic, queueID, first) // after an error the time is not known
		if t, err := b.queues.StoreTimeAt(topic, queueID, first); err == nil {
			return t
		}
	}
	return -1
}
