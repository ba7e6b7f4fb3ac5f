package indexfile

import (
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

// maxSlotChunk bounds the slots that a repair keeps in memory at once (32 MiB).
const maxSlotChunk = 1 << 23

// slotsAtOnce is how many slots a repair reads and writes with one call.
const slotsAtOnce = 4096

// rebuild gives every slot the newest of the entries 1 … count-1 that belongs
// there, so that later entries are forgotten. It writes only what differs.
type rebuild struct {
	f     vfs.File
	geo   Geometry
	count int32
	// With links, all slots and the links of the entries are computed. Without, a
	// slot that holds an entry below count is trusted.
	links bool

	relinked int   // entries whose link was corrected
	inUse    int32 // slots, afterwards
	buf      [slotsAtOnce * SlotSize]byte
}

func (r *rebuild) run(ctx context.Context) error {
	if !r.links {
		if bad, used, err := badSlots(r.f, r.geo, r.count); err != nil || bad == 0 {
			r.inUse = used
			return err
		}
	}
	for from := int32(0); from < r.geo.Slots; {
		newest := make([]int32, min(r.geo.Slots-from, maxSlotChunk))
		if err := r.chains(ctx, from, newest); err != nil {
			return err
		}
		for part := range slices.Chunk(newest, slotsAtOnce) {
			if err := r.storeSlots(from, part); err != nil {
				return err
			}
			from += int32(len(part))
		}
	}
	return nil
}

// chains finds the newest entry of the slots from, from+1 … and, with links,
// corrects the links of their entries.
func (r *rebuild) chains(ctx context.Context, from int32, newest []int32) error {
	var slots []vfs.Word
	return eachBlock(r.f, r.geo, firstEntry, r.count, func(first int32, entries []byte) (bool, error) {
		slots = r.geo.slotsOf(slots, entries, first)
		if enter(newest, from, slots); !r.links {
			return true, ctx.Err()
		}
		if n := relink(entries, slots); n > 0 {
			r.relinked += n
			if _, err := r.f.WriteAt(entries, r.geo.EntryPos(first)); err != nil {
				return false, err
			}
		}
		return true, ctx.Err()
	})
}

// enter is vfs.Swap for newest, which holds the slots from, from+1 …. Words of
// other slots get the value -1.
func enter(newest []int32, from int32, slots []vfs.Word) {
	const ahead = 64
	for i, s := range slots {
		if at := uint(slots[min(i+ahead, len(slots)-1)].Index - from); at < uint(len(newest)) {
			base.Prefetch(&newest[at])
		}
		prev := int32(-1)
		if at := uint(s.Index - from); at < uint(len(newest)) {
			prev, newest[at] = newest[at], s.Value
		}
		slots[i].Value = prev
	}
}

// relink gives the entries the links that enter found, and counts the changes.
func relink(entries []byte, slots []vfs.Word) (changed int) {
	for i, s := range slots {
		if b := entryAt(entries, i)[PosPrev:]; s.Value >= 0 && DecodeSlot(b) != s.Value {
			putInt32(b, s.Value)
			changed++
		}
	}
	return changed
}

// storeSlots corrects the slots from, from+1 … by newest.
func (r *rebuild) storeSlots(from int32, newest []int32) (err error) {
	b := r.buf[:len(newest)*SlotSize]
	if err := base.ReadPadded(r.f, b, r.geo.SlotPos(from)); err != nil {
		return err
	}
	used, changed := 0, false
	for i, want := range newest {
		slot := b[i*SlotSize : (i+1)*SlotSize : (i+1)*SlotSize]
		v := DecodeSlot(slot)
		if v != want && (r.links || v < 0 || v >= r.count) {
			v, changed = want, true
			putInt32(slot, v)
		}
		used += b2i(v != 0)
	}
	r.inUse += int32(used)
	if changed {
		_, err = r.f.WriteAt(b, r.geo.SlotPos(from))
	}
	return err
}

// badSlots counts the slots that do not hold an entry below count, and those
// in use that do.
func badSlots(f vfs.File, g Geometry, count int32) (bad int, used int32, err error) {
	err = eachChunk(f, g.SlotPos(0), g.EntryPos(0), func(_ int64, b []byte) (bool, error) {
		// The loop has no branch: whether a slot is empty cannot be predicted.
		above, filled := 0, 0
		for i := 0; i+SlotSize <= len(b); i += SlotSize {
			v := DecodeSlot(b[i : i+SlotSize : i+SlotSize])
			above += b2i(uint32(v) >= uint32(count))
			filled += b2i(v != 0)
		}
		bad, used = bad+above, used+int32(filled-above)
		return true, nil
	})
	return bad, used, err
}
