package archive

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/message"
	"github.com/klauspost/compress/zstd"
)

// Limits say when a block and a segment are closed. Each may be passed by one record.
type Limits struct {
	Block   int64 // bytes before compression
	Size    int64 // of the object, which a writer has in memory
	RawSize int64
	Records int
}

// DefaultLimits are those of a broker.
var DefaultLimits = Limits{Block: 256 << 10, Size: 16 << 20, RawSize: 64 << 20, Records: 128 << 10}

// A builder makes a segment of records with rising offsets.
type builder struct {
	limits Limits
	head   Head
	blocks []BlockInfo
	stored [][]byte // of each block
	keys   []uint64 // hash<<32 | block

	size, rawSize int64     // of the closed blocks
	open          BlockInfo // of raw
	raw           []byte
	hashes        []int32
	encoder       *zstd.Encoder
	compressed    []byte
}

// reset begins another segment.
func (b *builder) reset() {
	*b = builder{limits: b.limits, raw: b.raw[:0], encoder: b.encoder, compressed: b.compressed}
}

func (b *builder) add(r Record) error {
	v, err := r.View()
	if err != nil {
		return fmt.Errorf("the record at offset %d: %w", r.Offset, err)
	}
	if len(b.raw) == 0 {
		b.open = BlockInfo{MinTime: v.StoreTimestamp, MaxTime: v.StoreTimestamp, FirstPosition: v.PhysicalOffset}
	}
	b.open.End, b.open.LastPosition = r.Next(), v.PhysicalOffset
	b.open.MinTime, b.open.MaxTime = min(b.open.MinTime, v.StoreTimestamp), max(b.open.MaxTime, v.StoreTimestamp)
	b.raw = binary.BigEndian.AppendUint64(b.raw, uint64(r.Offset))
	b.raw = append(binary.BigEndian.AppendUint32(b.raw, uint32(r.Count)), r.Bytes...)

	b.head.Records++
	b.head.Seal = Seal{r.Offset, v.PhysicalOffset, v.StoreTimestamp}
	if v.BodyLen == 0 {
		b.head.OldestEmpty = cmp.Or(b.head.OldestEmpty, v.StoreTimestamp)
	}
	b.hashes = v.IndexHashes(b.hashes[:0], true)
	for _, hash := range b.hashes {
		b.keys = append(b.keys, uint64(uint32(hash))<<32|uint64(len(b.blocks)))
	}
	if int64(len(b.raw)) >= b.limits.Block {
		b.closeBlock()
	}
	return nil
}

func (b *builder) closeBlock() {
	if len(b.raw) == 0 {
		return
	}
	if b.encoder == nil { // it fails only for wrong options
		b.encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithWindowSize(512<<10))
	}
	b.compressed = b.encoder.EncodeAll(b.raw, b.compressed[:0])
	stored := slices.Clone(b.compressed)
	b.open.RawSize, b.open.Size, b.open.CRC = uint32(len(b.raw)), uint32(len(stored)), checksum(stored)
	b.blocks, b.stored = append(b.blocks, b.open), append(b.stored, stored)
	b.size, b.rawSize, b.raw = b.size+int64(len(stored)), b.rawSize+int64(len(b.raw)), b.raw[:0]
}

// shrink closes the open block, and frees what only further records need. It returns the bytes that are left.
func (b *builder) shrink() int64 {
	b.closeBlock()
	b.raw, b.compressed, b.encoder = nil, nil, nil
	return b.size + int64(keySize*len(b.keys))
}

// hasRoom reports whether the segment stays below its limits with so many more bytes and records.
func (b *builder) hasRoom(size, rawSize int64, records int) bool {
	return b.size+int64(len(b.raw)+keySize*len(b.keys))+size < b.limits.Size &&
		b.rawSize+int64(len(b.raw))+rawSize < b.limits.RawSize && int(b.head.Records)+records < b.limits.Records
}

// finish returns the segment's object. Call reset before the next record.
func (b *builder) finish(place uint32, start, end message.QueueOffset) []byte {
	b.closeBlock()
	slices.Sort(b.keys)
	var pages []pageInfo
	for keys := range slices.Chunk(slices.Compact(b.keys), keysPerPage) {
		page, _ := binary.Append(nil, binary.BigEndian, keys) // it fails only for types without a fixed size
		pages, b.stored = append(pages, pageInfo{uint32(keys[len(keys)-1] >> 32), uint32(len(page)), checksum(page)}), append(b.stored, page)
	}
	h := &b.head
	h.Magic, h.Place, h.Start, h.End, h.NumBlocks, h.NumPages = magic, place, start, end, uint32(len(b.blocks)), uint32(len(pages))
	data := make([]byte, 0, h.tablesEnd()+b.size+int64(keySize*len(b.keys)))
	for _, part := range []any{h, b.blocks, pages} {
		data, _ = binary.Append(data, binary.BigEndian, part)
	}
	data = binary.BigEndian.AppendUint32(data, checksum(data))
	for _, part := range b.stored {
		data = append(data, part...)
	}
	b.stored, b.keys = nil, nil
	return data
}
