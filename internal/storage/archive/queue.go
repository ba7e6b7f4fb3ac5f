package archive

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// A Queue is the part of a generation that has the messages of one queue.
type Queue struct {
	objects objects.Store
	folder  string
	place   uint32
	reader  noteReader
}

func (q Queue) describe(name string) string { return q.objects.String() + "/" + q.folder + name }

// namesFrom yields the segments that start at or before an offset, the highest start first.
func (q Queue) namesFrom(ctx context.Context, off message.QueueOffset) iter.Seq2[segmentName, error] {
	return func(yield func(segmentName, error) bool) {
		for o, err := range q.objects.List(ctx, q.folder, offsetName(off)) {
			if name, ok := parseSegmentName(o.Name); (ok || err != nil) && !yield(name, err) {
				return
			}
		}
	}
}

// Locate returns the segment that covers an offset between the queue's mark and its end.
func (q Queue) Locate(ctx context.Context, off message.QueueOffset) (s *Segment, err error) {
	for range readAttempts { // compaction may delete a segment after it was listed
		if s, err = q.locate(ctx, off); !isReplaced(err) {
			break
		}
	}
	return s, err
}

// isReplaced reports whether an error may come from a segment that was deleted after it had been found.
func isReplaced(err error) bool { return errors.Is(err, objects.ErrNotFound) }

func (q Queue) locate(ctx context.Context, off message.QueueOffset) (*Segment, error) {
	if s := q.follow(ctx, off); s != nil && s.covers(off) {
		return s, nil
	}
	const examined = 16 // as a rule, the first one covers the offset
	n := 0
	var nearest *Segment
	for name, err := range q.namesFrom(ctx, off) {
		if err != nil {
			return nil, err
		}
		s, err := q.open(ctx, name)
		if isReplaced(err) && objects.MayListLate(q.objects) { // a second listing could have it again
			continue
		}
		if err != nil || s.covers(off) {
			return s, err
		}
		if nearest == nil || s.End > nearest.End {
			nearest = s
		}
		if n++; n == examined {
			break
		}
	}
	if s, err := q.locateUnlisted(ctx, off, nearest); s != nil || err != nil {
		return s, err
	}
	return nil, fmt.Errorf("%s has no segment with offset %d: %w", q.describe(""), off, objects.ErrNotFound)
}

// Segments yields the segments that cover the offsets from one to before another, in their order.
func (q Queue) Segments(ctx context.Context, from, to message.QueueOffset) iter.Seq2[*Segment, error] {
	return func(yield func(*Segment, error) bool) {
		for from < to {
			s, err := q.Locate(ctx, from)
			if !yield(s, err) || err != nil {
				return
			}
			from = s.End
		}
	}
}

// scanSize is how many bytes of records a scan reads at a time.
const scanSize = 4 << 20

// Scan yields the records of a segment that end after an offset.
func (s *Segment) Scan(ctx context.Context, from message.QueueOffset) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		for i := s.blockOf(from); i < len(s.Blocks); {
			blocks, err := s.ReadBlocks(ctx, i, scanSize)
			if err != nil {
				yield(Record{}, err)
				return
			}
			for _, b := range blocks {
				for _, r := range b.After(from) {
					if !yield(r, nil) {
						return
					}
				}
			}
			i += len(blocks)
		}
	}
}

// A Writer appends segments to a queue. After an error it cannot be used any more, and the
// queue's State must be read again.
type Writer struct {
	queue   Queue
	state   State
	builder builder
}

// NewWriter returns a writer that continues a queue which has begun.
func (q Queue) NewWriter(s State, limits Limits) *Writer {
	return &Writer{q, s, builder{limits: limits}}
}

// State returns the extent of what has been written.
func (w *Writer) State() State { return w.state }

// Add adds a record to the open segment, and reports whether that is full. It does not keep the bytes.
func (w *Writer) Add(r Record) (full bool, err error) {
	if h := &w.builder.head; h.Records > 0 && r.Offset <= h.Seal.Offset {
		base.Assert(false, "the record at %d follows that at %d in %s", r.Offset, h.Seal.Offset, w.queue.folder)
	}
	err = w.builder.add(r)
	return !w.builder.hasRoom(0, 0, 0), err
}

// Shrink frees the buffers of a writer that gets no more records. It returns the bytes that the open segment takes.
func (w *Writer) Shrink() int64 { return w.builder.shrink() }

// Flush writes the open segment, which covers the offsets before end even if it has no record.
// It fails with objects.ErrExists if another writer has continued the queue.
func (w *Writer) Flush(ctx context.Context, end message.QueueOffset) error {
	if end <= w.state.End {
		return nil
	}
	q, b := w.queue, &w.builder
	base.Assert(b.head.Records == 0 || b.head.Seal.Offset < end, "a segment of %s ends at %d, and has a record at %d", q.folder, end, b.head.Seal.Offset)
	if err := q.objects.Create(ctx, q.folder+segmentName{start: w.state.End}.String(), b.finish(q.place, w.state.End, end)); err != nil {
		return err
	}
	w.state.End, w.state.Seal = end, b.head.Seal
	b.reset()
	return nil
}
