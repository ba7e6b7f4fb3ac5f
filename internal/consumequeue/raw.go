package consumequeue

import (
	"math"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// RawQueue is the directory of a queue as it lies on the disk, sound or not.
// Tools read it with a RawReader where OpenTable would refuse or mend it.
type RawQueue struct {
	Kind  Kind
	Topic string
	ID    int32
	Dir   string
	Files []logwalk.Segment // by start; may be empty
}

// ListRaw returns the queues below dir, the folder of the topics. list reads a
// directory. Names that belong to no queue are skipped.
func ListRaw(dir string, kind Kind, list func(dir string) []vfs.Entry) (queues []*RawQueue) {
	for _, topic := range list(dir) {
		if !topic.IsDir() {
			continue
		}
		for _, e := range list(filepath.Join(dir, topic.Name)) {
			if id, ok := parseQueueID(e.Name); ok && e.IsDir() {
				path := filepath.Join(dir, topic.Name, e.Name)
				queues = append(queues, &RawQueue{kind, topic.Name, id, path, logwalk.List([]string{path}, list, nil)})
			}
		}
	}
	return queues
}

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
func (r *RawReader) At(q *RawQueue, slot int64) BatchUnit {
	size := int64(q.Kind.UnitSize())
	i := logwalk.Find(q.Files, slot*size)
	if slot < 0 || slot >= math.MaxInt64/size || i < 0 || (slot+1)*size > q.Files[i].End() {
		return BatchUnit{}
	}
	if g := &q.Files[i]; r.segment != g {
		r.Close()
		if r.file = r.Open(g.Path(q.Dir)); r.file == nil {
			return BatchUnit{}
		}
		r.segment, r.file.Buf = g, r.buf
	}
	off := slot*size - r.segment.Start
	inBlock := off % (rawBlock * size)
	return q.Kind.Decode(r.file.Window(off-inBlock, inBlock+size, rawBlock*size)[inBlock:], slot)
}

// Search returns the first slot whose unit is not before, by halving. Fill units
// count as before, unwritten slots do not; before sees only valid units.
func (r *RawReader) Search(q *RawQueue, before func(BatchUnit) bool) int64 {
	lo, hi := q.Slots()
	for lo < hi {
		mid := lo + (hi-lo)/2
		if u := r.At(q, mid); u.Simple().IsFill() || u.Valid() && before(u) {
			lo = mid + 1
		} else {
			hi = mid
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
