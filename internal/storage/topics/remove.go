package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
)

// RemovalBatch is the number of topics that share the syncs of a removal. It bounds the time for
// which their puts, or a follower's appends, wait.
const RemovalBatch = 4096

// expiredRemovalsKept is the number of removals that outlast their records. A follower may have the
// log past a removal before it has asked for the table. If the entry were gone by then, the follower
// would keep the old topic's queues, and as a leader continue from their ends.
const expiredRemovalsKept = 256

// Removals removes topics (RocketMQ: DefaultMessageStore.deleteTopics), and keeps Env.Removed, the
// former ends, and the file that has both.
type Removals struct {
	env  *runningEnv
	ends *Ends

	// failed says that the last removal may be incomplete. The next one finishes it, even if its own
	// topic has no queues. The checkpoint lock guards it.
	failed bool
	// unsaved says that the last Save has failed. The checkpoint lock guards it.
	unsaved bool

	former         atomic.Pointer[formerEnds] // changes under the checkpoint lock
	formersUnsaved atomic.Bool                // the last changeFormers has failed
}

// RemoveOptions say how topics are removed. Each field may be zero.
type RemoveOptions struct {
	// Keep leaves out the topics for which it is true at a moment when no put runs.
	Keep func(topic string) bool
	// Forget gets the names of each batch when their queues are gone, and while puts to them still wait.
	Forget func(removed []string) error
	// KeepEnds records the former ends, so that the offsets of the queues continue. Consumed then has the
	// topics with a connected consumer.
	KeepEnds bool
	Consumed map[string]bool
}

// Remove removes the queues of topics, durably. An illegal name fails the call before anything is removed.
func (r *Removals) Remove(ctx context.Context, names []string, opts RemoveOptions) error {
	for _, topic := range names {
		if err := r.env.CheckRemovable(topic); err != nil {
			return err
		}
	}
	if err := r.env.MayChange(); err != nil {
		return err
	}
	distinct := slices.Compact(slices.Sorted(slices.Values(names)))
	changed := false
	for batch := range slices.Chunk(distinct, RemovalBatch) {
		what := Describe(batch)
		if err := r.env.Log.Flush(ctx); err != nil { // shortens the flush that puts to the topics wait for
			return fmt.Errorf("remove topic %s: %w", what, err)
		}
		found, err := r.removeBatch(batch, opts)
		if err != nil {
			return fmt.Errorf("remove topic %s: %w", what, err)
		}
		changed = changed || found
	}
	if !changed {
		return nil
	}
	return r.env.WriteCheckpoint(ctx)
}

// removeBatch syncs beside the dispatcher, so that messages of other topics are
// delivered meanwhile. Puts to the topics themselves wait until it returns.
func (r *Removals) removeBatch(names []string, opts RemoveOptions) (changed bool, err error) {
	r.env.CheckpointLock.Lock() // a checkpoint must not count queues that are half removed
	defer r.env.CheckpointLock.Unlock()
	names, found, err := r.stopDispatching(names, opts)
	if err != nil {
		return false, err
	}
	defer r.env.dispatcher.Table.Settle()
	changed, err = r.removeRetired(names, found)
	if found && err == nil {
		r.env.Logger.Info("removed the queues of a topic", "topic", Describe(names))
	}
	if opts.Forget != nil && len(names) > 0 { // the queues begin at 0 again even after an error
		err = errors.Join(err, opts.Forget(names))
	}
	return changed, err
}

// stopDispatching makes the dispatcher skip the records that topics have so far. It returns the
// topics that were not kept, and whether any had queues.
func (r *Removals) stopDispatching(names []string, opts RemoveOptions) (retired []string, found bool, err error) {
	r.env.dispatcher.Lock()
	defer r.env.dispatcher.Unlock()
	retired, ends, err := r.retire(names, opts)
	if len(ends) > 0 {
		r.Move(ends)
	}
	return retired, len(ends) > 0, err
}

// retire takes the queues of topics away from puts. For each topic that had queues, ends has a
// position before which all its records lie.
func (r *Removals) retire(names []string, opts RemoveOptions) (retired []string, ends removals.Table, err error) {
	r.env.LockAppends() // no put is between its offset and its record
	defer r.env.UnlockAppends()
	if r.env.IsClosed() {
		return nil, nil, base.ErrClosed
	}
	retired = names
	if opts.Keep != nil {
		retired = slices.DeleteFunc(names, opts.Keep)
	}
	r.noteFormerEnds(retired, opts)
	for _, topic := range retired {
		r.env.ForgetBatch(topic)
	}
	ends = make(removals.Table)
	for topic := range r.env.dispatcher.Table.Retire(retired...) {
		ends[topic] = r.env.Log.End()
	}
	return retired, ends, nil
}

// removeRetired makes a removal durable. found says that any of the topics had queues.
func (r *Removals) removeRetired(names []string, found bool) (changed bool, err error) {
	if !found && !r.failed {
		if r.env.Queues.Folders.IgnoresCase() { // the topic may have claimed its name
			return false, r.env.Queues.RemoveTopic(names...)
		}
		return false, nil
	}
	// Flush the removed records: if a crash lost them, new records would take their
	// positions and count as removed.
	if err := r.env.Log.Flush(context.Background()); err != nil {
		return true, err // final
	}
	// The file comes first: a replay would bring back queues that it does not name. Queues that a crash
	// leaves behind are removed by the next opening. Each step runs even if an earlier one has failed,
	// because a full disk must not stop the removal that frees it.
	saveErr := r.Save()
	removeErr := r.env.Queues.RemoveTopic(names...)
	endsErr := r.ends.Save()
	err = errors.Join(saveErr, removeErr, endsErr)
	r.failed = err != nil
	return true, err
}

// DropQueues deletes the queues of topics and records no removal. Neither appends nor the dispatcher run.
func (r *Removals) DropQueues(names []string) error {
	for _, topic := range names {
		r.env.ForgetBatch(topic)
	}
	r.env.dispatcher.Table.Retire(names...)
	defer r.env.dispatcher.Table.Settle()
	return r.env.Queues.RemoveTopic(names...)
}

// Table returns the removals. The caller holds the checkpoint lock or the dispatcher. Once the store
// is open, the table is replaced and never changed.
func (r *Removals) Table() removals.Table { return *r.env.Removed }

// Current is Table for a caller that does not hold the dispatcher.
func (r *Removals) Current() removals.Table {
	r.env.dispatcher.Lock()
	defer r.env.dispatcher.Unlock()
	return r.Table()
}

// Set replaces the table in memory. The caller holds the checkpoint lock and the dispatcher.
func (r *Removals) Set(t removals.Table) { *r.env.Removed = t }

// Move is Set for some entries. It also drops the oldest entries that cover no record any more.
func (r *Removals) Move(changed removals.Table) {
	first := r.env.Log.Min()
	next := r.Table().WithoutExpired(first, expiredRemovalsKept)
	for topic, end := range changed {
		isUndone := end <= first
		if isUndone {
			delete(next, topic)
		} else {
			next[topic] = end
		}
	}
	r.Set(next)
}

// Cut keeps the removal of a topic from covering the records that will be appended from end on.
// The caller holds the checkpoint lock and the dispatcher.
func (r *Removals) Cut(end message.PhysicalOffset) error {
	next, changed := r.Table().Until(end)
	if !changed {
		return r.SaveUnsaved()
	}
	r.Set(next)
	return r.Save()
}

// Save writes the removals and the former ends. The caller holds the checkpoint lock.
func (r *Removals) Save() error {
	err := removals.SaveWithFormers(r.env.FS, r.env.Dir, r.env.LogDirs, r.Table(), r.formers())
	r.unsaved = err != nil
	return err
}

// SaveUnsaved repeats a Save that has failed.
func (r *Removals) SaveUnsaved() error {
	if !r.unsaved {
		return nil
	}
	if err := r.Save(); err != nil {
		return fmt.Errorf("save the removal of topics: %w", err)
	}
	return nil
}

// Load reads the removals of a log that ends at end, and changes no file. mayBeUnfinished reports
// whether a crash can have interrupted a removal at a position. Load leaves out the entries that do not
// belong to this log, and returns their topics. The result can be used beside an error.
func (r *Removals) Load(end message.PhysicalOffset, mayBeUnfinished func(at message.PhysicalOffset) bool) (foreign []string, err error) {
	c, err := removals.Load(r.env.FS, r.env.Dir, r.env.LogDirs)
	r.Set(c.Table)
	r.setFormers(c.Formers)
	for _, topic := range slices.Sorted(maps.Keys(c.Table)) {
		at := c.Table[topic]
		// An entry without a seal may be from another store. If the topic still has its old queues and
		// no crash explains that, obeying the entry would delete queues on a guess.
		_, isSealed := c.Seals[topic]
		isContradicted := func() bool { return !isSealed && !mayBeUnfinished(at) && r.HasOldQueues(topic) }
		if at > end || isContradicted() {
			delete(c.Table, topic)
			c.Foreign = append(c.Foreign, topic)
		}
	}
	return c.Foreign, err
}

// Unfinished returns the removed topics that still have their old queues, sorted. It is for recovery.
func (r *Removals) Unfinished() []string {
	isFinished := func(topic string) bool { return !r.HasOldQueues(topic) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Table())), isFinished)
}

// HasOldQueues reports whether a queue of the topic is from before its removal, or
// what is left of one. The caller holds the checkpoint lock or the dispatcher.
func (r *Removals) HasOldQueues(topic string) bool {
	removed := r.Table()[topic]
	if removed <= r.env.Log.Min() {
		return false
	}
	for q := range r.env.Queues.Topic(topic) {
		isAllOld := q.Max() > 0 && q.MaxPhysical() <= removed
		if isAllOld {
			return true
		}
		first, err := q.PlaceAt(q.Min())
		beginsOld := err == nil && first.Valid() && first.Physical < removed
		if beginsOld {
			return true
		}
	}
	return false
}
