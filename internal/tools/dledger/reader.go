package dledger

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// readAhead is the length of a sequential read.
const readAhead = 256 << 10

// Reader reads the entries of one log. It is for one goroutine.
type Reader struct {
	dirs []string
	log  logwalk.Reader
}

// NewReader returns a reader for the files, which lie in dirs and follow each other without a gap.
func NewReader(fsys vfs.FS, dirs []string, files []logwalk.Segment) *Reader {
	r := &Reader{dirs: dirs}
	r.log.Options = logwalk.Options{Check: message.CheckOptions{BodyCRC: true, AllowMissingBodyCRC: true}, Bodies: true}
	r.log.Files = files
	r.log.Open = func(g logwalk.Segment) (*logwalk.File, error) { return logwalk.Open(fsys, g.Path(dirs...), nil) }
	return r
}

// Close closes the open file.
func (r *Reader) Close() { r.log.Close() }

// At returns the entry at a position, or None. The view is nil for an empty entry, and is
// valid until the next call. The error is that of a failed read.
func (r *Reader) At(pos int64) (Entry, *message.View, error) {
	i := logwalk.Find(r.log.Files, pos)
	if i < 0 {
		return None, nil, nil
	}
	if err := r.log.Enter(pos); err != nil {
		return None, nil, err
	}
	e, v, invalid := r.read(r.log.Files[i], pos, 0)
	if invalid != nil {
		e = None
	}
	return e, v, r.log.File.Err
}

// read returns the entry at pos in the open file g, or the reason why there is none.
func (r *Reader) read(g logwalk.Segment, pos, ahead int64) (Entry, *message.View, error) {
	e, err := parseHeader(r.log.File.Window(pos-g.Start, HeaderSize, ahead), pos, g.End())
	if err != nil || e.Empty() {
		return e, nil, err
	}
	r.log.Pos = pos + HeaderSize
	switch it := r.log.Step(); {
	case it.Kind != logwalk.Record:
		return e, nil, fmt.Errorf("entry %d: %s", e.Index, cmp.Or(it.Why(), "its record is missing"))
	case it.To != pos+e.Size:
		return e, nil, fmt.Errorf("entry %d has %d bytes, but its record %d", e.Index, e.Size, it.To-it.From)
	}
	return e, &r.log.View, nil
}

// Tail is the end of a log.
type Tail struct {
	Last   Entry // or None
	End    int64 // the position after the valid entries
	Reason error // why the bytes at End are no entry; nil if they are zeros
}

// Walk calls visit for each entry from the file with the given index on; v is as for At.
// The log ends at the first bytes that are not its next entry. If later entries follow
// those bytes, the error is a *base.CorruptError.
func (r *Reader) Walk(ctx context.Context, first int, visit func(e Entry, v *message.View) error) (Tail, error) {
	t := Tail{Last: None}
	for i := first; i < len(r.log.Files); i++ {
		complete, err := r.walkFile(ctx, r.log.Files[i], &t, visit)
		if err != nil {
			return t, err
		}
		if !complete {
			return t, r.refuseLater(ctx, r.log.Files[i:], t)
		}
	}
	return t, nil
}

// walkFile advances t through one file, and reports whether the log continues in the next.
func (r *Reader) walkFile(ctx context.Context, g logwalk.Segment, t *Tail, visit func(Entry, *message.View) error) (complete bool, err error) {
	if err := r.log.Enter(g.Start); err != nil {
		return false, err
	}
	for t.End = g.Start; ctx.Err() == nil; t.End += t.Last.Size {
		e, v, invalid := r.read(g, t.End, readAhead)
		if invalid == nil && t.Last != None && (e.Index != t.Last.Index+1 || e.Term < t.Last.Term) {
			invalid = fmt.Errorf("entry %d of term %d follows entry %d of term %d", e.Index, e.Term, t.Last.Index, t.Last.Term)
		}
		if invalid != nil {
			head := r.log.File.Window(t.End-g.Start, HeaderSize, 0)
			complete = isBlank(head, g.End()-t.End)
			if !complete && !base.AllZero(head) {
				t.Reason = invalid
			}
			return complete, r.log.File.Err
		}
		if err := visit(e, v); err != nil {
			return false, err
		}
		t.Last = e
	}
	return false, ctx.Err()
}

// refuseLater fails if the log continues somewhere after t, which lies in the first of files.
func (r *Reader) refuseLater(ctx context.Context, files []logwalk.Segment, t Tail) error {
	for _, g := range files {
		e, err := r.search(ctx, g, max(t.End+1, g.Start), t.Last)
		if err != nil {
			return err
		}
		if e != None {
			return base.Corruptf(files[0].Path(r.dirs...), t.End-files[0].Start, "%v, and valid entries follow from index %d on, at position %d",
				cmp.Or(t.Reason, errors.New("zeros stand in the place of an entry")), e.Index, e.Position)
		}
	}
	return nil
}

// search returns the first valid entry of g from a position on that can come after last, or None.
//
// DLedger does not erase what it truncates. A former leader therefore keeps its uncommitted
// entries after the end of its log. They have a lower term than last, and do not count.
func (r *Reader) search(ctx context.Context, g logwalk.Segment, from int64, last Entry) (Entry, error) {
	if err := r.log.Enter(g.Start); err != nil {
		return None, err
	}
	const magicEnd = posSize - 1 // the only byte of the magic that is not zero
	f := r.log.File
	for off, data := range f.Data(ctx, from-g.Start+magicEnd, g.Size) {
		for done := 0; ; done++ {
			i := bytes.IndexByte(data[done:], magicEntry)
			if i < 0 {
				break
			}
			done += i
			pos := g.Start + off + int64(done) - magicEnd
			if statedPosition(f.Window(pos-g.Start, HeaderSize, readAhead)) != pos {
				continue
			}
			e, _, invalid := r.read(g, pos, 0)
			if invalid == nil && e.Index > last.Index && e.Term >= last.Term {
				return e, nil
			}
		}
	}
	return None, cmp.Or(f.Err, ctx.Err())
}
