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

type blockKey struct {
	queue    *Queue
	first    int64  // slot
	end      int64  // slot; a block ends early with its file or the written units
	changing uint64 // Queue.changing before the block was read
}

// set returns the index of the set for k. It uses the queue's name and not its address. Otherwise
// addresses would decide which reads go to the files, and the simulator could not repeat a run.
func (k blockKey) set() uint64 {
	name := [...]uint64{maphash.String(blockSeed, k.queue.topic), uint64(k.queue.id), uint64(k.first)}
	return maphash.Comparable(blockSeed, name) % (backlogBlocks / blockWays)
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
// to read the queue itself, which then also meets any error. With ahead, a missing block is read
// at once. Only then is a short block read, which the next units of its queue may outdate.
func (b *backlog) read(q *Queue, slot int64, dst []Unit, ahead bool) int {
	key := blockKey{queue: q, changing: q.changing.Load()}
	written, low := q.written.Load(), q.min.Load()
	if key.changing&1 != 0 || slot < low || slot >= written {
		return 0
	}
	file, aligned := slot-slot%q.t.perFile, slot-slot%blockUnits
	key.first, key.end = max(aligned, file, low), min(aligned+blockUnits, file+q.t.perFile, written)
	count := int(key.end - key.first)
	set := &b.sets[key.set()]
	units, again := set.visit(key, nil, count == blockUnits)
	if units == nil {
		if !again && !ahead { // random reads, and more consumers than blocks, read no block
			return 0
		}
		units = new([blockUnits * UnitSize]byte)
		if n, err := q.read(key.first, units[:count*UnitSize]); err != nil || n < count || q.changing.Load() != key.changing {
			return 0
		}
		set.visit(key, units, true)
	}
	rest := units[(slot-key.first)*UnitSize : count*UnitSize]
	dst = dst[:min(len(dst), len(rest)/UnitSize)]
	for i := range dst {
		dst[i] = decodeUnit(rest[i*UnitSize:])
	}
	return len(dst)
}

// visit returns the units that the set has for key, and whether key was noted before. If notes
// is set, it notes key, with its units unless they are nil.
func (s *blockSet) visit(key blockKey, units *[blockUnits * UnitSize]byte, notes bool) (_ *[blockUnits * UnitSize]byte, again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.blocks {
		if b := &s.blocks[i]; b.key == key {
			b.units = cmp.Or(units, b.units)
			return b.units, true
		}
	}
	if notes {
		s.blocks[s.oldest], s.oldest = block{key, units}, (s.oldest+1)%blockWays
	}
	return units, false
}
