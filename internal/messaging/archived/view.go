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

// A view is what a broker has read of a queue's archive. It is replaced, and never changed. The package comment lists
// the states that it gives the queue.
type view struct {
	// state is that of the newest generation, and old is what the old generations have.
	state archive.State
	old   archive.Inheritance
	// history is what readers get. A part that is missing stays in it, and fails when it is read.
	history archive.History
	// firstRecord is the offset of the first record of a compaction topic, and otherwise 0.
	firstRecord message.QueueOffset
	// suspectFrom is the first offset before state.End that the log has and the archive may lack, or noOffset. The log is
	// kept from there on.
	suspectFrom message.QueueOffset
	// absent is the readers' error if the queue has begun and none of its objects is there.
	absent error
	// diverged says that the archive was copied from another log. It counts only for the offsets before this log.
	diverged bool
	// aheadOfLog says that the archive went beyond the log, as on a slave that lags. It may turn out to have diverged.
	aheadOfLog bool
	// mayLackKeys says that a compaction topic may lack keys before the log, and that no note says so yet.
	mayLackKeys bool
	// lacksPurgeNote says that the archive lacks the note of the purge that the ledger has. state includes that note.
	lacksPurgeNote bool
	hasJava        bool // a Java broker has left a compaction log
	viewEpoch      uint64
	readAt         time.Time
}

const noOffset message.QueueOffset = math.MaxInt64

// isRestored reports whether an operator has undone the purge of the log that ended a message.
func (v *view) isRestored(off message.QueueOffset) bool { return off < v.old.RestoredTo(v.state) }

// readsOldGenerations reports whether offsets before the start of a generation are not erased yet. Only old
// generations have them.
func readsOldGenerations(s archive.State) bool { return s.Kept < s.Began }

// suspectNotes returns the notes whose offsets may have no segment. A foreign note does not count, so the offsets that
// its writer has skipped are missing for this broker.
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

// addNote creates a note with this master's claim, and publishes it. It rejects in a shared archive before there is a
// claim, because a note without one would count for every broker. The caller holds q.work.
func (q *queue) addNote(ctx context.Context, n archive.Note) error {
	n.Claim = q.s.ownership().claim
	if outlivesClaim(n) {
		n.Ran = q.s.runningTime()
	}
	lacksClaim := n.Claim == "" && q.s.env.IsShared
	if lacksClaim || !q.s.env.MayWrite() {
		return errNotMaster
	}
	if err := q.s.checkMayHide(n); err != nil {
		return err
	}
	if err := q.archive.AddNote(ctx, n); err != nil {
		return err
	}
	q.setState(q.view.Load().state.With(n))
	return nil
}

// deleteNotes takes notes back, and publishes that. The caller holds q.work.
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
	// The log's end is read first. A record that arrives after the comparison must not clear aheadOfLog.
	firstInLog, logEnd, _ := q.s.Store.QueueRange(q.name, q.id)
	if q.generation.ID != "" {
		if err := q.readNewestState(ctx, v, firstInLog); err != nil {
			return nil, err
		}
	}
	if readsOldGenerations(v.state) || q.generation.ID == "" {
		if v.old, err = q.oldGenerations.Inherit(ctx, q.id); err != nil {
			return nil, err
		}
	}
	if v.hasJava, err = q.hasJavaLog(); err != nil {
		return nil, err
	}
	v.diverged = q.generation.ID != "" && q.hasDiverged(v)
	v.aheadOfLog = v.state.End > logEnd
	switch {
	case v.state.Begun:
		v.history = q.historyOf(v, v.state)
	case v.absent != nil:
		v.history = archive.History{q.archive.Absent(0, firstInLog, v.absent)}.Within(0, firstInLog)
	default:
		v.history = v.old.History.Within(0, firstInLog)
	}
	base.ReachedIf(base.Asserting() && len(v.old.History.Within(v.state.First, v.state.Began).Absences()) > 0, "absent-generation")
	if err := q.blockIfKeysMayLack(ctx, v, firstInLog); err != nil {
		return nil, err
	}
	q.findSuspect(v, firstInLog)
	if q.compacts {
		v.findFirstRecord(ctx)
		// Nothing tells a slave that its master has compacted. A block that is read all the time
		// would keep its old values, even after the message that deletes their key has ended.
		for _, p := range v.history {
			q.s.cache.ForgetOlder(p.Queue, dueViewInterval)
		}
	}
	// This is reported before the view is published, and so before a reader can skip those messages.
	if v.state.Begun {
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
	base.ReachedIf(base.Asserting() && q.compacts && v.diverged && !q.s.env.IsMaster(), "slave-sees-archive-of-lost-log")
	q.writeInDoubt.Store(false)
	q.progress = progress{}
	if known != nil && known.viewEpoch == v.viewEpoch && known.state.First == v.state.First {
		q.oldest = oldest // otherwise expiry would write a note each time that the view is read
	}
	return v, nil
}

// findSuspect sets v.suspectFrom, which keeps the log until repair has seen the segments. The caller holds q.work.
func (q *queue) findSuspect(v *view, firstInLog message.QueueOffset) {
	for _, n := range suspectNotes(v.state) {
		if from := max(n.From, firstInLog, v.state.First); from < n.To {
			v.suspectFrom = min(v.suspectFrom, from)
		}
	}
	// Segments that this master has not written may have holes between them, as when a directory is put back bit by bit.
	known := q.view.Load()
	hasGrownByItself := known != nil && known.viewEpoch == v.viewEpoch && q.s.env.IsMaster() && max(known.state.End, firstInLog) < v.state.End
	if hasGrownByItself {
		from := max(known.state.End, firstInLog)
		q.unscanned, q.repairedAt = append(q.unscanned, archive.Gap{From: from, To: v.state.End}), time.Time{}
	}
	for _, g := range q.unscanned {
		v.suspectFrom = min(v.suspectFrom, g.From)
	}
}

// readNewestState sets v.state, v.lacksPurgeNote and v.absent.
//
// A queue without a mark has either not begun or lost its directory, and its begin note tells which. A lost queue must
// not begin again, or its archived messages would be skipped.
func (q *queue) readNewestState(ctx context.Context, v *view, firstInLog message.QueueOffset) error {
	if _, err := q.findGeneration(ctx); err != nil {
		return err
	}
	found, err := q.archive.State(ctx)
	v.state = q.completeState(found)
	v.lacksPurgeNote = len(v.state.Notes) > len(found.Notes)
	if err != nil || v.state.Begun {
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
	hasLostItsObjects := err == nil && (noted || q.hasBegunWithoutNote(d, firstInLog))
	if hasLostItsObjects {
		v.absent = q.archive.ErrAbsent()
		base.ReachedIf(firstInLog > 0, "absent-directory")
		base.ReachedIf(firstInLog == 0, "absent-directory-of-a-whole-log")
	}
	return err
}

// wasRestored reports whether a restore has written a generation. A restore leaves out the queues without archived
// messages.
func (t *topic) wasRestored(d *archive.Description) bool {
	restoredAt, _ := t.s.RestoredAt() // prepare reports the error
	return restoredAt > 0 && d.Created == restoredAt
}

// fetchState reads the state of the newest generation.
func (q *queue) fetchState(ctx context.Context) (archive.State, error) {
	s, err := q.archive.State(ctx)
	return q.completeState(s), err
}

// completeState adds the ledger's purge to a state that was read. If the newest segments are gone, it moves End back
// as far as the log can replace them. What is older stays a hole.
func (q *queue) completeState(s archive.State) archive.State {
	if n, ok := q.ledgerPurge(); ok && s.Begun {
		s = s.With(n)
	}
	firstInLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	s.End, s.Missing = min(max(firstInLog, s.End-s.Missing, s.First), s.End), 0
	return s
}

// blockIfKeysMayLack sets v.mayLackKeys. Readers then get an error before the log, because they would take a key
// without a value for deleted.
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
	v.mayLackKeys = v.mayLackKeys && v.state.First < before
	if v.mayLackKeys {
		v.history = append(archive.History{q.archive.Absent(v.state.First, before, archive.ErrOvertaken)}, v.history.Without(0, before)...)
	}
	return err
}

// findFirstRecord sets v.firstRecord. It ignores an error, so that copies continue; a reader gets it there.
func (v *view) findFirstRecord(ctx context.Context) {
	r, found, err := v.history.Search(ctx, archive.ByTime, math.MinInt64)
	_, v.firstRecord = v.history.Range()
	if found || err != nil {
		v.firstRecord = r.Offset
	}
}

// hasDiverged reports whether the newest generation does not continue this broker's log. If the log were released on
// the strength of such an archive, its messages would have no copy.
func (q *queue) hasDiverged(v *view) bool {
	state := v.state
	if !q.logHas(state.Seal) {
		return true
	}
	if !q.s.env.IsMaster() { // a slave may lag behind the archive, or have more log than its master
		return false
	}
	firstInLog, end, _ := q.s.Store.QueueRange(q.name, q.id)
	// Another broker has erased messages that this log still has. Only a new generation can copy them again.
	erasedByOther := state.Kept > firstInLog && q.hasForeignMark(q.generation, state)
	if erasedByOther || q.sealIsOfOtherMaster(state.Seal) {
		return true
	}
	// An archive that ends with offsets which its writer had lost has no record to compare. If this log has a message
	// there, that message would count as copied. Only Java's compaction log omits offsets on purpose.
	endsEmpty := state.Seal.Time == 0 && state.End > max(state.First, state.Began) && !v.hasJava
	endsWithLoss := endsEmpty || state.Seal == lostSeal(state.End-1)
	hidesMessageOfLog := func() bool { return endsWithLoss && q.sealAt(state.End-1).Time != 0 }
	return state.End > end || hidesMessageOfLog()
}

// sealIsOfOtherMaster is for an archive whose last record cannot be compared, because a full disk has taken it from
// the log. This master has not reached the archive since its promotion, so an archived record from after the promotion
// is of another log.
func (q *queue) sealIsOfOtherMaster(seal archive.Seal) bool {
	since, uncompared := q.uncomparedFrom()
	return uncompared && seal.Time != 0 && seal.Position >= since &&
		slices.ContainsFunc(q.evictions(), func(d eviction) bool { return !d.Settled && d.From <= seal.Offset && seal.Offset < d.To })
}

// logHas reports false if the log has another record at the seal's offset. A seal is the offset, position and store
// time of a record. If either side is not known, it reports true.
func (q *queue) logHas(seal archive.Seal) bool {
	own := q.sealAt(seal.Offset)
	base.ReachedIf(base.Asserting() && own == seal && seal.Time > q.s.env.Now()+time.Hour.Milliseconds(), "archive-compared-by-time-of-wrong-clock")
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

// explain adds the operator's fixes to an error about something missing.
func (t *topic) explain(err error) error {
	switch {
	case errors.Is(err, archive.ErrOvertaken):
		return fmt.Errorf("%w; go back to the newer directory, or accept that with %w %s", err, errGiveUpAdvice, t.name)
	case errors.Is(err, archive.ErrMissing), errors.Is(err, archive.ErrNoMark), errors.Is(err, objects.ErrNotFound):
		if !errors.Is(err, errGiveUpAdvice) {
			return fmt.Errorf("%w; put it back, or abandon it with %w %s", err, errGiveUpAdvice, t.name)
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
		base.Assert(!state.Begun || p.From >= state.First, "the history of %s has offset %d, which was deleted with the mark at %d", q, p.From, state.First)
	}
}

// assertAdvances checks a change that this broker has made to its generation. Only reading the
// archive again may show less than before, when objects were lost.
func (q *queue) assertAdvances(from, to archive.State) {
	if from.Begun && (to.Kept < from.Kept || to.End < from.End || to.Began != from.Began) {
		base.Assert(false, "the archive of %s goes back from %+v to %+v", q, from, to)
	}
}

// hasBegunWithoutNote reports whether a queue must have begun, in a generation that names no group. The writer
// of such a generation wrote no begin notes, and began each queue before its first message left the log.
func (q *queue) hasBegunWithoutNote(d *archive.Description, firstInLog message.QueueOffset) bool {
	return d.Group == "" && firstInLog > 0 && !q.wasRestored(d)
}
