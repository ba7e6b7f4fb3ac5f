package archived

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

// This file deletes the segments of messages that have ended. They stay for archiveUndoTime, so that
// a slip can be undone. That time is counted while a master runs, and never read from the clock.

const (
	// runningTimeInterval is how often the running time is saved and sent to the slaves. A crash or a fail-over
	// loses up to that much, which only keeps segments for longer.
	runningTimeInterval = 10 * time.Minute
	// fullMargin frees the archive's disk so many percent before log files would be deleted by force.
	fullMargin = 2
	// fullFor is how long a location counts as full after it has refused a write.
	fullFor = time.Minute
)

// undoTime is negative for ever.
func (s *Store) undoTime() time.Duration {
	return settings.ArchiveUndoTime.Of(s.env.Settings()).Truncate(time.Millisecond)
}

// ran returns the group's running time in ms.
func (s *Store) runningTime() (ms int64) {
	s.ledger.use(func(c *ledgerContent) { ms = c.RunningTime })
	return ms + s.unsavedRunningTime.Load()
}

// countRunningTime adds the time since the last pass, if anything waits for it.
func (p *pass) countRunningTime(ctx context.Context) error {
	elapsed := time.Since(p.countedAt).Truncate(time.Millisecond)
	p.countedAt = p.countedAt.Add(elapsed)
	if !p.env.MayWrite() {
		p.unsavedRunningTime.Store(0)
		return nil
	}
	if !isWithin(p.waitedAt.Load(), requestTimeout+maxIdleInterval) || p.unsavedRunningTime.Add(elapsed.Milliseconds()) < runningTimeInterval.Milliseconds() {
		return nil
	}
	return p.publishLedger(ctx, p.addRunningTime)
}

func (s *Store) addRunningTime(c *ledgerContent) { c.RunningTime += s.unsavedRunningTime.Swap(0) }

// isDue reports whether what has ended at a running time is to be erased now.
func (s *Store) isDueForErasure(endedAt int64) bool {
	return endedAt == archive.Erased || s.hasRun(s.undoTime(), endedAt) || s.isFull()
}

// hasRun reports whether a time has passed since a running time. A negative one never does.
func (s *Store) hasRun(d time.Duration, since int64) bool {
	s.waitedAt.Store(new(time.Now()))
	return d >= 0 && s.runningTime()-since >= d.Milliseconds()
}

// isFull reports whether the archive's place has no room for messages that have ended.
func (s *Store) isFull() bool {
	return s.diskIsFull.Load() || isWithin(s.refusedAt.Load(), fullFor)
}

func isWithin(t *time.Time, age time.Duration) bool { return t != nil && time.Since(*t) < age }

// checkDiskUsage updates isFull for an archive in a directory. A share that hangs delays only the caller.
func (s *Store) checkDiskUsage(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, passInterval)
	defer cancel()
	used, ok := objects.UsedPercent(ctx, s.env.Objects)
	s.diskIsFull.Store(ok && used >= s.Tuning().DiskCleanForciblyPercent-fullMargin)
}

// noteIfFull reports whether an error says that the place is full, and remembers that.
func (s *Store) noteIfFull(err error) bool {
	full := errors.Is(err, base.ErrDiskFull)
	if full {
		s.refusedAt.Store(new(time.Now()))
	}
	return full
}

// setMark sets the mark for messages that have ended. If the place is too full even for that, their
// segments go first. Readers meet no hole, because a note or the ledger says that they have ended.
func (q *queue) setMark(ctx context.Context, mark archive.Mark) error {
	err := q.archive.SetMark(ctx, mark)
	if q.s.noteIfFull(err) && q.othersKnowPurge(ctx) {
		if err = q.archive.DeleteSegments(ctx, mark.First); err == nil {
			err = q.archive.SetMark(ctx, mark)
		}
	}
	return err
}

// erase sets the mark for the notes that are due. The caller holds q.work, and has checked the queue.
func (q *queue) erase(ctx context.Context) error {
	state := q.view.Load().state
	var due archive.Note
	for _, n := range state.Notes.Of(archive.Purged, archive.Expired) {
		if ran := q.s.runningTime(); n.Ran > ran+2*runningTimeInterval.Milliseconds() { // the ledger was lost, so the time begins again
			again := n
			again.Ran = ran
			if err := q.addNote(ctx, again); err != nil {
				return err
			}
			return q.deleteNotes(ctx, archive.Notes{n})
		}
		if n.To > due.To && !q.isPremature(n) && q.s.isDueForErasure(n.Ran) {
			due = n
		}
	}
	for _, old := range q.oldEndingNotes(func(n archive.Note) bool { return !q.isPremature(n) && q.s.isDueForErasure(n.Ran) }) {
		for _, n := range old.notes {
			if to := min(n.To, state.Began); to > max(due.To, state.Kept) {
				due = archive.Note{To: to}
			}
		}
	}
	if !q.s.mayErase() {
		return nil
	}
	if due.To == 0 {
		return q.makeNotesFinal(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	mark := q.s.signed(archive.Mark{First: due.To, Began: state.Began, Last: due.Seal})
	if err := q.setMark(ctx, mark); err != nil {
		return err
	}
	state.Mark = mark
	q.accountForOwnMark(q.generation, mark.First)
	q.setState(state.MarkedAt(due.To))
	return nil
}

// outlivesClaim reports whether a note may have to count for longer than the ledger knows its claim.
func outlivesClaim(n archive.Note) bool {
	return n.Kind == archive.Lost || n.Kind == archive.Accepted || n.Kind == archive.Restored || n.Kind == archive.Overtaken
}

// makeNotesFinal replaces the lasting notes by ones that count for every reader, after archiveUndoTime.
func (q *queue) makeNotesFinal(ctx context.Context) error {
	for _, n := range q.view.Load().state.Notes {
		if n.Claim == "" || !outlivesClaim(n) || !q.s.hasRun(q.s.undoTime(), n.Ran) {
			continue
		}
		final := n
		final.Claim, final.Ran = "", 0
		if err := q.archive.AddNote(ctx, final); err != nil {
			return err
		}
		q.setState(q.view.Load().state.With(final))
		if err := q.deleteNotes(ctx, archive.Notes{n}); err != nil {
			return err
		}
	}
	return nil
}

// sweep deletes the objects of messages that are erased, and of deleted topics.
func (p *pass) sweep(ctx context.Context, queues []*queue) {
	if p.env.IsMaster() && (p.InUse() || len(p.deletions()) > 0) {
		p.checkDiskUsage(ctx)
	}
	for _, q := range queues {
		if v := q.currentView(); v != nil && !v.diverged && p.mayErase() {
			p.try(ctx, &q.swept, q.name, func() error { return q.sweep(ctx, v.state) })
		}
	}
	p.try(ctx, p.ledger, "", func() error { return errors.Join(p.withdrawObsolete(ctx), p.deleteGenerations(ctx)) })
}

func (q *queue) sweep(ctx context.Context, state archive.State) (err error) {
	_, pending := q.pendingCommon(state)
	_, wasPending := q.pendingCommon(q.swept)
	if state.Kept > q.swept.Kept || state.Kept > 0 && wasPending && !pending {
		err = errors.Join(q.archive.Sweep(ctx, state.Kept), q.sweepOldGenerations(ctx, state))
	}
	if err == nil && state.End > q.swept.End {
		err = q.archive.SweepEndNotes(ctx)
	}
	if err == nil {
		q.swept = state
	}
	return err
}

// sweepOldGenerations deletes what has ended for good in the old generations that this group has created.
func (q *queue) sweepOldGenerations(ctx context.Context, state archive.State) error {
	for _, g := range q.oldGenerations {
		d, err := g.Describe(ctx)
		if archive.IsDamage(err) || err == nil && !q.s.hasCreated(g, d) {
			continue
		}
		old := g.Queue(q.id)
		found, stateErr := old.State(ctx)
		if err = cmp.Or(err, stateErr); archive.IsDamage(err) || err == nil && !found.Begun {
			continue
		}
		first := min(state.Kept, found.End)
		// The rest is of a log that was lost. But until it is copied again, a slave may have no other source.
		if _, pending := q.pendingCommon(state); state.Kept >= state.Began && !pending {
			first = found.End
		}
		if err == nil && first > found.Kept {
			err = old.SetMark(ctx, q.s.signed(archive.Mark{First: first, Began: found.Began}))
		}
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = old.Sweep(ctx, max(first, found.Kept))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
