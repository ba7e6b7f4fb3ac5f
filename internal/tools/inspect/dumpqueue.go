package inspect

import (
	"fmt"
	"math"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
)

// queueFile decodes a file of a consume queue.
func (d *dumper) queueFile() error { return d.units(consumequeue.Simple, false) }

// batchFile decodes a file of a batch consume queue.
func (d *dumper) batchFile() error { return d.units(consumequeue.Batch, false) }

// sparseFile decodes a queue file of a compaction: offsets have gaps, and a
// special unit may end it.
func (d *dumper) sparseFile() error { return d.units(consumequeue.Batch, true) }

func (d *dumper) units(kind consumequeue.Kind, sparse bool) error {
	start, _ := d.start()
	size, batch := int64(kind.UnitSize()), kind == consumequeue.Batch
	ended, next, last := false, int64(-1), int64(-1)
	err := d.blocks(0, d.size, size, func(off int64, b []byte, n int64, zero bool) error {
		var fields []Field
		slot := (start + off) / size
		if !batch {
			fields = []Field{{"queueOffset", slot}}
		}
		if zero {
			ended = true
			return d.item(off, "empty", "", append(fields, Field{"units", n})...)
		}
		u := kind.Decode(b, slot)
		fields = append(fields, Field{"physicalOffset", int64(u.Physical)}, Field{"size", int64(u.Size)}, Field{"tagsCode", int64(u.Tags)})
		what, damage := "unit", ""
		if batch {
			fields = append(fields, Field{"storeTimestamp", u.StoreTime}, Field{"queueOffset", int64(u.Base)}, Field{"count", int64(u.Count)},
				Field{"compactedOffset", int64(u.Compacted)}, Field{"reserved", int64(u.Reserved)})
		} else if u.Simple().IsFill() {
			what = "fill"
		} else if at, ok := consumequeue.ExtOffset(u.Tags); ok {
			fields = append(fields, Field{"extOffset", at})
		}
		switch {
		case sparse && u.Physical == -1 && u.Size == 0:
			what, ended = "end", true
		case !u.Valid() && what != "fill":
			damage, ended = "neither valid nor empty: the queue ends here", true
		case ended:
			damage = "behind the queue's end"
		case u.Valid() && int64(u.Physical) <= last:
			damage = fmt.Sprintf("position %d after %d", u.Physical, last)
		case batch && next >= 0 && (int64(u.Base) < next || !sparse && int64(u.Base) > next):
			damage = fmt.Sprintf("queue offset %d, but the unit before ends at %d", u.Base, next)
		}
		if u.Valid() && (batch || damage == "") {
			next, last = int64(u.Next()), int64(u.Physical)
		}
		return d.item(off, what, damage, fields...)
	})
	if err != nil {
		return err
	}
	return d.rest(size)
}

// rest reports bytes behind the last whole unit of a file.
func (d *dumper) rest(size int64) error {
	n := d.size % size
	if n == 0 {
		return nil
	}
	b := d.f.Window(d.size-n, n, 0)
	if base.AllZero(b) {
		return nil
	}
	return d.item(d.size-n, "bytes", "less than a unit", Field{"hex", hexOf(b)})
}

// extFile decodes a file of a queue's extension, whose units differ in size.
func (d *dumper) extFile() error {
	for off := int64(0); off < d.size; {
		b := d.f.Window(off, min(consumequeue.MaxExtUnitSize, d.size-off), readAhead)
		u, size, err := consumequeue.DecodeExtUnit(b)
		switch {
		case err == nil && size > 0:
			if err := d.item(off, "unit", "", Field{"size", int64(size)}, Field{"tagsCode", int64(u.Tags)}, Field{"storeTimestamp", u.StoreTime}, Field{"bitmap", hexOf(u.Bitmap)}); err != nil {
				return err
			}
			off += int64(size)
			continue
		case err == nil && size < 0:
			return d.item(off, "end", "", Field{"bytes", d.size - off})
		}
		reason := ""
		if err != nil {
			reason = err.Error()
		}
		return d.noRecord(off, d.size, reason)
	}
	return nil
}

// indexFile decodes a file of the key index.
func (d *dumper) indexFile() error {
	var hints []indexfile.Geometry
	if d.o.IndexSlots > 0 && d.o.IndexEntries > 0 {
		hints = append(hints, indexfile.Geometry{Slots: d.o.IndexSlots, Entries: d.o.IndexEntries})
	}
	r, err := indexfile.OpenReader(d.o.FS, d.o.Path, hints...)
	if err != nil {
		return err
	}
	defer r.Close()
	h, g := r.Header(), r.Geometry()
	d.item(0, "header", r.Wrong(), Field{"beginTimestamp", h.BeginTime}, Field{"endTimestamp", h.EndTime}, Field{"beginPhyOffset", int64(h.BeginPhy)},
		Field{"endPhyOffset", int64(h.EndPhy)}, Field{"hashSlotCount", int64(h.SlotCount)}, Field{"indexCount", int64(h.Count)},
		Field{"maxHashSlotNum", int64(g.Slots)}, Field{"maxIndexNum", int64(g.Entries)})
	count := int64(min(max(h.Count, 1), g.Entries))
	if err := d.blocks(r.SlotPos(0), min(r.EntryPos(0), d.size), indexfile.SlotSize, func(off int64, b []byte, _ int64, zero bool) error {
		if zero {
			return nil
		}
		v, damage := int64(indexfile.DecodeSlot(b)), ""
		if v < 0 || v >= count {
			damage = fmt.Sprintf("there are %d entries", count-1)
		}
		return d.item(off, "slot", damage, Field{"slot", (off - r.SlotPos(0)) / indexfile.SlotSize}, Field{"entry", v})
	}); err != nil {
		return err
	}
	last := int64(math.MinInt64)
	return d.blocks(r.EntryPos(1), d.size, indexfile.EntrySize, func(off int64, b []byte, n int64, zero bool) error {
		e := (off - r.EntryPos(0)) / indexfile.EntrySize
		if zero {
			if e >= count {
				return d.item(off, "empty", "", Field{"entry", e}, Field{"entries", n})
			}
			return d.item(off, "empty", "empty entries in front of the end", Field{"entry", e}, Field{"entries", n})
		}
		en := indexfile.DecodeEntry(b)
		hash, phy, prev, damage := en.Hash, int64(en.Phy), en.Prev, ""
		switch {
		case e >= count:
			damage = "behind the end that the header says"
		case hash < 0:
			damage = "a negative hash"
		case phy < last:
			damage = fmt.Sprintf("position %d after %d", phy, last)
		case prev < 0 || int64(prev) >= e:
			damage = "the chain does not lead downwards"
		}
		last = max(last, phy)
		return d.item(off, "entry", damage, Field{"entry", e}, Field{"hash", int64(hash)}, Field{"physicalOffset", phy},
			Field{"seconds", int64(en.Seconds)}, Field{"previous", int64(prev)}, Field{"slot", int64(uint32(hash) % uint32(g.Slots))})
	})
}
