package commitlog

import (
	"context"
	"fmt"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// progressStep is how many bytes go by between two calls of
// ScanOptions.Progress.
const progressStep = 16 << 20

// progress adds up what several goroutines have read.
type progress struct {
	fn    func(done, total int64)
	total int64

	mu         sync.Mutex
	done, told int64
}

func (p *progress) add(n int64) {
	if p.fn == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done = min(p.done+n, p.total)
	hasJustFinished := p.done == p.total && p.told < p.total
	if p.done-p.told >= progressStep || hasJustFinished {
		p.told = p.done
		p.fn(p.done, p.total)
	}
}

// scanWalkers keeps walkers with their buffers between short scans.
var scanWalkers = sync.Pool{New: func() any { return new(logwalk.Walker) }}

// Scan reads the records in [from, to) in order and calls fn for each; blank
// records are passed over. from must be the start of a record or of a blank.
// The view and its bytes are valid during the call only. It returns the
// position up to which all records have been handled: to (the end of the file
// when to lies in its blank), or the start of the record that
//
//   - fn returned an error for, which Scan returns unchanged,
//   - reaches across to, or across Confirmed: the error is nil,
//   - is corrupt, or missing with its file: a *base.CorruptError,
//   - could not be read, was not read because ctx ended, or was removed from
//     the front of the log meanwhile (base.ErrNotFound).
//
// Scan may run beside appends and removals. It holds one chunk of about 1 MiB
// in memory, or one record when that is larger.
func (l *Log) Scan(ctx context.Context, from, to message.PhysicalOffset, opts ScanOptions, fn func(v *message.View) error) (message.PhysicalOffset, error) {
	w := scanWalkers.Get().(*logwalk.Walker)
	end, err := l.scan(ctx, w, nil, from, to, opts, fn)
	if w.File == nil || cap(w.File.Buf) <= chunkSize {
		scanWalkers.Put(w)
	}
	return end, err
}

// aheadChunks is how many chunks of records ScanAhead holds.
const aheadChunks = 4

// ScanAhead is Scan for much of the log and an fn that takes as long as reading:
// another goroutine reads and checks the records meanwhile, some chunks ahead,
// and calls Progress.
func (l *Log) ScanAhead(ctx context.Context, from, to message.PhysicalOffset, opts ScanOptions, fn func(v *message.View) error) (message.PhysicalOffset, error) {
	type chunk struct {
		buf   []byte
		views []message.View // into buf
	}
	full, free := make(chan *chunk, aheadChunks), make(chan *chunk, aheadChunks)
	for range aheadChunks {
		free <- new(chunk)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		for range full { // until the reading goroutine has ended
		}
	}()
	var end message.PhysicalOffset
	var err error
	go func() {
		defer close(full)
		at := <-free
		swap := func(used []byte) []byte {
			if len(at.views) == 0 {
				return used
			}
			at.buf = used
			full <- at
			select {
			case at = <-free:
			case <-ctx.Done():
				at = new(chunk)
			}
			return at.buf
		}
		end, err = l.scan(ctx, new(logwalk.Walker), swap, from, to, opts, func(v *message.View) error {
			at.views = append(at.views, *v)
			return nil
		})
		if len(at.views) > 0 {
			full <- at
		}
	}()
	for c := range full {
		for i := range c.views {
			if err := fn(&c.views[i]); err != nil {
				return c.views[i].PhysicalOffset, err
			}
		}
		c.views = c.views[:0]
		select {
		case free <- c:
		default: // ctx ended, and the reading goroutine made a chunk more
		}
	}
	return end, err
}

// scan is Scan with a given walker. swap becomes logwalk.File.Swap.
func (l *Log) scan(ctx context.Context, w *logwalk.Walker, swap func([]byte) []byte, from, to message.PhysicalOffset, opts ScanOptions, fn func(v *message.View) error) (message.PhysicalOffset, error) {
	to = min(to, l.Confirmed())
	p := progress{fn: opts.Progress, total: max(int64(to-from), 0)}
	w.Options = l.walkOptions(opts.Check)
	w.Bodies = true
	pos := from
	for pos < to {
		f := l.files.Find(int64(pos))
		if f == nil {
			return pos, l.missing(pos)
		}
		w.Reset(l.streamed(f, to), f.Start(), f.Size())
		w.File.Swap, w.Pos, w.Limit = swap, int64(pos), min(f.End(), int64(to))
		it, err := walkFile(ctx, w, &p, fn)
		switch pos = message.PhysicalOffset(it.From); {
		case err != nil || it.Kind == logwalk.Limit:
			return pos, err
		case it.Kind != logwalk.Blank:
			return pos, l.itemError(f, it)
		}
		pos = message.PhysicalOffset(it.To)
	}
	return pos, nil
}

// missing says why there is no file for a position.
func (l *Log) missing(pos message.PhysicalOffset) error {
	if state(l.state.Load()) == stateClosed {
		return l.stateError(stateClosed)
	}
	if first := l.files.First(); first != nil && int64(pos) >= first.Start() && l.files.Find(int64(pos)) == nil {
		for _, f := range l.files.Files() {
			if f.Start() > int64(pos) {
				return base.Corruptf(f.Path(), 0, "the file for position %d is missing in front of this one", pos)
			}
		}
	}
	return fmt.Errorf("commit log position %d, outside [%d, %d): %w", pos, l.Min(), l.Confirmed(), base.ErrNotFound)
}
