package archived

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// This file finds and closes holes. A hole closes when its segments are put back, when a member copies it from its
// log, when an eviction shows that its messages are gone, or when an operator gives it up.

const (
	// holeInterval is how often a master checks whether its holes are still there.
	holeInterval = 5 * time.Second
	// The scan reads the heads of scanSegments segments in each scanInterval, and of all segments once in scanRound.
	scanSegments = 64
	scanAtOnce   = 8 // of one queue, whose other work waits meanwhile
	scanInterval = passInterval + 130*time.Millisecond
	scanRound    = 24 * time.Hour
)

// A holeScan is the search for holes that no reader has met. It goes from the newest segment to the oldest.
type holeScan struct {
	beganAt time.Time
	before  message.QueueOffset // the offsets before it are still to be examined
}

func (p *holeScan) restart() { *p = holeScan{time.Now(), noOffset} }

// scanQueues examines the next segments of the queues.
// It returns those in which there may be more to examine.
func (p *pass) scanQueues(ctx context.Context, queues []*queue) (unfinished []*queue) {
	left := scanSegments
	for i, q := range queues {
		p.try(ctx, &q.scan, q.name, func() error {
			return q.step(ctx, func(ctx context.Context) error {
				if v := q.currentView(); v == nil || !v.state.Begun || v.diverged {
					return nil
				}
				if isFinished := q.scan.before == 0; isFinished {
					hasUnknownHole := q.segmentWasMissing.Swap(false) && len(q.knownHoles()) == 0
					if hasUnknownHole || time.Since(q.scan.beganAt) > scanRound {
						q.scan.restart()
					}
				}
				if _, end := q.view.Load().history.Within(0, q.scan.before).Range(); end == 0 {
					q.scan.before = 0
					return nil
				}
				left, unfinished = left-scanAtOnce, append(unfinished, q)
				return q.continueScan(ctx, scanAtOnce)
			})
		})
		if left <= 0 {
			return append(unfinished, queues[i+1:]...)
		}
	}
	return unfinished
}

// continueScan examines about so many segments. The caller holds q.work.
func (q *queue) continueScan(ctx context.Context, segments int) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	holes, rest, err := q.view.Load().history.Within(0, q.scan.before).FindHoles(ctx, segments)
	if err != nil {
		return err
	}
	_, q.scan.before = rest.Range()
	if len(holes) > 0 {
		q.addHoles(holes...)
	}
	return nil
}

// knownHoles returns the holes that were there at the last check, in their order.
func (q *queue) knownHoles() []archive.Gap {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.holes
}

func (q *queue) setHoles(holes []archive.Gap) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.holes = holes
}

// addHoles remembers holes, and makes the next pass repair them. The caller holds q.work.
func (q *queue) addHoles(holes ...archive.Gap) {
	q.setHoles(merged(slices.Concat(q.knownHoles(), holes)))
	q.repairedAt = time.Time{}
}

// merged sorts ranges, and joins those that overlap.
func merged(all []archive.Gap) (joined []archive.Gap) {
	slices.SortStableFunc(all, func(a, b archive.Gap) int { return cmp.Compare(a.From, b.From) })
	for _, g := range all {
		if last := len(joined) - 1; last >= 0 && g.From < joined[last].To {
			joined[last].To = max(joined[last].To, g.To)
		} else if g.From < g.To {
			joined = append(joined, g)
		}
	}
	return joined
}

// rangesOf returns the offsets of some notes, in their order.
func rangesOf(notes archive.Notes) (ranges []archive.Gap) {
	for _, n := range notes {
		ranges = append(ranges, archive.Gap{From: n.From, To: n.To})
	}
	return merged(ranges)
}

func overlaps(holes []archive.Gap, from, to message.QueueOffset) bool {
	return slices.ContainsFunc(holes, func(h archive.Gap) bool { return h.From < to && from < h.To })
}

// findHoles returns the holes within some ranges, in their order.
func findHoles(ctx context.Context, h archive.History, ranges []archive.Gap) (holes []archive.Gap, err error) {
	for _, r := range ranges {
		found, _, err := h.Within(r.From, r.To).FindHoles(ctx, math.MaxInt)
		if err != nil {
			return nil, err
		}
		holes = append(holes, found...)
	}
	return merged(holes), nil
}

// repair closes the holes that it can, asks the slaves for the others, and reports those. It also removes foreign
// notes. The caller holds q.work, and has checked the queue.
func (q *queue) repair(ctx context.Context) error {
	v := q.view.Load()
	suspects := slices.Concat(q.knownHoles(), v.history.Absences(), q.unscanned, rangesOf(suspectNotes(v.state)))
	evicted := slices.DeleteFunc(q.evictions(), func(d eviction) bool { return d.From >= v.state.End })
	for _, d := range evicted {
		suspects = append(suspects, archive.Gap{From: d.From, To: d.To})
	}
	if len(suspects)+len(v.state.ForeignNotes) == 0 || time.Since(q.repairedAt) < holeInterval {
		return nil
	}
	holes, err := findHoles(ctx, v.history, merged(suspects))
	base.ReachedIf(base.Asserting() && err == nil && len(evicted) > 0 && !evicted[0].Settled && !overlaps(holes, evicted[0].From, evicted[0].From+1), "archived-is-not-lost")
	if err == nil && len(holes) > 0 {
		if err = errors.Join(q.closeEvictedHoles(ctx, holes, evicted), q.refill(ctx, holes)); err == nil {
			holes, err = findHoles(ctx, q.view.Load().history, holes)
		}
	}
	if err != nil {
		return err
	}
	if len(holes) == 0 && len(q.knownHoles()) > 0 {
		q.s.forgetAbsences(q.name)
	}
	q.setHoles(holes)
	q.repairedAt, q.unscanned = time.Now(), nil
	q.forgetEvictions(q.view.Load(), func(d eviction) bool { return overlaps(holes, d.From, d.To) })
	for _, h := range holes {
		if err := q.askSlaves(ctx, max(h.From, v.state.Began), h.To); err != nil {
			return err
		}
	}
	closed := slices.DeleteFunc(v.state.Notes.Of(archive.Wanted), func(n archive.Note) bool { return overlaps(holes, n.From, n.To) })
	q.releaseRefilled(v, holes)
	if len(holes) > 0 {
		q.s.fail(q.name, fmt.Errorf("the offsets %d to %d of %s are missing: %w", holes[0].From, holes[0].To-1, q, q.explain(holes[0].Err)))
		q.mustReread.Store(true) // a generation may have been put back
	}
	return q.deleteNotes(ctx, slices.Concat(closed, v.state.ForeignNotes))
}

// askSlaves writes a wanted note, which makes the members that have these offsets keep and copy them. A promoted slave
// does not know its group yet, so the note is written also without replicas.
func (q *queue) askSlaves(ctx context.Context, from, to message.QueueOffset) error {
	if from >= to || q.view.Load().state.Notes.Of(archive.Wanted).Cover(from, to) {
		return nil
	}
	defer q.s.mustNotifySlaves.Store(true)
	return q.addNote(ctx, archive.Note{Kind: archive.Wanted, From: from, To: to})
}

// oldWantedRanges returns the offsets for which slaves are asked in the generations that the topic names.
func (q *queue) oldWantedRanges(old archive.Inheritance) []archive.Gap {
	for _, g := range slices.Backward(q.lineage()) {
		if state, begun := old.States[g.ID]; begun { // this generation has repeated the notes of the older ones
			return rangesOf(suspectNotes(state))
		}
	}
	return nil
}

// askSlavesAgain repeats the wanted notes in a new generation. Slaves read only the notes of the newest, and would
// otherwise delete the only copy of the messages.
func (q *queue) askSlavesAgain(ctx context.Context, next archive.Queue, old archive.Inheritance, mark archive.Mark) error {
	if old.OfOriginal { // the broker from which this one was restored has slaves of its own
		return nil
	}
	for _, r := range q.oldWantedRanges(old) {
		if from, to := max(r.From, mark.First), min(r.To, mark.Began); from < to {
			if err := next.AddNote(ctx, archive.Note{Kind: archive.Wanted, From: from, To: to, Claim: q.s.ownership().claim}); err != nil {
				return err
			}
		}
	}
	return nil
}

// closable returns the parts of a hole that may be closed without an operator. In an old
// generation, those are only the wanted offsets: all else was there once, and may be put back.
func (q *queue) closable(v *view, hole archive.Gap) (parts archive.History) {
	for _, w := range rangesOf(v.state.Notes.Of(archive.Wanted)) {
		parts = append(parts, v.history.Within(w.From, min(w.To, v.state.Began))...)
	}
	for _, absent := range parts.Absences() {
		parts = parts.Without(absent.From, absent.To)
	}
	return append(parts, archive.Part{Queue: q.archive, From: v.state.Began, To: noOffset}).Within(hole.From, hole.To)
}

// closeEvictedHoles makes readers skip the offsets of holes that this broker has seen leave its log, as far as no
// slave can have them.
func (q *queue) closeEvictedHoles(ctx context.Context, holes []archive.Gap, evicted []eviction) (err error) {
	for _, d := range evicted {
		if !overlaps(holes, d.From, d.To) {
			continue
		}
		to := q.lostTo(ctx, d)
		if overlaps(holes, d.From, to) && d.From < to { // a slave may have copied the offsets just before it has released them
			if holes, err = findHoles(ctx, q.view.Load().history, holes); err != nil {
				return err
			}
		}
		report := q.reportLoss
		if d.Settled {
			report = nil
			q.s.env.Log.Warn("readers skip messages that were deleted from the log without a copy in the archive", "topic", q.name, "queueID", q.id, "queueOffset", d.From, "messages", d.To-d.From)
		}
		for _, h := range holes {
			for _, p := range q.closable(q.view.Load(), h).Within(d.From, to) {
				if err := q.noteLost(ctx, archive.Note{From: p.From, To: p.To}, report); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// noteLost makes readers skip the offsets of n. Unless report is nil, it counts their messages as lost.
func (q *queue) noteLost(ctx context.Context, n archive.Note, report func(from, to message.QueueOffset)) error {
	n.Kind, n.Seal = archive.Lost, lostSeal(n.To-1)
	if err := q.s.checkMayHide(n); err != nil {
		return err
	}
	// The report comes first. If the note is written and its response is lost, it would hide messages that nobody has
	// counted.
	if from, to := max(n.From, q.reportedTo), n.To; report != nil && from < to {
		q.reportedTo = to
		report(from, to)
		q.s.env.Expired([]store.Expiry{{Topic: q.name, QueueID: q.id, From: from, To: to}})
	}
	if err := q.addNote(ctx, n); err != nil {
		return err
	}
	q.reportedTo, q.compactAt = 0, 0
	return nil
}

// refill copies from the log what it has of some holes. The caller holds q.work.
func (q *queue) refill(ctx context.Context, holes []archive.Gap) error {
	v := q.view.Load()
	var parts archive.History
	for _, h := range holes {
		parts = append(parts, q.closable(v, h)...)
	}
	for _, p := range parts {
		firstInLog, end, err := q.s.Store.QueueRange(q.name, q.id)
		from, to := max(p.From, firstInLog), min(p.To, end)
		if err != nil || from >= to {
			continue
		}
		if err := p.Queue.NoteRefill(ctx, from, to); err != nil {
			return err
		}
		w := p.Queue.NewWriter(archive.State{End: from}, q.s.env.Limits)
		if _, err := q.copyRecords(ctx, w, q.flushedBefore(to), awaitReplicas, math.MaxInt, func(ctx context.Context, w *archive.Writer, end message.QueueOffset) error {
			if !q.isCurrent() || v.viewEpoch != q.s.viewEpoch.Load() {
				return errReplaced
			}
			return w.Flush(ctx, min(end, to))
		}); err != nil {
			return err
		}
		if w.State().End < to {
			return fmt.Errorf("the offsets %d to %d of %s cannot be copied from the log yet", w.State().End, to-1, q)
		}
		q.s.env.Log.Info("messages that the archive was missing are copied from the log", "topic", q.name, "queueID", q.id, "queueOffset", from, "messages", to-from)
	}
	return nil
}

// slaveMayRefill reports whether a slave has wanted offsets, and may write them. Its log must be the one that the
// archive was copied from. A slave that does not know the writer of a note has not followed that master, and may have
// other messages at those offsets.
func slaveMayRefill(v *view) bool {
	knowsAllWriters := len(v.state.Notes.Of(archive.Wanted)) >= len(suspectNotes(v.state))
	return v.suspectFrom != noOffset && !v.diverged && !v.aheadOfLog && knowsAllWriters
}

// copyWantedOffsets copies the offsets that a slave has and its master wants. The caller holds q.work.
func (q *queue) copyWantedOffsets(ctx context.Context, v *view) error {
	wanted := rangesOf(v.state.Notes.Of(archive.Wanted))
	q.noteAsked(len(wanted) > 0)
	q.forgetEvictions(v, func(d eviction) bool { return overlaps(wanted, d.From, d.To) })
	if !slaveMayRefill(v) {
		return nil
	}
	state := v.state // it ends before the wanted offsets if no segment follows them
	for _, w := range wanted {
		state.End = max(state.End, w.To)
	}
	holes, err := findHoles(ctx, q.historyOf(v, state).Without(0, v.suspectFrom), wanted)
	if err == nil {
		err = q.refill(ctx, holes)
	}
	if err == nil {
		q.releaseRefilled(v, holes)
	}
	return err
}

// releaseRefilled releases the log that was kept for some holes, after refill.
func (q *queue) releaseRefilled(v *view, holes []archive.Gap) {
	// A hole in an absent old generation could not be filled, and the log may have its only copy.
	awaitsGeneration := slices.ContainsFunc(v.history.Absences(), func(a archive.Gap) bool { return overlaps(holes, a.From, a.To) })
	if awaitsGeneration {
		return
	}
	q.changeView(func(v *view) {
		v.suspectFrom = noOffset
		if len(q.unscanned) > 0 {
			v.suspectFrom = q.unscanned[0].From
		}
	})
}
