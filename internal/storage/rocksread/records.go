package rocksread

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"

	"github.com/gantrymq/gantry/internal/vfs"
)

// Manifests and write-ahead logs are series of records. A record is cut into fragments so
// that none crosses the border of a block. The checksum covers type and data.
//
//	0          4        6      7
//	+----------+--------+------+------+
//	| checksum | length | type | data |
//	+----------+--------+------+------+
const (
	logBlockSize = 32768
	posLength    = 4
	posType      = 6
	headerSize   = 7
	sectorSize   = 512
)

// The types of fragments.
const (
	wholeRecord = iota + 1
	firstFragment
	middleFragment
	lastFragment
)

var otherFragments = map[byte]string{5: "recycled log", 6: "recycled log", 9: "compressed log", 10: "timestamps"}

// A recordReader reads the records of one file.
type recordReader struct {
	name string
	in   *bufio.Reader
	pos  int64 // of the next byte of in
	end  int64 // of the last whole record
	torn bool  // the file ends with a part of a record
}

// readRecords calls fn with each record of a file and its offset. It returns where the
// last one ends, and whether a part of another follows.
func readRecords(fsys vfs.FS, name string, fn func(record []byte, at int64) error) (end int64, torn bool, err error) {
	f, err := fsys.Open(name, vfs.ReadOnly)
	if err != nil {
		return 0, false, err
	}
	defer f.Close()
	r := recordReader{name: name, in: bufio.NewReaderSize(io.NewSectionReader(f, 0, math.MaxInt64), 2*logBlockSize)}
	var record []byte
	for {
		at := r.end
		if record, err = r.next(record[:0]); err == io.EOF {
			return r.end, r.torn, nil
		} else if err != nil {
			return 0, false, err
		}
		if err := fn(record, at); err != nil {
			return 0, false, err
		}
	}
}

// next appends the next record to record. It returns io.EOF if there is no whole one.
func (r *recordReader) next(record []byte) ([]byte, error) {
	for begun := false; ; begun = true {
		at := r.pos
		typ, data, err := r.fragment()
		switch {
		case err != nil:
			r.torn = r.torn || begun
			return nil, err
		case typ < wholeRecord || typ > lastFragment:
			return nil, locate(r.name, at, unknown("record type", typ, otherFragments))
		case begun != (typ >= middleFragment):
			return nil, locate(r.name, at, fmt.Errorf("a fragment of type %d is out of order", typ))
		case len(record)+len(data) > maxPiece:
			return nil, locate(r.name, at, unsupported("record of more than %d bytes", maxPiece))
		}
		record = append(record, data...)
		if typ == wholeRecord || typ == lastFragment {
			r.end = r.pos
			return record, nil
		}
	}
}

// fragment reads one fragment. Its data are valid until the next call.
func (r *recordReader) fragment() (typ byte, data []byte, err error) {
	room := int(logBlockSize - r.pos%logBlockSize)
	if room < headerSize {
		if err := r.skip(room); err != nil {
			return 0, nil, err
		}
		room = logBlockSize
	}
	p, err := r.in.Peek(room)
	if err != nil && err != io.EOF {
		return 0, nil, err
	}
	if len(p) < headerSize {
		r.torn = !isZero(p)
		return 0, nil, io.EOF
	}
	size := headerSize + int(le.Uint16(p[posLength:]))
	if size <= len(p) && checksum(p[posType:size]) == le.Uint32(p) {
		return p[posType], p[headerSize:size], r.skip(size)
	}
	return 0, nil, r.tornOrDamaged(p, size, room)
}

// tornOrDamaged judges an invalid fragment at the start of p, which is the rest of its
// block. A kill leaves a file that ends within the fragment, and a power loss may leave
// zeros from the start of the fragment or of a sector on. Both are the end of the file.
// Anything else is corruption, also in the last record, which may have been acknowledged.
func (r *recordReader) tornOrDamaged(p []byte, size, room int) error {
	if size > room || fitsOtherLength(p) {
		return locate(r.name, r.pos, fmt.Errorf("a record has the wrong length %d", size-headerSize))
	}
	r.torn = !isZero(p)
	if size > len(p) {
		return io.EOF
	}
	damage := locate(r.name, r.pos, errors.New("a record does not match its checksum"))
	lastSector := (r.pos + int64(size) - 1) / sectorSize * sectorSize
	if err := r.skip(int(max(lastSector-r.pos, 0))); err != nil {
		return err
	}
	for {
		if b, err := r.in.ReadByte(); err != nil {
			return err
		} else if b != 0 {
			return damage
		}
	}
}

// fitsOtherLength reports whether the checksum at the start of p is right for any length.
// The length itself has no checksum, and one that is too large looks like a torn record.
func fitsOtherLength(p []byte) bool {
	var crc uint32
	for i := posType; i < len(p); i++ {
		crc = crc32.Update(crc, castagnoli, p[i:i+1])
		if mask(crc) == le.Uint32(p) {
			return true
		}
	}
	return false
}

func (r *recordReader) skip(n int) error {
	n, err := r.in.Discard(n)
	r.pos += int64(n)
	return err
}

func isZero(p []byte) bool { return !slices.ContainsFunc(p, func(b byte) bool { return b != 0 }) }
