package indexfile

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// writer appends to the newest file: add collects entries in memory, store puts
// them into the file together, and publish counts them. Index.mu guards it.
type writer struct {
	*file
	h  vfs.File         // for Allocate and Sync
	m  vfs.Mapping      // nil: the system rejected one, h is used instead
	rw vfs.ReadWriterAt // m or h

	reserved int64      // end of the bytes that are known to have blocks
	ahead    chan int64 // not nil: prepare is running, and will send the next value of reserved
	recent   int        // entries stored since the last sync
	named    bool       // a background sync of the directory was started
	synced   bool       // under Index.syncMu: full and on stable storage

	hdr     Header     // counts the collected entries too
	entries []byte     // collected, still without links
	slots   []vfs.Word // buffer of store
	swapped int        // of slots, those that are in the file and not published
	head    [headerSize]byte

	// erase has yet to store oldSlots and to zero the entries up to usedTo, unless that is 0.
	oldSlots []vfs.Word
	usedTo   int64
}

// openWriter prepares a file for appending. Blocks are reserved before the
// first store, because a sparse file may come from another program.
func openWriter(f *file, h vfs.File) (*writer, error) {
	w := &writer{file: f, h: h, rw: h, hdr: f.header()}
	size, err := h.Size()
	if err != nil {
		return nil, err
	}
	if size < f.geo.Size() {
		size = f.geo.Size()
		if err := h.Truncate(size); err != nil {
			return nil, err
		}
	}
	f.size = size
	if w.reserved, err = w.allocate(0, f.geo.EntryPos(firstEntry)); err != nil {
		return nil, err
	}
	if m, err := h.Map(true); err == nil { // else slower, but it works
		w.m, w.rw = m, m
	}
	return w, nil
}

// room is the number of entries that still fit.
func (w *writer) room() int { return int(w.geo.Entries - w.hdr.next()) }

// add collects the entries of a record. The caller has reserved room.
func (w *writer) add(r *Record) {
	h := &w.hdr
	at, n := len(w.entries), len(r.Hashes)*EntrySize
	w.entries = slices.Grow(w.entries, n)[:at+n]
	b := w.entries[at:]
	putEntries(b, r.Hashes, r.Physical, Seconds(r.StoreTime, h.BeginTime))
	if !h.HasEntries() { // entry 1 sets the begin, from which the others count
		h.BeginTime, h.BeginPhy = r.StoreTime, r.Physical
		putEntries(b[EntrySize:], r.Hashes[1:], r.Physical, 0)
	}
	h.Count, h.EndPhy, h.EndTime = h.next()+int32(len(r.Hashes)), r.Physical, r.StoreTime
}

// putEntries encodes one entry without a link for each hash.
func putEntries(b []byte, hashes []int32, phy message.PhysicalOffset, secs int32) {
	for i, hash := range hashes {
		putEntry(entryAt(b, i), Entry{Hash: hash, Phy: phy, Seconds: secs})
	}
}

// store writes the collected entries and their slots; readers ignore them until
// publish. A slot that is out of range is reported to corrupt and its chain is
// kept, where upstream would lose it. An error leaves slots that may point at
// uncounted entries: the file needs withdraw or a repair before it is written again.
func (w *writer) store(damaged func(f *file, reason string)) (err error) {
	entries := w.entries
	first := w.hdr.Count - int32(len(entries)/EntrySize)
	slots := w.geo.slotsOf(w.slots, entries, first)
	w.entries, w.slots = entries[:0], slots
	w.recent += len(slots)
	if w.swapped, err = vfs.Swap(w.rw, w.geo.SlotPos(0), slots); err != nil {
		return err
	}
	taken, bad := link(entries, slots, first)
	for ; bad != nil; taken, bad = link(entries, slots, first) {
		damaged(w.file, fmt.Sprintf("slot %d holds %d of %d entries", bad.Index, bad.Value, first-1))
		if bad.Value, err = newestInSlot(w.rw, w.geo, bad.Index, firstEntry, first); err != nil {
			return err
		}
	}
	w.hdr.SlotCount += taken
	_, err = w.rw.WriteAt(entries, w.geo.EntryPos(first))
	return err
}

// link makes the old values of their slots the links of the entries first,
// first+1 …, and counts the slots that were empty. It stops at a value that is
// neither an older entry nor an earlier one of these in the same slot.
func link(entries []byte, slots []vfs.Word, first int32) (taken int32, bad *vfs.Word) {
	for i, s := range slots {
		if uint32(s.Value) >= uint32(first) {
			if j := uint32(s.Value - first); j >= uint32(i) || slots[j].Index != s.Index {
				return 0, &slots[i]
			}
		}
		taken += int32(b2i(s.Value == 0))
		putInt32(entryAt(entries, i)[PosPrev:], s.Value)
	}
	return taken, nil
}

// publish counts the stored entries, in the file and then for readers.
func (w *writer) publish() error {
	putHeader(&w.head, w.hdr)
	if _, err := w.rw.WriteAt(w.head[:], 0); err != nil {
		return err
	}
	w.setHeader(w.hdr)
	w.swapped = 0
	return nil
}

// withdraw takes back all that was added since publish. After an error, erase has to succeed
// before the file is written again.
func (w *writer) withdraw() error {
	if w.swapped > 0 {
		w.oldSlots = slices.Clone(w.slots[:w.swapped])
		slices.Reverse(w.oldSlots) // a slot may have been stored twice
	}
	w.usedTo = max(w.usedTo, w.geo.EntryPos(w.hdr.next()))
	w.hdr, w.swapped = w.header(), 0
	return w.erase()
}

// erase removes from the file what withdraw has taken back. It writes only to pages that store
// has changed. Even a full disk has space for those, unless they have been written back since.
func (w *writer) erase() error {
	if w.usedTo == 0 {
		return nil
	}
	n, err := vfs.Swap(w.rw, w.geo.SlotPos(0), slices.Clone(w.oldSlots)) // Swap changes its words
	w.oldSlots = w.oldSlots[n:]
	if err != nil {
		return err
	}
	from := w.geo.EntryPos(w.hdr.next())
	if err := vfs.Erase(w.rw, from, w.usedTo-from); err != nil {
		return err
	}
	w.usedTo = 0
	w.recent++ // for the next sync
	return nil
}

// sync brings the file to stable storage; a full one needs it only once. It runs
// under Index.syncMu, beside the other methods.
func (w *writer) sync() error {
	if w.synced {
		return nil
	}
	sealed := w.sealed.Load()
	w.shed(0, w.geo.Size())
	if err := w.h.Sync(); err != nil { // step: sync-index
		return err
	}
	w.synced = sealed
	return nil
}

// close gives up mapping and handle.
func (w *writer) close() (err error) {
	w.awaitPrepared()
	if w.m != nil {
		err = w.m.Unmap()
	}
	return errors.Join(err, w.h.Close())
}
