package archived

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// A view is the extent of a queue's archive at some time. It is not changed.
type view struct {
	// state is that of the generation which the master writes, and old is what the older ones have.
	state archive.State
	old   archive.Inheritance
	// history is what readers get. A part that is missing stays in it, and fails when it is read.
	history archive.History
	// firstRecord is the offset of the first record of a compaction topic, and otherwise 0.
	firstRecord message.QueueOffset
	// wanted is the first offset that the log has and the archive may lack although it is before
	// state.End, or noOffset.
	suspectFrom message.QueueOffset
	// absent says that the queue has begun, and that none of its objects is there.
	absent error
	// foreign says that the archive continues another log. It counts only for the offsets before this one.
	diverged bool
	// ahead says that the archive went beyond the log, as on a slave that lags. It may turn out to be foreign.
	aheadOfLog bool
	// overtaken says that keys may be missing before the log, and that no note says so yet.
	mayLackKeys bool
	// lacksPurgeNote says that the note of the remembered purge is absent. It is in state all the same.
	lacksPurgeNote bool
	hasJava        bool // a Java broker has left a compaction log
	viewEpoch      uint64
	readAt         time.Time
}

const noOffset message.QueueOffset = math.MaxInt64

// isRestored reports whether a message is back that a purge of the log has ended.
func (v *view) isRestored(off message.QueueOffset) bool { return off < v.old.RestoredTo(v.state) }

// suspectNotes returns the notes whose offsets may have no segment. A note of another writer does not
// count, so what that writer has skipped is missing for this broker.
func suspectNotes(s archive.State) archive.Notes {
	return slices.Concat(s.Notes.Of(archive.Wanted), s.ForeignNotes.Of(archive.Wanted, archive.Lost, archive.Purged, archive.Expired))
}

// historyOf returns what readers would get with another state of the generation.
func (q *queue) historyOf(v *view, state archive.State) archive.History {
	return v.old.History.Extend(q.archive, state)
}

// setState publishes a change that this broker has made. The caller holds q.work.
func (q *queue) setState(state archive.State) *view {
	return q.changeView(func(v *view) {
		q.assertAdvances(v.state, state)
		v.state, v.history = state, q.historyOf(v, state)
	})
}

// changeView publishes a changed copy of the view. The caller holds q.work.
func (q *queue) changeView(change func(*view)) *view {
	v := *q.view.Load()
	change(&v)
	q.assertValid(&v)
	q.view.Store(&v)
	return &v
}

// addNote creates a note of this master, and publishes it. The caller holds q.work.
func (q *queue) addNote(ctx context.Context, n archive.Note) error {
	if n.Claim = q.s.ownership().claim; outlivesClaim(n) {
		n.Ran = q.s.runningTime()
	}
	if n.Claim == "" && q.s.env.IsShared || !q.s.env.MayWrite() {
		return errNotMaster
	}
	if err := q.archive.AddNote(ctx, n); err != nil {
		return err
	}
	q.setState(q.view.Load().state.With(n))
	return nil
}

// deleteNotes is the reverse of addNote.
func (q *queue) deleteNotes(ctx context.Context, notes archive.Notes) error {
	if len(notes) == 0 {
		return nil
	}
	if err := q.archive.DeleteNotes(ctx, notes); err != nil {
		return err
	}
	q.setState(q.view.Load().state.Without(notes))
	return nil
}

// readOnlyViewAge is how long a broker serves readers from a view of an archive that another broker
// writes. That broker may have purged since.
const readOnlyViewAge = 10 * time.Second

// currentView returns nil if readers have to wait for a new view.
func (q *queue) currentView() *view {
	v := q.view.Load()
	if v == nil || v.viewEpoch != q.s.viewEpoch.Load() {
		return nil
	}
	if time.Since(v.readAt) > readOnlyViewAge && (!q.s.env.IsMaster() || q.s.dispute() != nil) {
		return nil
	}
	return v
}

// readView reads the view from the archive, and publishes it. The caller holds q.work.
func (q *queue) readView(ctx context.Context) (_ *view, err error) {
	v := &view{viewEpoch: q.s.viewEpoch.Load(), suspectFrom: noOffset}
	q.mustReread.Store(false)
	firstInLog, logEnd, _ := q.s.Store.QueueRange(q.name, q.id) // before the comparison, which it must not outrun
	if q.generation.ID != "" {
		if err := q.readNewestState(ctx, v, firstInLog); err != nil {
			return nil, err
		}
	}
	if v.state.Kept < v.state.Began || q.generation.ID == "" {
		if v.old, err = q.oldGenerations.Inherit(ctx, q.id); err != nil {
			return nil, err
		}
	}
	if v.hasJava, err = q.hasJavaLog(); err != nil {
		return nil, err
	}
	v.diverged, v.aheadOfLog = q.generation.ID != "" && q.hasDiverged(v), v.state.End > logEnd
	switch {
	case v.state.Begun:
		v.history = q.historyOf(v, v.state)
	case v.absent != nil:
		v.history = archive.History{q.archive.Absent(0, firstInLog, v.absent)}.Within(0, firstInLog)
	default:
		v.history = v.old.History.Within(0, firstInLog)
	}
	if err := q.blockIfKeysMayLack(ctx, v, firstInLog); err != nil {
		return nil, err
	}
	for _, n := range suspectNotes(v.state) {
		if from := max(n.From, firstInLog, v.state.First); from < n.To {
			v.suspectFrom = min(v.suspectFrom, from)
		}
	}
	// Segments have appeared that this master has not written, as when a directory arrives bit by bit.
	if known := q.view.Load(); known != nil && known.viewEpoch == v.viewEpoch && q.s.env.IsMaster() && max(known.state.End, firstInLog) < v.state.End {
		from := max(known.state.End, firstInLog)
		v.suspectFrom, q.unscanned = min(v.suspectFrom, from), append(q.unscanned, archive.Gap{From: from, To: v.state.End})
		q.repairedAt = time.Time{}
	} else if len(q.unscanned) > 0 {
		v.suspectFrom = min(v.suspectFrom, q.unscanned[0].From)
	}
	if q.compacts {
		v.findFirstRecord(ctx)
		// Nothing tells a slave that its master has compacted. A block that is read all the time
		// would keep its old values, even after the message that deletes their key has ended.
		for _, p := range v.history {
			q.s.cache.ForgetOlder(p.Queue, dueViewInterval)
		}
	}
	if v.state.Begun { // before a reader can skip them
		q.reportEndedAtOriginal(v.old, v.old.EndedAtOriginal.InheritedBy(v.state))
	} else {
		q.reportEndedAtOriginal(v.old, v.old.EndedAtOriginal.Within(0, firstInLog))
	}
	if err := q.reportForeignMarks(ctx, q.states(v), q.firstOffset(v, firstInLog)); err != nil {
		return nil, err
	}
	v.readAt = time.Now()
	q.assertValid(v)
	known, oldest := q.view.Swap(v), q.oldest
	q.writeInDoubt.Store(false)
	q.progress = progress{}
	if known != nil && known.viewEpoch == v.viewEpoch && known.state.First == v.state.First {
		q.oldest = oldest // otherwise expiry would write a note after each reading
	}
	return v, nil
}

// readNewestState sets v.state and v.absent.
//
// A queue without a mark has either not begun or lost its directory. A begin note tells which. An
// earlier release has written none, and has begun each queue before its first message left the log.
func (q *queue) readNewestState(ctx context.Context, v *view, firstInLog message.QueueOffset) error {
	if _, err := q.findGeneration(ctx); err != nil {
		return err
	}
	found, err := q.archive.State(ctx)
	v.state = q.completeState(found)
	if v.lacksPurgeNote = len(v.state.Notes) > len(found.Notes); err != nil || v.state.Begun {
		return q.explain(err)
	}
	q.description.Store(nil) // the whole generation may have gone since it was found
	d, err := q.findGeneration(ctx)
	if err != nil {
		return err
	}
	noted, err := q.archive.HasBegun(ctx)
	if known := q.view.Load(); known != nil && (known.state.Begun || known.absent != nil) {
		noted = true
	}
	if noted && !q.s.env.IsMaster() { // the master may have begun the queue between the two requests
		if v.state, err = q.fetchState(ctx); err != nil || v.state.Begun {
			return q.explain(err)
		}
	}
	if err == nil && (noted || d.Group == "" && firstInLog > 0 && !q.wasRestored(d)) {
		v.absent = q.archive.ErrAbsent()
	}
	return err
}

// wasRestored reports whether a restore has written a generation. It has left out the queues without archived messages.
func (t *topic) wasRestored(d *archive.Description) bool {
	restoredAt, _ := t.s.restoredAt() // prepare reports the error
	return restoredAt > 0 && d.Created == restoredAt
}

// state reads the extent of the generation. If its newest segments are gone, it ends where the
// log can replace them. What is older stays a hole, at which readers get an error.
func (q *queue) fetchState(ctx context.Context) (archive.State, error) {
	s, err := q.archive.State(ctx)
	return q.completeState(s), err
}

// completed is state for one that was read. It adds the remembered purge.
func (q *queue) completeState(s archive.State) archive.State {
	if n, ok := q.ledgerPurge(); ok && s.Begun {
		s = s.With(n)
	}
	firstInLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	s.End, s.Missing = min(max(firstInLog, s.End-s.Missing, s.First), s.End), 0
	return s
}

// blockIfKeysMayLack makes the history before the log an error if keys may be missing there.
func (q *queue) blockIfKeysMayLack(ctx context.Context, v *view, firstInLog message.QueueOffset) (err error) {
	before := firstInLog
	switch {
	case v.diverged:
		v.mayLackKeys, err = q.compactedByOtherLog(ctx, archive.Lineage{q.generation}, archive.Inheritance{States: map[string]archive.State{q.generation.ID: v.state}}, before, false)
	case len(v.state.Notes.Of(archive.Overtaken, archive.Accepted)) == 0:
		if v.state.Begun {
			before = v.state.Began
		}
		v.mayLackKeys, err = q.compactedByOtherLog(ctx, q.oldGenerations, v.old, before, false)
	}
	if v.mayLackKeys = v.mayLackKeys && v.state.First < before; v.mayLackKeys {
		v.history = append(archive.History{q.archive.Absent(v.state.First, before, archive.ErrOvertaken)}, v.history.Without(0, before)...)
	}
	return err
}

// findFirstRecord leaves an error to the reader who meets it, so that copies go on.
func (v *view) findFirstRecord(ctx context.Context) {
	r, found, err := v.history.Search(ctx, archive.ByTime, math.MinInt64)
	if _, v.firstRecord = v.history.Range(); found || err != nil {
		v.firstRecord = r.Offset
	}
}

// hasDiverged reports whether the generation of a view continues another log than this broker's.
func (q *queue) hasDiverged(v *view) bool {
	state := v.state
	if !q.logHas(state.Seal) {
		return true
	}
	if !q.s.env.IsMaster() { // a slave may lag behind the archive, or have more log than its master
		return false
	}
	firstInLog, end, _ := q.s.Store.QueueRange(q.name, q.id)
	if state.Kept > firstInLog && q.hasForeignMark(q.generation, state) { // otherwise they would leave the log without a copy
		return true
	}
	// A full disk has taken the record to compare. If it is newer than this master's term, in which
	// the archive was not reached, another log has given it.
	if since, uncompared := q.uncomparedFrom(); uncompared && state.Seal.Time != 0 && state.Seal.Position >= since &&
		slices.ContainsFunc(q.evictions(), func(d eviction) bool { return !d.Settled && d.From <= state.Seal.Offset && state.Seal.Offset < d.To }) {
		return true
	}
	// An archive that ends with offsets which its writer had lost has no record to compare. If this
	// log has a message there, that message would count as copied. Only Java's are left out on purpose.
	endsEmpty := state.Seal.Time == 0 && state.End > max(state.First, state.Began) && !v.hasJava
	endsWithLoss := endsEmpty || state.Seal == lostSeal(state.End-1)
	return state.End > end || endsWithLoss && q.sealAt(state.End-1).Time != 0
}

// logHas is false if the log has another record at the seal's offset.
func (q *queue) logHas(seal archive.Seal) bool {
	own := q.sealAt(seal.Offset)
	return seal.Time == 0 || seal.Position < 0 || own.Time == 0 || own == seal
}

// sealAt returns the seal of the log's record at an offset, or none if that cannot be read.
func (q *queue) sealAt(off message.QueueOffset) archive.Seal {
	at, err := q.s.Store.PhysicalOffsetOf(q.name, q.id, off)
	stored, timeErr := q.s.Store.StoreTimeAt(q.name, q.id, off)
	if err != nil || timeErr != nil {
		return archive.Seal{}
	}
	return archive.Seal{Offset: off, Position: at, Time: stored}
}

// lostSeal stands for a record that has left the log without a copy.
func lostSeal(off message.QueueOffset) archive.Seal { return archive.Seal{Offset: off, Position: -1} }

// explain adds the ways out to the error of something that is missing.
func (t *topic) explain(err error) error {
	switch {
	case errors.Is(err, archive.ErrOvertaken):
		return fmt.Errorf("%w; go back to the newer directory, or accept that with %w %s", err, errGiveUpAdvice, t.name)
	case errors.Is(err, archive.ErrMissing), errors.Is(err, archive.ErrNoMark), errors.Is(err, objects.ErrNotFound):
		if !errors.Is(err, errGiveUpAdvice) {
			return fmt.Errorf("%w; put it back, or give it up with %w %s", err, errGiveUpAdvice, t.name)
		}
	}
	return err
}

// assertValid checks a view before it is published. Retention releases the log up to its end, and
// the sweep deletes the segments before its mark.
func (q *queue) assertValid(v *view) {
	if !base.Asserting() {
		return
	}
	state := v.state
	base.Assert(len(q.work) > 0, "the view of %s changes without the work lock", q)
	base.Assert(state.Begun || state.End == 0, "the archive of %s has the extent %+v, but no mark", q, state)
	base.Assert(state.Kept <= state.First && state.First <= state.End && state.Began <= state.End, "the archive of %s ends before its mark: %+v", q, state)
	for i, p := range v.history {
		base.Assert(p.From < p.To && (i == 0 || v.history[i-1].To <= p.From), "part %d of the history of %s, from %d to %d, is out of order", i, q, p.From, p.To)
		base.Assert(!state.Begun || p.From >= state.First, "the history of %s has offset %d, which ended with the mark at %d", q, p.From, state.First)
	}
}

// assertAdvances checks a change that this broker has made to its generation. Only reading the
// archive again may show less than before, when objects were lost.
func (q *queue) assertAdvances(from, to archive.State) {
	if from.Begun && (to.Kept < from.Kept || to.End < from.End || to.Began != from.Began) {
		base.Assert(false, "the archive of %s goes back from %+v to %+v", q, from, to)
	}
}
