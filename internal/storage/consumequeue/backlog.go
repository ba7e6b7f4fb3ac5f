package consumequeue

import (
	"cmp"
	"hash/maphash"
	"sync"
)

const (
	blockUnits    = 1024
	backlogBlocks = 128 // 2.5 MiB at most
	blockWays     = 4   // places that a block may take
)

// backlog keeps blocks of units for consumers that are far behind the end of a Simple
// queue, so that a pull needs no system call for its units.
type backlog struct {
	sets [backlogBlocks / blockWays]blockSet
}

var blockSeed = maphash.MakeSeed()

// A blockKey has no padding, so that it is hashed in one piece.
type blockKey struct {
	queue    *Queue
	first    int64  // slot
	changing uint64 // Queue.changing before the block was read
}

// A blockSet holds the newest blocks of one hash. Its lock is not held across I/O.
type blockSet struct {
	mu     sync.Mutex
	blocks [blockWays]block
	oldest int
}

type block struct {
	key   blockKey
	units *[blockUnits * UnitSize]byte // nil: the block was asked for once, and not read
}

// read fills dst from slot on, up to the end of a block. It returns 0 if the caller has
// to read the queue itself, which then also meets any error.
func (b *backlog) read(q *Queue, slot int64, dst []Unit) int {
	key := blockKey{q, slot - slot%blockUnits, q.changing.Load()}
	if key.changing&1 != 0 || key.first < q.min.Load() || key.first+blockUnits > q.written.Load() {
		return 0
	}
	if key.first%q.t.perFile+blockUnits > q.t.perFile { // a read ends with its file
		return 0
	}
	set := &b.sets[maphash.Comparable(blockSeed, key)%uint64(len(b.sets))]
	units, again := set.visit(key, nil)
	if !again { // random reads, and more consumers than blocks, read no block
		return 0
	}
	if units == nil {
		units = new([blockUnits * UnitSize]byte)
		if n, err := q.read(key.first, units[:]); err != nil || n < blockUnits || q.changing.Load() != key.changing {
			return 0
		}
		set.visit(key, units)
	}
	rest := units[(slot-key.first)*UnitSize:]
	dst = dst[:min(len(dst), len(rest)/UnitSize)]
	for i := range dst {
		dst[i] = decodeUnit(rest[i*UnitSize:])
	}
	return len(dst)
}

// visit notes key, with its units unless they are nil. It returns the units that the set
// has for key, and whether key was noted before.
func (s *blockSet) visit(key blockKey, units *[blockUnits * UnitSize]byte) (_ *[blockUnits * UnitSize]byte, again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.blocks {
		if b := &s.blocks[i]; b.key == key {
			b.units = cmp.Or(units, b.units)
			return b.units, true
		}
	}
	s.blocks[s.oldest], s.oldest = block{key, units}, (s.oldest+1)%blockWays
	return units, false
}
