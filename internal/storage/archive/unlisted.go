package archive

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// A bucket may list late: a listing then lacks the newest objects of other processes, and has some that they have
// deleted. This file finds by name what has a name that can be guessed: the first mark, and the segments that were
// appended. For all else the writer waits until listings show it:
//
//   - for a compacted segment, before it deletes the inputs;
//   - for a mark, before it deletes what that erases or replaces;
//   - for a note, before a step that would mislead a reader who lacks it (AwaitNotes).

// AwaitNotes returns when other brokers can list some notes that this process has created.
func (q Queue) AwaitNotes(ctx context.Context, notes ...Note) error {
	for _, n := range notes {
		if err := objects.Settle(ctx, q.objects, q.noteName(n)); err != nil {
			return err
		}
	}
	return nil
}

// unlistedMark returns the mark that the begin note repeats, if it exists.
func (q Queue) unlistedMark(ctx context.Context) (_ Mark, found bool, _ error) {
	if !objects.MayListLate(q.objects) {
		return Mark{}, false, nil
	}
	m, err := q.readMark(ctx, q.beginNote(), -1)
	if err == nil {
		m, err = q.readMark(ctx, q.markName(m.First), m.First)
	}
	if IsDamage(err) {
		return Mark{}, false, nil
	}
	return m, err == nil, err
}

// currentNotes is notes without the purges and expiries that were taken back, and are still listed. Readers would
// skip their messages. Of the notes that only move First, the highest one that exists hides the others.
func (q Queue) currentNotes(ctx context.Context) (Notes, error) {
	notes, err := q.notes(ctx)
	if err != nil || !objects.MayListLate(q.objects) {
		return notes, err
	}
	ending := notes.Of(Purged, Expired)
	base.SortStableFunc(ending, func(a, b Note) int { return cmp.Compare(b.To, a.To) })
	isFirstKnown := false
	for _, n := range ending {
		if isFirstKnown && !n.skips() {
			continue
		}
		exists, err := objects.Exists(ctx, q.objects, q.noteName(n))
		if err != nil {
			return nil, err
		}
		isFirstKnown = isFirstKnown || exists && q.counts(n)
		if !exists {
			notes = slices.DeleteFunc(notes, func(other Note) bool { return other == n })
		}
	}
	return notes, nil
}

// restarts returns the offsets at which a writer begins a segment that follows no other one.
func restarts(m Mark, notes Notes) []message.QueueOffset {
	starts := []message.QueueOffset{m.Began, max(m.First, m.Began)}
	for _, n := range notes {
		switch {
		case n.Kind == Wanted:
			starts = append(starts, n.From, n.To)
		case n.skips():
			starts = append(starts, n.To)
		}
	}
	return starts
}

// appendedUpTo follows segments by name, from the end of last and from each of starts that is beyond it. Each one is
// named by the end of the one before it. appendedUpTo returns the segment that covers an offset, or else the one that
// ends last before it, which may be last or nil.
func (q Queue) appendedUpTo(ctx context.Context, off message.QueueOffset, last *Segment, starts []message.QueueOffset) (*Segment, error) {
	if last != nil {
		starts = append(starts, last.End)
	}
	base.SortFunc(starts, cmp.Compare[message.QueueOffset])
	tried := message.QueueOffset(-1)
	for _, next := range starts {
		if last != nil && next < last.End {
			continue
		}
		for tried < next && next <= off {
			s, err := q.open(ctx, segmentName{start: next})
			tried = next
			if err == nil {
				last, next = s, s.End
			} else if !isReplaced(err) {
				return nil, err
			}
		}
	}
	return last, nil
}

// locateUnlisted returns the segment of an offset that no listed one covers, or nil. before is the nearest listed
// segment, or nil.
func (q Queue) locateUnlisted(ctx context.Context, off message.QueueOffset, before *Segment) (*Segment, error) {
	if !objects.MayListLate(q.objects) {
		return nil, nil
	}
	s, err := q.appendedUpTo(ctx, off, before, []message.QueueOffset{off})
	if err != nil || s != nil && s.covers(off) {
		return s, err
	}
	mark, _, err := q.mark(ctx)
	if err != nil && !IsDamage(err) {
		return nil, err
	}
	notes, err := q.notes(ctx)
	if err != nil {
		return nil, err
	}
	if s, err = q.appendedUpTo(ctx, off, s, restarts(mark, notes)); s == nil || !s.covers(off) {
		return nil, err
	}
	return s, nil
}

// withUnlistedQueues adds the queues with a begin note that follow a listed one, or begin at the id 0.
func (g Generation) withUnlistedQueues(ctx context.Context, listed []ListedQueue) (all []ListedQueue, _ error) {
	if !objects.MayListLate(g.Objects) {
		return listed, nil
	}
	for id := int32(0); ; id++ {
		if len(listed) == 0 || listed[0].ID != id {
			begun, err := g.Queue(id).HasBegun(ctx)
			if begun {
				all = append(all, ListedQueue{id, true})
				continue
			}
			if err != nil || len(listed) == 0 {
				return all, err
			}
		}
		all, id, listed = append(all, listed[0]), listed[0].ID, listed[1:]
	}
}

// hasObjects reports whether an object that is listed in or below a folder exists.
func hasObjects(ctx context.Context, store objects.Store, folder string) (has bool, _ error) {
	for o, err := range store.List(ctx, folder, "") {
		switch {
		case err != nil:
		case strings.HasSuffix(o.Name, "/"):
			has, err = hasObjects(ctx, store, folder+o.Name)
		default:
			has, err = objects.Exists(ctx, store, folder+o.Name)
		}
		if has || err != nil {
			return has, err
		}
	}
	return false, nil
}
