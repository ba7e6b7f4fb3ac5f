package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
)

// A purge and a removal are positions in the log, and a restore moves them back. For a removal, the
// queues first need their units again. Those are put before the units of a newer topic of that name,
// while a purge hides them. So neither puts, the dispatcher nor readers wait for the log to be read.
//
// The units are durable before the removal moves. A crash until then leaves queues with removed units,
// which recovery rebuilds without them. A crash afterwards leaves a purge, which a second restore moves.

// These are the reasons for which a removal cannot be taken back.
var (
	ErrOffsetsTaken = errors.New("a newer topic of that name has messages at the offsets of the deleted one")
	ErrBatchQueues  = fmt.Errorf("batch queues cannot begin earlier: %w", base.ErrUnsupported)
)

// A Restore says which messages of a topic come back. store.TopicRestore describes the fields.
type Restore struct {
	Topic string
	From  message.PhysicalOffset
	Stays []Purge
	Ends  map[int32]message.QueueOffset
	Batch bool
}

// A RestorePlan says what a Restore does. Prepare and then Finish carry it out. store.RestorePlan
// describes the exported fields.
type RestorePlan struct {
	Back      map[int32]base.Range[message.QueueOffset]
	Position  message.PhysicalOffset
	Refusal   error
	IsDamaged bool

	env     *runningEnv
	topics  *Topics
	restore Restore
	removed message.PhysicalOffset // when the plan was made
	found   survey                 // of the removed records
}

// PlanRestore changes nothing. For a removed topic it reads the log up to the removal.
func (t *Topics) PlanRestore(ctx context.Context, restore Restore) (*RestorePlan, error) {
	if err := errors.Join(t.env.MayChange(), t.env.CheckPurgeable(restore.Topic)); err != nil {
		return nil, err
	}
	removed, purged := t.Ended(restore.Topic)
	p := &RestorePlan{env: t.env, topics: t, restore: restore, removed: removed}
	err := p.findPosition()
	if err == nil {
		err = p.planRemoval(ctx)
	}
	if err == nil {
		p.Position = min(p.Position, max(removed, purged))
		err = p.describe()
	}
	if err != nil {
		return nil, fmt.Errorf("plan the restore of topic %s: %w", restore.Topic, err)
	}
	return p, nil
}

// findPosition sets Position to Restore.From, raised past the messages in the queues that Restore.Stays end.
func (p *RestorePlan) findPosition() error {
	p.Position = p.restore.From
	for _, stay := range p.restore.Stays {
		// Another replica may have older records, which must stay ended there.
		if start := p.env.Log.Min(); p.env.logBeginsBefore(stay.Before) {
			p.Position = max(p.Position, start)
		}
		for q := range p.env.Queues.Topic(p.restore.Topic) {
			oldTo, _, err := p.env.SplitByTime(q, q.Min(), stay.Before, p.env.Times(stay.ByAge))
			if err != nil {
				return err
			}
			p.Position = max(p.Position, oldTo)
		}
	}
	return nil
}

// planRemoval finds the removed records that come back, or the Refusal.
func (p *RestorePlan) planRemoval(ctx context.Context) error {
	t := &p.restore
	if !p.mayContinueAt(t.Ends) {
		p.refuse(ErrOffsetsTaken)
		return nil
	}
	noRemovedRecordReturns := max(p.Position, p.env.Log.Min()) >= p.removed
	if noRemovedRecordReturns {
		return nil
	}
	if t.Batch || p.env.IsBatch(t.Topic) {
		p.Position, p.Refusal = p.removed, ErrBatchQueues
		return nil
	}
	// The dispatcher would give a record before the removal a second unit once that has moved.
	if err := p.env.WaitDispatched(ctx, p.removed); err != nil {
		return err
	}
	ends := t.Ends
	if len(ends) == 0 {
		ends = p.topics.Removals.formers()[t.Topic].Ends
	}
	found, err := p.env.surveyRemoved(ctx, *t, base.Range[message.PhysicalOffset]{From: p.Position, To: p.removed}, ends)
	if errors.Is(err, ErrBatchQueues) {
		p.refuse(ErrBatchQueues)
		return nil
	}
	if err != nil {
		return err
	}
	all := make(map[int32]message.QueueOffset)
	maps.Copy(all, ends)
	for id, run := range found.runs {
		all[id] = max(all[id], run.last.Next())
	}
	if !p.mayContinueAt(all) {
		p.refuse(ErrOffsetsTaken)
		return nil
	}
	p.found, p.Position, p.IsDamaged = found, found.from, found.isDamaged
	t.Ends = all
	return nil
}

func (p *RestorePlan) refuse(why error) {
	p.Position, p.Refusal = max(p.Position, p.removed), why
	p.restore.Ends = nil
}

// mayContinueAt reports whether no message has been put since the removal at an offset before these
// ends. Such a message and a restored one would need the same unit.
func (p *RestorePlan) mayContinueAt(ends map[int32]message.QueueOffset) bool {
	topic := p.restore.Topic
	former := p.topics.Removals.formers()[topic]
	for id, end := range ends {
		q := p.env.Queues.Get(topic, id)
		isUnused := p.env.dispatcher.Table.Next(topic, id) == 0 && !hasBegun(q)
		goesOnAfterEnd := former.Ends[id] >= end
		if isUnused || goesOnAfterEnd {
			continue
		}
		isFirstMessageUnknown := q == nil || p.removed <= p.env.Log.Min()
		if isFirstMessageUnknown {
			return false
		}
		if began, err := q.OffsetAt(p.removed); err != nil || began != end {
			return false
		}
	}
	return true
}

// describe fills p.Back.
func (p *RestorePlan) describe() error {
	p.Back = make(map[int32]base.Range[message.QueueOffset])
	for id, end := range p.restore.Ends {
		p.Back[id] = base.Range[message.QueueOffset]{From: end, To: end}
	}
	for q := range p.env.Queues.Topic(p.restore.Topic) {
		to, minErr := p.topics.Purges.QueueMin(q)
		from, err := q.OffsetAt(max(p.Position, p.removed))
		if err := errors.Join(minErr, err); err != nil {
			return err
		}
		if q.Max() > 0 {
			p.Back[q.ID()] = base.Range[message.QueueOffset]{From: min(from, to), To: to}
		}
	}
	for id, run := range p.found.runs {
		p.Back[id] = base.Range[message.QueueOffset]{From: run.first.Base, To: p.Back[id].To}
	}
	return nil
}

// Prepare makes the queues continue from their former ends, and gives them the removed units. Readers
// get none of those yet. It fails with ErrOffsetsTaken, and changes nothing, if a put has come between.
func (p *RestorePlan) Prepare(ctx context.Context) error {
	if err := p.continueQueues(ctx); err != nil {
		return fmt.Errorf("restore topic %s: %w", p.restore.Topic, err)
	}
	if err := p.refill(ctx); err != nil {
		return fmt.Errorf("restore the queues of topic %s: %w", p.restore.Topic, err)
	}
	return nil
}

// continueQueues records the ends as former ends, and hides the removed records behind a purge.
func (p *RestorePlan) continueQueues(ctx context.Context) error {
	t := p.restore
	if len(t.Ends) == 0 {
		return nil
	}
	if p.env.Following() {
		return ErrFollower
	}
	mayContinue := false
	err := p.topics.Removals.changeFormers(func(formers removals.Formers) {
		p.env.LockAppends() // no put takes the offset 0 between the check and the new offsets
		defer p.env.UnlockAppends()
		mayContinue = p.mayContinueAt(t.Ends)
		if !mayContinue {
			return
		}
		f, ends := formers[t.Topic], maps.Clone(t.Ends)
		for id, end := range f.Ends {
			ends[id] = max(ends[id], end)
		}
		for _, id := range slices.Sorted(maps.Keys(ends)) {
			if q := p.env.dispatcher.Table.Get(t.Topic, id); q.Next() == 0 {
				q.SetNext(ends[id])
			}
		}
		f.At, f.Time = max(f.At, p.removed), p.env.Now()
		f.Ends, f.Continued, f.Batch = ends, true, t.Batch
		formers[t.Topic] = f
	})
	if err != nil {
		return err
	}
	if !mayContinue {
		return ErrOffsetsTaken
	}
	return p.unlessOvertaken(func() error {
		if p.topics.Purges.PurgedTo(t.Topic) >= p.removed {
			return nil
		}
		return p.topics.Purges.MoveLocked(ctx, removals.Table{t.Topic: p.removed})
	})
}

// unlessOvertaken calls f while neither retention nor a cut of the log runs, if the removal is still that of the plan.
func (p *RestorePlan) unlessOvertaken(f func() error) error {
	p.env.retentionLock.Lock()
	defer p.env.retentionLock.Unlock()
	if err := p.env.MayChange(); err != nil {
		return err
	}
	if p.topics.Removals.Current()[p.restore.Topic] != p.removed {
		return errors.New("the topic has been removed again, or the log was cut")
	}
	return f()
}

// refill prepends the units of the removed records, the newest first.
//
// The last unit of each queue is synced before the others are written. A power loss may keep any
// pages of those, and recovery notices removed units only if they adjoin the queue's other ones.
func (p *RestorePlan) refill(ctx context.Context) error {
	if len(p.found.runs) == 0 {
		return nil
	}
	units := make(map[int32][]derive.Unit)
	for id, run := range p.found.runs {
		units[id] = []derive.Unit{run.last}
	}
	if err := errors.Join(p.prepend(units), p.syncQueues()); err != nil {
		return err
	}
	for _, part := range slices.Backward(p.found.parts) {
		clear(units)
		part.From = max(part.From, p.Position)
		_, err := p.env.scanTopic(ctx, p.restore.Topic, part, func(id int32, u derive.Unit) error {
			units[id] = append(units[id], u)
			return nil
		})
		if err == nil {
			err = p.prepend(units)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *RestorePlan) prepend(units map[int32][]derive.Unit) error {
	hasExpired := func(u derive.Unit) bool { return u.Physical < p.env.Log.Min() }
	return p.unlessOvertaken(func() error {
		for _, id := range slices.Sorted(maps.Keys(units)) {
			q, err := p.queueEndingAt(id, p.found.runs[id].last.Next())
			if err == nil {
				err = q.Prepend(slices.DeleteFunc(units[id], hasExpired))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// queueEndingAt returns a simple queue. One that is missing or ends at 0, as on a follower that lags, gets that end.
func (p *RestorePlan) queueEndingAt(id int32, end message.QueueOffset) (*consumequeue.Queue, error) {
	if q := p.env.Queues.Get(p.restore.Topic, id); hasBegun(q) {
		return q, nil
	}
	p.env.dispatcher.Lock()
	defer p.env.dispatcher.Unlock()
	q, err := p.env.Queues.GetOrCreate(p.restore.Topic, id, consumequeue.Simple)
	if err != nil {
		return nil, err
	}
	return q, q.StartAt(end)
}

// syncQueues waits for a running checkpoint, which may have taken on some of the syncs.
func (p *RestorePlan) syncQueues() error {
	p.env.CheckpointLock.Lock()
	defer p.env.CheckpointLock.Unlock()
	return p.env.Queues.Sync(context.Background())
}

// Finish lets readers get the messages, durably.
func (p *RestorePlan) Finish(ctx context.Context) error {
	topic := p.restore.Topic
	err := p.unlessOvertaken(func() error {
		if p.env.Following() {
			return ErrFollower
		}
		if err := p.moveRemoval(ctx); err != nil {
			return err
		}
		if p.topics.Purges.PurgedTo(topic) <= p.Position {
			return nil
		}
		return p.topics.Purges.MoveLocked(ctx, removals.Table{topic: p.Position})
	})
	if err != nil {
		return fmt.Errorf("restore topic %s: %w", topic, err)
	}
	return nil
}

// RepeatRemoval is Prepare and Finish for a follower. It moves only the removal, because a follower
// gets former ends and purges from its leader. A Refusal is an error.
func (p *RestorePlan) RepeatRemoval(ctx context.Context) error {
	if p.Refusal != nil {
		return p.Refusal
	}
	if err := p.refill(ctx); err != nil {
		return err
	}
	return p.unlessOvertaken(func() error { return p.moveRemoval(ctx) })
}

// moveRemoval needs the retention lock.
func (p *RestorePlan) moveRemoval(ctx context.Context) error {
	if p.Position >= p.removed {
		return nil
	}
	if err := p.syncQueues(); err != nil {
		return err
	}
	if err := p.topics.Removals.moveBack(p.restore.Topic, p.Position); err != nil {
		return err
	}
	return p.env.WriteCheckpoint(ctx) // without it, recovery would compare all queues with the log
}

// moveBack saves an earlier position for the removal of a topic whose queues have their units again.
func (r *Removals) moveBack(topic string, to message.PhysicalOffset) error {
	r.env.CheckpointLock.Lock()
	defer r.env.CheckpointLock.Unlock()
	r.env.dispatcher.Lock()
	r.Move(removals.Table{topic: to})
	r.env.dispatcher.Unlock()
	if f := r.formers()[topic]; f.Continued {
		next := maps.Clone(r.formers())
		f.Restored = true
		next[topic] = f
		r.setFormers(next)
	}
	return errors.Join(r.Save(), r.ends.Save())
}
