package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// Scrubber checks the closed files of a store that is in use, one at a time:
// first its index files, then its log files. Of the checker's findings it returns
// those that cost a reader a message, as errors that wrap base.ErrCorrupt or the
// error of a read. A file that is gone was removed by retention and is skipped.
type Scrubber struct{ w logWorker }

// NewScrubber returns a scrubber for one pass, which ends with ctx.
func NewScrubber(ctx context.Context, fsys vfs.FS, verify message.CheckOptions) *Scrubber {
	s := &Scrubber{}
	s.w.c = &checker{
		ctx: ctx, fs: fsys, o: Options{Workers: 1},
		log: &logSet{traces: traces{at: map[int64]*trace{}}}, queues: &catalog{}, index: &indexSet{},
	}
	s.w.Check, s.w.KeepStale = verify, true
	return s
}

// IndexFile checks an index file in itself and returns the first corruption in it.
// If the index is complete, LogFile looks for the keys of records in the file.
func (s *Scrubber) IndexFile(path string, geo indexfile.Geometry, complete bool) error {
	c, f := s.w.c, &indexFile{path: path, file: path, sink: discard()}
	if err := c.examineIndex(f, geo); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	f.reportMisfit()
	if c.walkIndexFile(f); complete && f.ordered() {
		c.index.byPhy = append(c.index.byPhy, f)
	}
	if errs := f.sink.damage(); len(errs) > 0 {
		return errs[0]
	}
	return nil
}

// LogFile checks the log file that holds the positions from start to end, and
// passes each valid record to visit. protected is described in logwalk.Options.
func (s *Scrubber) LogFile(path string, start, end int64, protected base.Range[int64], visit func(*message.View)) []error {
	w, c := &s.w, s.w.c
	w.Protected = protected
	r := &logFile{seg: segment{Start: start, Size: end - start}, file: path, sink: discard()}
	in := c.open(r.sink, path)
	if in == nil {
		return r.sink.damage()
	}
	defer in.close()
	w.Reset(in.File, start, end-start)
	// Entries that fit no record harm no reader: only missing ones count.
	w.r, w.cursor = r, c.index.cursor(c, discard(), start)
	defer w.cursor.close()
	it := w.Next(c.ctx)
	for ; (it.Kind == logwalk.Record || it.Kind == logwalk.Damage) && c.ctx.Err() == nil; it = w.Next(c.ctx) {
		if it.Kind == logwalk.Damage {
			w.lost(w.At(it.From), it.To)
			continue
		}
		visit(&w.View)
		w.scanView()
		w.cursor.record(w, it.From-start)
	}
	if it.Kind == logwalk.End {
		r.sink.add(ruleLogRecord, path, it.From-start, "the records of this file end here (%s)", cmp.Or(it.Why(), "zeros"))
	}
	if r.notIndexed > 0 {
		r.sink.addAs(ruleIndexMissing, Error, "index", 0, "%d records are not found by one of their keys, the first at %d", r.notIndexed, start+r.notIndexedAt)
	}
	return r.sink.damage()
}

// damage empties the sink and returns its findings of severity Error.
func (s *sink) damage() (errs []error) {
	s.rep = newReporter(func(f Finding) {
		switch {
		case f.Severity < Error || errors.Is(s.readErr, fs.ErrNotExist):
		case f.Rule == ruleRead.name:
			errs = append(errs, fmt.Errorf("read %s at offset %d: %w", f.File, f.Offset, s.readErr))
		default:
			errs = append(errs, base.Corruptf(f.File, f.Offset, "%s", f.Detail))
		}
	})
	s.flush()
	return errs
}
