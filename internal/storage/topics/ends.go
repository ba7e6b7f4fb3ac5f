package topics

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/queueends"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// Ends keeps the ends of the queues that have no record in the log.
//
// A log that does not begin at 0 lacks the records from which the end of an idle queue
// follows. A follower gets such ends from another store and keeps them in a file. Without
// them it would give offsets from 0 on as a leader, and consumers would skip those messages.
//
// An end counts only while its queue has no unit. So it never contradicts the log: the first
// record that arrives decides, whatever its offset.
type Ends struct {
	env      *runningEnv
	removals *Removals

	continued atomic.Uint64 // see Continued

	// The checkpoint lock guards the rest.
	file    *statefile.File
	content []queueends.End        // of file
	logMin  message.PhysicalOffset // where the log began when content was last compared with the queues
}

// Load gives the queues that replay has left without units their ends. warn is told of a corrupt file.
func (e *Ends) Load(warn func(format string, args ...any)) error {
	e.file = statefile.QueueEnds.In(e.env.FS, e.env.Dir)
	saved, err := queueends.Load(e.file)
	if err != nil {
		warn("queues whose messages have all expired may begin at 0 again: %v", err)
	}
	e.content, e.logMin = saved, -1
	isVoid := func(end queueends.End) bool { return end.IsVoid(e.removals.Table(), e.env.Log.Min()) }
	return e.Change(slices.DeleteFunc(slices.Clone(saved), isVoid))
}

// Outside returns what a copy of the log from first to end does not tell: for each queue
// without a record in that part, its end when the log ended there. The result is sorted by
// topic and queue id, and leaves out ends that are 0. It may name further queues.
func (e *Ends) Outside(ctx context.Context, first, end message.PhysicalOffset) ([]queueends.End, error) {
	if e.env.IsClosed() {
		return nil, base.ErrClosed
	}
	ends, err := e.undispatched(ctx, first)
	if err != nil {
		return nil, err
	}
	for q := range e.env.Queues.All() {
		name := base.Queue{Topic: q.Topic(), ID: q.ID()}
		_, isKnown := ends[name]
		last := q.MaxPhysical()
		endsInCopy := first < last && last <= end
		if isKnown || endsInCopy {
			continue
		}
		off, err := q.OffsetAt(end)
		if err != nil {
			return nil, err
		}
		if off > 0 {
			ends[name] = queueends.End{Topic: q.Topic(), QueueID: q.ID(), Offset: off, Batch: q.Kind() == consumequeue.Batch}
		}
	}
	return slices.SortedFunc(maps.Values(ends), queueends.Compare), nil
}

// undispatched returns the ends that follow from the records before a position which the
// dispatcher has not reached. Waiting for it could take for ever: it may be held at the confirm
// offset until the very follower that asks has joined.
func (e *Ends) undispatched(ctx context.Context, before message.PhysicalOffset) (map[base.Queue]queueends.End, error) {
	e.env.dispatcher.Lock()
	from, removed := e.env.dispatcher.To(), e.removals.Table()
	e.env.dispatcher.Unlock()
	ends := make(map[base.Queue]queueends.End)
	before = min(before, e.env.Log.Confirmed())
	if from >= before {
		return ends, nil
	}
	add := func(topic string, id int32, u derive.Unit) {
		if u.Count > 0 && !removed.Covers(topic, u.Physical) {
			ends[base.Queue{Topic: topic, ID: id}] = queueends.End{Topic: topic, QueueID: id, Offset: u.Next(), Batch: e.env.IsBatch(topic)}
		}
	}
	_, err := e.env.Log.Scan(ctx, from, before, commitlog.ScanOptions{}, func(v *message.View) error {
		add(v.Topic(), v.QueueID, derive.UnitOf(v, e.env.Delays, e.env.IsBatch))
		if e.env.LightQueues {
			for _, l := range derive.LightUnitsOf(v) {
				if !l.Doubtful {
					add(l.Name, l.QueueID, l.Unit)
				}
			}
		}
		return nil
	})
	return ends, err
}

// Continue gives ends to queues that have never had a message since their topic was removed, durably.
// Other queues are left alone. Nothing may be put to these queues meanwhile.
func (e *Ends) Continue(ends []queueends.End) error {
	table := e.env.dispatcher.Table
	isInUse := func(end queueends.End) bool {
		// A put may have taken an offset that has no unit yet.
		return hasBegun(e.env.Queues.Get(end.Topic, end.QueueID)) || table.Next(end.Topic, end.QueueID) > 0
	}
	changes := slices.DeleteFunc(e.Differing(ends, false), isInUse)
	if len(changes) == 0 {
		return nil
	}
	if err := e.env.MayChange(); err != nil {
		return err
	}
	e.env.CheckpointLock.Lock()
	defer e.env.CheckpointLock.Unlock()
	e.env.dispatcher.Lock()
	defer e.env.dispatcher.Unlock()
	if err := e.Change(changes); err != nil {
		return err
	}
	for _, end := range changes {
		if q := table.Find(end.Topic, end.QueueID); q != nil && q.Next() == 0 {
			q.SetNext(end.Offset)
		}
	}
	e.noteContinued()
	return e.Save()
}

// noteContinued makes the next Save write the file, even if nobody asks for it.
func (e *Ends) noteContinued() {
	e.continued.Add(1)
	e.content = append(slices.Clip(e.content), queueends.End{})
}

// Continued counts how often the queues of a removed topic were given ends. An earlier result of
// Outside lacks those queues.
func (e *Ends) Continued() uint64 { return e.continued.Load() }

// Differing returns the ends that differ from those of the queues without units. With complete, it adds
// the end 0 for each such queue that is not named. An end that no queue can have is reported as corruption.
func (e *Ends) Differing(ends []queueends.End, complete bool) (changes []queueends.End) {
	named := make(map[base.Queue]bool, len(ends))
	for _, end := range ends {
		if err := end.Check(); err != nil {
			e.env.Damage(fmt.Errorf("the end of a queue at the leader: %w", err))
			continue
		}
		named[base.Queue{Topic: end.Topic, ID: end.QueueID}] = true
		q := e.env.Queues.Get(end.Topic, end.QueueID)
		// The records of a queue that has units decide its end, whatever another store says.
		isEmptyAtOtherEnd := q != nil && !q.HasUnits() && q.Max() != end.Offset
		if q == nil || isEmptyAtOtherEnd {
			changes = append(changes, end)
		}
	}
	if !complete {
		return changes
	}
	for q := range e.env.Queues.All() {
		hasOnlyAnEnd := !q.HasUnits() && q.Max() > 0
		if hasOnlyAnEnd && !named[base.Queue{Topic: q.Topic(), ID: q.ID()}] {
			changes = append(changes, queueends.End{Topic: q.Topic(), QueueID: q.ID()})
		}
	}
	return changes
}

// Change sets the ends of queues without units. A topic whose queues all end at 0 afterwards
// is removed, because a new topic of that name may need another kind of queues. No dispatcher runs.
func (e *Ends) Change(ends []queueends.End) error {
	cleared := make(map[string]bool)
	for _, end := range ends {
		q, err := e.env.Queues.GetOrCreate(end.Topic, end.QueueID, e.kindOf(end))
		if err == nil {
			err = q.StartAt(end.Offset)
		}
		if err != nil {
			return fmt.Errorf("set the end of queue %s/%d: %w", end.Topic, end.QueueID, err)
		}
		if end.Offset == 0 {
			cleared[end.Topic] = true
		}
	}
	for topic := range cleared {
		for q := range e.env.Queues.Topic(topic) {
			if hasBegun(q) {
				delete(cleared, topic)
			}
		}
	}
	return e.env.Queues.RemoveTopic(slices.Sorted(maps.Keys(cleared))...)
}

func (e *Ends) kindOf(end queueends.End) consumequeue.Kind {
	if end.Batch || e.env.IsBatch(end.Topic) {
		return consumequeue.Batch
	}
	return consumequeue.Simple
}

// HasOtherKind reports whether the queue exists, but is simple where end needs a batch queue, or the reverse.
func (e *Ends) HasOtherKind(end queueends.End) bool {
	q := e.env.Queues.Get(end.Topic, end.QueueID)
	return q != nil && q.Kind() != e.kindOf(end)
}

// Save writes the ends of the queues that have no message in the log, if they have changed.
// The caller holds the checkpoint lock.
func (e *Ends) Save() error {
	// A store that is no replica has no such file, unless it is asked to. But a file that has
	// entries is kept up to date, or it would give an old end to a queue that is rebuilt.
	isAsked := e.env.KeepEnds != nil && e.env.KeepEnds()
	keepsFile := isAsked || e.env.IsReplica || e.env.Following() || len(e.content) > 0
	if !keepsFile {
		return nil
	}
	return e.saveAlways()
}

// SaveBeforeRemoval saves the ends if a queue of these topics has only expired messages. A removal that
// cannot be saved, as on a full disk, still deletes the queues, and after a crash the log rebuilds them.
// Such a queue would then begin at 0, and its consumers would skip messages.
func (e *Ends) SaveBeforeRemoval(names []string) error {
	e.env.CheckpointLock.Lock()
	defer e.env.CheckpointLock.Unlock()
	if err := e.env.MayChange(); err != nil {
		return err
	}
	for _, topic := range names {
		for q := range e.env.Queues.Topic(topic) {
			if hasExpired(q, e.env.Log.Min()) {
				return e.saveAlways()
			}
		}
	}
	return nil
}

// SaveAfterRetention is Save after a retention pass. The queues that have expired keep their
// last file, but a rebuild of lost queues would take an older end from the file, or none.
func (e *Ends) SaveAfterRetention() error {
	if e.env.Log.Min() == 0 {
		return nil
	}
	e.env.CheckpointLock.Lock()
	defer e.env.CheckpointLock.Unlock()
	if e.env.MayChange() != nil || e.logMin == e.env.Log.Min() {
		return nil
	}
	return e.Save()
}

// hasExpired reports whether a queue has had messages, but has none in a log that begins at logMin.
func hasExpired(q *consumequeue.Queue, logMin message.PhysicalOffset) bool {
	return q.Max() > 0 && q.MaxPhysical() <= logMin
}

// saveAlways is Save also for a store that has no such file.
func (e *Ends) saveAlways() error {
	var ends []queueends.End
	logMin := e.env.Log.Min()
	for q := range e.env.Queues.All() {
		if end := q.Max(); hasExpired(q, logMin) {
			ends = append(ends, queueends.End{Topic: q.Topic(), QueueID: q.ID(), Offset: end, Batch: q.Kind() == consumequeue.Batch})
		}
	}
	if err := e.Write(ends); err != nil {
		return err
	}
	e.logMin = logMin
	return nil
}

// Write replaces the content of the file, unless it is the same. Each end is saved with the position
// of its topic's removal. The caller holds the checkpoint lock.
func (e *Ends) Write(ends []queueends.End) error {
	ends = slices.Clone(ends)
	for i := range ends {
		ends[i].Removal = e.removals.Table()[ends[i].Topic]
	}
	if !slices.Equal(ends, e.content) || e.file.Damaged {
		// A queue leaves the file because it has got a record, so no crash may lose that record.
		if err := e.env.Log.Flush(context.Background()); err != nil {
			return err
		}
		// Or its topic was removed. A crash undoes a removal that is not saved, and the queue then needs its end.
		if err := e.removals.SaveUnsaved(); err != nil {
			return err
		}
		if err := e.file.Save(queueends.Encode(ends)); err != nil {
			return fmt.Errorf("save the ends of the queues: %w", err)
		}
	}
	e.content = ends
	return nil
}
