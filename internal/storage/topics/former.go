package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/queueends"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
)

// A consumer keeps its offset when its topic is removed. If a new topic of that name began at 0, the
// consumer would skip that many messages. So a removal can keep the former ends of the queues.
//
// From then on the first put to such a queue gets the former end as its offset, also if it races
// with the removal. Topics.Continue shows the ends to readers before any put, and ForgetFormerEnds
// lets the queues begin at 0. A crash or a failover between these steps leaves offsets too high at
// worst, which skips no message.

// formerEnds is replaced and never changed.
type formerEnds struct {
	table   removals.Formers
	changes uint64
}

// FormerEnds returns the former ends and a count of their changes. The caller must not change the table.
func (r *Removals) FormerEnds() (_ removals.Formers, changes uint64) {
	if f := r.former.Load(); f != nil {
		return f.table, f.changes
	}
	return nil, 0
}

// FormerEnd returns the offset at which an empty queue continues after a removal, or 0.
func (r *Removals) FormerEnd(topic string, id int32) message.QueueOffset {
	return r.formers()[topic].Ends[id]
}

func (r *Removals) formers() removals.Formers {
	table, _ := r.FormerEnds()
	return table
}

// setFormers needs the checkpoint lock.
func (r *Removals) setFormers(t removals.Formers) {
	_, changes := r.FormerEnds()
	r.former.Store(&formerEnds{t, changes + 1})
}

// noteFormerEnds is called just before the queues of topics are retired. No put runs, and the dispatcher is held.
func (r *Removals) noteFormerEnds(names []string, opts RemoveOptions) {
	old := r.formers()
	hasFormerEnds := func(topic string) bool { return len(old[topic].Ends) > 0 }
	if !opts.KeepEnds && !slices.ContainsFunc(names, hasFormerEnds) {
		return
	}
	next, now := make(removals.Formers), r.env.Now()
	maps.Copy(next, old)
	earlier := func(topic string) []message.PhysicalOffset {
		return old[topic].EarlierUpTo(r.Table()[topic], r.env.Log.Min())
	}
	if opts.KeepEnds {
		for topic, ends := range r.env.dispatcher.Table.Ends(names) {
			for id, end := range old[topic].Ends { // a put may have created only one of the queues again
				ends[id] = max(ends[id], end)
			}
			next[topic] = removals.Former{At: r.env.Log.End(), Time: now, Ends: ends, HadConsumers: opts.Consumed[topic], Earlier: earlier(topic)}
		}
	} else {
		for _, topic := range names {
			if hasFormerEnds(topic) {
				f := old[topic]
				f.Earlier = earlier(topic)
				next[topic] = f
			}
		}
		forgetEnds(next, names)
	}
	next.Prune(now, r.env.Log.Min())
	r.setFormers(next)
}

// forgetEnds keeps an entry without ends for each topic. A follower learns from it that it has to forget too.
func forgetEnds(t removals.Formers, names []string) {
	for _, topic := range names {
		if f, ok := t[topic]; ok {
			t[topic] = removals.Former{At: f.At, Time: f.Time, Earlier: f.Earlier}
		}
	}
}

// ForgetFormerEnds lets those queues of removed topics begin at 0 that have had no put since.
func (r *Removals) ForgetFormerEnds(names []string) error {
	return r.changeFormers(func(t removals.Formers) { forgetEnds(t, names) })
}

// HasFormerEnds reports whether SetFormerEnds would change neither table, queues nor files.
func (r *Removals) HasFormerEnds(theirs removals.Formers) bool {
	isSameTable := maps.EqualFunc(theirs, r.formers(), removals.Former.Equal)
	return isSameTable && len(r.queuesToContinue()) == 0 && !r.formersUnsaved.Load()
}

// SetFormerEnds replaces the former ends with those of a leader, durably.
func (r *Removals) SetFormerEnds(theirs removals.Formers) error {
	return r.changeFormers(func(t removals.Formers) {
		clear(t)
		maps.Copy(t, theirs)
	})
}

// Continue makes the queues of removed topics begin at their former ends, as after a purge.
// isBatch has the topics, and says which of them get batch queues. Puts may run meanwhile.
func (t *Topics) Continue(ctx context.Context, isBatch map[string]bool) error {
	err := t.Removals.changeFormers(func(formers removals.Formers) {
		for topic, batch := range isBatch {
			if f := formers[topic]; len(f.Ends) > 0 {
				f.Continued, f.Batch = true, batch
				formers[topic] = f
			}
		}
	})
	if err != nil {
		return err
	}
	// A follower may get the new records before the removal, and appends them to the old queues.
	// One that does not rebuild them leaves it at that, so only a purge hides the old messages there.
	t.env.retentionLock.Lock()
	defer t.env.retentionLock.Unlock()
	removed, formers := t.Removals.Current(), t.Removals.formers()
	moved := make(removals.Table)
	for topic := range isBatch {
		f := formers[topic]
		at := min(f.At, max(removed[topic], t.env.Log.Min()))
		oldMessagesStayEnded := f.Continued && !f.Restored
		if oldMessagesStayEnded && at > t.Purges.PurgedTo(topic) {
			moved[topic] = at
		}
	}
	return t.Purges.MoveLocked(ctx, moved)
}

// changeFormers lets change work on a copy of the table, and makes queues and files agree with the result.
func (r *Removals) changeFormers(change func(removals.Formers)) error {
	r.env.CheckpointLock.Lock()
	defer r.env.CheckpointLock.Unlock()
	if err := r.env.MayChange(); err != nil {
		return err
	}
	next := make(removals.Formers)
	maps.Copy(next, r.formers())
	change(next)
	err := r.applyFormers(next)
	if err == nil {
		err = r.Save()
	}
	if err == nil {
		err = r.ends.Save()
	}
	r.formersUnsaved.Store(err != nil)
	if err != nil {
		return fmt.Errorf("save where the queues of deleted topics ended: %w", err)
	}
	return nil
}

// applyFormers is the part of changeFormers that holds the dispatcher.
func (r *Removals) applyFormers(next removals.Formers) error {
	r.env.dispatcher.Lock()
	defer r.env.dispatcher.Unlock()
	cleared := r.swapFormers(next)
	if len(cleared) > 0 && r.env.Following() {
		r.env.dispatcher.Forget()
	}
	err := r.ends.Change(cleared)
	if ends := r.queuesToContinue(); len(ends) > 0 {
		err = errors.Join(err, r.ends.Change(ends))
		r.ends.noteContinued()
	}
	return err
}

// swapFormers replaces the table while no put runs, and moves the next offsets of the queues that have
// had no put since their removal. It returns the end 0 for each such queue that readers see at its old end.
func (r *Removals) swapFormers(next removals.Formers) (cleared []queueends.End) {
	old := r.formers()
	r.env.LockAppends()
	defer r.env.UnlockAppends()
	r.setFormers(next)
	for _, topic := range slices.Sorted(maps.Keys(old)) {
		was := old[topic]
		now, isKept := next[topic]
		if !isKept || now.Equal(was) { // the queues outlast an entry that is pruned
			continue
		}
		for _, id := range slices.Sorted(maps.Keys(was.Ends)) {
			oldEnd, newEnd := was.Ends[id], now.Ends[id]
			// A reader must not see a queue that stays as it is end at 0 for a moment.
			staysContinued := now.Continued && now.Batch == was.Batch && newEnd == oldEnd
			if staysContinued {
				continue
			}
			if q := r.env.dispatcher.Table.Find(topic, id); q != nil && q.Next() == oldEnd {
				q.SetNext(newEnd)
			}
			q := r.env.Queues.Get(topic, id)
			showsOldEnd := was.Continued && q != nil && !q.HasUnits() && q.Max() == oldEnd
			if showsOldEnd {
				cleared = append(cleared, queueends.End{Topic: topic, QueueID: id})
			}
		}
	}
	return cleared
}

// queuesToContinue returns the former ends of the continued topics whose queues still end at 0.
func (r *Removals) queuesToContinue() (ends []queueends.End) {
	for topic, f := range r.formers() {
		if !f.Continued {
			continue
		}
		// A follower that lags still gets records of the old topic, whose offsets are before these ends.
		isBeforeRemoval := r.env.Following() && f.At > r.env.Log.End()
		if isBeforeRemoval {
			continue
		}
		for id, end := range f.Ends {
			e := queueends.End{Topic: topic, QueueID: id, Offset: end, Batch: f.Batch}
			if !hasBegun(r.env.Queues.Get(topic, id)) && e.Check() == nil {
				ends = append(ends, e)
			}
		}
	}
	slices.SortFunc(ends, queueends.Compare)
	return ends
}
