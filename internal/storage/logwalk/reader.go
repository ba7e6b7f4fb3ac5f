package logwalk

import (
	"context"
	"fmt"
	"sort"

	"github.com/gantrymq/gantry/internal/base"
)

// Reader is a Walker that moves between the files of a log. It keeps one of
// them open. Set Files, Open and Options, then call Enter, or set Pos and call Next.
type Reader struct {
	Walker
	Files []Segment // by start; Size is how much of the log each one covers
	Open  func(Segment) (*File, error)
}

// Close closes the open file. The reader stays usable.
func (r *Reader) Close() {
	if r.file.To > r.file.From {
		r.File.Close()
		r.file = base.Range[int64]{}
	}
}

// Enter opens the file that holds pos, for the methods of Walker, and sets Pos.
func (r *Reader) Enter(pos int64) error {
	if pos < r.file.From || pos >= r.file.To {
		i := Find(r.Files, pos)
		if i < 0 {
			return fmt.Errorf("no file of the log holds position %d", pos)
		}
		r.Close()
		f, err := r.Open(r.Files[i])
		if err != nil {
			return err
		}
		history, passed := r.History, r.Passed
		if pos == r.Files[i].Start { // judged as by a Walker that sees only this file
			history = History{StaleBefore: history.StaleBefore}
		}
		r.Reset(f, r.Files[i].Start, r.Files[i].Size)
		r.History, r.Passed = history, passed
	}
	r.Pos = pos
	return nil
}

// Next is Walker.Next for the whole log: the walk continues after Blank, Damage
// may span files, missing ones too, and End is the end of the log.
func (r *Reader) Next(ctx context.Context) Item {
	it := Item{Kind: End, From: r.Pos, To: r.Pos}
	err := r.Enter(r.Pos)
	switch {
	case err == nil:
		if it = r.Walker.Next(ctx); it.Kind != End {
			return it
		}
	case Find(r.Files, r.Pos) >= 0:
		return Item{Kind: Failed, From: it.From, Reason: err}
	default:
		r.Passed = Passed{}
	}
	later := r.Files[sort.Search(len(r.Files), func(i int) bool { return r.Files[i].Start > it.From }):]
	if err != nil && len(later) > 0 {
		it.Reason = err
	}
	for _, g := range later {
		if err := r.Enter(g.Start); err != nil {
			return Item{Kind: Failed, From: it.From, Reason: err}
		}
		if it = r.resume(ctx, it, r.search(ctx, g.Start, g.Start)); it.Kind != End {
			return it
		}
	}
	r.Pos = it.From
	return it
}
