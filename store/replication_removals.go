package store

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
)

// Removals returns, for each topic that was removed, the position before which its
// records belong to no queue. A removal is not in the log, so a follower needs this
// table besides.
func (r *Replication) Removals() map[string]message.PhysicalOffset {
	return maps.Clone(r.s.currentRemovals())
}

// currentRemovals returns s.removed, which is replaced and never changed once the store is open.
func (s *Store) currentRemovals() removals.Table {
	s.dispatcher.Lock()
	defer s.dispatcher.Unlock()
	return s.removed
}

// AddRemovals makes a follower repeat the Removals of a store whose log begins with its
// own. A topic that was created again keeps its new messages. A removal beyond the log's
// end takes effect up to that end; call again when the log has reached it. AddRemovals
// returns the topics whose position has moved.
func (r *Replication) AddRemovals(ctx context.Context, theirs map[string]message.PhysicalOffset) (topics []string, err error) {
	if err := r.resume(ctx); err != nil { // the positions of an interrupted call no longer count as lacking
		return nil, err
	}
	lacking := r.s.lackingRemovals(theirs, maps.Keys(theirs))
	for batch := range slices.Chunk(base.SortedKeys(lacking), removalBatch) {
		if err := r.s.awaitCheckpoint(); err != nil {
			return topics, err
		}
		moved, err := r.addRemovals(ctx, theirs, batch)
		topics = append(topics, moved...)
		if err != nil {
			return topics, err
		}
	}
	return topics, r.checkpointAfter(ctx, topics, nil)
}

// awaitCheckpoint waits for a running checkpoint, which takes long with many queues, and reports
// whether the store may still be changed. Waiting under Replication.mu would stop the appends.
func (s *Store) awaitCheckpoint() error {
	s.checkpointMu.Lock()
	defer s.checkpointMu.Unlock()
	return s.mayChange()
}

// lackingRemovals returns those of the named removals that would cover further records here.
func (s *Store) lackingRemovals(theirs removals.Table, topics iter.Seq[string]) removals.Table {
	own, lacking := s.currentRemovals(), make(removals.Table)
	for topic := range topics {
		if at := min(theirs[topic], s.log.End()); at > max(own[topic], s.log.Min()) && s.checkRemovable(topic) == nil {
			lacking[topic] = at
		}
	}
	return lacking
}

func (r *Replication) addRemovals(ctx context.Context, theirs removals.Table, batch []string) (topics []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.s
	moved := s.lackingRemovals(theirs, slices.Values(batch))
	topics = base.SortedKeys(moved)
	mixed := make(removals.Table) // it outlasts an attempt that has removed queues and not filled them
	// The file comes first, as in removeRetired.
	return topics, r.moveRemovalsLocked(ctx, moved, s.saveRemovals, func() error {
		if err := s.dropRemovedUnits(topics); err != nil {
			return err
		}
		for _, topic := range topics {
			if s.holdsRemoved(topic) {
				mixed[topic] = moved[topic]
			}
		}
		return s.rebuildAfterRemovals(mixed)
	})
}

// rebuildAfterRemovals rebuilds the queues of topics from the records after their removals. A new
// topic that continues the offsets of the old one has added its units to the old queues.
func (s *Store) rebuildAfterRemovals(removed removals.Table) error {
	if len(removed) == 0 {
		return nil
	}
	if _, ext := s.checkpoint.Load(); ext != nil { // the new queues will end as the old ones did
		if err := s.withdrawFingerprint(); err != nil {
			return err
		}
	}
	topics := base.SortedKeys(removed)
	if err := s.removeQueues(topics); err != nil {
		return err
	}
	return s.dispatcher.Refill(topics, slices.Min(slices.Collect(maps.Values(removed))))
}

// UndoRemovals takes back the removals that a follower has beyond those of its leader,
// whose log begins at first, and rebuilds the queues of those topics from the log. Such a
// removal was made under an earlier leader and never reached this one, which has gone on
// using the topic. UndoRemovals returns the topics that have got messages back.
func (r *Replication) UndoRemovals(ctx context.Context, theirs map[string]message.PhysicalOffset, first message.PhysicalOffset) (topics []string, err error) {
	if err := r.resume(ctx); err != nil { // as in AddRemovals
		return nil, err
	}
	topics, err = r.undoRemovals(ctx, theirs, first)
	return topics, r.checkpointAfter(ctx, topics, err)
}

func (r *Replication) undoRemovals(ctx context.Context, theirs removals.Table, first message.PhysicalOffset) (topics []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, moved := r.s, make(removals.Table)
	own, from, until := s.currentRemovals(), s.log.End(), s.log.Min()
	for topic, at := range own {
		// An entry goes also if its records have expired here, or the leader would repeat it one day.
		if max(theirs[topic], first) < at {
			to := max(theirs[topic], first, s.log.Min())
			moved[topic], from, until = to, min(from, to), max(until, at)
		}
	}
	topics, err = s.topicsWithRecords(ctx, moved, own, from, until)
	if err != nil {
		return nil, err
	}
	if err := s.dropIdleRemovals(ctx, moved, theirs, first); err != nil {
		return nil, err
	}
	filled := len(topics) == 0
	return topics, r.moveRemovalsLocked(ctx, moved, func() error { return nil }, func() error {
		if filled { // a save that has failed may have replaced the file, so the queues must stay
			return s.saveRemovals()
		}
		if err := s.removeQueues(topics); err != nil {
			return err
		}
		if err := s.dispatcher.Refill(topics, from); err != nil {
			return err
		}
		// The file comes last. Until it is written, recovery removes the queues again.
		// Afterwards they differ from the checkpoint, so recovery compares them with the log.
		if err := s.queues.Sync(context.Background()); err != nil {
			return err
		}
		filled = true
		return s.saveRemovals()
	})
}

// dropIdleRemovals is for the removals that move back to first, where the leader's log begins. The
// records before that may be of an earlier topic of that name. If there are none, the removal goes
// altogether. Other members would otherwise repeat it, and lose the ends of the topic's queues.
func (s *Store) dropIdleRemovals(ctx context.Context, moved, theirs removals.Table, first message.PhysicalOffset) error {
	starts := make(removals.Table)
	for topic, to := range moved {
		if start := max(theirs[topic], s.log.Min()); start < to {
			starts[topic] = start
		}
	}
	covering, err := s.topicsWithRecords(ctx, starts, moved, s.log.Min(), first)
	for topic, start := range starts {
		if _, covers := slices.BinarySearch(covering, topic); !covers {
			moved[topic] = start
		}
	}
	return err
}

// moveRemovalsLocked puts new positions into s.removed, and calls prepare and apply while the
// dispatcher is held. If prepare fails, nothing has changed. If apply fails, endChange
// decides, so apply must be able to begin again.
func (r *Replication) moveRemovalsLocked(ctx context.Context, moved removals.Table, prepare, apply func() error) error {
	s := r.s
	if len(moved) == 0 {
		return nil
	}
	if err := s.mayChange(); err != nil {
		return err
	}
	if !r.following.Load() {
		return errLeading
	}
	if err := s.log.Flush(ctx); err != nil { // see removeRetired
		return err
	}
	return s.withoutDispatcher(func() error {
		// Fed records were assigned to queues under the old positions.
		s.dispatcher.Forget()
		before := s.removed
		s.setRemovals(moved)
		if err := prepare(); err != nil {
			s.removed = before
			return err
		}
		return r.applyRemovalsLocked(apply)
	})
}

// applyRemovalsLocked is the part of moveRemovalsLocked that cannot be taken back.
func (r *Replication) applyRemovalsLocked(apply func() error) error {
	err := apply()
	if err != nil {
		err = fmt.Errorf("repeat the leader's removals of topics: %w", err)
	}
	repeat := func() error { return r.s.withoutDispatcher(func() error { return r.applyRemovalsLocked(apply) }) }
	if err := r.endChange(err, repeat); err != nil {
		return err
	}
	return r.s.saveEnds()
}

// checkpointAfter writes a checkpoint if the queues of topics have changed without an error.
// Appends go on meanwhile.
func (r *Replication) checkpointAfter(ctx context.Context, topics []string, err error) error {
	if err != nil || len(topics) == 0 {
		return err
	}
	return r.s.writeCheckpoint(ctx, false)
}

// dropRemovedUnits empties the queues of topics that are from before their removal. The
// others have a message of a new topic of that name.
func (s *Store) dropRemovedUnits(topics []string) error {
	var gone []string
	for _, topic := range topics {
		queues := slices.Collect(s.queues.Topic(topic))
		isNew := func(q *consumequeue.Queue) bool { return q.MaxPhysical() > s.removed[topic] }
		createdAgain := slices.ContainsFunc(queues, isNew)
		if !createdAgain {
			gone = append(gone, topic)
		}
		for _, q := range slices.DeleteFunc(queues, isNew) {
			s.queueRestarted(topic, q.ID())
			if !createdAgain {
				continue
			}
			if err := errors.Join(q.TruncateTo(0), q.StartAt(0)); err != nil {
				return err
			}
		}
	}
	return s.removeQueues(gone)
}

// removeQueues deletes the queues of topics while neither appends nor the dispatcher run.
func (s *Store) removeQueues(topics []string) error {
	for _, topic := range topics {
		s.forgetBatchTopic(topic)
	}
	s.dispatcher.Table.Retire(topics...)
	defer s.dispatcher.Table.Settle()
	return s.queues.RemoveTopic(topics...)
}

// topicsWithRecords returns the topics and light queues in starts that have a record from their
// start to their end, sorted. It reads the log once, between from and until. If that part is
// damaged, it returns them all.
func (s *Store) topicsWithRecords(ctx context.Context, starts, ends removals.Table, from, until message.PhysicalOffset) ([]string, error) {
	if len(starts) == 0 {
		return nil, nil
	}
	found := make(removals.Table)
	note := func(topic string, at message.PhysicalOffset) {
		if start, ok := starts[topic]; ok && start <= at && at < ends[topic] {
			found[topic] = at
		}
	}
	_, err := s.log.Scan(ctx, max(from, s.log.Min()), until, commitlog.ScanOptions{}, func(v *message.View) error {
		note(v.Topic(), v.PhysicalOffset)
		for _, l := range derive.LightUnitsOf(v) {
			note(l.Name, v.PhysicalOffset)
		}
		if len(found) == len(starts) {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, ErrCorrupt) {
		found = starts
	} else if err != nil && err != errEnough {
		return nil, err
	}
	return base.SortedKeys(found), nil
}

// hasRecordOf reports whether the log has a record of a topic between two positions.
func (s *Store) hasRecordOf(ctx context.Context, topic string, from, to message.PhysicalOffset) (bool, error) {
	_, err := s.log.Scan(ctx, max(from, s.log.Min()), to, commitlog.ScanOptions{}, func(v *message.View) error {
		if string(v.TopicBytes()) == topic {
			return errEnough
		}
		return nil
	})
	if err == errEnough {
		return true, nil
	}
	return false, err
}
