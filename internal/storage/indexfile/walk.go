package indexfile

import (
	"io"

	"github.com/gantrymq/gantry/internal/base"
)

// blockEntries is how many entries a sequential read takes at once.
const blockEntries = 8192

// eachBlock calls fn with the encoded entries from … to-1, in order and many at a
// time, until fn returns false or an error. What lies behind the end of the file
// reads as zeros.
func eachBlock(r io.ReaderAt, g Geometry, from, to int32, fn func(first int32, entries []byte) (bool, error)) error {
	if from >= to {
		return nil
	}
	buf := make([]byte, min(to-from, blockEntries)*EntrySize)
	for from < to {
		n := min(to-from, blockEntries)
		b := buf[:n*EntrySize]
		if err := base.ReadPadded(r, b, g.EntryPos(from)); err != nil {
			return err
		}
		if more, err := fn(from, b); err != nil || !more {
			return err
		}
		from += n
	}
	return nil
}

// eachEntryDown calls fn for the entries last … 1 until fn returns false.
func eachEntryDown(r io.ReaderAt, g Geometry, last int32, fn func(e int32, en Entry) bool) error {
	if last < firstEntry {
		return nil
	}
	buf := make([]byte, min(int(last), blockEntries)*EntrySize)
	for last >= firstEntry {
		n := min(int(last), blockEntries)
		from := last - int32(n) + 1
		b := buf[:n*EntrySize]
		if err := base.ReadPadded(r, b, g.EntryPos(from)); err != nil {
			return err
		}
		for i := n - 1; i >= 0; i-- {
			if !fn(from+int32(i), DecodeEntry(b[i*EntrySize:])) {
				return nil
			}
		}
		last = from - 1
	}
	return nil
}

// newestInSlot searches the entries from … to-1 for the newest of a slot. It
// returns 0 when there is none.
func newestInSlot(r io.ReaderAt, g Geometry, slot, from, to int32) (newest int32, err error) {
	err = eachEntryDown(r, g, to-1, func(e int32, en Entry) bool {
		if en.Hash >= 0 && g.slotOf(en.Hash) == slot {
			newest = e
		}
		return newest == 0 && e > from
	})
	return newest, err
}

// readEntry reads one entry.
func readEntry(r io.ReaderAt, g Geometry, e int32) (Entry, error) {
	var b [EntrySize]byte
	if err := base.ReadPadded(r, b[:], g.EntryPos(e)); err != nil {
		return Entry{}, err
	}
	return DecodeEntry(b[:]), nil
}

// readSlot reads one slot.
func readSlot(r io.ReaderAt, g Geometry, slot int32) (int32, error) {
	var b [SlotSize]byte
	if err := base.ReadPadded(r, b[:], g.SlotPos(slot)); err != nil {
		return 0, err
	}
	return DecodeSlot(b[:]), nil
}

// readHeader reads the header; ok is false when the file is too short for one.
func readHeader(r io.ReaderAt, size int64) (h Header, ok bool, err error) {
	if size < headerSize {
		return Header{}, false, nil
	}
	var b [headerSize]byte
	if err := base.ReadPadded(r, b[:], 0); err != nil {
		return Header{}, false, err
	}
	return decodeHeader(&b), true, nil
}
