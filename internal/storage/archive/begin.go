package archive

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// A queue whose directory is absent looks like one that has not begun. So the first mark of each
// queue is repeated outside its directory, beside topic.json, in the queue's begin note.

func (q Queue) beginNote() string { return strings.TrimSuffix(q.folder, "/") + beginSuffix }

// Begin creates the first mark of a queue, and its begin note.
func (q Queue) Begin(ctx context.Context, m Mark) error {
	if err := q.SetMark(ctx, m); err != nil {
		return err
	}
	return q.NoteBegun(ctx, m)
}

// NoteBegun creates the begin note of a queue that has a mark, unless there is one. A queue may
// lack it, as after a crash.
func (q Queue) NoteBegun(ctx context.Context, m Mark) error {
	if noted, err := q.HasBegun(ctx); noted || err != nil {
		return err
	}
	if err := q.objects.Create(ctx, q.beginNote(), m.encode()); !errors.Is(err, objects.ErrExists) {
		return err
	}
	return nil
}

// HasBegun reports whether the queue has a begin note.
func (q Queue) HasBegun(ctx context.Context) (bool, error) {
	return objects.Exists(ctx, q.objects, q.beginNote())
}

// ErrAbsent returns the error of a queue that should have begun, and has no object.
func (q Queue) ErrAbsent() error {
	return fmt.Errorf("%w: %s is not there", ErrMissing, q.describe(""))
}

// LostMark returns the mark that stands in for one that is missing: the queue's first mark, raised to
// its oldest segment, because the missing mark may have let earlier ones be deleted. Without a begin
// note the queue begins with that segment, or else at 0. Later offsets that no segment has remain holes.
func (q Queue) LostMark(ctx context.Context) (Mark, error) {
	m, err := q.readMark(ctx, q.beginNote(), -1)
	isNoted := err == nil
	if !isNoted && !IsDamage(err) {
		return Mark{}, err
	}
	oldest := message.QueueOffset(-1)
	for name, err := range q.namesFrom(ctx, highestOffset) {
		if err != nil {
			return Mark{}, err
		}
		oldest = name.start
	}
	switch {
	case !isNoted:
		return Mark{First: max(oldest, 0), Began: max(oldest, 0)}, nil
	case oldest > max(m.First, m.Began):
		m.First = oldest
	}
	return m, nil
}
