package inspect

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// readAhead is how much of a file is read at a time.
const readAhead = 512 << 10

// Damage is a range of the log without a valid record.
type Damage struct {
	File     string // path of the file
	From, To int64  // positions in the log
	Reason   string
}

// logReader reads the log. Files and pages that cannot be read count as zeros.
type logReader struct {
	logwalk.Reader
	bad     error             // the last failure to open or read
	badSpan base.Range[int64] // holds the failures not yet passed
}

// reader returns a reader that stands at from, or at the nearer end of the log.
func (s *Store) reader(from int64, o logwalk.Options) *logReader {
	r := &logReader{}
	o.KeepStale, o.Protected = o.KeepStale || s.timesFall, s.protected
	r.Files, r.Options, r.Pos = s.log, o, min(max(from, s.Min()), s.Top())
	r.Open = func(g logwalk.Segment) (*logwalk.File, error) {
		note := func(off, n int64, err error) {
			if r.badSpan.To <= r.Pos {
				r.badSpan.From = g.Start + off
			}
			r.bad, r.badSpan.To = err, g.Start+off+n
		}
		f, err := logwalk.Open(s.fs, g.Path(s.logDirs...), note)
		if err != nil {
			note(0, g.Size, err)
			f = &logwalk.File{}
		}
		return f, nil
	}
	return r
}

// messages are the options for reading messages that are handed out.
var messages = logwalk.Options{Check: logwalk.Checksums, Bodies: true}

// why is it.Why, or the read error that caused the item.
func (r *logReader) why(it logwalk.Item) string {
	switch {
	case r.badSpan.To <= it.From || r.badSpan.From >= it.To:
		return it.Why()
	case errors.Is(r.bad, fs.ErrNotExist):
		return "the file was removed meanwhile"
	}
	return r.bad.Error()
}

// read fills p with the bytes from phy on; where no file is, with zeros.
func (r *logReader) read(p []byte, phy int64) {
	for len(p) > 0 && r.Enter(phy) == nil {
		g := r.Files[logwalk.Find(r.Files, phy)]
		n := min(int64(len(p)), g.End()-phy)
		r.File.Read(p[:n], phy-g.Start)
		p, phy = p[n:], phy+n
	}
	clear(p)
}

// header returns the header of the record at phy, zero if there is none.
func (s *Store) header(phy int64) message.Header {
	r := s.reader(phy, logwalk.Options{})
	defer r.Close()
	if r.Enter(phy) != nil || r.Outline(phy) != nil {
		return message.Header{}
	}
	return r.View.Header
}

// walkLog calls fn for each record, blank and corrupt range that begins in
// [from, to), without verifying checksums.
func (s *Store) walkLog(ctx context.Context, from, to int64, fn func(logwalk.Item, *message.View)) error {
	r := s.reader(from, logwalk.Options{})
	defer r.Close()
	for r.Pos < to && ctx.Err() == nil {
		it := r.Next(ctx)
		if it.Kind == logwalk.End || it.Kind == logwalk.Failed {
			break
		}
		fn(it, &r.View)
	}
	return ctx.Err()
}

// writtenTo returns where the records of the log end at this moment.
func (s *Store) writtenTo(ctx context.Context) (int64, error) {
	r := s.reader(0, logwalk.Options{})
	defer r.Close()
	for _, g := range slices.Backward(s.log) {
		if r.Enter(g.Start) == nil && r.Frame(g.Start).Kind == logwalk.Record {
			break
		}
	}
	for buf := make([]byte, readAhead); ctx.Err() == nil; {
		if (r.Enter(r.Pos) != nil || len(r.Run(buf)) == 0) && r.Next(ctx).Kind == logwalk.End {
			break
		}
	}
	return r.Pos, ctx.Err()
}
