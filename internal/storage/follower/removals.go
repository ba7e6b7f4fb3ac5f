package follower

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/storage/topics"
	"github.com/gantrymq/gantry/message"
)

// RemoveTopic removes a topic that the leader no longer had when this log ended at since. It does
// nothing if a later record shows that the leader has created the topic again.
func (f *Follower) RemoveTopic(ctx context.Context, topic string, since message.PhysicalOffset) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.env.State.IsFollowing() {
		return ErrLeading
	}
	if err := f.env.Log.Flush(ctx); err != nil {
		return err
	}
	isCreatedAgain, err := hasRecordOf(ctx, f.env.Log, topic, since, f.env.Log.End())
	if err != nil || isCreatedAgain {
		return err
	}
	return f.env.Topics.Removals.Remove(ctx, []string{topic}, topics.RemoveOptions{})
}

// AddRemovals repeats the removals of a store whose log begins with this one, up to this log's end.
// It returns the topics whose position has moved.
func (f *Follower) AddRemovals(ctx context.Context, theirs removals.Table) (names []string, err error) {
	if err := f.Resume(ctx); err != nil { // the positions of an interrupted call no longer count as lacking
		return nil, err
	}
	lacking := f.lackingRemovals(theirs, maps.Keys(theirs))
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(lacking)), topics.RemovalBatch) {
		if err := f.awaitCheckpoint(); err != nil {
			return names, err
		}
		moved, err := f.addRemovals(ctx, theirs, batch)
		names = append(names, moved...)
		if err != nil {
			return names, err
		}
	}
	return names, f.checkpointAfter(ctx, names)
}

// lackingRemovals returns those of the named removals that would cover further records here.
func (f *Follower) lackingRemovals(theirs removals.Table, names iter.Seq[string]) removals.Table {
	own, lacking := f.env.Topics.Removals.Current(), make(removals.Table)
	for topic := range names {
		at := min(theirs[topic], f.env.Log.End())
		coversMore := at > max(own[topic], f.env.Log.Min())
		if coversMore && f.env.CheckRemovable(topic) == nil {
			lacking[topic] = at
		}
	}
	return lacking
}

func (f *Follower) addRemovals(ctx context.Context, theirs removals.Table, batch []string) (names []string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	own := &f.env.Topics.Removals
	moved := f.lackingRemovals(theirs, slices.Values(batch))
	names = slices.Sorted(maps.Keys(moved))
	mixed := make(removals.Table) // it outlasts an attempt that has removed queues and not filled them
	removeQueues := func() error {
		if err := f.dropRemovedUnits(names); err != nil {
			return err
		}
		for _, topic := range names {
			if own.HasOldQueues(topic) {
				mixed[topic] = moved[topic]
			}
		}
		return f.rebuildAfterRemovals(mixed)
	}
	// The file comes first, as on the leader: a replay would bring back queues that it does not name.
	return names, f.moveRemovalsLocked(ctx, moved, own.Save, removeQueues)
}

// dropRemovedUnits empties the queues of topics that are from before their removal. The
// others have a message of a new topic of that name.
func (f *Follower) dropRemovedUnits(names []string) error {
	var gone []string
	for _, topic := range names {
		removed := f.env.Topics.Removals.Table()[topic]
		queues := slices.Collect(f.env.Queues.Topic(topic))
		isNew := func(q *consumequeue.Queue) bool { return q.MaxPhysical() > removed }
		isCreatedAgain := slices.ContainsFunc(queues, isNew)
		if !isCreatedAgain {
			gone = append(gone, topic)
		}
		for _, q := range slices.DeleteFunc(queues, isNew) {
			f.env.QueueRestarted(topic, q.ID())
			if !isCreatedAgain {
				continue
			}
			if err := errors.Join(q.TruncateTo(0), q.StartAt(0)); err != nil {
				return err
			}
		}
	}
	return f.env.Topics.Removals.DropQueues(gone)
}

// rebuildAfterRemovals rebuilds the queues of topics from the records after their removals. A new
// topic that continues the offsets of the old one has added its units to the old queues.
func (f *Follower) rebuildAfterRemovals(removed removals.Table) error {
	if len(removed) == 0 {
		return nil
	}
	if err := f.env.Checkpoint.WithdrawFingerprint(); err != nil { // the new queues will end as the old ones did
		return err
	}
	names := slices.Sorted(maps.Keys(removed))
	if err := f.env.Topics.Removals.DropQueues(names); err != nil {
		return err
	}
	from := slices.Min(slices.Collect(maps.Values(removed)))
	return f.env.Dispatcher.Refill(names, from)
}

// UndoRemovals takes back the removals beyond those of the leader, whose log begins at first, and
// rebuilds the queues of those topics from the log. It returns the topics that have got messages back.
func (f *Follower) UndoRemovals(ctx context.Context, theirs removals.Table, first message.PhysicalOffset) (names []string, err error) {
	if err := f.Resume(ctx); err != nil { // as in AddRemovals
		return nil, err
	}
	names, err = f.undoRemovals(ctx, theirs, first)
	if err != nil {
		return names, err
	}
	return names, f.checkpointAfter(ctx, names)
}

func (f *Follower) undoRemovals(ctx context.Context, theirs removals.Table, first message.PhysicalOffset) (names []string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	log, removed := f.env.Log, &f.env.Topics.Removals
	own, moved := removed.Current(), make(removals.Table)
	from, until := log.End(), log.Min()
	for topic, at := range own {
		// An entry goes also if its records have expired here, or the leader would repeat it one day.
		leaderLacksIt := max(theirs[topic], first) < at
		if leaderLacksIt {
			to := max(theirs[topic], first, log.Min())
			moved[topic] = to
			from, until = min(from, to), max(until, at)
		}
	}
	names, err = topicsWithRecords(ctx, log, moved, own, from, until)
	if err != nil {
		return nil, err
	}
	if err := f.dropIdleRemovals(ctx, moved, theirs, first); err != nil {
		return nil, err
	}
	filled := len(names) == 0
	rebuildQueues := func() error {
		if filled { // a save that has failed may have replaced the file, so the queues must stay
			return removed.Save()
		}
		if err := removed.DropQueues(names); err != nil {
			return err
		}
		if err := f.env.Dispatcher.Refill(names, from); err != nil {
			return err
		}
		// The file comes last. Until it is written, recovery removes the queues again.
		// Afterwards they differ from the checkpoint, so recovery compares them with the log.
		if err := f.env.Queues.Sync(context.Background()); err != nil {
			return err
		}
		filled = true
		return removed.Save()
	}
	return names, f.moveRemovalsLocked(ctx, moved, func() error { return nil }, rebuildQueues)
}

// dropIdleRemovals is for the removals that move back to first, where the leader's log begins. The
// records before that may be of an earlier topic of that name. If there are none, the removal goes
// altogether. Other members would otherwise repeat it, and lose the ends of the topic's queues.
func (f *Follower) dropIdleRemovals(ctx context.Context, moved, theirs removals.Table, first message.PhysicalOffset) error {
	starts := make(removals.Table)
	for topic, to := range moved {
		if start := max(theirs[topic], f.env.Log.Min()); start < to {
			starts[topic] = start
		}
	}
	covering, err := topicsWithRecords(ctx, f.env.Log, starts, moved, f.env.Log.Min(), first)
	for topic, start := range starts {
		if _, covers := slices.BinarySearch(covering, topic); !covers {
			moved[topic] = start
		}
	}
	return err
}

// moveRemovalsLocked gives removals new positions, and calls prepare and apply while the
// dispatcher is held. If prepare fails, nothing has changed. If apply fails, endChange
// decides, so apply must be able to begin again.
func (f *Follower) moveRemovalsLocked(ctx context.Context, moved removals.Table, prepare, apply func() error) error {
	if len(moved) == 0 {
		return nil
	}
	if err := f.mayChange(); err != nil {
		return err
	}
	// If a crash lost records before a saved position, new ones would take their places and count as removed.
	if err := f.env.Log.Flush(ctx); err != nil {
		return err
	}
	return f.withoutDispatcher(func() error {
		// Fed records were assigned to queues under the old positions.
		f.env.Dispatcher.Forget()
		own := &f.env.Topics.Removals
		before := own.Table()
		own.Move(moved)
		if err := prepare(); err != nil {
			own.Set(before)
			return err
		}
		return f.applyRemovalsLocked(apply)
	})
}

// applyRemovalsLocked is the part of moveRemovalsLocked that cannot be taken back.
func (f *Follower) applyRemovalsLocked(apply func() error) error {
	err := apply()
	if err != nil {
		err = fmt.Errorf("repeat the leader's removals of topics: %w", err)
	}
	repeat := func() error {
		return f.withoutDispatcher(func() error { return f.applyRemovalsLocked(apply) })
	}
	if err := f.endChange(err, repeat); err != nil {
		return err
	}
	return f.env.Topics.Ends.Save()
}

// checkpointAfter writes a checkpoint if the queues of any topics have changed. Appends continue meanwhile.
func (f *Follower) checkpointAfter(ctx context.Context, changed []string) error {
	if len(changed) == 0 {
		return nil
	}
	return f.env.WriteCheckpoint(ctx)
}
