package archive

import (
	"context"
	"slices"

	"github.com/gantrymq/gantry/message"
)

// GivenUp returns the lost notes that an operator has asked for. Their segments may yet turn up. Other lost notes are
// for offsets that were never copied, where a segment may be of another log or purged.
func (all Notes) GivenUp() Notes {
	return slices.DeleteFunc(all.Of(Lost), func(n Note) bool { return n.Before == 0 })
}

// compactedTo returns the offset up to which compaction has begun to work.
func (s State) compactedTo() (to message.QueueOffset) {
	for _, n := range s.Notes.Of(CompactedTo) {
		to = max(to, n.To)
	}
	return to
}

// NewGivenUp returns the note for a hole that an operator gives up. Its Before is one more than the offset up to which
// the queue is known to be compacted. An interrupted run counts as 0, because it would continue without a new note.
func (q Queue) NewGivenUp(ctx context.Context, hole Gap) (Note, error) {
	n := Note{Kind: Lost, From: hole.From, To: hole.To, Before: 1}
	notes, err := q.notes(ctx)
	to := State{Notes: notes}.compactedTo()
	if err != nil || to == 0 {
		return n, err
	}
	last, err := q.Locate(ctx, to-1)
	if IsDamage(err) {
		return n, nil
	}
	if err == nil && last.Level > 0 {
		n.Before += int64(to)
	}
	return n, err
}

// HasCompactedWithout reports whether later records may have been compacted while the offsets of a note were given up.
// A value at those offsets would outlive a later record that deletes its key.
func (s State) HasCompactedWithout(givenUp Note) bool {
	return s.compactedTo() > max(givenUp.To, message.QueueOffset(givenUp.Before-1))
}

// FindCovered returns the offsets of up to limit listed segments, the newest first. Unlike FindHoles, it counts a
// segment with a corrupt head as absent.
func (h History) FindCovered(ctx context.Context, limit int) (covered []Gap, _ error) {
	for _, p := range slices.Backward(h.WithoutGaps(h.Absences())) {
		for name, err := range p.Queue.namesFrom(ctx, p.To-1) {
			if err != nil || len(covered) == limit {
				return covered, err
			}
			s, err := p.Queue.open(ctx, name)
			if IsDamage(err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			if s.End > p.From {
				covered = append(covered, Gap{From: max(s.Start, p.From), To: min(s.End, p.To)})
			}
			if s.Start <= p.From {
				break
			}
		}
	}
	return covered, nil
}
