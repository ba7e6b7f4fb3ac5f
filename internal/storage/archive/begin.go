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

// LostMark returns the mark that stands in for one that is missing: the queue's first mark, or 0 without a begin note.
// The missing mark may have let segments be deleted, so only the offsets from firstKept on count as holes. The mark
// itself is not raised, because it would erase an earlier segment that is not listed yet.
func (q Queue) LostMark(ctx context.Context) (m Mark, firstKept message.QueueOffset, err error) {
	if m, err = q.readMark(ctx, q.beginNote(), -1); IsDamage(err) {
		m = Mark{}
	} else if err != nil {
		return Mark{}, 0, err
	}
	for name, err := range q.namesFrom(ctx, highestOffset) {
		if err != nil {
			return Mark{}, 0, err
		}
		firstKept = name.start
	}
	if firstKept <= max(m.First, m.Began) {
		firstKept = m.First
	}
	return m, firstKept, nil
}
