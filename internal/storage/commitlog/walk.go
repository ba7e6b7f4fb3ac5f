package commitlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/message"
)

// chunkSize is how many bytes are copied at a time, and how many a walk reads
// between two looks at its context.
const chunkSize = 1 << 20

// openFile opens a file for recovery. Positional reads are faster than a
// mapping for bytes that are read once.
func (l *Log) openFile(f *mappedfile.File) (*logwalk.File, error) {
	in, err := logwalk.Open(l.opts.FS, f.Path(), nil)
	if err != nil {
		return nil, fmt.Errorf("open commit log: %w", err)
	}
	return in, nil
}

// inUse returns a reader of a file that may be appended to meanwhile.
func inUse(f *mappedfile.File) *logwalk.File { return &logwalk.File{Src: f, Size: f.Size()} }

// reader returns a reader of the log from pos on that ends at limit.
func (l *Log) reader(pos, limit message.PhysicalOffset, open func(*mappedfile.File) (*logwalk.File, error)) *logwalk.Reader {
	files := l.files.Files()
	r := &logwalk.Reader{}
	for _, f := range files {
		if f.Start() < int64(limit) {
			r.Files = append(r.Files, logwalk.Segment{Start: f.Start(), Size: f.Size()})
		}
	}
	r.Open = func(g logwalk.Segment) (*logwalk.File, error) { return open(files[logwalk.Find(r.Files, g.Start)]) }
	r.Pos = int64(pos)
	return r
}

// walkFile calls fn for each record from w.Pos on and returns the item at which
// it stopped. The error is that of fn or ctx.
func walkFile(ctx context.Context, w *logwalk.Walker, p *progress, fn func(v *message.View) error) (logwalk.Item, error) {
	told := w.Pos
	defer func() { p.add(w.Pos - told) }()
	for {
		it := w.Step()
		if it.Kind != logwalk.Record {
			return it, ctx.Err()
		}
		if it.From-told >= chunkSize {
			if err := ctx.Err(); err != nil {
				return it, err
			}
			p.add(it.From - told)
			told = it.From
		}
		if err := fn(&w.View); err != nil {
			return it, err
		}
	}
}

// itemError returns the error for an item of f where a valid record was
// expected: a *base.CorruptError unless reading failed.
func (l *Log) itemError(f *mappedfile.File, it logwalk.Item) error {
	switch {
	case errors.Is(it.Reason, base.ErrClosed): // the log was closed, or the file removed
		return l.missing(message.PhysicalOffset(it.From))
	case it.Kind == logwalk.Failed:
		return fmt.Errorf("read commit log: %w", it.Reason)
	}
	return &base.CorruptError{File: f.Path(), Offset: it.From - f.Start(), Reason: itemReason(it)}
}

// itemReason says why an item is no valid record.
func itemReason(it logwalk.Item) string {
	switch {
	case it.Reason != nil:
		return it.Reason.Error()
	case it.Kind == logwalk.Blank:
		return "no record: the rest of the file is blank"
	}
	return "zeros where a record should begin"
}

// NextRecord returns the position of the first valid record behind the corrupt
// one at at, or limit. It also passes over pages that cannot be read, but not over a
// file that cannot be opened for now: it then fails with base.IsShortage, and returns at.
func (l *Log) NextRecord(at, limit message.PhysicalOffset) (message.PhysicalOffset, error) {
	ctx, stop := context.WithCancelCause(context.Background())
	defer stop(nil)
	bad := func(_, _ int64, err error) {
		if base.IsShortage(err) {
			stop(err)
		}
	}
	r := l.reader(at, limit, func(f *mappedfile.File) (*logwalk.File, error) {
		return &logwalk.File{Src: f, Size: min(f.Size(), int64(limit)-f.Start()), Bad: bad}, nil
	})
	r.Check.BodyCRC = true
	it := r.Next(ctx)
	if err := context.Cause(ctx); err != nil {
		return at, fmt.Errorf("read commit log: %w", err)
	}
	if it.Kind != logwalk.End {
		return min(message.PhysicalOffset(it.To), limit), nil
	}
	return limit, nil
}
