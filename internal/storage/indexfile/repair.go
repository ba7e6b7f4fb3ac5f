package indexfile

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// sectorSize is what a disk writes at once. After a power loss a sector holds
// what it held at some time since the last sync, and neighbours may differ.
const sectorSize = 512

// validPrefix returns the count (number of entries + 1) of the entries from 1 on
// that can be trusted without knowing what was synced, at most limit, and why the
// next one cannot. Links are not looked at: they follow from the rest.
//
// Sectors lost in a power loss read as zeros. An entry that was lost whole shows by
// its position, which must not decrease. (Where it decreases without such a loss,
// either side may be wrong, and neither is trusted.) One that crosses a sector
// border may have lost its first part: then its hash is 0; a key that really has
// this hash is put again. If it lost its second part, the entry behind it is lost
// as well, so that it is the last of the prefix, and it is given up when that part
// is zero.
func validPrefix(ctx context.Context, f io.ReaderAt, g Geometry, limit int32, end message.PhysicalOffset) (count int32, reason string, err error) {
	var last, bad Entry // the entries count-1 and count
	count = firstEntry
	err = eachBlock(f, g, firstEntry, min(limit, g.Entries), func(first int32, entries []byte) (bool, error) {
		prev := last
		for i := range len(entries) / EntrySize {
			en := DecodeEntry(entryAt(entries, i))
			if en.Hash <= 0 || en.Seconds < 0 || en.Phy < prev.Phy || en.Phy >= end {
				if reason = distrust(g, first+int32(i), en, prev.Phy, end); reason != "" {
					count, last, bad = first+int32(i), prev, en
					return false, nil
				}
			}
			prev = en
		}
		count, last = first+int32(len(entries)/EntrySize), prev
		return true, ctx.Err()
	})
	if err != nil {
		return 0, "", err
	}
	_, torn := onBorder(g.EntryPos(count), bad)
	if _, half := onBorder(g.EntryPos(count-1), last); half && count > firstEntry {
		count--
	}
	if !bad.lost() && bad.Hash >= 0 && bad.Seconds >= 0 && bad.Phy < last.Phy && !torn {
		count, err = firstAtOrAfter(f, g, count, max(bad.Phy, 0)+1)
	}
	return count, reason, err
}

// lost reports whether the entry is what a lost one may become.
func (en Entry) lost() bool { return en == Entry{Prev: en.Prev} }

// distrust says why entry e cannot follow one at position last, or returns "".
func distrust(g Geometry, e int32, en Entry, last, end message.PhysicalOffset) string {
	switch crosses, _ := onBorder(g.EntryPos(e), en); {
	case en.lost():
		return fmt.Sprintf("entry %d is empty", e)
	case en.Hash < 0 || en.Seconds < 0:
		return fmt.Sprintf("entry %d has hash %d and time %d", e, en.Hash, en.Seconds)
	case en.Phy < last:
		return fmt.Sprintf("entry %d at %d behind one at %d", e, en.Phy, last)
	case en.Phy >= end:
		return fmt.Sprintf("entry %d at %d, the log ends at %d", e, en.Phy, end)
	case en.Hash == 0 && crosses:
		return fmt.Sprintf("entry %d has hash 0 on a sector border", e)
	}
	return ""
}

// onBorder says whether an entry at pos crosses a sector border and whether
// the part behind the border is zero.
func onBorder(pos int64, en Entry) (crosses, tailZero bool) {
	border := (pos/sectorSize + 1) * sectorSize
	if pos+EntrySize <= border {
		return false, false
	}
	var b [EntrySize]byte
	putEntry(b[:], en)
	return true, base.AllZero(b[border-pos:])
}

// firstAtOrAfter returns the number of the first of the entries below count
// whose position is phy or more, or count. Positions must not decrease.
func firstAtOrAfter(f io.ReaderAt, g Geometry, count int32, phy message.PhysicalOffset) (int32, error) {
	lo, hi := int32(firstEntry), max(count, firstEntry)
	for lo < hi {
		mid := lo + (hi-lo)/2
		en, err := readEntry(f, g, mid)
		if err != nil {
			return 0, err
		}
		if en.Phy >= phy {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	return lo, nil
}

// zeroFrom overwrites what is not zero from off to the end of the geometry, so
// that forgotten entries cannot be taken for new ones after a crash.
func zeroFrom(f vfs.File, size, off int64) error {
	var zeros []byte
	return eachChunk(f, off, size, func(pos int64, b []byte) (bool, error) {
		if base.AllZero(b) {
			return true, nil
		}
		if zeros == nil {
			zeros = make([]byte, chunkSize)
		}
		_, err := f.WriteAt(zeros[:len(b)], pos)
		return true, err
	})
}

// cut makes the file end before entry count: slots, links if wanted, the
// header, and zeros behind. It is durable when cut returns. A crash in between
// leaves a file on which the same cut can be made again.
func (f *file) cut(ctx context.Context, count int32, links bool, h Header) (relinked int, err error) {
	w, err := f.fs.Open(f.path, vfs.ReadWrite)
	if err != nil {
		return 0, err
	}
	relinked, err = f.cutIn(ctx, w, count, links, h)
	return relinked, errors.Join(err, w.Close())
}

func (f *file) cutIn(ctx context.Context, w vfs.File, count int32, links bool, h Header) (relinked int, err error) {
	size, err := w.Size()
	if err != nil {
		return 0, err
	}
	if size != f.geo.Size() {
		if err := w.Truncate(f.geo.Size()); err != nil {
			return 0, err
		}
		size = f.geo.Size()
	}
	r := rebuild{f: w, geo: f.geo, count: count, links: links}
	if err := r.run(ctx); err != nil {
		return 0, err
	}
	if err := zeroFrom(w, size, f.geo.EntryPos(count)); err != nil {
		return 0, err
	}
	h.Count, h.SlotCount = count, r.inUse
	if h.EndPhy, h.EndTime, err = f.endOf(w, count, h); err != nil {
		return 0, err
	}
	var b [headerSize]byte
	putHeader(&b, h)
	if _, err := w.WriteAt(b[:], 0); err != nil {
		return 0, err
	}
	if err := w.Sync(); err != nil {
		return 0, err
	}
	f.setHeader(h)
	f.size = size
	return r.relinked, nil
}

// endOf gives the header's end for a file cut before entry count. The header
// knows the time when its own newest entry stays; else the entry does, to the
// second, and the next Put corrects it.
func (f *file) endOf(r io.ReaderAt, count int32, h Header) (message.PhysicalOffset, int64, error) {
	en, err := readEntry(r, f.geo, count-1)
	if err != nil {
		return 0, 0, err
	}
	if en.Phy == h.EndPhy && h.EndTime > 0 {
		return h.EndPhy, h.EndTime, nil
	}
	t, ok := entryTime(count-1, en.Seconds, h.BeginTime)
	if !ok {
		t = h.BeginTime
	}
	return en.Phy, t, nil
}
