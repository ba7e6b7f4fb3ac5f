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

// This file deletes the segments of messages that have ended, in two steps: erase sets a mark, and sweep deletes what
// is before it. The segments stay for archiveUndoTime, so that a mistake can be undone. That time is running time: it
// is counted while a master runs, and never read from the clock, which may jump.

const (
	// runningTimeInterval is how often the running time is saved and sent to the slaves. A crash or a failover
	// loses up to that much, which only keeps segments for longer.
	runningTimeInterval = 10 * time.Minute
	// The archive's disk counts as full so many percent before log files would be deleted by force.
	fullMargin = 2
	// fullFor is how long a location counts as full after it has rejected a write.
	fullFor = time.Minute
)

// undoTime returns archiveUndoTime. A negative time is for ever.
func (s *Store) undoTime() time.Duration {
	return settings.ArchiveUndoTime.Of(s.env.Settings()).Truncate(time.Millisecond)
}

// runningTime returns the group's running time in ms.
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

// isDueForErasure reports whether messages that have ended at a running time are to be erased now: an operator has
// asked for that, their time for an undo has passed, or the archive needs their room.
func (s *Store) isDueForErasure(endedAt int64) bool {
	return endedAt == archive.Erased || s.hasRun(s.undoTime(), endedAt) || s.isFull()
}

// hasRun reports whether d has passed since a running time. A negative d never does. Each call keeps the running time
// counting.
func (s *Store) hasRun(d time.Duration, since int64) bool {
	s.waitedAt.Store(new(time.Now()))
	return d >= 0 && s.runningTime()-since >= d.Milliseconds()
}

// isFull reports whether the archive has no room to spare for messages that have ended: its disk is close to forced
// cleaning, or it has lately rejected a write for lack of space.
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

// noteIfFull reports whether an error says that the archive is full, and remembers that.
func (s *Store) noteIfFull(err error) bool {
	full := errors.Is(err, base.ErrDiskFull)
	if full {
		s.refusedAt.Store(new(time.Now()))
	}
	return full
}

// setMark sets the mark for messages that have ended. If the archive is too full even for that, their segments are
// deleted first. Readers meet no hole, because a note or the ledger says that they have ended.
func (q *queue) setMark(ctx context.Context, mark archive.Mark) error {
	err := q.archive.SetMark(ctx, mark)
	if q.s.noteIfFull(err) && q.othersKnowPurge(ctx) {
		if err = q.archive.DeleteSegments(ctx, mark.First); err == nil {
			err = q.archive.SetMark(ctx, mark)
		}
	}
	return err
}

// isErasable reports whether the messages that a purged or expired note has ended are to be erased now. A premature
// expiry never is, because expire is about to take it back.
func (q *queue) isErasable(n archive.Note) bool {
	return !q.isPremature(n) && q.s.isDueForErasure(n.Ran)
}

// erase sets the mark for the highest note that is erasable. If there is none, it makes old notes final. It does neither
// before mayErase allows it, and a later pass tries again. The caller holds q.work, and has checked the queue.
func (q *queue) erase(ctx context.Context) error {
	state := q.view.Load().state
	for _, n := range state.Notes.Of(archive.Purged, archive.Expired) {
		// A note from far in the future shows that the ledger was lost, and the running time with it. Its time for an undo
		// begins again, or its segments would stay for too long.
		if now := q.s.runningTime(); n.Ran > now+2*runningTimeInterval.Milliseconds() {
			again := n
			again.Ran = now
			if err := q.addNote(ctx, again); err != nil {
				return err
			}
			return q.deleteNotes(ctx, archive.Notes{n})
		}
	}
	// The note that waits for the standby goes first. If each later note took its place, a standby that always lags
	// by more than their interval would never pass the barrier.
	hasStandby := len(q.s.env.Sites().Standbys()) > 0
	due, cause, causeIn := q.highestEnding(state, func(n archive.Note) bool { return hasStandby && q.eraseBarrier.cause == n && q.isErasable(n) })
	if due.To == 0 {
		due, cause, causeIn = q.highestEnding(state, q.isErasable)
	}
	if !q.s.mayErase() {
		return nil
	}
	if due.To == 0 {
		return q.makeNotesFinal(ctx)
	}
	if !q.s.standbyHasPassed(&q.eraseBarrier, cause) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// A late listing may have an expiry that was taken back. Its time for an undo says nothing about a later expiry.
	if cause.Kind == archive.Expired && objects.MayListLate(q.s.env.Objects) {
		if exists, err := causeIn.HasNote(ctx, cause); !exists {
			q.mustReread.Store(true)
			return err
		}
	}
	mark := q.s.signed(archive.Mark{First: due.To, Began: state.Began, Last: due.Seal})
	if err := q.setMark(ctx, mark); err != nil {
		return err
	}
	state.Mark = mark
	q.accountForOwnMark(q.generation, mark.First)
	q.setState(state.MarkedAt(due.To))
	return nil
}

// highestEnding returns the highest of the wanted notes that end messages, or zero values. cause is that note as
// causeIn has it, which may be an old generation.
func (q *queue) highestEnding(state archive.State, isWanted func(archive.Note) bool) (due, cause archive.Note, causeIn archive.Queue) {
	for _, n := range state.Notes.Of(archive.Purged, archive.Expired) {
		if n.To > due.To && isWanted(n) {
			due, cause, causeIn = n, n, q.archive
		}
	}
	for _, old := range q.oldEndingNotes(isWanted) {
		for _, n := range old.notes {
			if to := min(n.To, state.Began); to > max(due.To, state.Kept) {
				due, cause, causeIn = archive.Note{To: to}, n, old.queue
			}
		}
	}
	return due, cause, causeIn
}

// outlivesClaim reports whether a note may have to count for longer than the ledger knows its claim.
func outlivesClaim(n archive.Note) bool {
	return n.Kind == archive.Lost || n.Kind == archive.Accepted || n.Kind == archive.Restored || n.Kind == archive.Overtaken
}

// makeNotesFinal writes the notes that outlive their claim again without one, after archiveUndoTime. They then count
// for every broker.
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

// sweep deletes the objects of messages that are erased, and of deleted topics. On any member, it also withdraws the
// claims that the member has left as a master.
func (p *pass) sweep(ctx context.Context, queues []*queue) {
	if p.env.IsMaster() && (p.InUse() || len(p.deletions()) > 0) {
		p.checkDiskUsage(ctx)
	}
	// Each segment leaves an end note to delete, so the sweep has to keep up with the copies.
	_ = base.Parallel(ctx, p.queuesInPass()/2, len(queues), func(_, i int) error { // the tasks report their own errors
		q := queues[i]
		v := q.currentView()
		markIsOfThisLog := v != nil && !v.diverged // the mark of another log says nothing about this one's messages
		if markIsOfThisLog && p.mayErase() {
			p.try(ctx, &q.swept, q.name, func() error { return q.sweep(ctx, v.state) })
		}
		return nil
	})
	p.try(ctx, p.ledger, "", func() error { return errors.Join(p.withdrawObsolete(ctx), p.deleteGenerations(ctx)) })
	p.publishForStandby(ctx)
}

// sweep deletes the segments before the mark, also in the old generations, and the end notes before the last one.
func (q *queue) sweep(ctx context.Context, state archive.State) (err error) {
	_, pending := q.pendingCommon(state)
	_, wasPending := q.pendingCommon(q.swept)
	markHasRisen := state.Kept > q.swept.Kept
	commonIsJustCopied := state.Kept > 0 && wasPending && !pending // this may free more of the old generations
	if markHasRisen || commonIsJustCopied {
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

// needsOldGenerations reports whether an old generation may still be read after the mark of the newest. If not, the
// rest of it is a duplicate, or of a log that was lost. But until the common offsets are copied again, a promoted
// slave may have no other source for them.
//
// With sites, the rest may be the only copy of messages that a lost site has confirmed. They are older than the newest
// generation's messages at the same offsets, so they stay until those are erased.
func (q *queue) needsOldGenerations(state archive.State) bool {
	_, pending := q.pendingCommon(state)
	return readsOldGenerations(state) || pending || q.s.env.Sites().Home != ""
}

// sweepOldGenerations deletes the segments of the old generations that this group has created: those before the newest
// generation's mark, or all if they are not needed. It skips a corrupt generation.
func (q *queue) sweepOldGenerations(ctx context.Context, state archive.State) error {
	for _, g := range q.oldGenerations {
		isOwn, err := q.s.hasCreated(ctx, g)
		isOfOtherGroup := err == nil && !isOwn
		if archive.IsDamage(err) || isOfOtherGroup {
			continue
		}
		old := g.Queue(q.id)
		found, stateErr := old.State(ctx)
		err = cmp.Or(err, stateErr)
		hasNotBegun := err == nil && !found.Begun
		if archive.IsDamage(err) || hasNotBegun {
			continue
		}
		first := min(state.Kept, found.End)
		if !q.needsOldGenerations(state) {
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
