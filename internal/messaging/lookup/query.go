package lookup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/store"
)

// Bounds of one query by key. Upstream returns 64 messages at most, and 32 for a
// unique key.
const (
	maxQueryMessages  = 1024
	maxUniqueMessages = 32
	MaxQueryBytes     = 8 << 20
)

// Query returns the newest records of a topic that have a key, concatenated, oldest first. It
// compares the keys, where RocketMQ compares only their hashes. To get older records, set
// opts.Before to the physical offset of the first.
func (f *Finder) Query(ctx context.Context, topic, key string, opts store.QueryOptions) ([]byte, error) {
	opts = bounded(opts)
	found, isComplete, err := f.queryLog(ctx, topic, key, opts)
	if err == nil && !isComplete {
		found, err = f.addArchived(ctx, found, topic, key, opts)
	}
	if err != nil {
		return nil, err
	}
	slices.Reverse(found)
	return slices.Concat(found...), nil
}

// QueryInSteps is Query for a client that searches the archive by further requests. Without a cursor it
// searches the log, and with one the next part of the archive. rest is nil if nothing remains.
func (f *Finder) QueryInSteps(ctx context.Context, topic, key string, opts store.QueryOptions, from *archivewire.Cursor) (_ []byte, rest *archivewire.Cursor, err error) {
	if key == "" || !f.env.Queues.Covers(topic) {
		records, err := f.Query(ctx, topic, key, opts)
		return records, nil, err
	}
	opts = bounded(opts)
	if from != nil {
		found, rest, err := f.env.Queues.QueryStep(ctx, topic, key, opts, MaxQueryBytes, from)
		if err != nil {
			return nil, nil, withLogOnlyHint(err, from.Start)
		}
		return slices.Concat(found...), rest, nil
	}
	found, _, err := f.queryLog(ctx, topic, key, opts)
	if err != nil {
		return nil, nil, err
	}
	// The start of the log is read after the query, so that no message can leave the log between the two.
	logBegins, err := f.env.Store.EarliestTime()
	if err != nil {
		logBegins = time.Now().UnixMilli()
	}
	hasUnique := opts.UniqueKey && len(found) > 0
	if !hasUnique && opts.From <= logBegins && f.env.Queues.HasOlderMessages(topic) {
		rest = &archivewire.Cursor{Before: logBegins, Start: logBegins}
	}
	slices.Reverse(found)
	return slices.Concat(found...), rest, nil
}

func withLogOnlyHint(err error, logBegins int64) error {
	return fmt.Errorf("%w; a query that begins after %s searches only the log", err, time.UnixMilli(logBegins).Format(time.RFC3339))
}

func bounded(opts store.QueryOptions) store.QueryOptions {
	opts.Max = min(max(opts.Max, 1), maxQueryMessages)
	if opts.UniqueKey {
		opts.Max = maxUniqueMessages
	}
	return opts
}

// queryLog returns the log's records with a key, the newest first. isComplete says that the response
// has no room or no need for older ones.
func (f *Finder) queryLog(ctx context.Context, topic, key string, opts store.QueryOptions) (found [][]byte, isComplete bool, _ error) {
	f.AwaitDispatch(ctx)
	if !f.queries.Acquire(ctx.Done()) {
		return nil, false, ctx.Err()
	}
	size := 0
	full := errors.New("the result is full")
	err := f.env.Store.QueryRecords(ctx, topic, key, opts, func(rec []byte) error {
		if len(found) > 0 && size+len(rec) > MaxQueryBytes {
			return full
		}
		found, size = append(found, rec), size+len(rec)
		return nil
	})
	f.queries.Release() // the archive has its own limit
	hasUnique := opts.UniqueKey && len(found) > 0
	switch {
	case err == nil, errors.Is(err, full):
	case key == "" && errors.Is(err, store.ErrNotFound):
		return nil, true, nil
	case hasUnique, len(found) > 0 && isOnlyDamagedRecords(err):
		f.env.Log.Error("query result is incomplete: a record cannot be read", "topic", topic, "err", err)
	default:
		return nil, false, err
	}
	return found, errors.Is(err, full) || len(found) >= opts.Max || hasUnique, nil
}

// isOnlyDamagedRecords reports whether a query of the store has missed nothing but corrupt records,
// which no consumer gets either. After any other error, such as that of an index on a full disk,
// valid messages may be missing, and a client would take the rest for all.
func isOnlyDamagedRecords(err error) bool {
	joined, ok := err.(interface{ Unwrap() []error })
	return ok && !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !errors.As(err, new(base.DamagedRecord)) })
}

// addArchived adds the archive's records with a key to those that the log has given, newest first.
// If the archive fails, or older messages are missing, so does the query: a client would take the log's part for all.
func (f *Finder) addArchived(ctx context.Context, found [][]byte, topic, key string, opts store.QueryOptions) ([][]byte, error) {
	if !f.env.Queues.Covers(topic) {
		return found, f.env.CheckSearch(topic, opts.From)
	}
	logBegins, _ := f.env.Store.EarliestTime() // 0 after an error
	if logBegins > 0 && opts.From > logBegins {
		return found, nil
	}
	size := 0
	for _, rec := range found {
		size += len(rec)
	}
	hits, err := f.env.Queues.QueryArchive(ctx, topic, key, opts, MaxQueryBytes-size)
	if err != nil && logBegins > 0 {
		return nil, withLogOnlyHint(err, logBegins)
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
func (f *Finder) TopicsWithKey(ctx context.Context, key string) (topics []string, err error) {
	f.AwaitDispatch(ctx)
	if !f.queries.Acquire(ctx.Done()) {
		return nil, ctx.Err()
	}
	defer f.queries.Release()
	found := errors.New("the topic has the key")
	for topic := range f.env.Topics.Table().Topics {
		for _, unique := range []bool{false, true} {
			err := f.env.Store.QueryRecords(ctx, topic, key, store.QueryOptions{Max: 1, UniqueKey: unique}, func([]byte) error { return found })
			logMayHaveKey := err != nil && !errors.Is(err, store.ErrNotFound)
			if logMayHaveKey || f.env.Queues.Covers(topic) {
				topics = append(topics, topic)
				break
			}
		}
	}
	return topics, ctx.Err()
}
