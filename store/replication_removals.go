package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
)

// Removals returns, for each topic that was removed, the position before which its
// records belong to no queue. A removal is not in the log, so a follower needs this
// table besides.
func (r *Replication) Removals() map[string]message.PhysicalOffset {
	r.s.dispatcher.Lock()
	defer r.s.dispatcher.Unlock()
	return maps.Clone(r.s.removed)
}

// AddRemovals makes a follower repeat the Removals of a store whose log begins with its
// own. A topic that was created again keeps its new messages. A removal beyond the log's
// end takes effect up to that end; call again when the log has reached it. AddRemovals
// returns the topics whose position has moved.
func (r *Replication) AddRemovals(ctx context.Context, theirs map[string]message.PhysicalOffset) (topics []string, err error) {
	topics, err = r.addRemovals(ctx, theirs)
	return topics, r.checkpointAfter(ctx, topics, err)
}

func (r *Replication) addRemovals(ctx context.Context, theirs removals.Table) (topics []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, own, moved := r.s, r.Removals(), make(removals.Table)
	for topic, at := range theirs {
		if at = min(at, s.log.End()); at > max(own[topic], s.log.Min()) && s.checkRemovable(topic) == nil {
			moved[topic] = at
		}
	}
	topics = slices.Sorted(maps.Keys(moved))
	return topics, r.moveRemovalsLocked(ctx, moved, s.saveRemovals, func() error { // the file comes first, as in removeTopic
		for _, topic := range topics {
			if err := s.dropRemovedUnits(topic); err != nil {
				return err
			}
		}
		return nil
	})
}

// UndoRemovals takes back the removals that a follower has beyond those of its leader,
// whose log begins at first, and rebuilds the queues of those topics from the log. Such a
// removal was made under an earlier leader and never reached this one, which has gone on
// using the topic. UndoRemovals returns the topics that have got messages back.
func (r *Replication) UndoRemovals(ctx context.Context, theirs map[string]message.PhysicalOffset, first message.PhysicalOffset) (topics []string, err error) {
	topics, err = r.undoRemovals(ctx, theirs, first)
	return topics, r.checkpointAfter(ctx, topics, err)
}

func (r *Replication) undoRemovals(ctx context.Context, theirs removals.Table, first message.PhysicalOffset) (topics []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, moved := r.s, make(removals.Table)
	from := s.log.End()
	for topic, at := range r.Removals() {
		to := max(theirs[topic], first, s.log.Min())
		if to >= at {
			continue
		}
		moved[topic] = to
		if found, err := s.hasRecordOf(ctx, topic, to, at); found || errors.Is(err, ErrCorrupt) {
			topics, from = append(topics, topic), min(from, to)
		} else if err != nil {
			return nil, err
		}
	}
	slices.Sort(topics)
	return topics, r.moveRemovalsLocked(ctx, moved, func() error { return nil }, func() error {
		for _, topic := range topics {
			if err := s.removeQueues(topic); err != nil {
				return err
			}
		}
		if err := s.dispatcher.Refill(topics, from); err != nil {
			return err
		}
		// The file comes last. Until it is written, recovery removes the queues again.
		// Afterwards they differ from the checkpoint, so recovery compares them with the log.
		if err := s.queues.Sync(context.Background()); err != nil {
			return err
		}
		return s.saveRemovals()
	})
}

// moveRemovalsLocked puts new positions into s.removed, and calls prepare and apply while the
// dispatcher is held. If prepare fails, nothing has changed. If apply fails, the store is
// read-only until it is opened again.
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
	if err := s.log.Flush(ctx); err != nil { // see removeTopic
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
		if err := apply(); err != nil {
			err = fmt.Errorf("repeat the leader's removals of topics: %w", err)
			s.fail(err)
			return err
		}
		return s.saveEnds()
	})
}

// checkpointAfter writes a checkpoint if the queues of topics have changed without an error.
// Appends go on meanwhile.
func (r *Replication) checkpointAfter(ctx context.Context, topics []string, err error) error {
	if err != nil || len(topics) == 0 {
		return err
	}
	return r.s.writeCheckpoint(ctx, false)
}

// dropRemovedUnits empties the queues of a topic that are from before its removal. The
// others have begun again at 0 with the first message of a new topic of that name.
func (s *Store) dropRemovedUnits(topic string) error {
	createdAgain := false
	for _, q := range slices.Collect(s.queues.Topic(topic)) {
		if q.MaxPhysical() > s.removed[topic] {
			createdAgain = true
			continue
		}
		s.queueRestarted(topic, q.ID())
	}
	if !createdAgain {
		return s.removeQueues(topic)
	}
	for _, q := range slices.Collect(s.queues.Topic(topic)) {
		if q.MaxPhysical() > s.removed[topic] {
			continue
		}
		if err := errors.Join(q.TruncateTo(0), q.StartAt(0)); err != nil {
			return err
		}
	}
	return nil
}

// removeQueues deletes the queues of a topic while neither appends nor the dispatcher run.
func (s *Store) removeQueues(topic string) error {
	s.forgetBatchTopic(topic)
	s.dispatcher.Table.Retire(topic)
	defer s.dispatcher.Table.Settle()
	return s.queues.RemoveTopic(topic)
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
