package consumequeue

import (
	"context"
	"iter"
	"math"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// RawQueue is the directory of a queue as it lies on the disk, sound or not.
// Tools read it with a RawReader where OpenTable would reject or fix it.
type RawQueue struct {
	Kind  Kind
	Topic string
	ID    int32
	Dir   string
	Files []logwalk.Segment // by start; may be empty
}

// ListRaw returns the queues below dir, the folder of the topics. list reads a
// directory. Names that belong to no queue are skipped.
func ListRaw(dir string, kind Kind, list func(dir string) []vfs.Entry) []*RawQueue {
	queues := Folders(dir, kind, list, nil)
	for _, q := range queues {
		q.Files = logwalk.List([]string{q.Dir}, list, nil)
	}
	return queues
}

// Folders is ListRaw without the files. other, if set, gets the paths that are
// not the folder of a topic or queue.
func Folders(dir string, kind Kind, list func(dir string) []vfs.Entry, other func(path string)) (queues []*RawQueue) {
	entries := list(dir)
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name); e.IsDir() && !isSuperseded(e.Name, entries) {
			queues = append(queues, topicFolders(path, kind, list(path), other)...)
		} else if other != nil {
			other(path)
		}
	}
	return queues
}

// topicFolders is Folders for the entries of one topic's folder.
func topicFolders(dir string, kind Kind, entries []vfs.Entry, other func(path string)) (queues []*RawQueue) {
	for _, e := range entries {
		path := filepath.Join(dir, e.Name)
		if id, ok := parseQueueID(e.Name); ok && e.IsDir() {
			queues = append(queues, &RawQueue{Kind: kind, Topic: TopicOf(filepath.Base(dir)), ID: id, Dir: path})
		} else if other != nil {
			other(path)
		}
	}
	return queues
}

// Len returns the number of slots in one file.
func (q *RawQueue) Len(file int) int64 { return q.Files[file].Size / int64(q.Kind.UnitSize()) }

// Slots returns the first slot of the first file and the slot behind the last.
func (q *RawQueue) Slots() (from, to int64) {
	if len(q.Files) == 0 {
		return 0, 0
	}
	size := int64(q.Kind.UnitSize())
	return q.Files[0].Start / size, q.Files[len(q.Files)-1].End() / size
}

// Decode reads the unit of either kind that b begins with. A valid unit of a
// simple queue gets its slot as Base and a Count of 1, so that Valid and Next
// hold for both kinds.
func (k Kind) Decode(b []byte, slot int64) (u BatchUnit) {
	if k == Batch {
		u, _ = DecodeBatchUnit(b) // too few bytes give the zero unit
		return u
	}
	s, _ := DecodeUnit(b)
	u.Physical, u.Size, u.Tags = s.Physical, s.Size, s.Tags
	if s.Valid() {
		u.Base, u.Count = message.QueueOffset(slot), 1
	}
	return u
}

// Slot is a unit, as Kind.Decode returns it, and its place.
type Slot struct {
	BatchUnit
	Fill bool  // a fill unit, which is not Valid
	File int   // index into RawQueue.Files
	Off  int64 // byte offset in that file
}

// Written reports whether the slot holds a valid unit or a fill unit. A queue ends
// at the first slot that does not.
func (s Slot) Written() bool { return s.Fill || s.Valid() }

// RawReader reads the units of RawQueues in any order. It keeps one file open,
// and is for one goroutine.
type RawReader struct {
	// Open opens a file, or reports why it cannot and returns nil.
	Open func(path string) *logwalk.File

	file    *logwalk.File
	segment *logwalk.Segment // of file
	buf     []byte           // of the file before
}

// rawBlock is how many units a RawReader reads at a time.
const rawBlock = 512

// At returns the unit in a slot as Kind.Decode does, or the zero unit when no
// readable file has the slot.
func (r *RawReader) At(q *RawQueue, slot int64) BatchUnit { return r.Slot(q, slot).BatchUnit }

// Slot is At with the place of the unit.
func (r *RawReader) Slot(q *RawQueue, slot int64) Slot {
	size := int64(q.Kind.UnitSize())
	file := logwalk.Find(q.Files, slot*size)
	if slot < 0 || slot >= math.MaxInt64/size || file < 0 {
		return Slot{}
	}
	return r.read(q, file, slot*size-q.Files[file].Start, rawBlock)
}

// In returns slot i of one file.
func (r *RawReader) In(q *RawQueue, file int, i int64) Slot {
	return r.read(q, file, i*int64(q.Kind.UnitSize()), rawBlock)
}

// read decodes the unit at off, and buffers the block of units around it.
func (r *RawReader) read(q *RawQueue, file int, off, block int64) Slot {
	s, size := Slot{File: file, Off: off}, int64(q.Kind.UnitSize())
	f := r.Enter(q, file)
	if f == nil || off+size > f.Size {
		return s
	}
	b := f.Buffered(off)
	if int64(len(b)) < size {
		inBlock := off % (block * size)
		b = f.Window(off-inBlock, inBlock+size, block*size)[inBlock:]
	}
	s.BatchUnit = q.Kind.Decode(b, (r.segment.Start+off)/UnitSize)
	s.Fill = q.Kind == Simple && s.Size == fillSize
	return s
}

// Enter makes one file the open one and returns it, or nil if it cannot be opened.
func (r *RawReader) Enter(q *RawQueue, file int) *logwalk.File {
	if g := &q.Files[file]; r.segment != g {
		r.Close()
		if r.file = r.Open(g.Path(q.Dir)); r.file != nil {
			r.segment, r.file.Buf, r.file.Size = g, r.buf, min(r.file.Size, g.Size)
		}
	}
	return r.file
}

// Units yields the written slots of the files [from, to). It stops at the end of
// the queue, at a missing file, and when ctx ends.
func (r *RawReader) Units(ctx context.Context, q *RawQueue, from, to int) iter.Seq[Slot] {
	return func(yield func(Slot) bool) {
		for file := from; file < to && (file == from || q.Files[file].Start == q.Files[file-1].End()); file++ {
			for i := range q.Len(file) {
				s := r.In(q, file, i)
				if !s.Written() || (i%rawBlock == 0 && ctx.Err() != nil) || !yield(s) {
					return
				}
			}
		}
	}
}

// Tail returns the last file that begins with a unit, or else the first file, and
// the number of its units, by halving.
func (r *RawReader) Tail(q *RawQueue) (file int, n int64) {
	if len(q.Files) == 0 {
		return 0, 0
	}
	unwritten := func(i int64) bool { return !r.read(q, file, i*int64(q.Kind.UnitSize()), 1).Written() }
	for file = len(q.Files) - 1; file > 0 && unwritten(0); {
		file--
	}
	return file, Search(0, q.Len(file), unwritten)
}

// Search returns the first slot whose unit is not before, by halving. Fill units
// count as before, unwritten slots do not; before sees only valid units.
func (r *RawReader) Search(q *RawQueue, before func(BatchUnit) bool) int64 {
	lo, hi := q.Slots()
	return Search(lo, hi, func(slot int64) bool {
		s := r.Slot(q, slot)
		return !s.Written() || (s.Valid() && !before(s.BatchUnit))
	})
}

// Search is sort.Search for the slots [lo, hi), whose numbers may exceed an int.
func Search(lo, hi int64, f func(int64) bool) int64 {
	for lo < hi {
		if mid := lo + (hi-lo)/2; f(mid) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	return lo
}

// Close closes the open file. The reader stays usable.
func (r *RawReader) Close() {
	if r.file != nil {
		r.file.Close()
		r.file, r.segment, r.buf = nil, nil, r.file.Buf[:0]
	}
}
