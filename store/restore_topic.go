package store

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
	ErrBatchQueues  = fmt.Errorf("batch queues cannot begin earlier: %w", ErrUnsupported)
)

// A TopicRestore says which messages of a topic come back.
type TopicRestore struct {
	Topic string
	// From is the position before which messages stay ended. So do those that one of Stays would end.
	From  message.PhysicalOffset
	Stays []Purge
	// Ends, unless it is empty, is where the queues of the removed topic ended. They go on from there,
	// as batch queues if Batch is set, also if the log has none of their records.
	Ends  map[int32]message.QueueOffset
	Batch bool
}

// A RestorePlan says what a TopicRestore does. Prepare and then Finish carry it out.
type RestorePlan struct {
	// Back has the offsets that come back, by queue id. The range is empty for a queue that gets none.
	Back map[int32]base.Range[message.QueueOffset]
	// Position is that from which the topic's records are readable afterwards, as far as the log has them.
	Position message.PhysicalOffset
	// Refusal, unless it is nil, says why the removal stays. Later purges are still taken back.
	Refusal error
	// IsDamaged says that some records could not be read, and their messages do not come back.
	IsDamaged bool

	s       *Store
	restore TopicRestore
	removed message.PhysicalOffset // when the plan was made
	found   survey                 // of the removed records
}

// Ended returns the positions of a topic's removal and purge, each 0 if there is none.
func (r *Replication) Ended(topic string) (removed, purged message.PhysicalOffset) {
	return r.s.currentRemovals()[topic], r.s.purges()[topic]
}

// PlanRestore changes nothing. For a removed topic it reads the log up to the removal.
func (r *Replication) PlanRestore(ctx context.Context, t TopicRestore) (*RestorePlan, error) {
	s := r.s
	if err := errors.Join(s.mayChange(), s.checkPurgeable(t.Topic)); err != nil {
		return nil, err
	}
	removed, purged := r.Ended(t.Topic)
	from, err := s.restoredFrom(t)
	p := &RestorePlan{s: s, restore: t, removed: removed, Position: from}
	if err == nil {
		err = p.planRemoval(ctx)
	}
	if err == nil {
		p.Position = min(p.Position, max(removed, purged))
		err = p.describe()
	}
	if err != nil {
		return nil, fmt.Errorf("plan the restore of topic %s: %w", t.Topic, err)
	}
	return p, nil
}

// restoredFrom returns t.From, raised past the messages in the queues that t.Stays end.
func (s *Store) restoredFrom(t TopicRestore) (message.PhysicalOffset, error) {
	from := t.From
	for _, stay := range t.Stays {
		// Another replica may have older records, which must stay ended there.
		if start := s.log.Min(); s.logBeginsBefore(stay.Before) {
			from = max(from, start)
		}
		for q := range s.queues.Topic(t.Topic) {
			oldTo, _, err := s.splitByTime(q, q.Min(), stay.Before, s.timesOf(stay))
			if err != nil {
				return 0, err
			}
			from = max(from, oldTo)
		}
	}
	return from, nil
}

// planRemoval finds the removed records that come back, or the Refusal.
func (p *RestorePlan) planRemoval(ctx context.Context) error {
	s, t := p.s, &p.restore
	if !s.mayContinue(t.Topic, t.Ends, p.removed) {
		p.refuse(ErrOffsetsTaken)
		return nil
	}
	if max(p.Position, s.log.Min()) >= p.removed {
		return nil
	}
	if t.Batch || s.opts.IsBatchTopic(t.Topic) {
		p.Position, p.Refusal = p.removed, ErrBatchQueues
		return nil
	}
	// The dispatcher would give a record before the removal a second unit once that has moved.
	if err := s.waitUntil(ctx, func() bool { return s.dispatcher.To() >= p.removed }); err != nil {
		return err
	}
	ends := t.Ends
	if len(ends) == 0 {
		ends = s.formers()[t.Topic].Ends
	}
	found, err := s.surveyRemoved(ctx, *t, base.Range[message.PhysicalOffset]{From: p.Position, To: p.removed}, ends)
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
	if !s.mayContinue(t.Topic, all, p.removed) {
		p.refuse(ErrOffsetsTaken)
		return nil
	}
	p.found, p.Position, p.IsDamaged, t.Ends = found, found.from, found.isDamaged, all
	return nil
}

func (p *RestorePlan) refuse(why error) {
	p.Position, p.Refusal, p.restore.Ends = max(p.Position, p.removed), why, nil
}

// mayContinue reports whether no message has been put since a removal at an offset before these ends.
func (s *Store) mayContinue(topic string, ends map[int32]message.QueueOffset, removed message.PhysicalOffset) bool {
	former := s.formers()[topic]
	for id, end := range ends {
		q := s.queues.Get(topic, id)
		isUnused := s.dispatcher.Table.Next(topic, id) == 0 && (q == nil || q.Max() == 0)
		if isUnused || former.Ends[id] >= end {
			continue
		}
		if q == nil || removed <= s.log.Min() { // the queue's first message is not known
			return false
		}
		if began, err := q.OffsetAt(removed); err != nil || began != end {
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
	for q := range p.s.queues.Topic(p.restore.Topic) {
		to, minErr := p.s.queueMin(q)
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

// Prepare makes the queues go on from their former ends, and gives them the removed units. Readers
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

func (p *RestorePlan) continueQueues(ctx context.Context) error {
	s, t := p.s, p.restore
	if len(t.Ends) == 0 {
		return nil
	}
	if s.replication.following.Load() {
		return ErrFollower
	}
	mayContinue := false
	err := s.changeFormers(func(formers removals.Formers) {
		s.lockAppends() // no put takes the offset 0 between the check and the new offsets
		defer s.unlockAppends()
		if mayContinue = s.mayContinue(t.Topic, t.Ends, p.removed); !mayContinue {
			return
		}
		f, ends := formers[t.Topic], maps.Clone(t.Ends)
		for id, end := range f.Ends {
			ends[id] = max(ends[id], end)
		}
		for _, id := range base.SortedKeys(ends) {
			if q := s.dispatcher.Table.Get(t.Topic, id); q.Next() == 0 {
				q.SetNext(ends[id])
			}
		}
		f.At, f.Time, f.Ends, f.Continued, f.Batch = max(f.At, p.removed), s.opts.Now(), ends, true, t.Batch
		formers[t.Topic] = f
	})
	if err != nil {
		return err
	}
	if !mayContinue {
		return ErrOffsetsTaken
	}
	return p.unlessOvertaken(func() error {
		if s.purgedTo(t.Topic) >= p.removed {
			return nil
		}
		return s.movePurgesLocked(ctx, removals.Table{t.Topic: p.removed})
	})
}

// unlessOvertaken calls f while neither retention nor a cut of the log runs, if the removal is still that of the plan.
func (p *RestorePlan) unlessOvertaken(f func() error) error {
	s := p.s
	s.cleaner.Lock()
	defer s.cleaner.Unlock()
	if err := s.mayChange(); err != nil {
		return err
	}
	if s.currentRemovals()[p.restore.Topic] != p.removed {
		return errors.New("the topic has been removed again, or the log was cut")
	}
	return f()
}

// refill prepends the units of the removed records, the newest first.
//
// The last unit of each queue is synced before the others are written. A power cut may keep any
// pages of those, and recovery notices removed units only if they adjoin the queue's other ones.
func (p *RestorePlan) refill(ctx context.Context) error {
	if len(p.found.runs) == 0 {
		return nil
	}
	s, units := p.s, make(map[int32][]derive.Unit)
	for id, run := range p.found.runs {
		units[id] = []derive.Unit{run.last}
	}
	if err := errors.Join(p.prepend(units), s.syncQueues()); err != nil {
		return err
	}
	for _, part := range slices.Backward(p.found.parts) {
		clear(units)
		part.From = max(part.From, p.Position)
		_, err := s.scanTopic(ctx, p.restore.Topic, part, func(id int32, u derive.Unit) error {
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
	s := p.s
	return p.unlessOvertaken(func() error {
		for _, id := range base.SortedKeys(units) {
			q, err := s.queueEndingAt(p.restore.Topic, id, p.found.runs[id].last.Next())
			if err == nil {
				err = q.Prepend(slices.DeleteFunc(units[id], func(u derive.Unit) bool { return u.Physical < s.log.Min() }))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// queueEndingAt returns a simple queue. One that is missing or ends at 0, as on a follower that lags, gets that end.
func (s *Store) queueEndingAt(topic string, id int32, end message.QueueOffset) (*consumequeue.Queue, error) {
	if q := s.queues.Get(topic, id); q != nil && q.Max() > 0 {
		return q, nil
	}
	s.dispatcher.Lock()
	defer s.dispatcher.Unlock()
	q, err := s.queues.GetOrCreate(topic, id, consumequeue.Simple)
	if err != nil {
		return nil, err
	}
	return q, q.StartAt(end)
}

// syncQueues waits for a running checkpoint, which may have taken on some of the syncs.
func (s *Store) syncQueues() error {
	s.checkpointMu.Lock()
	defer s.checkpointMu.Unlock()
	return s.queues.Sync(context.Background())
}

// Finish lets readers get the messages, durably.
func (p *RestorePlan) Finish(ctx context.Context) error {
	s, topic := p.s, p.restore.Topic
	err := p.unlessOvertaken(func() error {
		if s.replication.following.Load() {
			return ErrFollower
		}
		if err := p.moveRemoval(ctx); err != nil || s.purgedTo(topic) <= p.Position {
			return err
		}
		return s.movePurgesLocked(ctx, removals.Table{topic: p.Position})
	})
	if err != nil {
		return fmt.Errorf("restore topic %s: %w", topic, err)
	}
	return nil
}

// moveRemoval needs the cleaner's lock.
func (p *RestorePlan) moveRemoval(ctx context.Context) error {
	s, topic := p.s, p.restore.Topic
	if p.Position >= p.removed {
		return nil
	}
	if err := s.syncQueues(); err != nil {
		return err
	}
	s.checkpointMu.Lock()
	s.dispatcher.Lock()
	s.setRemovals(removals.Table{topic: p.Position})
	s.dispatcher.Unlock()
	if f := s.formers()[topic]; f.Continued {
		next := maps.Clone(s.formers())
		f.Restored = true
		next[topic] = f
		s.setFormers(next)
	}
	err := errors.Join(s.saveRemovals(), s.saveEnds())
	s.checkpointMu.Unlock()
	if err != nil {
		return err
	}
	return s.writeCheckpoint(ctx, false) // without it, recovery would compare all queues with the log
}

// RepeatRestore makes a follower move a topic's removal and purge back to those of its leader.
// Appends and readers go on meanwhile. A RestorePlan.Refusal is an error.
func (r *Replication) RepeatRestore(ctx context.Context, topic string, removed, purged message.PhysicalOffset) error {
	if own, _ := r.Ended(topic); own > removed {
		if !r.following.Load() {
			return errLeading
		}
		p, err := r.PlanRestore(ctx, TopicRestore{Topic: topic, From: removed})
		if err == nil {
			err = p.Refusal
		}
		if err == nil {
			err = p.refill(ctx)
		}
		if err == nil {
			err = p.unlessOvertaken(func() error { return p.moveRemoval(ctx) })
		}
		if err != nil {
			return fmt.Errorf("repeat the restore of topic %s: %w", topic, err)
		}
	}
	return r.movePurges(ctx, func(own, moved removals.Table) {
		if own[topic] > purged {
			moved[topic] = purged
		}
	})
}

// EndOfRecordBefore returns where the record before an offset of a queue ends, also if it is purged. It
// returns 0 if the log does not have that record.
func (r *Replication) EndOfRecordBefore(topic string, queueID int32, off message.QueueOffset) (message.PhysicalOffset, error) {
	q := r.s.queues.Get(topic, queueID)
	if q == nil || min(off, q.Max()) <= q.Min() {
		return 0, nil
	}
	p, err := q.PlaceAt(min(off, q.Max()) - 1)
	if err == nil && !p.Valid() { // it is a gap, so all records of the queue count
		return q.MaxPhysical(), nil
	}
	return p.End(), err
}
