// Package dledger reads the log of a RocketMQ broker with enableDLegerCommitLog. The log is
// a row of files, named by position like those of a commit log. An entry is a header and
// one commit log record, whose physical offset is the entry's position + 48. Integers are
// big-endian, and no checksum covers the header.
//
//	0       4      8       16     24         32       44            48
//	+-------+------+-------+------+----------+--------+-------------+--------+
//	| magic | size | index | term | position | unused | record size | record |
//	+-------+------+-------+------+----------+--------+-------------+--------+
//
// A full file ends with the magic -1 and the number of bytes that are left.
package dledger

import (
	"encoding/binary"
	"fmt"
)

// HeaderSize is the number of bytes before an entry's record.
const HeaderSize = 48

const (
	posSize       = 4
	posIndex      = 8
	posTerm       = 16
	posPosition   = 24
	posRecordSize = 44

	magicEntry = 1
	magicBlank = 0xFFFFFFFF
)

// Entry is the header of an entry.
type Entry struct {
	Index, Term int64
	Position    int64
	Size        int64 // with the header
}

// None stands for the last entry of a log that has none.
var None = Entry{Index: -1, Term: -1}

// Empty reports whether the entry has no record. A new leader may append such an entry to
// commit those of earlier terms.
func (e Entry) Empty() bool { return e.Size == HeaderSize }

// parseHeader reads the HeaderSize bytes at pos, in a file that ends at end.
func parseHeader(b []byte, pos, end int64) (Entry, error) {
	be := binary.BigEndian
	e := Entry{
		Index: int64(be.Uint64(b[posIndex:])), Term: int64(be.Uint64(b[posTerm:])),
		Position: statedPosition(b), Size: int64(be.Uint32(b[posSize:])),
	}
	magic, recordSize := be.Uint32(b), int64(be.Uint32(b[posRecordSize:]))
	switch {
	case magic != magicEntry:
		return e, fmt.Errorf("no entry begins here: magic %#08x", magic)
	case e.Position != pos:
		return e, fmt.Errorf("the entry at position %d states position %d", pos, e.Position)
	case e.Size != HeaderSize+recordSize:
		return e, fmt.Errorf("an entry of %d bytes states a record of %d", e.Size, recordSize)
	case e.Size > end-pos:
		return e, fmt.Errorf("an entry of %d bytes where %d are left in the file", e.Size, end-pos)
	case e.Index < 0 || e.Term < 0:
		return e, fmt.Errorf("an entry with index %d and term %d", e.Index, e.Term)
	}
	return e, nil
}

func statedPosition(b []byte) int64 { return int64(binary.BigEndian.Uint64(b[posPosition:])) }

// isBlank reports whether b closes a file of which rest bytes are left.
func isBlank(b []byte, rest int64) bool {
	return binary.BigEndian.Uint32(b) == magicBlank && int64(binary.BigEndian.Uint32(b[posSize:])) == rest
}
