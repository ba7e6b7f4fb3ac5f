package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// A bucket may list late: a listing then lacks the newest objects of other processes, and has some that they have
// deleted. Notes, marks and claims are therefore in an objects.Index. Segments are too many for that, and this file
// finds them by name. A segment starts at the end of the one before it, or at an offset that the mark or a note gives
// (restarts). So a writer deletes segments only when a listing has shown the one from which readers continue:
//
//   - the compacted segment that replaces them;
//   - the segment that has the offset of the mark.

// ErrUnlisted says that a step has to wait for the bucket's listings. It is no failure of the archive.
var ErrUnlisted = errors.New("the bucket does not list the last changes of the archive yet; try again")

func (q Queue) checkListed(ctx context.Context, name string) error {
	listed, err := objects.IsListed(ctx, q.objects, name)
	if err == nil && !listed {
		return ErrUnlisted
	}
	return err
}

// checkListedAt fails with ErrUnlisted while listings lack the segment with the last offset before a mark. If that goes
// on after the mark, readers could not guess its name without the earlier ones. Otherwise a sweep would miss it.
func (q Queue) checkListedAt(ctx context.Context, first message.QueueOffset) error {
	if !objects.MayListLate(q.objects) {
		return nil
	}
	s, err := q.Locate(ctx, first-1)
	if IsDamage(err) { // it is swept already, or leads to no other segment
		return nil
	}
	if err != nil {
		return err
	}
	return q.checkListed(ctx, s.Name())
}

// NewWitnessName returns a name for a temporary object that no reader of the archive looks at.
func (g Generation) NewWitnessName() string {
	return objects.Escape(g.Broker) + "/" + claimsFolder + "witness-" + NewID()
}

// NoteRefill must precede the segments with which a writer fills some offsets of a hole.
func (q Queue) NoteRefill(ctx context.Context, from, to message.QueueOffset) error {
	if !objects.MayListLate(q.objects) {
		return nil
	}
	return q.AddNote(ctx, Note{Kind: Refilled, From: from, To: to})
}

// NoteUnlisted asks by name for a segment at each offset of a short part of a hole, all at once. Each one that exists
// gets a note, by which readers find it. It does not find compacted segments, whose names also have a level.
func (p Part) NoteUnlisted(ctx context.Context) error {
	exists := make([]bool, p.To-p.From)
	err := base.Parallel(ctx, len(exists), len(exists), func(_, i int) (err error) {
		name := segmentName{start: p.From + message.QueueOffset(i)}
		exists[i], err = objects.Exists(ctx, p.Queue.objects, p.Queue.folder+name.String())
		return err
	})
	for i := 0; i < len(exists) && err == nil; i++ {
		if start := p.From + message.QueueOffset(i); exists[i] {
			err = p.Queue.NoteRefill(ctx, start, start+1)
		}
	}
	return cmp.Or(err, ctx.Err())
}

// unlistedMark returns the mark that the begin note repeats, if it exists. The index may lack it.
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

// restarts returns the offsets at which a writer begins a segment that follows no other one.
func restarts(m Mark, notes Notes) []message.QueueOffset {
	starts := []message.QueueOffset{m.Began, max(m.First, m.Began)}
	for _, n := range notes {
		switch {
		case n.Kind == Wanted, n.Kind == Refilled:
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
	slices.SortFunc(starts, cmp.Compare[message.QueueOffset])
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
	isFound := err == nil && s != nil && s.covers(off)
	if err != nil || isFound {
		return s, err
	}
	starts, err := q.readRestarts(ctx)
	if err != nil {
		return nil, err
	}
	if s, err = q.appendedUpTo(ctx, off, s, starts); s == nil || !s.covers(off) {
		return nil, err
	}
	return s, nil
}

func (q Queue) readRestarts(ctx context.Context) ([]message.QueueOffset, error) {
	mark, _, err := q.mark(ctx)
	if err != nil && !IsDamage(err) {
		return nil, err
	}
	notes, err := q.notes(ctx)
	return restarts(mark, notes), err
}

// endOfHole returns the start of the first segment after the missing offset from. No listed one starts before listed.
func (q Queue) endOfHole(ctx context.Context, from, listed message.QueueOffset) (message.QueueOffset, error) {
	if !objects.MayListLate(q.objects) {
		return listed, nil
	}
	starts, err := q.readRestarts(ctx)
	if err != nil {
		return 0, err
	}
	slices.SortFunc(starts, cmp.Compare[message.QueueOffset])
	for _, start := range slices.Compact(starts) {
		if start <= from || start >= listed {
			continue
		}
		if exists, err := objects.Exists(ctx, q.objects, q.folder+segmentName{start: start}.String()); exists || err != nil {
			return start, err
		}
	}
	return listed, nil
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
