package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sort"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/klauspost/compress/zstd"
)

// A Record is a message of a queue.
type Record struct {
	Offset message.QueueOffset
	Count  int32  // of the offsets that it takes: more than 1 for an inner batch
	Bytes  []byte // a commit log record
}

// Next returns the offset after the record.
func (r Record) Next() message.QueueOffset { return r.Offset + message.QueueOffset(r.Count) }

// View parses the record.
func (r Record) View() (message.View, error) {
	h, err := message.ParseHeader(r.Bytes)
	if err != nil {
		return message.View{}, err
	}
	return message.Check(r.Bytes, h.PhysicalOffset, message.CheckOptions{})
}

// A Seal identifies a record, so that a writer can tell whether an archive was copied from its log.
type Seal struct {
	Offset   message.QueueOffset    `json:"offset"`
	Position message.PhysicalOffset `json:"position"`
	Time     int64                  `json:"time"` // 0: there is no record
}

// Head is the fixed part of a segment.
type Head struct {
	Magic       [8]byte
	Place       uint32
	Start, End  message.QueueOffset
	Records     uint32
	Seal        Seal
	OldestEmpty int64
	NumBlocks   uint32
	NumPages    uint32
}

// BlockInfo describes a block of records.
type BlockInfo struct {
	End                         message.QueueOffset
	MinTime, MaxTime            int64
	FirstPosition, LastPosition message.PhysicalOffset
	RawSize, Size, CRC          uint32
}

// pageInfo describes a page of the key index.
type pageInfo struct{ LastHash, Size, CRC uint32 }

const (
	headSize, blockInfoSize, pageInfoSize, crcSize = 72, 52, 12, 4

	entryHeadSize = 12
	keySize       = 8
	keysPerPage   = 512

	// These bound what a corrupt segment can make a reader allocate.
	maxTableEntries = 1 << 16
	maxBlockSize    = 1<<30 + 1<<20

	// usualHeadSize is read at first; a segment seldom has more before its blocks.
	usualHeadSize = 24 << 10
)

var (
	magic      = [8]byte([]byte("GANTRYA1"))
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// A Segment is an object of records. Only its head and tables are in memory.
type Segment struct {
	Head
	Blocks []BlockInfo
	Level  int // 0, unless compaction has written it

	queue Queue
	name  string
	pages []pageInfo
}

// Name returns the name of the segment's object.
func (s *Segment) Name() string { return s.queue.folder + s.name }

func (s *Segment) covers(off message.QueueOffset) bool { return s.Start <= off && off < s.End }

func (h *Head) tablesEnd() int64 {
	return headSize + int64(h.NumBlocks)*blockInfoSize + int64(h.NumPages)*pageInfoSize + crcSize
}

// blockAt returns where block i begins in the object. The pages begin after the last block.
func (s *Segment) blockAt(i int) int64 {
	at := s.tablesEnd()
	for _, b := range s.Blocks[:i] {
		at += int64(b.Size)
	}
	return at
}

func (s *Segment) pageAt(i int) int64 {
	at := s.blockAt(len(s.Blocks))
	for _, p := range s.pages[:i] {
		at += int64(p.Size)
	}
	return at
}

// Size returns the size of the segment's object.
func (s *Segment) Size() int64 { return s.pageAt(len(s.pages)) }

// blockOf returns the block that has an offset or the next record after it, or else the last block.
func (s *Segment) blockOf(off message.QueueOffset) int {
	return sort.Search(max(len(s.Blocks)-1, 0), func(i int) bool { return s.Blocks[i].End > off })
}

func (s *Segment) damaged(at int64, format string, args ...any) error {
	return base.Corruptf(s.queue.describe(s.name), at, format, args...)
}

// readAttempts is how often bytes are read before they count as corrupt. They may have been
// corrupt on the way.
const readAttempts = 3

// reread calls read until it reports no corruption.
func reread[T any](read func() (T, error)) (result T, err error) {
	for range readAttempts {
		if result, err = read(); !errors.Is(err, base.ErrCorrupt) {
			break
		}
	}
	return result, err
}

// read returns n bytes of the segment from at on.
func (s *Segment) read(ctx context.Context, at, n int64) ([]byte, error) {
	data, err := s.queue.objects.Read(ctx, s.Name(), at, n)
	if err == nil && int64(len(data)) != n {
		err = s.damaged(at+int64(len(data)), "the segment ends too early")
	}
	return data, err
}

// open reads the head and the tables of a segment.
func (q Queue) open(ctx context.Context, n segmentName) (*Segment, error) {
	return reread(func() (*Segment, error) {
		s := &Segment{Level: n.level, queue: q, name: n.String()}
		data, err := q.objects.Read(ctx, s.Name(), 0, usualHeadSize)
		if err == nil {
			err = s.parseHead(data)
		}
		if err == nil && int64(len(data)) < s.tablesEnd() {
			data, err = s.read(ctx, 0, s.tablesEnd())
		}
		if err == nil {
			err = s.parseTables(data)
		}
		if err == nil && (s.Start != n.start || s.Place != q.place) {
			err = s.damaged(0, "the segment belongs to another queue or offset")
		}
		return s, err
	})
}

func (s *Segment) parseHead(data []byte) error {
	if _, err := binary.Decode(data, binary.BigEndian, &s.Head); err != nil || s.Magic != magic {
		return s.damaged(0, "no segment of this format begins here")
	}
	if s.NumBlocks > maxTableEntries || s.NumPages > maxTableEntries {
		return s.damaged(0, "the head claims %d blocks and %d pages", s.NumBlocks, s.NumPages)
	}
	return nil
}

// parseTables needs data up to tablesEnd.
func (s *Segment) parseTables(data []byte) error {
	end := s.tablesEnd() - crcSize
	if checksum(data[:end]) != binary.BigEndian.Uint32(data[end:]) {
		return s.damaged(0, "the head does not match its checksum")
	}
	s.Blocks, s.pages = make([]BlockInfo, s.NumBlocks), make([]pageInfo, s.NumPages)
	n, _ := binary.Decode(data[headSize:], binary.BigEndian, s.Blocks) // the sizes are known to fit
	_, _ = binary.Decode(data[headSize+n:], binary.BigEndian, s.pages)
	before := s.Start
	for i, b := range s.Blocks {
		if b.End <= before || b.End > s.End || b.RawSize > maxBlockSize || b.Size > maxBlockSize {
			return s.damaged(headSize+int64(i)*blockInfoSize, "block %d is impossible: %+v", i, b)
		}
		before = b.End
	}
	if s.Start < 0 || s.End <= s.Start {
		return s.damaged(0, "the segment claims the offsets from %d to %d", s.Start, s.End)
	}
	return nil
}

// A Block has the records that a queue has from one offset to before another. There may be none.
type Block struct {
	From, To message.QueueOffset
	Records  []Record
}

// After returns the records that end after an offset.
func (b *Block) After(off message.QueueOffset) []Record {
	return b.Records[sort.Search(len(b.Records), func(i int) bool { return b.Records[i].Next() > off }):]
}

// ReadBlocks returns the blocks from i on with one request: as many as have limit bytes before
// compression, and at least one. The last block of a segment reaches to its end.
func (s *Segment) ReadBlocks(ctx context.Context, i int, limit int64) ([]Block, error) {
	if len(s.Blocks) == 0 {
		return []Block{{From: s.Start, To: s.End}}, nil
	}
	to, size := i, int64(0)
	for ; to < len(s.Blocks) && (to == i || int64(s.Blocks[to].RawSize) <= limit); to++ {
		limit, size = limit-int64(s.Blocks[to].RawSize), size+int64(s.Blocks[to].Size)
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return reread(func() (blocks []Block, err error) {
		data, err := s.read(ctx, s.blockAt(i), size)
		for j := i; j < to && err == nil; j++ {
			var b Block
			if b, err = s.parseBlock(decoder, j, data[:s.Blocks[j].Size]); err == nil {
				blocks, data = append(blocks, b), data[s.Blocks[j].Size:]
			} else if j > i { // the next read begins with the corrupt block, and reports it
				return blocks, nil
			}
		}
		return blocks, err
	})
}

func (s *Segment) parseBlock(decoder *zstd.Decoder, i int, stored []byte) (Block, error) {
	info := s.Blocks[i]
	b := Block{From: s.Start, To: info.End}
	if i > 0 {
		b.From = s.Blocks[i-1].End
	}
	if i == len(s.Blocks)-1 {
		b.To = s.End
	}
	err := errors.New("it does not match its checksum")
	if checksum(stored) == info.CRC {
		var raw []byte
		if raw, err = decoder.DecodeAll(stored, make([]byte, 0, info.RawSize)); err == nil {
			b.Records, err = parseEntries(raw, b.From, info.End)
		}
	}
	if err != nil {
		return Block{}, s.damaged(s.blockAt(i), "the block with the offsets from %d to before %d: %v", b.From, b.To, err)
	}
	return b, nil
}

// parseEntries returns the records of a block, whose offsets must rise within from and to.
func parseEntries(raw []byte, from, to message.QueueOffset) (records []Record, err error) {
	for len(raw) > 0 {
		if len(raw) < entryHeadSize+message.MinRecordSize {
			return nil, errors.New("it ends within an entry")
		}
		r := Record{Offset: message.QueueOffset(binary.BigEndian.Uint64(raw)), Count: int32(binary.BigEndian.Uint32(raw[8:]))}
		raw = raw[entryHeadSize:]
		size := int(message.Size(raw))
		if size < message.MinRecordSize || size > len(raw) || r.Offset < from || r.Offset >= to || r.Count < 1 || r.Next() > to {
			return nil, fmt.Errorf("an entry claims %d bytes and %d offsets from %d on", size, r.Count, r.Offset)
		}
		r.Bytes, raw, from = raw[:size:size], raw[size:], r.Next()
		records = append(records, r)
	}
	return records, nil
}
