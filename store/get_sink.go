package store

import (
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// A recordSink provides the memory for the records of one read.
type recordSink struct {
	joined bool // records are appended to buf; otherwise each has memory of its own
	buf    []byte
	mapped *base.Mapped // takes the records in place of buf; nil once they are copied
}

// room returns an empty slice to read a record of size bytes into. A corrupt unit can
// claim any size, so the log allocates large records itself, once it has proved them.
func (k *recordSink) room(size int) []byte {
	if !k.joined {
		k.buf = nil
	}
	if size <= defaultGetBytes {
		k.buf = slices.Grow(k.buf, size)
	}
	return k.buf[len(k.buf):]
}

// keep takes the record that was read in place, or after the last call of room.
func (k *recordSink) keep(rec []byte) {
	switch {
	case k.mapped != nil:
		k.mapped.Add(rec)
	case len(rec) <= cap(k.buf)-len(k.buf): // it was read into the room
		k.buf = k.buf[:len(k.buf)+len(rec)]
	case len(k.buf) == 0:
		k.buf = rec
	default:
		k.buf = append(k.buf, rec...)
	}
}

// copyInstead copies the records that were read in place, and has the following ones copied too.
//
// It must come before anything that may wait long or change the log. Restoring a corrupt record
// does both, and would wait for this very pass.
func (k *recordSink) copyInstead(pass *commitlog.Pass) {
	if k.mapped == nil {
		return
	}
	for _, piece := range k.mapped.Pieces() { // a fault ends the read, as one in a check does
		k.buf = append(k.buf, piece...)
	}
	k.mapped.Release()
	k.mapped = nil
	pass.Release()
}

// minPiece is the average length from which pieces of the log are left in place. The kernel copies
// each piece of a write by itself, which for shorter ones costs more than gathering them first.
const minPiece = 4 << 10

// liesInLongPieces reports whether the records of first and the units after it are worth leaving in place.
func liesInLongPieces(first consumequeue.Unit, after []consumequeue.Unit) bool {
	bytes, pieces, last := int64(first.Size), int64(1), first
	for _, u := range after {
		if u.Physical != last.Physical+message.PhysicalOffset(last.Size) {
			pieces++
		}
		bytes, last = bytes+int64(u.Size), u
	}
	return bytes >= pieces*minPiece
}
