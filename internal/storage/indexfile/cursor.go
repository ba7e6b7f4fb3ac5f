package indexfile

import (
	"fmt"
	"io"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// cursor walks one file's chain of the query's slot.
type cursor struct {
	f    *file
	r    io.ReaderAt
	slot int32
	cand message.PhysicalOffset

	start    bool  // the slot is not read yet
	count    int32 // entries below are published
	walked   int32 // the last entry that was in order; the rest lies below
	at       int32 // the entry to look at; 0: none
	scanning bool  // at goes down by one; the chain is not used
	ahead    int   // entries seen that are behind the limit or the window

	block     []byte // entries blockFrom …, for dense chains and scans
	blockFrom int32
	one       [EntrySize]byte
}

// denseEntries is the length of a block of a chain whose links are short.
const denseEntries = 4096 / EntrySize

// advance moves to the next candidate and reports whether there is one.
func (c *cursor) advance(q *query) (bool, error) {
	if c.start {
		if err := c.readSlot(q); err != nil {
			return false, err
		}
	}
	beginTime := c.f.beginTime.Load()
	for c.at >= firstEntry {
		e := c.at
		en, err := c.entry(e)
		if err != nil {
			return false, err
		}
		if c.scanning {
			c.at--
		} else {
			if reason := c.wrong(e, en); reason != "" {
				c.scan(q, reason)
				continue
			}
			c.walked, c.at = e, en.Prev
		}
		if en.Hash != q.hash || en.Phy < 0 {
			continue
		}
		t, timed := entryTime(e, en.Seconds, beginTime)
		isTooNew := en.Phy >= q.limit || (timed && after(t, q.end))
		if isTooNew {
			if c.ahead++; c.ahead == jumpAfter && !c.scanning {
				if err := c.jump(q, beginTime); err != nil {
					return false, err
				}
			}
			continue
		}
		if timed {
			if before(t, q.begin) {
				if q.x.isMonotone(c.f) && !c.scanning {
					break // the rest is older
				}
				continue
			}
		}
		c.cand = en.Phy
		c.f.prefetch(c.f.geo.EntryPos(c.at)) // while the caller reads the record
		return true, nil
	}
	return false, nil
}

// readSlot begins the walk. A slot of the file being written changes under the
// reader, and the copy that the system makes of its four bytes need not be
// atomic. Values only grow, so that two equal reads were both whole.
func (c *cursor) readSlot(q *query) error {
	c.start = false
	c.count = c.f.count.Load()
	v, err := c.slotValue()
	for err == nil && !c.f.sealed.Load() {
		var again int32
		if again, err = c.slotValue(); again == v {
			break
		}
		v = again
	}
	if err == nil && (v < 0 || v >= c.count) {
		// The writer may be about to publish the newest entry. Read again with the
		// writer locked out.
		q.x.mu.Lock()
		c.count = c.f.count.Load()
		v, err = c.slotValue()
		q.x.mu.Unlock()
	}
	if err != nil {
		return err
	}
	if c.at = v; v < 0 || v >= c.count {
		c.scan(q, fmt.Sprintf("slot %d holds %d of %d entries", c.slot, v, c.count-1))
	}
	return nil
}

func (c *cursor) slotValue() (int32, error) {
	err := base.ReadPadded(c.r, c.one[:SlotSize], c.f.geo.SlotPos(c.slot))
	return DecodeSlot(c.one[:]), err
}

// jumpAfter is the number of entries of a frequent key that are walked without a
// hit before jump is tried.
const jumpAfter = 64

// jump moves down the chain of a frequent key to where the limit or the window
// begins. Positions never decrease within a file, times do not if isMonotone
// says so: the place is found by bisection. The next member of the chain below
// it is near, since the key is frequent; else the walk continues as it was.
func (c *cursor) jump(q *query, beginTime int64) error {
	sorted := q.x.isMonotone(c.f)
	lo, hi := int32(firstEntry), c.at+1 // lo … hi-1 may hold the first entry that is too new
	for lo < hi {
		mid := lo + (hi-lo)/2
		if err := base.ReadPadded(c.r, c.one[:], c.f.geo.EntryPos(mid)); err != nil {
			return err
		}
		en := DecodeEntry(c.one[:])
		t, timed := entryTime(mid, en.Seconds, beginTime)
		// Where the times of a file fall, one late entry says nothing about those after it.
		restIsTooNew := en.Phy >= q.limit || (sorted && timed && after(t, q.end))
		if restIsTooNew {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	if c.at-lo < blockEntries {
		return nil // not far
	}
	below := max(lo-blockEntries, firstEntry)
	next, err := newestInSlot(c.r, c.f.geo, c.slot, below, lo)
	if err == nil && (next > 0 || below == firstEntry) { // found, or the chain has no more
		c.at, c.walked = next, next+1
	}
	return err
}

// wrong says what is wrong with entry e as a member of the chain.
func (c *cursor) wrong(e int32, en Entry) string {
	switch {
	case en.Hash < 0 || c.f.geo.slotOf(en.Hash) != c.slot:
		return fmt.Sprintf("entry %d with hash %d in the chain of slot %d", e, en.Hash, c.slot)
	case en.Prev < 0 || en.Prev >= e:
		return fmt.Sprintf("entry %d follows entry %d in its chain", e, en.Prev)
	}
	return ""
}

// scan continues after a broken link by reading all entries below the last good
// one. In a file that is no longer part of the index nothing is left.
func (c *cursor) scan(q *query, reason string) {
	if c.f.isGone() {
		c.at = 0
		return
	}
	q.x.damaged(c.f, reason)
	c.scanning = true
	c.block = c.block[:0]
	c.at = min(c.count, c.walked) - 1
}

// entry reads one entry, or a block that ends with it when its neighbours are
// wanted as well.
func (c *cursor) entry(e int32) (Entry, error) {
	if e >= c.blockFrom && int(e-c.blockFrom) < len(c.block)/EntrySize {
		return DecodeEntry(c.block[int(e-c.blockFrom)*EntrySize:]), nil
	}
	n := int32(1)
	if c.scanning {
		n = blockEntries
	} else if c.walked < c.count && c.walked-e < denseEntries/2 {
		n = denseEntries
	}
	n = min(n, e) // entry 0 is not used
	if n <= 1 {
		err := base.ReadPadded(c.r, c.one[:], c.f.geo.EntryPos(e))
		return DecodeEntry(c.one[:]), err
	}
	if cap(c.block) < int(n)*EntrySize {
		c.block = make([]byte, n*EntrySize)
	}
	c.block = c.block[:n*EntrySize]
	c.blockFrom = e - n + 1
	if err := base.ReadPadded(c.r, c.block, c.f.geo.EntryPos(c.blockFrom)); err != nil {
		c.block = c.block[:0]
		return Entry{}, err
	}
	return DecodeEntry(c.block[int(e-c.blockFrom)*EntrySize:]), nil
}
