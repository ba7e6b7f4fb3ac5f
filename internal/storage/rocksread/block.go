package rocksread

import (
	"bytes"
	"compress/bzip2"
	"compress/flate"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// A block is followed by its type of compression (1 byte) and a checksum of both (4).
const trailerSize = 5

// The types of compression. A broker's rocksdbCompressionType can choose any of them.
const (
	noCompression     = 0
	snappyCompression = 1
	zlibCompression   = 2
	bzip2Compression  = 3
	lz4Compression    = 4
	lz4hcCompression  = 5
	zstdCompression   = 7
)

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxPiece))
})

// decompress returns the content of a block, in the memory of buf if it fits.
func decompress(buf, stored []byte, compression byte) (plain []byte, err error) {
	if compression == noCompression {
		return append(buf[:0], stored...), nil
	}
	d := decoder{rest: stored}
	size := d.uvarint()
	if size == 0 || size > maxPiece { // no block is empty, and LZ4 panics without a buffer
		return nil, fmt.Errorf("a compressed block claims %d bytes", size)
	}
	plain = slices.Grow(buf[:0], int(size))[:size]
	n := len(plain)
	switch compression {
	case snappyCompression: // the size is a part of Snappy's own format
		plain, err = s2.Decode(plain, stored)
	case zlibCompression:
		n, err = io.ReadFull(flate.NewReader(bytes.NewReader(d.rest)), plain)
	case bzip2Compression:
		n, err = io.ReadFull(bzip2.NewReader(bytes.NewReader(d.rest)), plain)
	case lz4Compression, lz4hcCompression:
		n, err = lz4.UncompressBlock(d.rest, plain)
	case zstdCompression:
		var z *zstd.Decoder
		if z, err = zstdDecoder(); err == nil {
			plain, err = z.DecodeAll(d.rest, plain[:0])
			n = len(plain)
		}
	default:
		return nil, unknown("compression type", compression, map[byte]string{6: "Xpress"})
	}
	if err != nil {
		return nil, fmt.Errorf("decompress a block: %w", err)
	}
	if n != int(size) {
		return nil, fmt.Errorf("a compressed block claims %d bytes and has %d", size, n)
	}
	return plain, nil
}

// A handle is the place of a block in its table, without the trailer.
type handle struct{ offset, size uint64 }

func (d *decoder) handle() handle { return handle{d.uvarint(), d.uvarint()} }

// A block yields the keys and values of one block in order.
type block struct {
	decoder
	at         int64 // in the table
	plain      []byte
	key, value []byte
}

// hashIndexBit is set in the number of restart points if a hash table follows them.
const hashIndexBit = 1 << 31

// reset starts b at the first entry of plain. Restart points and hash table serve only to
// search, and are cut off.
func (b *block) reset(plain []byte) error {
	end := int64(len(plain)) - 4
	if end < 2 {
		return fmt.Errorf("a block has only %d bytes", len(plain))
	}
	restarts := le.Uint32(plain[end:])
	if restarts&hashIndexBit != 0 {
		end -= 2 + int64(le.Uint16(plain[end-2:]))
	}
	end -= 4 * int64(restarts&^hashIndexBit)
	if end < 0 {
		return errors.New("a block is shorter than its restart points")
	}
	b.decoder, b.plain, b.key = decoder{rest: plain[:end]}, plain, b.key[:0]
	return nil
}

// next moves to the next key and value. It returns false at the end and after an error.
func (b *block) next() bool {
	if !b.more() {
		return false
	}
	shared, unshared, size := b.uvarint(), b.uvarint(), b.uvarint()
	if shared > uint64(len(b.key)) {
		b.fail(fmt.Errorf("a key shares %d bytes with one of %d", shared, len(b.key)))
		return false
	}
	b.key = append(b.key[:shared], b.take(unshared)...)
	b.value = b.take(size)
	return b.err == nil
}

// nextHandle reads an entry of an index block. An entry whose key shares bytes with the
// previous one has only the difference between the sizes of their blocks.
func (b *block) nextHandle(previous handle) handle {
	shared := b.uvarint()
	b.sized() // the rest of the key
	if shared == 0 {
		return b.handle()
	}
	zigzag := b.uvarint()
	return handle{previous.offset + previous.size + trailerSize, previous.size + (zigzag>>1 ^ -(zigzag & 1))}
}
