package deadletter

import (
	"context"
	"errors"
	"math"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// This file makes look-ups find a copy by the time and the position of its first record.

// mayHaveCopies is false for most topics, and cheap. A move ends with a purge.
func mayHaveCopies(s *store.Store, topic string) bool {
	return strings.HasPrefix(topic, message.DLQPrefix) && s.HasPurged(topic)
}

// recordAt returns the message at an offset of a queue as it is stored.
func recordAt(s *store.Store, q queueKey, off message.QueueOffset) (message.Ext, error) {
	at, err := s.PhysicalOffsetOf(q.topic, q.id, off)
	if err != nil {
		return message.Ext{}, err
	}
	return s.MessageAt(at)
}

// letterAt returns the message at an offset of a queue as it was when it died.
func letterAt(s *store.Store, q queueKey, off message.QueueOffset) (message.Ext, error) {
	m, err := recordAt(s, q, off)
	return letterwire.Original(m), err
}

// search returns the first offset in [from, to) whose dead letter is late enough, or to.
func search(s *store.Store, q queueKey, from, to message.QueueOffset, isLateEnough func(*message.Ext) bool) (message.QueueOffset, error) {
	for from < to {
		middle := from + (to-from)/2
		letter, err := letterAt(s, q, middle)
		switch {
		case err != nil:
			return 0, err
		case isLateEnough(&letter):
			to = middle
		default:
			from = middle + 1
		}
	}
	return from, nil
}

// beginsWithCopy reports whether a queue's first message in the log is a copy. Copies lie before all others.
func beginsWithCopy(s *store.Store, q queueKey, first message.QueueOffset) bool {
	m, err := recordAt(s, q, first)
	_, _, isCopy := letterwire.Source(m)
	return err == nil && isCopy
}

// An Archive is a store with its archive, in which copies have the times and positions of their first records.
type Archive struct{ *archived.Store }

// StoreTimeAt is that of archived.Store.
func (a Archive) StoreTimeAt(topic string, queueID int32, off message.QueueOffset) (int64, error) {
	ms, _, err := a.AskForTime(topic, queueID, off)
	return ms, err
}

// AskForTime is that of archived.Store.
func (a Archive) AskForTime(topic string, queueID int32, off message.QueueOffset) (int64, archived.Wait, error) {
	if log := a.Store.Store; mayHaveCopies(log, topic) {
		if letter, err := letterAt(log, queueKey{topic, queueID}, off); err == nil {
			return letter.StoreTimestamp, nil, nil
		}
	}
	return a.Store.AskForTime(topic, queueID, off)
}

// OffsetByTime is that of archived.Store.
func (a Archive) OffsetByTime(ctx context.Context, topic string, queueID int32, ms int64, bound store.Bound) (message.QueueOffset, error) {
	log, q := a.Store.Store, queueKey{topic, queueID}
	if !mayHaveCopies(log, topic) {
		return a.Store.OffsetByTime(ctx, topic, queueID, ms, bound)
	}
	first, end, err := a.QueueRange(topic, queueID)
	if err != nil || !beginsWithCopy(log, q, first) {
		return a.Store.OffsetByTime(ctx, topic, queueID, ms, bound)
	}
	if bound == store.Lower {
		return search(log, q, first, end, func(m *message.Ext) bool { return m.StoreTimestamp >= ms })
	}
	later, err := search(log, q, first, end, func(m *message.Ext) bool { return m.StoreTimestamp > ms })
	return max(later-1, first), err
}

// ArchivedRecord is that of archived.Store. For the position of a dead letter that was moved it returns the copy,
// so that its offset id continues naming it.
func (a Archive) ArchivedRecord(at message.PhysicalOffset, hint string) ([]byte, error) {
	rec, err := a.Store.ArchivedRecord(at, hint)
	if !errors.Is(err, store.ErrNotFound) {
		return rec, err
	}
	log := a.Store.Store
	for topic, purgedTo := range log.Replication().Purges() {
		if at >= purgedTo || !mayHaveCopies(log, topic) {
			continue
		}
		for _, q := range log.TopicQueues(topic) {
			if copyAt, ok := findCopy(log, q, at); ok {
				return log.RecordAt(copyAt)
			}
		}
	}
	return nil, err
}

// findCopy returns where a queue has the copy of the dead letter that was first stored at a position.
func findCopy(s *store.Store, q store.QueueInfo, at message.PhysicalOffset) (copyAt message.PhysicalOffset, ok bool) {
	off, err := search(s, keyOf(q), q.MinOffset, q.MaxOffset, func(m *message.Ext) bool { return m.PhysicalOffset >= at })
	if err != nil || off == q.MaxOffset {
		return 0, false
	}
	stored, err := recordAt(s, keyOf(q), off)
	return stored.PhysicalOffset, err == nil && letterwire.Original(stored).PhysicalOffset == at
}

// A Log is a store whose queries go by the times and positions of the first records of copies.
type Log struct{ *store.Store }

// QueryRecords is that of store.Store.
func (l Log) QueryRecords(ctx context.Context, topic, key string, opts store.QueryOptions, fn func(rec []byte) error) error {
	if !mayHaveCopies(l.Store, topic) {
		return l.Store.QueryRecords(ctx, topic, key, opts, fn)
	}
	wide, found := opts, 0
	wide.To, wide.Before, wide.Max = 0, 0, 0 // a copy is later than its first record
	enough := errors.New("the result is complete")
	err := l.Store.QueryRecords(ctx, topic, key, wide, func(rec []byte) error {
		stored, err := message.Decode(rec)
		if err != nil {
			return err
		}
		letter := letterwire.Original(stored)
		isTooLate := opts.To > 0 && letter.StoreTimestamp > opts.To
		isOnEarlierPage := opts.Before > 0 && letter.PhysicalOffset >= opts.Before
		if letter.StoreTimestamp < opts.From || isTooLate || isOnEarlierPage {
			return nil
		}
		if err := fn(rec); err != nil {
			return err
		}
		if found++; found == opts.Max {
			return enough
		}
		return nil
	})
	if err == enough {
		return nil
	}
	return err
}

// examinedOneByOne is how many dead letters of a queue PurgeByDeath reads before it relies on their order.
// An interrupted move leaves old copies after younger originals, and a search could then pass those.
const examinedOneByOne = 4096

// PurgeByDeath returns the purge that ends the dead letters which have died before p.Before. The store goes by
// the time at which a copy was made. A purge of any other topic is returned as it is.
func (l Log) PurgeByDeath(p store.Purge) (store.Purge, error) {
	if p.Before == math.MaxInt64 || !mayHaveCopies(l.Store, p.Topic) {
		return p, nil
	}
	keepFrom, hasCopies := l.Stats().DispatchedTo, false
	for _, q := range l.TopicQueues(p.Topic) {
		hasCopies = hasCopies || beginsWithCopy(l.Store, keyOf(q), q.MinOffset)
	}
	if !hasCopies {
		return p, nil
	}
	for _, q := range l.TopicQueues(p.Topic) {
		young, err := l.firstDiedSince(q, p.Before)
		if err != nil {
			return p, err
		}
		if young < q.MaxOffset {
			at, err := l.PhysicalOffsetOf(q.Topic, q.QueueID, young)
			if err != nil {
				return p, err
			}
			keepFrom = min(keepFrom, at)
		}
	}
	return store.Purge{Topic: p.Topic, Before: math.MaxInt64, KeepFrom: &keepFrom}, nil
}

// firstDiedSince returns the offset of the first dead letter of a queue that has not died before a time, or its end.
// As in a purge of the store, the age of a corrupt record is not known, and it goes with those around it.
func (l Log) firstDiedSince(q store.QueueInfo, ms int64) (message.QueueOffset, error) {
	off := q.MinOffset
	for ; off < min(q.MaxOffset, q.MinOffset+examinedOneByOne); off++ {
		switch letter, err := letterAt(l.Store, keyOf(q), off); {
		case errors.Is(err, store.ErrCorrupt):
		case err != nil, letter.StoreTimestamp >= ms:
			return off, err
		}
	}
	return search(l.Store, keyOf(q), off, q.MaxOffset, func(m *message.Ext) bool { return m.StoreTimestamp >= ms })
}
