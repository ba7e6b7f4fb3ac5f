package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/queueends"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
)

// A consumer keeps its offset when its topic is removed. If a new topic of that name began at 0, the
// consumer would skip that many messages. So a removal can keep the former ends of the queues.
//
// From then on the first put to such a queue gets the former end as its offset, also if it races
// with the removal. ContinueTopics shows the ends to readers before any put, and ForgetFormerEnds
// lets the queues begin at 0. A crash or a fail-over between these steps leaves offsets too high at
// worst, which skips no message.

// formerEnds is replaced and never changed.
type formerEnds struct {
	table   removals.Formers
	changes uint64
}

func (s *Store) formers() removals.Formers {
	if f := s.former.Load(); f != nil {
		return f.table
	}
	return nil
}

// setFormers needs checkpointMu, or is recovery.
func (s *Store) setFormers(t removals.Formers) {
	_, changes := s.replication.FormerEnds()
	s.former.Store(&formerEnds{t, changes + 1})
}

// FormerEnds returns the ends that RemoveKeepingEnds has kept, and a count of their changes. The caller
// must not change the table. It is not in the log, so a follower needs it besides.
func (r *Replication) FormerEnds() (_ removals.Formers, changes uint64) {
	if f := r.s.former.Load(); f != nil {
		return f.table, f.changes
	}
	return nil, 0
}

// RemoveKeepingEnds is Store.RemoveTopics after which the offsets of the queues go on. consumed has
// the topics with a connected consumer.
func (r *Replication) RemoveKeepingEnds(ctx context.Context, topics []string, consumed map[string]bool) error {
	return r.s.removeTopics(ctx, topics, removal{keepsEnds: true, consumed: consumed})
}

// noteFormerEnds is called just before the queues of topics are retired. No put runs, and the dispatcher is held.
func (s *Store) noteFormerEnds(topics []string, how removal) {
	old := s.formers()
	if !how.keepsEnds && !slices.ContainsFunc(topics, func(topic string) bool { return len(old[topic].Ends) > 0 }) {
		return
	}
	next, now := make(removals.Formers), s.opts.Now()
	maps.Copy(next, old)
	earlier := func(topic string) []message.PhysicalOffset {
		return old[topic].EarlierUpTo(s.removed[topic], s.log.Min())
	}
	if how.keepsEnds {
		for topic, ends := range s.dispatcher.Table.Ends(topics) {
			f := removals.Former{At: s.log.End(), Time: now, Ends: ends, HadConsumers: how.consumed[topic], Earlier: earlier(topic)}
			for id, end := range old[topic].Ends { // a put may have created only one of the queues again
				ends[id] = max(ends[id], end)
			}
			next[topic] = f
		}
	} else {
		for _, topic := range topics {
			if f := old[topic]; len(f.Ends) > 0 {
				f.Earlier = earlier(topic)
				next[topic] = f
			}
		}
		forgetEnds(next, topics)
	}
	next.Prune(now, s.log.Min())
	s.setFormers(next)
}

func forgetEnds(t removals.Formers, topics []string) {
	for _, topic := range topics {
		if f, ok := t[topic]; ok {
			t[topic] = removals.Former{At: f.At, Time: f.Time, Earlier: f.Earlier} // a follower learns from it that it has to forget too
		}
	}
}

// ForgetFormerEnds lets those queues of removed topics begin at 0 that have had no put since.
func (r *Replication) ForgetFormerEnds(topics ...string) error {
	return r.s.changeFormers(func(t removals.Formers) { forgetEnds(t, topics) })
}

// ContinueTopics makes the queues of removed topics begin at their former ends, as after a purge.
// isBatch has the topics, and says which of them get batch queues. Puts may run meanwhile.
func (r *Replication) ContinueTopics(ctx context.Context, isBatch map[string]bool) error {
	s := r.s
	err := s.changeFormers(func(t removals.Formers) {
		for topic, batch := range isBatch {
			if f := t[topic]; len(f.Ends) > 0 {
				f.Continued, f.Batch = true, batch
				t[topic] = f
			}
		}
	})
	if err != nil {
		return err
	}
	// A follower may get the new records before the removal, and appends them to the old queues.
	// One of an earlier release leaves it at that, so only a purge hides the old messages there.
	s.cleaner.Lock()
	defer s.cleaner.Unlock()
	moved, removed, formers := make(removals.Table), s.currentRemovals(), s.formers()
	for topic := range isBatch {
		f := formers[topic]
		if at := min(f.At, max(removed[topic], s.log.Min())); f.Continued && !f.Restored && at > s.purgedTo(topic) {
			moved[topic] = at
		}
	}
	return s.movePurgesLocked(ctx, moved)
}

// SetFormerEnds gives a follower the FormerEnds of its leader. Call it after each AddRemovals, which
// may have removed queues that the leader has continued.
func (r *Replication) SetFormerEnds(theirs removals.Formers) error {
	s := r.s
	theirs = theirs.Valid()
	if maps.EqualFunc(theirs, s.formers(), removals.Former.Equal) && len(s.queuesToContinue()) == 0 && !s.formersUnsaved.Load() {
		return nil // the usual case waits for no checkpoint
	}
	if err := s.awaitCheckpoint(); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.following.Load() {
		return errLeading
	}
	return s.changeFormers(func(t removals.Formers) {
		clear(t)
		maps.Copy(t, theirs)
	})
}

// changeFormers lets change work on a copy of the table, and makes queues and files agree with the result.
func (s *Store) changeFormers(change func(removals.Formers)) error {
	s.checkpointMu.Lock()
	defer s.checkpointMu.Unlock()
	if err := s.mayChange(); err != nil {
		return err
	}
	next := make(removals.Formers)
	maps.Copy(next, s.formers())
	change(next)
	err := s.applyFormers(next)
	if err == nil {
		err = s.saveRemovals()
	}
	if err == nil {
		err = s.saveEnds()
	}
	s.formersUnsaved.Store(err != nil)
	if err != nil {
		return fmt.Errorf("save where the queues of deleted topics ended: %w", err)
	}
	return nil
}

// applyFormers is the part of changeFormers that holds the dispatcher.
func (s *Store) applyFormers(next removals.Formers) error {
	s.dispatcher.Lock()
	defer s.dispatcher.Unlock()
	var cleared []queueends.End
	old := s.formers()
	s.lockAppends()
	s.setFormers(next)
	for _, topic := range base.SortedKeys(old) {
		was := old[topic]
		now, isKept := next[topic]
		if !isKept || now.Equal(was) { // the queues outlast an entry that is pruned
			continue
		}
		for _, id := range base.SortedKeys(was.Ends) {
			if now.Continued && now.Batch == was.Batch && now.Ends[id] == was.Ends[id] {
				continue // a reader must not see the queue end at 0 for a moment
			}
			if q := s.dispatcher.Table.Find(topic, id); q != nil && q.Next() == was.Ends[id] {
				q.SetNext(now.Ends[id])
			}
			if q := s.queues.Get(topic, id); was.Continued && q != nil && !q.HasUnits() && q.Max() == was.Ends[id] {
				cleared = append(cleared, queueends.End{Topic: topic, QueueID: id})
			}
		}
	}
	s.unlockAppends()
	if len(cleared) > 0 && s.replication.following.Load() {
		s.dispatcher.Forget()
	}
	err := s.changeEnds(cleared)
	if ends := s.queuesToContinue(); len(ends) > 0 {
		err = errors.Join(err, s.changeEnds(ends))
		s.noteContinued()
	}
	return err
}

// queuesToContinue returns the former ends of the continued topics whose queues still end at 0.
func (s *Store) queuesToContinue() (ends []queueends.End) {
	for topic, f := range s.formers() {
		if !f.Continued || s.replication.following.Load() && f.At > s.log.End() {
			continue
		}
		for id, end := range f.Ends {
			e := queueends.End{Topic: topic, QueueID: id, Offset: end, Batch: f.Batch}
			if q := s.queues.Get(topic, id); (q == nil || q.Max() == 0) && e.Check() == nil {
				ends = append(ends, e)
			}
		}
	}
	base.SortFunc(ends, queueends.Compare)
	return ends
}

// formerEnd implements dispatch.Env.FormerEnd.
func (s *Store) formerEnd(topic string, id int32) message.QueueOffset {
	return s.formers()[topic].Ends[id]
}
