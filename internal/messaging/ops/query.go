package ops

import (
	"cmp"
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
	hasUnique := opts.UniqueKey && len(found) > 0
	switch {
	case err == nil, errors.Is(err, full):
	case key == "" && errors.Is(err, store.ErrNotFound):
		return nil, nil
	case hasUnique, len(found) > 0 && isOnlyDamagedRecords(err):
		b.env.Log.Error("query result is incomplete: a record cannot be read", "topic", topic, "err", err)
	default:
		return nil, err
	}
	if !errors.Is(err, full) && len(found) < opts.Max && !hasUnique {
		if found, err = b.addArchived(ctx, found, topic, key, opts); err != nil {
			return nil, err
		}
	}
	slices.Reverse(found)
	return slices.Concat(found...), nil
}

// isOnlyDamagedRecords reports whether a query of the store has missed nothing but damaged records,
// which no consumer gets either. After any other error, such as that of an index on a full disk,
// valid messages may be missing, and a client would take the rest for all.
func isOnlyDamagedRecords(err error) bool {
	joined, ok := err.(interface{ Unwrap() []error })
	return ok && !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !errors.As(err, new(base.DamagedRecord)) })
}

// addArchived adds the archive's records with a key to those that the log has given, newest first.
// If the archive fails, or older messages are missing, so does the query: a client would take the log's part for all.
func (b *Broker) addArchived(ctx context.Context, found [][]byte, topic, key string, opts store.QueryOptions) ([][]byte, error) {
	if !b.queues.Covers(topic) {
		return found, b.keeper.CheckSearch(topic, opts.From)
	}
	logBegins, _ := b.env.Store.EarliestTime() // 0 after an error
	if logBegins > 0 && opts.From > logBegins {
		return found, nil
	}
	size := 0
	for _, rec := range found {
		size += len(rec)
	}
	hits, err := b.queues.QueryArchive(ctx, topic, key, opts, MaxQueryBytes-size)
	if err != nil && logBegins > 0 {
		return nil, fmt.Errorf("%w; a query that begins after %s searches only the log", err, time.UnixMilli(logBegins).Format(time.RFC3339))
	}
	for _, hit := range hits { // a record may have left the log between the two queries
		if len(found) < opts.Max && !slices.ContainsFunc(found, func(rec []byte) bool { return slices.Equal(rec, hit.Record) }) {
			found = append(found, hit.Record)
		}
	}
	return found, err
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
	switch rec, err := b.queues.ArchivedRecord(at, ""); {
	case err == nil:
		return slices.Clone(rec), nil
	case !errors.Is(err, store.ErrNotFound):
		return nil, &Error{Kind: ErrUnreadable, Text: err.Error()}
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

// Browse returns up to n records of a queue without regard to any group. It begins at the queue's
// first message if the one at from has ended.
func (b *Broker) Browse(ctx context.Context, topic string, queueID int32, from message.QueueOffset, n int) ([]store.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, ArchivePatience)
	defer cancel()
	first, _ := b.QueueRange(topic, queueID)
	from = max(from, first)
	for b.queries.Acquire(ctx.Done()) {
		_, got, wait, err := b.queues.Read(nil, topic, queueID, from, store.GetOptions{Max: min(max(n, 1), maxUnits), MaxBytes: maxUnitBytes})
		b.queries.Release()
		switch {
		case wait != nil:
			if err := cmp.Or(b.queues.Await(ctx, topic, queueID, from), ctx.Err()); err != nil {
				return nil, err
			}
		case got.Status == store.OffsetTooSmall && got.NextOffset > from:
			from = got.NextOffset
		default:
			return got.Records, err
		}
	}
	return nil, ctx.Err()
}

// QueueRange returns the offsets of the first message of a queue and of the next
// one to come. Both are 0 for a queue that never had a message. Until the archive has responded,
// first is 0; FirstOffset and Report wait for that.
func (b *Broker) QueueRange(topic string, queueID int32) (first, end message.QueueOffset) {
	first, end, err := b.queues.QueueRange(topic, queueID)
	if err != nil {
		return 0, 0
	}
	return first, end
}

// FirstOffset returns the offset of the first message of a queue.
func (b *Broker) FirstOffset(ctx context.Context, topic string, queueID int32) (message.QueueOffset, error) {
	if err := b.queues.AwaitRange(ctx, topic, queueID); err != nil {
		return 0, err
	}
	first, _ := b.QueueRange(topic, queueID)
	return first, nil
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
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return off, err
	}
	if first, _ := b.QueueRange(topic, queueID); off <= first && first > 0 { // the message may be an earlier one
		return off, b.keeper.CheckSearch(topic, ms)
	}
	return off, nil
}

// TimeAt returns the store time of a message in ms, or 0 if it cannot be read at once; see Report.
func (b *Broker) TimeAt(topic string, queueID int32, off message.QueueOffset) int64 {
	ms, err := b.queues.StoreTimeAt(topic, queueID, off)
	if err != nil {
		return 0
	}
	return ms
}

// EarliestTime returns the store time of the first message of a queue in ms, or -1 if it has none.
func (b *Broker) EarliestTime(ctx context.Context, topic string, queueID int32) (int64, error) {
	if !b.queues.Covers(topic) {
		first, _ := b.QueueRange(topic, queueID)
		return cmp.Or(b.TimeAt(topic, queueID, first), -1), nil
	}
	records, err := b.Browse(ctx, topic, queueID, 0, 1)
	if len(records) == 0 {
		return -1, err
	}
	h, err := message.ParseHeader(records[0].Bytes)
	return h.StoreTimestamp, err
}
