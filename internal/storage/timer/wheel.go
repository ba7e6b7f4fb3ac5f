package timer

import (
	"hash/crc32"
	"math"
	"sync"

	"github.com/gantrymq/gantry/message"
)

// maxOffset is after every position of the commit log.
const maxOffset message.PhysicalOffset = math.MaxInt64

// The wheel file is written in pages.
const (
	pageSlots = 128
	pageSize  = pageSlots * SlotSize
)

// chain is a slot that has units.
type chain struct {
	Slot
	sum    int64                  // of the CRCs of its units
	oldest message.PhysicalOffset // the lowest position of their records
	topics topicMask              // of its units
}

// A topicMask is a Bloom filter of topics. It lets a search for the timers of one topic skip the slots of the others.
type topicMask uint64

// maskOf returns the mask of the topic with a hash.
func maskOf(hash int32) topicMask {
	mixed := uint64(uint32(hash)) * 0x9E3779B97F4A7C15 // Java's hashes of similar names differ only in their low bits
	return 1<<(mixed>>58) | 1<<(mixed>>52&63) | 1<<(mixed>>46&63)
}

func (m topicMask) mayHave(topic topicMask) bool { return m&topic == topic }

func unitSum(raw []byte) int64 { return int64(crc32.ChecksumIEEE(raw)) }

// wheel holds in memory the non-empty slots from the read time on. Its size depends on
// the roll window, not on the number of timers. The goroutine that holds Engine.work
// changes it under mu and reads it without mu; other goroutines read it under mu.
type wheel struct {
	mu        sync.Mutex
	precision int64
	readTime  int64            // of the slot that is being delivered
	chains    map[int64]*chain // by the time of the slot
	topics    map[topicID]*TopicStats
	topicIDs  map[string]topicID
	dirty     map[int64]bool // the numbers of the pages that have changed since the last save
	// copiedTo is the position before which CopyForward has copied all pending records.
	// The units of the originals stay in their chains and are ignored.
	copiedTo message.PhysicalOffset
}

func newWheel(precision int64) *wheel {
	return &wheel{
		precision: precision, chains: make(map[int64]*chain), dirty: make(map[int64]bool),
		topics: make(map[topicID]*TopicStats), topicIDs: make(map[string]topicID),
	}
}

func (w *wheel) empty() bool { return len(w.chains) == 0 }

// last returns the position of the newest unit of a slot, or -1.
func (w *wheel) last(slot int64) int64 {
	if c := w.chains[slot]; c != nil {
		return c.Last
	}
	return -1
}

// add makes the unit at pos, whose bytes are raw, the newest of its slot.
func (w *wheel) add(pos int64, u Unit, raw []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.chains[u.Due()]
	if c == nil {
		c = &chain{Slot: Slot{Time: u.Due() / w.precision, First: pos}, oldest: maxOffset}
		w.chains[u.Due()] = c
	}
	c.Last = pos
	c.sum += unitSum(raw)
	c.topics |= maskOf(u.TopicHash)
	if u.Cancels() {
		c.Count--
	} else {
		c.Count++
	}
	if u.Physical >= w.copiedTo {
		c.oldest = min(c.oldest, u.Physical)
	}
	w.dirty[c.Time%Slots/pageSlots] = true
}

// moveTo drops the slot of the read time and sets another read time.
func (w *wheel) moveTo(readTime int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := w.chains[w.readTime]; c != nil {
		w.dirty[c.Time%Slots/pageSlots] = true
		delete(w.chains, w.readTime)
	}
	w.readTime = readTime
}

// nextUsed returns the first slot after the read time that has units, or limit.
func (w *wheel) nextUsed(limit int64) int64 {
	for t := w.readTime + w.precision; t < limit && !w.empty(); t += w.precision {
		if w.chains[t] != nil {
			return t
		}
	}
	return limit
}

// page returns page n of the wheel file.
func (w *wheel) page(n int64) []byte {
	b, first := make([]byte, 0, pageSize), w.readTime/w.precision
	for i := n * pageSlots; len(b) < pageSize; i++ {
		var s Slot
		if c := w.chains[w.readTime+(i-first%Slots+Slots)%Slots*w.precision]; c != nil {
			s = c.Slot
		}
		b = appendSlot(b, s)
	}
	return b
}

// takeDirty returns the pages that have changed since the last call, by number.
func (w *wheel) takeDirty() map[int64][]byte {
	pages := make(map[int64][]byte, len(w.dirty))
	for n := range w.dirty {
		pages[n] = w.page(n)
	}
	clear(w.dirty)
	return pages
}

// progress returns the wheel's fields of a checkpoint, for a timer log that ends
// at end.
func (w *wheel) progress(end int64) progress {
	p := progress{
		Checkpoint: Checkpoint{ReadTime: w.readTime, Flushed: end},
		precision:  w.precision, firstUnit: end, keepFrom: maxOffset, copiedTo: w.copiedTo,
	}
	for _, c := range w.chains {
		p.firstUnit, p.keepFrom = min(p.firstUnit, c.First), min(p.keepFrom, c.oldest)
		p.sum += c.sum
	}
	return p
}
