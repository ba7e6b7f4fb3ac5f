package indexfile

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"math"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// Lookup yields the positions of the messages that have a key with this hash
// and may have a store time in [begin, end] (ms), newest first, each position
// once. Other keys have the same hash, and times are known to a second only:
// the caller compares the record before it counts a hit. A negative hash has
// no hits.
//
// Damage does not make the result incomplete: where a chain is broken, the
// file's entries are searched one by one, and Options.OnDamage is told. An
// error is yielded for each file that cannot be read, and the others follow.
// The sequence sees messages put before it began and perhaps later ones. It
// may be used again and by several goroutines.
func (x *Index) Lookup(hash int32, begin, end int64) iter.Seq2[Candidate, error] {
	return x.LookupBefore(hash, begin, end, math.MaxInt64)
}

// LookupBefore is Lookup for the messages at physical offsets below limit: the
// next page after the one that ended with limit.
//
// Which files are visited: all, except those that lie behind limit and those
// whose header's times exclude the window. Header times are the first and the
// last entry's, not the smallest and largest, so they are used only for files
// whose store times are known not to decrease, which are those this package
// wrote (State.MonotoneFrom). Files of a Java broker, whose clock may have been
// set back, are all visited.
func (x *Index) LookupBefore(hash int32, begin, end int64, limit message.PhysicalOffset) iter.Seq2[Candidate, error] {
	return func(yield func(Candidate, error) bool) {
		if x.closed.Load() {
			yield(Candidate{}, base.ErrClosed)
			return
		}
		if hash < 0 || begin > end {
			return
		}
		q := queries.Get().(*query)
		*q = query{x: x, hash: hash, begin: begin, end: end, limit: limit, files: x.list(), open: q.open}
		defer q.close()
		for last := message.PhysicalOffset(-1); ; {
			var err error
			switch i := q.newest(); {
			case q.needsFile(i):
				err = q.openFile()
			case i < 0:
				return
			case q.open[i].cand == last:
				err = q.advance(i)
			default:
				if last = q.open[i].cand; !yield(Candidate{Phy: last}, nil) {
					return
				}
			}
			if err != nil && !yield(Candidate{}, err) {
				return
			}
		}
	}
}

// query merges the chains of all files. Files seldom overlap, but two do when
// a message's keys filled one, and more do when a broker with a confused clock
// continued an old file. A file's chain is opened when the offset where the
// file ends is reached.
type query struct {
	x          *Index
	hash       int32
	begin, end int64
	limit      message.PhysicalOffset
	files      []*file  // not yet opened, oldest first
	open       []cursor // each has a candidate
}

var queries = sync.Pool{New: func() any { return new(query) }}

// newest returns the index of the cursor with the newest candidate, or -1.
func (q *query) newest() int {
	best := -1
	for i := range q.open {
		if best < 0 || q.open[i].cand > q.open[best].cand {
			best = i
		}
	}
	return best
}

// needsFile reports whether the next file may have a candidate as new as that of
// cursor i.
func (q *query) needsFile(i int) bool {
	n := len(q.files)
	return n > 0 && (i < 0 || q.files[n-1].endPhy.Load() >= int64(q.open[i].cand))
}

// openFile adds a cursor for the next file, if that has a candidate.
func (q *query) openFile() error {
	f := q.files[len(q.files)-1]
	q.files = q.files[:len(q.files)-1]
	if q.skip(f) {
		return nil
	}
	if n := len(q.files); n > 0 {
		next := q.files[n-1]
		next.prefetch(next.geo.SlotPos(next.geo.slotOf(q.hash)))
	}
	r, err := f.pin()
	switch {
	case err == nil:
		q.open = append(q.open, cursor{f: f, r: r, slot: f.geo.slotOf(q.hash), walked: math.MaxInt32, start: true})
		return q.advance(len(q.open) - 1)
	case q.x.closed.Load():
		return base.ErrClosed
	case errors.Is(err, errGone) || errors.Is(err, fs.ErrNotExist):
		return nil // deleted since the list was taken
	}
	return err
}

// advance moves cursor i to its next candidate or drops it.
func (q *query) advance(i int) error {
	f := q.open[i].f
	found, err := q.open[i].advance(q)
	if !found {
		f.unpin()
		q.open = slices.Delete(q.open, i, i+1)
	}
	if err != nil {
		return fmt.Errorf("index file %s: %w", f.path, err)
	}
	return nil
}

func (q *query) close() {
	for i := range q.open {
		q.open[i].f.unpin()
	}
	clear(q.open)
	*q = query{open: q.open[:0]}
	queries.Put(q)
}

// skip reports whether f cannot have a hit.
func (q *query) skip(f *file) bool {
	if f.count.Load() <= firstEntry {
		return true
	}
	if f.beginPhy.Load() >= int64(q.limit) {
		return true
	}
	b, e := f.beginTime.Load(), f.endTime.Load()
	return q.x.isMonotone(f) && (after(b, q.end) || before(e, q.begin))
}

// isMonotone reports whether f's store times do not decrease. It must be called
// after the times were loaded: the writer notes a step back before it publishes
// the entry.
func (x *Index) isMonotone(f *file) bool {
	b := f.beginTime.Load()
	return b > 0 && b <= f.endTime.Load() && f.beginPhy.Load() >= x.monotoneFrom.Load()
}
