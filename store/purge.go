package store

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// ErrPurged is the error for a record that is still in the log, but that a purge has ended.
// errors.Is(ErrPurged, ErrNotFound) holds.
var ErrPurged = fmt.Errorf("the message was purged: %w", ErrNotFound)

// A Purge says which messages of a topic end.
type Purge struct {
	Topic string
	// Before is a store time in ms. Messages from that time on stay; math.MaxInt64 keeps none.
	Before int64
	// KeepFrom, when not nil, also keeps the messages from this position on.
	KeepFrom *message.PhysicalOffset
	// ByAge says that Before is an age, counted back from the clock. The purge then goes by ExpiryTimes.
	ByAge bool
}

// Purge ends the oldest messages of topics for every reader, and returns their number. It
// takes only messages that are readable at the time. The queues then begin later, and their
// offsets go on. Light queues lose these messages too. The bytes stay in the log until Clean
// removes their file, and so long MessageAt and RecordAt return them.
//
// When Purge returns nil, only Replication.PlanRestore brings the messages back, and no crash or
// rebuild of the queues does. After an error none has ended, but all may have after the next Open.
func (s *Store) Purge(ctx context.Context, purges ...Purge) (messages int64, err error) {
	s.cleaner.Lock()
	defer s.cleaner.Unlock()
	if err := s.mayChange(); err != nil {
		return 0, err
	}
	if s.replication.following.Load() {
		return 0, ErrFollower
	}
	moved, messages, err := s.planPurges(ctx, purges)
	if err == nil && len(moved) > 0 {
		// It saves the offsets of delayed messages. After a crash, a delivery that they do not
		// cover might be repeated.
		err = s.writeCheckpoint(ctx, false)
	}
	if err == nil {
		err = s.movePurgesLocked(ctx, moved)
	}
	if err != nil {
		return 0, fmt.Errorf("purge: %w", err)
	}
	return messages, nil
}

// PurgeRemoved purges topics up to their removals, so that those messages are not found by id or key either.
func (r *Replication) PurgeRemoved(ctx context.Context, topics []string) error {
	s := r.s
	s.cleaner.Lock()
	defer s.cleaner.Unlock()
	if err := s.mayChange(); err != nil {
		return err
	}
	if r.following.Load() {
		return ErrFollower
	}
	moved := make(removals.Table)
	for _, topic := range topics {
		if removed, purged := r.Ended(topic); removed > purged && s.checkPurgeable(topic) == nil {
			moved[topic] = removed
		}
	}
	return s.movePurgesLocked(ctx, moved)
}

// Purgeable returns the number of messages that Purge would end.
func (s *Store) Purgeable(ctx context.Context, purges ...Purge) (messages int64, err error) {
	if s.closed.Load() {
		return 0, ErrClosed
	}
	_, messages, err = s.planPurges(ctx, purges)
	return messages, err
}

// HasPurged reports whether a purge has ended messages of a topic, or of a lite topic's parent.
func (s *Store) HasPurged(topic string) bool { return s.purgedTo(topic) > 0 }

// IsPurged reports whether a purge has ended the message of a topic at a position.
func (s *Store) IsPurged(topic string, at message.PhysicalOffset) bool {
	return s.purges().Covers(topic, at)
}

// planPurges returns the new positions of the topics that lose messages, and how many they lose.
func (s *Store) planPurges(ctx context.Context, purges []Purge) (moved removals.Table, messages int64, err error) {
	moved, counts := make(removals.Table), make(map[string]int64)
	for _, p := range purges {
		if err := errors.Join(ctx.Err(), s.checkPurgeable(p.Topic)); err != nil {
			return nil, 0, err
		}
		at, err := s.purgePosition(p)
		if err != nil {
			return nil, 0, fmt.Errorf("topic %s: %w", p.Topic, err)
		}
		n, err := s.countBefore(p.Topic, at)
		if err != nil {
			return nil, 0, err
		}
		if more := n - counts[p.Topic]; more > 0 { // a topic may be named twice
			moved[p.Topic], counts[p.Topic] = at, n
			messages += more
		} else if start := s.log.Min(); start > max(moved[p.Topic], s.purgedTo(p.Topic)) && s.endsExpired(p) {
			moved[p.Topic] = start
		}
	}
	return moved, messages, nil
}

// endsExpired reports whether a purge ends all messages that have expired here, and another replica
// may still have them. They would be back after a fail-over, unless the purge is recorded.
func (s *Store) endsExpired(p Purge) bool {
	if !s.opts.Follower || p.KeepFrom != nil || !s.hasQueues(p.Topic) {
		return false
	}
	return p.Before == math.MaxInt64 || s.logBeginsBefore(p.Before)
}

// logBeginsBefore reports whether the log's first record is known to be from before a store time.
func (s *Store) logBeginsBefore(ms int64) bool {
	stored, err := s.log.StoreTimeOfFile(s.log.Min())
	return err == nil && 0 < stored && stored < ms
}

func (s *Store) checkPurgeable(topic string) error {
	switch {
	case topic == message.ScheduleTopic || topic == message.TimerTopic:
		return illegal("topic", "is where delayed messages wait")
	case message.IsLight(topic):
		return illegal("topic", "is a light queue; purge the topic that its messages were sent to")
	}
	return checkNames(topic, 0)
}

// purgePosition returns the position before which the records of p end: the end of the last one
// that is old enough. It is never after the first message that a queue keeps, because store
// times can go backwards in the log of a Java broker.
func (s *Store) purgePosition(p Purge) (message.PhysicalOffset, error) {
	// A record beyond the dispatcher may belong to a queue that has no unit for it yet.
	old, kept := message.PhysicalOffset(0), s.dispatcher.To()
	if p.KeepFrom != nil {
		kept = min(kept, *p.KeepFrom)
	}
	timeOf := s.timesOf(p)
	for q := range s.queues.Topic(p.Topic) {
		first, err := s.queueMin(q)
		if err != nil {
			return 0, err
		}
		oldTo, keptFrom, err := s.splitByTime(q, first, p.Before, timeOf)
		if err != nil {
			return 0, err
		}
		old, kept = max(old, oldTo), min(kept, keptFrom)
	}
	return min(old, kept), nil
}

func (s *Store) timesOf(p Purge) TimeOf {
	if p.ByAge {
		return s.ExpiryTimes()
	}
	return s.SearchTimes()
}

// splitByTime returns the end of a queue's last message from before a time, or 0, and the position
// of its first message from that time on, or the highest position. Only readable messages from the
// offset first on count, because the age of a damaged one is not known.
func (s *Store) splitByTime(q *consumequeue.Queue, first message.QueueOffset, ms int64, timeOf TimeOf) (oldTo, keptFrom message.PhysicalOffset, err error) {
	if ms == math.MaxInt64 {
		return q.MaxPhysical(), math.MaxInt64, nil
	}
	search := timeSearch{log: s.log, check: s.readCheck(), queue: q, from: first, timeOf: timeOf}
	place := func(ms int64, bound Bound) (consumequeue.Place, error) {
		off, found, err := search.find(ms, bound)
		if err != nil || !found {
			return consumequeue.Place{}, err
		}
		return q.PlaceAt(off)
	}
	kept, stored, err := search.firstReadable(first, q.Max())
	if err == nil && kept.Valid() && stored < ms { // as a rule, the first message is young enough
		var old consumequeue.Place
		if old, err = place(ms-1, Upper); err == nil {
			oldTo = old.End()
			kept, err = place(ms, Lower)
		}
	}
	if !kept.Valid() {
		return oldTo, math.MaxInt64, err
	}
	return oldTo, kept.Physical, err
}

// countBefore returns the number of a topic's readable messages before a position.
func (s *Store) countBefore(topic string, at message.PhysicalOffset) (n int64, err error) {
	if at <= s.purgedTo(topic) {
		return 0, nil
	}
	for q := range s.queues.Topic(topic) {
		first, firstErr := s.queueMin(q)
		to, err := q.OffsetAt(at)
		if err := errors.Join(firstErr, err); err != nil {
			return 0, err
		}
		n += int64(max(to-first, 0))
	}
	return n, nil
}

// purges returns the table of the purged topics, which is replaced and never changed.
func (s *Store) purges() removals.Table {
	if t := s.purged.Load(); t != nil {
		return *t
	}
	return nil
}

// purgedTo returns the position before which a queue of this name has no messages, or 0. Other
// light queues than lite topics mix topics, so their records are judged one by one.
func (s *Store) purgedTo(name string) message.PhysicalOffset {
	t := s.purges()
	if len(t) == 0 {
		return 0
	}
	if parent, _, ok := message.ParseLiteQueue(name); ok {
		return t[parent]
	}
	return t[name]
}

// isPurgedRecord is IsPurged without a copy of the record's topic.
func (s *Store) isPurgedRecord(v *message.View, at message.PhysicalOffset) bool {
	return at < s.purges()[string(v.TopicBytes())]
}

// queueMin returns the offset of the first message that readers get from a queue. Beside an
// error it returns the first one that has not expired.
func (s *Store) queueMin(q *consumequeue.Queue) (message.QueueOffset, error) {
	at := s.purgedTo(q.Topic())
	if at == 0 {
		return q.Min(), nil
	}
	first, err := q.MinFrom(at)
	if err != nil {
		return q.Min(), err
	}
	return first, nil
}

// movePurgesLocked gives topics new positions. The caller holds the cleaner's lock.
func (s *Store) movePurgesLocked(ctx context.Context, moved removals.Table) error {
	if len(moved) == 0 {
		return nil
	}
	// If a crash lost records before a saved position, new ones would take their places and be hidden.
	if err := s.log.Flush(ctx); err != nil {
		return err
	}
	next := make(removals.Table)
	maps.Copy(next, s.purges())
	maps.Copy(next, moved)
	// An entry outlives its records while the topic exists: a slave that was away may still have them.
	maps.DeleteFunc(next, func(topic string, at message.PhysicalOffset) bool {
		return at <= 0 || at <= s.log.Min() && !s.hasQueues(topic)
	})
	defer s.watchExpiry(s.queuesWithMessagesOf(moved), true)()
	return s.setPurges(next)
}

func (s *Store) hasQueues(topic string) bool {
	for range s.queues.Topic(topic) {
		return true
	}
	return false
}

// queuesWithMessagesOf yields the queues of topics and of their lite topics.
func (s *Store) queuesWithMessagesOf(topics removals.Table) iter.Seq[*consumequeue.Queue] {
	return func(yield func(*consumequeue.Queue) bool) {
		for topic := range topics {
			for q := range s.queues.Topic(topic) {
				if !yield(q) {
					return
				}
			}
		}
		for _, q := range s.queues.Simple.Light("") {
			if parent, _, ok := message.ParseLiteQueue(q.Topic()); ok && topics[parent] > 0 && !yield(q) {
				return
			}
		}
	}
}

// setPurges saves a table before readers see it, so that a crash shows no message again.
func (s *Store) setPurges(t removals.Table) error {
	if err := removals.SavePurged(s.fs, s.dir, s.allLogDirs(), t); err != nil {
		return err
	}
	s.purged.Store(&t)
	return nil
}

// recoverPurges reads the purges of a log that ends at end.
func (s *Store) recoverPurges(end message.PhysicalOffset) error {
	c, err := removals.LoadPurged(s.fs, s.dir, s.allLogDirs())
	if err != nil {
		s.warn("purged messages may come back: %v", err)
	}
	s.purged.Store(&c.Table)
	if len(c.Foreign) > 0 {
		s.warn("%s does not belong to this log in what it says about the topics %q: their messages are kept", statefile.Purges.Rel(), c.Foreign)
	}
	next, cut := c.Table.Until(end)
	if cut || len(c.Foreign) > 0 {
		return s.setPurges(next)
	}
	if len(next) > 0 && (err != nil || !s.recovery.CleanStop) { // the file and its .bak may differ
		if err := s.setPurges(next); err != nil {
			s.warn("cannot save %s again: %v", statefile.Purges.Rel(), err)
		}
	}
	return nil
}

// cutPurges keeps purges from covering the records that will be appended from end on.
func (s *Store) cutPurges(end message.PhysicalOffset) error {
	if next, changed := s.purges().Until(end); changed {
		return s.setPurges(next)
	}
	return nil
}
