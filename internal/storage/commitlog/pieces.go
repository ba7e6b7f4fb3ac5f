package commitlog

import (
	"context"
	"errors"
	"runtime"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/message"
)

// Piece is a run of valid records that FindTail has read.
type Piece struct {
	From    message.PhysicalOffset // of the first record
	Records int64
	Sum     uint64 // of ScanOptions.Hash over the records
	Notes   Notes  // of ScanOptions.NewNotes
}

// Notes get the records of one piece, in order. A view is valid during the call.
type Notes interface{ Add(*message.View) }

const (
	piecesPerFile  = 64
	minPieceSize   = 256 << 10
	maxTailWorkers = 4
	// guessWindow is how far into a piece its first record is looked for.
	guessWindow = 128 << 10
)

// pieceJob is the check of the records of a file that begin in [from, to).
type pieceJob struct {
	file     *mappedfile.File
	from, to int64
	guess    bool // from may lie inside a record
	result   chan pieceResult
}

// pieceResult is the outcome of walking one piece up to its first fault.
type pieceResult struct {
	Piece
	complete   bool // stop is the first record behind the piece
	stop       logwalk.Item
	history    logwalk.History
	last       message.PhysicalOffset // of the last record
	lastTime   int64
	withoutCRC message.PhysicalOffset // see Tail
	err        error                  // of reading
}

// cutIntoPieces divides files from position from on, and estimates their used bytes.
func (l *Log) cutIntoPieces(files []*mappedfile.File, from int64, opts ScanOptions) (jobs []pieceJob, total int64) {
	for _, f := range files {
		first, used := max(from, f.Start()), f.Start()+logwalk.Used(l.opts.FS, f.Path(), f.Size())
		total += max(used-first, 0)
		size := max(f.Size()/piecesPerFile, minPieceSize)
		for at := first; at < f.End(); {
			to := at + size
			if to >= used {
				to = f.End()
			}
			jobs = append(jobs, pieceJob{f, at, to, at > first, make(chan pieceResult, 1)})
			at = to
		}
	}
	return jobs, total
}

// checkFiles walks files from position from on until one is not complete, and fills in
// t up to its End. Workers check pieces ahead, from a guessed first record on. Such a
// result counts only if the piece before ends exactly there.
func (l *Log) checkFiles(ctx context.Context, files []*mappedfile.File, from message.PhysicalOffset, opts ScanOptions, t *Tail) (history logwalk.History, err error) {
	jobs, total := l.cutIntoPieces(files, int64(from), opts)
	p := &progress{fn: opts.Progress, total: total}
	defer l.checkAhead(ctx, jobs, opts)()
	var again logwalk.Walker
	continued := false // history has the first record of the next piece already
	for _, job := range jobs {
		if int64(t.End) >= job.to { // a large record or a blank covers the piece
			continue
		}
		if job.file.Start() > int64(t.End) {
			t.Reason = l.missing(t.End)
			break
		}
		var r pieceResult
		select {
		case r = <-job.result:
		case <-ctx.Done():
		}
		if err := ctx.Err(); err != nil {
			return history, err
		}
		if job.guess && r.From != t.End {
			job.from, job.guess = int64(t.End), false
			r = l.checkPiece(ctx, &again, job, opts)
		}
		if r.err != nil {
			return history, r.err
		}
		p.add(r.stop.From - int64(r.From))
		if r.Records > 0 {
			// A walk of one record lacks the store time of the record before it.
			if !continued || r.Records > 1 || r.complete {
				history = r.history
			}
			if opts.Checked != nil {
				opts.Checked(r.Piece)
			}
		}
		continued = r.complete
		if !l.extendTail(t, job.file, &r) {
			break
		}
	}
	p.add(p.total) // an estimate may not be reached
	return history, nil
}

// checkAhead starts the workers. stop ends them and waits for them.
func (l *Log) checkAhead(ctx context.Context, jobs []pieceJob, opts ScanOptions) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	walkers := make([]logwalk.Walker, min(runtime.GOMAXPROCS(0), maxTailWorkers))
	var group sync.WaitGroup
	group.Go(func() {
		_ = base.Parallel(ctx, len(walkers), len(jobs), func(worker, i int) error { // only ctx fails it
			w := walkers[worker] // a copy: neighbours in the slice share cache lines
			jobs[i].result <- l.checkPiece(ctx, &w, jobs[i], opts)
			walkers[worker] = w
			return nil
		})
	})
	return func() {
		cancel()
		group.Wait()
	}
}

// extendTail adds a piece of f to t and reports whether the log continues behind it.
func (l *Log) extendTail(t *Tail, f *mappedfile.File, r *pieceResult) bool {
	if r.Records > 0 {
		t.Records += r.Records
		t.Last, t.StoreTime = r.last, r.lastTime
		t.WithoutCRC = max(t.WithoutCRC, r.withoutCRC)
	}
	if r.stop.Kind == logwalk.Blank {
		t.End = message.PhysicalOffset(f.End())
		return true
	}
	t.End = message.PhysicalOffset(r.stop.From)
	t.BodyIntact = r.stop.Reason == logwalk.ErrTorn || logwalk.IsPropertyCRCError(r.stop.Reason)
	if r.stop.Reason != nil {
		t.Reason = l.itemError(f, r.stop)
	}
	return r.complete
}

// errPieceEnd ends the walk of a piece.
var errPieceEnd = errors.New("end of the piece")

// checkPiece walks one piece. The result's From is -1 if there is no guess.
func (l *Log) checkPiece(ctx context.Context, w *logwalk.Walker, job pieceJob, opts ScanOptions) (r pieceResult) {
	f := job.file
	in, err := l.openFile(f)
	if err != nil {
		return pieceResult{err: err}
	}
	defer in.Close()
	w.Options = l.walkOptions(opts.Check)
	w.Reset(in, f.Start(), f.Size())
	if w.Pos = job.from; job.guess {
		w.Pos = w.FirstFrame(job.from, guessWindow)
	}
	if r.From = message.PhysicalOffset(w.Pos); r.From < 0 {
		return r
	}
	if opts.NewNotes != nil {
		r.Notes = opts.NewNotes()
	}
	r.stop, r.err = walkFile(ctx, w, new(progress), func(v *message.View) error {
		if int64(v.PhysicalOffset) >= job.to {
			return errPieceEnd
		}
		r.Records++
		r.last, r.lastTime = v.PhysicalOffset, v.StoreTimestamp
		if w.LastCopied == w.Pos || !logwalk.ProvesCRC(v, opts.Check) {
			r.withoutCRC = message.PhysicalOffset(w.Pos)
		}
		if opts.Hash != nil {
			r.Sum += opts.Hash(v)
		}
		if r.Notes != nil {
			r.Notes.Add(v)
		}
		return nil
	})
	switch {
	case r.err == errPieceEnd:
		r.complete, r.err = true, nil
	case r.stop.Kind == logwalk.Failed:
		r.err = l.itemError(f, r.stop)
	}
	r.history = w.History
	return r
}
