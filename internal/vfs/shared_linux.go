package vfs

import (
	"math/bits"
	"sync/atomic"
)

// A group that replays thousands of queues uses every byte of the log, but in no order and too slowly to earn
// reading ahead. It makes far fewer requests if a miss reads its whole chunk once several neighbours are cached.
// But a consumer of one queue among 16 leaves as many neighbours, and wants no more. Only a chunk that is half
// read tells the two apart. So such a chunk earns the early reading of others, and some are left to show it again.
const (
	sharedPages = 8
	densePages  = chunkPages / 2
	// Each sampleEvery-th chunk is not read early.
	sampleEvery = 16
	// maxEarlyFills covers one pull of each of 10 000 queues. It bounds what is wasted when the readers change.
	maxEarlyFills = 2048
)

// sharing is the number of chunks that may be read early.
type sharing struct{ earlyFills atomic.Int64 }

// shared is that of all files, because a replay goes from one to the next.
var shared sharing

// fills reports whether to read all of a chunk that has so many pages cached, when n bytes are missed in it.
func (s *sharing) fills(chunk uint64, cached int, n int64) bool {
	switch left := s.earlyFills.Load(); {
	case cached < sharedPages*int(1+n>>(pageShift+1)), cached == chunkPages: // the previous record of a lone reader is not several
		return false
	case cached >= densePages:
		s.earlyFills.Add(min(2*sampleEvery, maxEarlyFills-left))
	case left <= 0 || chunk%sampleEvery == 0:
		return false
	default:
		s.earlyFills.Add(-1)
	}
	return true
}

// fillShared may start to read the whole chunk of a missed record. The page cache itself remembers the
// neighbours. If it is too small to keep a chunk until they are read, it keeps too few of them, and reads stay exact.
func (m *mapping) fillShared(f *osFile, off, n int64) {
	chunk := uint64(off >> chunkShift)
	r, bit := m.regionOf(chunk), uint64(1)<<(chunk%regionChunks)
	cached := bits.OnesCount64(r.cached[chunk%regionChunks].Load())
	if r.filled.Load()&bit == 0 && shared.fills(chunk, cached, n) && r.filled.Or(bit)&bit == 0 {
		adviseChunk(f, chunk)
	}
}
