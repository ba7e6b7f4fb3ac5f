package mappedfile

import "github.com/gantrymq/gantry/internal/vfs"

// The stride of a queue is the number of bytes that are appended from one flush to
// the next. It selects how they are written, because a store through a mapping
// makes a whole page dirty, and a flush writes all of that page:
//
//	stride             appends      pages
//	below shortStride  positional   small
//	from shortStride   mapped       small
//	from middleStride  mapped       as large as the system reads ahead
//	from longStride    mapped       huge
//
// All ways put the bytes into the same page cache, so they can alternate freely.
// None of this applies while writers wait for each sync; see awaited.go.
const (
	shortStride  = 16 << 10
	middleStride = 512 << 10
	longStride   = 4 * hugePage
	firstStride  = 256 << 10 // assumed until flushes tell otherwise

	hugePage = 2 << 20
)

// A positional write of minBulk bytes or more takes less CPU than a store through the
// mapping, because the system need not zero the pages first. It takes longer, though:
// no other core can make the pages ahead.
const (
	minBulk   = 128 << 10
	bulkLasts = 2 * hugePage // smaller appends follow suit for so many bytes
)

// StageBulk is Stage for a writer that values CPU time over the time of one append.
func (f *File) StageBulk(p []byte) error {
	if len(p) >= minBulk {
		f.bulkTo.Store(f.Wrote() + int64(len(p)) + bulkLasts)
	}
	return f.Stage(p)
}

func (f *File) inBulk() bool { return f.Wrote() < f.bulkTo.Load() }

// noteFlush records a flush of n bytes. The stride rises at once and falls slowly,
// so that a checkpoint between two regular flushes changes little.
func (sh *shared) noteFlush(n int64) {
	sh.stride.Store(max(n, sh.stride.Load()/4*3))
	sh.noteSync(n)
}

// stride returns the stride of the queue once f is written up to end. It counts
// the unflushed bytes too, so a burst shows before its first flush.
func (f *File) stride(end int64) int64 {
	return max(f.sh.stride.Load(), f.appendedSinceFlush(end))
}

// appendedSinceFlush counts the unflushed bytes up to end, except those that
// recovery found: they say nothing about the writer.
func (f *File) appendedSinceFlush(end int64) int64 {
	return end - max(f.flushed.Load(), f.found.Load())
}

// pageKind is the size of the pages that a mapping makes; zero until it is chosen.
type pageKind int

const (
	smallPages pageKind = iota + 1
	readAheadPages
	hugePages
)

func pagesFor(stride int64) pageKind {
	switch {
	case stride >= longStride:
		return hugePages
	case stride >= middleStride:
		return readAheadPages
	}
	return smallPages
}

// choosePages sets the kind of pages that the mapping makes from an offset on.
func (v *view) choosePages(from int64, kind pageKind) {
	if v.pages == kind {
		return
	}
	v.pages = kind
	size, randomTo := vfs.SmallPages, from
	switch kind {
	case smallPages:
		randomTo = v.length
	case hugePages:
		// Reading ahead keeps its page size until a stretch of Random ends it. With
		// Random throughout, Linux stops making huge pages after a hundred.
		size, randomTo = vfs.HugePages, min((from+maxReadAhead)&^(hugePage-1), v.length)
	}
	v.advise(from, v.length, size)
	v.advise(from, randomTo, vfs.Random)
	v.advise(randomTo, v.length, vfs.Normal)
}
