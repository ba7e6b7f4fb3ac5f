package commitlog

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// maxBehind bounds how many records are counted behind the end.
const maxBehind = 1 << 16

// lookBehind fills in what stands behind t.End. history is that of the records
// before it.
func (l *Log) lookBehind(ctx context.Context, opts ScanOptions, history logwalk.History, t *Tail) error {
	r := l.reader(t.End, math.MaxInt64, l.openFile)
	defer r.Close()
	opts.Check.BodyCRC = true // behind corruption nothing else proves a record
	r.Check, r.KeepStale, r.History = opts.Check, opts.KeepStale, history
	dataEnd := int64(t.End)
	for done := false; !done && !t.Partial; {
		switch it := r.Next(ctx); it.Kind {
		case logwalk.Failed:
			return fmt.Errorf("read commit log: %w", it.Reason)
		case logwalk.Blank:
			dataEnd = min(it.From+message.BlankSize, it.To)
		case logwalk.Record:
			t.LastBehind, dataEnd = message.PhysicalOffset(it.From), it.To
			if t.ValidBehind++; t.ValidBehind == 1 {
				t.FirstBehind = t.LastBehind
			}
			t.Partial = t.ValidBehind == maxBehind
		default:
			t.Stale += int(r.Passed.StaleRecords)
			t.Partial, dataEnd, done = r.Passed.GaveUp, max(dataEnd, r.Passed.Data.To), it.Kind == logwalk.End
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	t.DataEnd = message.PhysicalOffset(dataEnd)
	end := int64(t.End)
	f := l.files.Find(end)
	onlyZerosFollow := t.Reason == nil && t.DataEnd == t.End
	if f == nil || onlyZerosFollow {
		return nil
	}
	if t.Reason == nil {
		t.Reason = base.Corruptf(f.Path(), end-f.Start(), "zeros where a record should begin, and data up to %d", t.DataEnd)
	}
	if err := r.Enter(end); err != nil {
		return err
	}
	n := extent(r.File.Window(end-f.Start(), message.BlankSize, 0), f.End()-end)
	if t.ValidBehind > 0 {
		n = min(n, int64(t.FirstBehind-t.End))
	}
	t.PowerLoss = looksLost(r.File, end-f.Start(), n, f.Size())
	return r.File.Err
}

// LooksTorn reports whether the invalid record at a position of a file of that size may have been torn
// by a crash. Otherwise it was written whole, and corrupted later.
func LooksTorn(in *logwalk.File, pos, size int64) bool {
	return looksLost(in, pos, extent(in.Window(pos, message.BlankSize, 0), size-pos), size)
}

// extent estimates the length of the corrupt record or blank that begins with
// head. rest bytes are left in its file.
func extent(head []byte, rest int64) int64 {
	claimed, magic := int64(message.Size(head)), head[4:]
	switch {
	case message.IsMagic(magic) && claimed >= message.MinRecordSize && claimed <= rest:
		return claimed
	case claimed == rest || binary.BigEndian.Uint32(magic) == message.MagicBlank:
		return min(message.BlankSize, rest)
	}
	return min(message.MinRecordSize, rest)
}

const (
	// sectorSize is the unit in which disks write.
	sectorSize = 512
	// zeroRun is how many zero bytes at its end make a sector look unwritten.
	zeroRun = 8
	// zeroFields is the length of the part of a record in which more zeros
	// than that are normal: everything in front of the body.
	zeroFields = 88
)

// looksLost reports whether the n bytes at pos look as if a sector of them had
// not been written, or only an older version of it. Such a sector is zero from
// some place inside of them to its end. That the first eight bytes are zero
// counts as well. size is that of the file.
//
// It never misses a lost sector, but takes content that is zero there for one.
func looksLost(in *logwalk.File, pos, n, size int64) bool {
	buf := make([]byte, min(64<<10, (n+2*sectorSize)&^(sectorSize-1)))
	end := pos + n
	last := min((end+sectorSize-1)&^(sectorSize-1), size) // end of the last sector
	for block := pos &^ (sectorSize - 1); block < last; block += int64(len(buf)) {
		part := buf[:min(int64(len(buf)), last-block)]
		in.Read(part, block)
		if head := pos - block; head >= 0 && head+zeroRun <= int64(len(part)) && logwalk.TrimZeros(part[head:head+zeroRun]) == 0 {
			return true
		}
		for at := int64(0); at < int64(len(part)); at += sectorSize {
			stop := min(at+sectorSize, int64(len(part)))
			run := max(at, pos-block) // the first of the n bytes in this sector
			if body := pos + zeroFields - block; stop > body {
				run = max(run, min(body, end-block-1), min(stop, end-block)-zeroRun)
			}
			if logwalk.TrimZeros(part[run:stop]) == 0 {
				return true
			}
		}
	}
	return false
}
