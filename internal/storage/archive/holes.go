package archive

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// Absent returns a part for offsets that cannot be read. Every reader of it gets err.
func (q Queue) Absent(from, to message.QueueOffset, err error) Part {
	return Part{Queue{objects: &absence{q.objects, err}, folder: q.folder + "absent/"}, from, to}
}

// An absence is a store whose reads fail.
type absence struct {
	objects.Store
	err error
}

func (a *absence) Read(context.Context, string, int64, int64) ([]byte, error) { return nil, a.err }

func (a *absence) List(context.Context, string, string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) { yield(objects.Info{}, a.err) }
}

// absent returns the error of a part that Queue.Absent has made, and otherwise nil.
func (p Part) absent() error {
	if a, ok := p.Queue.objects.(*absence); ok {
		return a.err
	}
	return nil
}

// Absences returns the parts that are known to be unreadable without a request.
func (h History) Absences() (gaps []Gap) {
	for _, p := range h {
		if err := p.absent(); err != nil {
			gaps = append(gaps, Gap{p.From, p.To, err})
		}
	}
	return gaps
}

// FindHoles returns the ranges of offsets that no segment covers, the newest first. It begins at the
// end, reads the heads of about limit segments, and returns the history that it has not examined.
// A corrupt segment is no hole: most of its messages may be readable.
func (h History) FindHoles(ctx context.Context, limit int) (holes []Gap, rest History, err error) {
	for len(h) > 0 && limit > 0 {
		p := h[len(h)-1]
		found, reached, err := p.findHoles(ctx, &limit)
		if err != nil {
			return nil, nil, err
		}
		holes, h = append(holes, found...), h.Within(0, reached)
	}
	return holes, h, nil
}

func (p Part) findHoles(ctx context.Context, limit *int) (holes []Gap, reached message.QueueOffset, err error) {
	if err := p.absent(); err != nil {
		return []Gap{{p.From, p.To, err}}, p.From, nil
	}
	// suspect adds what no segment covers from an offset to before reached. One that starts earlier
	// than its successors may reach beyond them, after a compaction.
	suspect := func(from message.QueueOffset) error {
		for newer := len(holes); from < reached; {
			s, err := p.Queue.Locate(ctx, from)
			switch {
			case errors.Is(err, objects.ErrNotFound):
				to, endErr := p.Queue.endOfHole(ctx, from, reached)
				if endErr != nil {
					return endErr
				}
				holes, from = slices.Insert(holes, newer, Gap{from, to, err}), to
				continue
			case errors.Is(err, base.ErrCorrupt):
				return nil
			case err != nil:
				return err
			}
			from = s.End
		}
		return nil
	}
	reached = p.To
	for name, err := range p.Queue.coveringNames(ctx, p.To-1) {
		if err != nil {
			return nil, 0, err
		}
		if name.start >= reached {
			continue
		}
		s, err := p.Queue.open(ctx, name)
		switch {
		case isReplaced(err):
			continue
		case err == nil:
			err = suspect(max(s.End, p.From))
		}
		if err != nil && !errors.Is(err, base.ErrCorrupt) {
			return nil, 0, fmt.Errorf("look for missing segments: %w", err)
		}
		reached = max(name.start, p.From)
		if *limit--; *limit <= 0 || reached == p.From {
			return holes, reached, nil
		}
	}
	err = suspect(p.From)
	return holes, p.From, err
}
