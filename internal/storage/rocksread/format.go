package rocksread

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/bits"

	"github.com/gantrymq/gantry/internal/base"
)

// maxPiece bounds a block of a table and a record of a log. The largest that RocketMQ
// writes is the index of a table of 4 GiB, with about 20 MiB.
const maxPiece = 64 << 20

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// checksum returns the CRC-32C of p in the masked form that the files have.
func checksum(p []byte) uint32 { return mask(crc32.Checksum(p, castagnoli)) }

func mask(crc uint32) uint32 { return bits.RotateLeft32(crc, -15) + 0xa282ead8 }

// The kinds of entries.
const (
	kindDelete       = 0x00
	kindPut          = 0x01
	kindSingleDelete = 0x07
	kindDeleteRange  = 0x0f
)

var otherKinds = map[byte]string{
	0x02: "merge", 0x06: "merge", 0x03: "log data", 0x09: "transaction", 0x0b: "transaction", 0x0c: "transaction", 0x0d: "transaction",
	0x10: "blob", 0x11: "blob", 0x14: "timestamp", 0x16: "wide column", 0x17: "wide column",
}

const maxSequence = 1<<56 - 1

// An entry is one version of a key, or the deletion of the keys in [key, value).
type entry struct {
	key, value []byte
	sequence   uint64
	kind       byte
}

// compare orders entries by key, and the versions of a key from the newest on.
func compare(a, b entry) int {
	return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(b.sequence, a.sequence))
}

// splitKey splits a key of a table into the user's key, sequence number and kind.
func splitKey(key []byte) (entry, error) {
	n := len(key) - 8
	if n < 0 {
		return entry{}, fmt.Errorf("a key of %d bytes has no sequence number", len(key))
	}
	return entry{key: key[:n:n], sequence: le.Uint64(key[n:]) >> 8, kind: key[n]}, nil
}

var errShort = errors.New("a field reaches beyond its record or block")

// A decoder takes fields from the front of rest. After the first error it returns zeros.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) more() bool { return len(d.rest) > 0 }

func (d *decoder) fail(err error) { d.rest, d.err = nil, cmp.Or(d.err, err) }

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail(errShort)
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.fail(errShort)
		return nil
	}
	p := d.rest[:n:n]
	d.rest = d.rest[n:]
	return p
}

// sized takes a length and then that many bytes.
func (d *decoder) sized() []byte { return d.take(d.uvarint()) }

func unsupported(format string, args ...any) error {
	return fmt.Errorf("RocksDB's %s is %w", fmt.Sprintf(format, args...), base.ErrUnsupported)
}

// unknown rejects one value of an enumeration, with its name if names has it.
func unknown[N byte | uint32 | uint64](what string, n N, names map[N]string) error {
	if name, ok := names[n]; ok {
		return unsupported("%s %d (%s)", what, n, name)
	}
	return unsupported("%s %d", what, n)
}

// locate adds file and offset to the error of a parser.
func locate(file string, offset int64, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, base.ErrUnsupported):
		return fmt.Errorf("%s at offset %d: %w", file, offset, err)
	}
	return base.Corruptf(file, offset, "%v", err)
}

// missing turns the error for a file that does not exist into corruption. role says why it should.
func missing(file, role string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return base.Corruptf(file, 0, "the file is missing, and %s", role)
	}
	return err
}
