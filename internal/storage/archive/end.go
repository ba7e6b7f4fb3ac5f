package archive

import (
	"context"

	"github.com/gantrymq/gantry/message"
)

// A missing segment shows as a hole between its neighbours, but the newest one has no successor.
// So an empty object, the end note, is named by the offset that the segments have reached. Without
// it, the loss would look like messages that were never copied, and readers would skip them.

// notedEnd returns the offset of the highest end note, or 0.
func (q Queue) notedEnd(ctx context.Context) (message.QueueOffset, error) {
	for o, err := range q.objects.List(ctx, q.folder+endFolder, "") {
		if end, ok := parseOffsetName(o.Name); ok || err != nil {
			return end, err
		}
	}
	return 0, nil
}

// NoteEnd records that segments have been written up to end, unless an end note says so.
func (q Queue) NoteEnd(ctx context.Context, end message.QueueOffset) error {
	if noted, err := q.notedEnd(ctx); err != nil || noted >= end {
		return err
	}
	return q.AddEndNote(ctx, end)
}

// AddEndNote is NoteEnd with one request, for the writer of a new segment.
func (q Queue) AddEndNote(ctx context.Context, end message.QueueOffset) error {
	return q.objects.Create(ctx, q.folder+endFolder+offsetName(end), nil)
}

// SweepEndNotes deletes all but the highest.
func (q Queue) SweepEndNotes(ctx context.Context) error {
	end, err := q.notedEnd(ctx)
	if err != nil {
		return err
	}
	return q.deleteAfter(ctx, endFolder, offsetName(end))
}
