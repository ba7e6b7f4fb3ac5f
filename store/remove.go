package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// errRetired tells a put to begin again, because its queue was removed.
var errRetired = errors.New("the queue was removed meanwhile")

// RemoveTopic removes the queues of a topic: its messages cannot be read by queue
// any more, and the next ones get offsets from 0 on, as in a Java broker
// (RocketMQ: DefaultMessageStore.deleteTopics). In the log, and by id and key,
// they are found until they expire. A topic without queues is no error. When
// RemoveTopic returns nil, no crash brings the messages back.
//
// A concurrent put takes effect either before the removal or after it.
func (s *Store) RemoveTopic(ctx context.Context, topic string) error {
	return s.RemoveTopics(ctx, []string{topic}, nil)
}

// removalBatch is the number of topics that share the syncs of a removal. It bounds the time for
// which their puts, or a follower's appends, wait.
const removalBatch = 4096

// RemoveTopics is RemoveTopic for many topics or light queues, in batches that share their syncs.
// An illegal name fails the call before anything is removed.
//
// forget, unless it is nil, gets the names of each batch when their queues are gone, and while
// puts to them still wait. That is the time to delete consumer offsets durably, which would
// skip the messages of a new queue. It must not call Sync, remove topics, or put to these.
func (s *Store) RemoveTopics(ctx context.Context, topics []string, forget func(removed []string) error) error {
	return s.removeTopics(ctx, topics, removal{forget: forget})
}

// A removal says how topics are removed. Each field may be zero.
type removal struct {
	// keep leaves out the topics for which it is true at a moment when no put runs.
	keep   func(topic string) bool
	forget func(removed []string) error // see RemoveTopics
	// These are for Replication.RemoveKeepingEnds.
	keepsEnds bool
	consumed  map[string]bool
}

func (s *Store) removeTopics(ctx context.Context, topics []string, how removal) error {
	for _, topic := range topics {
		if err := s.checkRemovable(topic); err != nil {
			return err
		}
	}
	if err := s.mayChange(); err != nil {
		return err
	}
	changed := false
	for batch := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(topics))), removalBatch) {
		what := describeTopics(batch)
		if err := s.log.Flush(ctx); err != nil { // shortens the flush that puts to the topics wait for
			return fmt.Errorf("remove topic %s: %w", what, err)
		}
		found, err := s.removeBatch(batch, how)
		if err != nil {
			return fmt.Errorf("remove topic %s: %w", what, err)
		}
		changed = changed || found
	}
	if !changed {
		return nil
	}
	return s.writeCheckpoint(ctx, false)
}

// describeTopics names a list that may be long, for messages.
func describeTopics(topics []string) string {
	if len(topics) <= 3 {
		return strings.Join(topics, ", ")
	}
	return fmt.Sprintf("%s and %d others", topics[0], len(topics)-1)
}

func (s *Store) checkRemovable(topic string) error {
	if topic == message.ScheduleTopic || topic == message.TimerTopic && (s.opts.Timers || s.timers.HasCheckpoint()) {
		return illegal("topic", "is where delayed messages wait")
	}
	return checkNames(topic, 0)
}

// removeBatch syncs beside the dispatcher, so that messages of other topics are
// delivered meanwhile. Puts to the topics themselves wait until it returns.
func (s *Store) removeBatch(topics []string, how removal) (changed bool, err error) {
	s.checkpointMu.Lock() // a checkpoint must not count queues that are half removed
	defer s.checkpointMu.Unlock()
	topics, found, err := s.stopDispatching(topics, how)
	if err != nil {
		return false, err
	}
	defer s.dispatcher.Table.Settle()
	changed, err = s.removeRetired(topics, found)
	if found && err == nil {
		s.opts.Logger.Info("removed the queues of a topic", "topic", describeTopics(topics))
	}
	if how.forget != nil && len(topics) > 0 { // the queues begin at 0 again even after an error
		err = errors.Join(err, how.forget(topics))
	}
	return changed, err
}

// removeRetired makes a removal durable. found says that any of the topics had queues.
func (s *Store) removeRetired(topics []string, found bool) (changed bool, err error) {
	if !found && !s.removalFailed {
		if s.queues.Folders.IgnoresCase() { // the topic may have claimed its name
			return false, s.queues.RemoveTopic(topics...)
		}
		return false, nil
	}
	// Flush the removed records: if a crash lost them, new records would take their
	// positions and count as removed.
	if err := s.log.Flush(context.Background()); err != nil {
		return true, err // final
	}
	// The file comes first: a replay would bring back queues that it does not
	// name. Queues that a crash leaves behind are removed by the next opening.
	err = errors.Join(s.saveRemovals(), s.queues.RemoveTopic(topics...), s.saveEnds())
	s.removalFailed = err != nil
	return true, err
}

// stopDispatching makes the dispatcher skip the records that topics have so far. It returns the
// topics that were not kept, and whether any had queues.
func (s *Store) stopDispatching(topics []string, how removal) (retired []string, found bool, err error) {
	s.dispatcher.Lock()
	defer s.dispatcher.Unlock()
	retired, ends, err := s.retire(topics, how)
	if len(ends) > 0 {
		s.setRemovals(ends)
	}
	return retired, len(ends) > 0, err
}

// forgetBatchTopic lets a new topic of this name have simple queues.
func (s *Store) forgetBatchTopic(topic string) {
	if batch := *s.batchTopics.Load(); batch[topic] {
		batch = maps.Clone(batch)
		delete(batch, topic)
		s.batchTopics.Store(&batch)
	}
}

// expiredRemovalsKept is the number of removals that outlast their records. A follower may have the
// log past a removal before it has asked for the table. If the entry were gone by then, the follower
// would keep the old topic's queues, and as a leader go on from their ends.
const expiredRemovalsKept = 256

// setRemovals changes entries of s.removed, and drops the oldest of those that cover no record any more.
func (s *Store) setRemovals(changed removals.Table) {
	first := s.log.Min()
	next := s.removed.WithoutExpired(first, expiredRemovalsKept)
	for topic, end := range changed {
		if next[topic] = end; end <= first { // it is undone
			delete(next, topic)
		}
	}
	s.removed = next
}

// retire takes the queues of topics away from puts. For each topic that had queues, ends has a
// position before which all its records lie.
func (s *Store) retire(topics []string, how removal) (retired []string, ends removals.Table, err error) {
	s.lockAppends() // no put is between its offset and its record
	defer s.unlockAppends()
	if s.closed.Load() {
		return nil, nil, ErrClosed
	}
	retired, ends = topics, make(removals.Table)
	if how.keep != nil {
		retired = slices.DeleteFunc(topics, how.keep)
	}
	s.noteFormerEnds(retired, how)
	for _, topic := range retired {
		s.forgetBatchTopic(topic)
	}
	for topic := range s.dispatcher.Table.Retire(retired...) {
		ends[topic] = s.log.End()
	}
	return retired, ends, nil
}

// saveRemovals writes the removals. The caller holds checkpointMu, or is recovery.
func (s *Store) saveRemovals() error {
	err := removals.SaveWithFormers(s.fs, s.dir, s.allLogDirs(), s.removed, s.formers())
	s.removalsUnsaved = err != nil
	return err
}

// saveUnsavedRemovals repeats a saveRemovals that has failed.
func (s *Store) saveUnsavedRemovals() error {
	if !s.removalsUnsaved {
		return nil
	}
	if err := s.saveRemovals(); err != nil {
		return fmt.Errorf("save the removal of topics: %w", err)
	}
	return nil
}

func (s *Store) allLogDirs() []string {
	return slices.Concat(s.opts.CommitLogDirs, s.opts.ReadOnlyCommitLogDirs)
}

// loadRemovals reads the removals and drops those that do not belong to the log,
// which ends at end. It changes no file.
func (s *Store) loadRemovals(plan *recoveryPlan, end message.PhysicalOffset) {
	c, err := removals.Load(s.fs, s.dir, s.allLogDirs())
	if err != nil {
		s.warn("messages of deleted topics may come back: %v", err)
	}
	s.removed = c.Table
	s.setFormers(c.Formers)
	for _, topic := range base.SortedKeys(s.removed) {
		at := s.removed[topic]
		_, sealed := c.Seals[topic]
		// Without a seal, queues are removed only if a crash can have left them.
		interrupted := !s.recovery.CleanStop && (plan.ext == nil || plan.ext.DispatchedTo <= at)
		if at > end || !sealed && !interrupted && s.holdsRemoved(topic) {
			delete(s.removed, topic)
			c.Foreign = append(c.Foreign, topic)
		}
	}
	if len(c.Foreign) > 0 {
		s.warn("%s does not belong to this log in what it says about the topics %q: their messages are kept", statefile.Removals.Rel(), c.Foreign)
		plan.replayFrom, plan.removalsDropped = s.log.Min(), true
	}
}

// recoverRemovals finishes the removals that a crash has interrupted; all
// records are then compared with the queues.
func (s *Store) recoverRemovals(plan *recoveryPlan) error {
	left := slices.DeleteFunc(base.SortedKeys(s.removed), func(topic string) bool { return !s.holdsRemoved(topic) })
	if len(left) > 0 {
		s.repaired("topic %s was removed, its queues were not", describeTopics(left))
		if err := s.queues.RemoveTopic(left...); err != nil {
			return fmt.Errorf("remove topic %s: %w", describeTopics(left), err)
		}
		plan.replayFrom = s.log.Min()
	}
	if plan.removalsDropped {
		return s.saveRemovals()
	}
	return nil
}

// holdsRemoved reports whether a queue of the topic is from before its removal, or
// what is left of one.
func (s *Store) holdsRemoved(topic string) bool {
	end := s.removed[topic]
	if end <= s.log.Min() {
		return false
	}
	for q := range s.queues.Topic(topic) {
		if q.Max() > 0 && q.MaxPhysical() <= end {
			return true
		}
		if p, err := q.PlaceAt(q.Min()); err == nil && p.Valid() && p.Physical < end {
			return true
		}
	}
	return false
}
