package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"
	"slices"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// A frame is compressed content. The CRC-32C covers the name of the object and then the content,
// so an object under another's name counts as corrupt. Integers are big-endian.
//
//	0        4        8        12
//	+--------+--------+--------+--------------------+
//	| magic  | length | CRC    | compressed content |
//	+--------+--------+--------+--------------------+
const (
	zstdMagic       = "GBK1" // the content is a Zstandard frame
	s2Magic         = "GBS1" // it is an S2 block
	posLength       = 4
	posCRC          = 8
	frameHeaderSize = 12
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A codec writes and reads frames. Its methods may be called concurrently.
type codec struct {
	encoder *zstd.Encoder
	decoder *zstd.Decoder
}

// newCodec returns a codec whose encoder leaves half of the processors to the broker. The options are valid.
func newCodec() codec {
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false), zstd.WithWindowSize(1<<19),
		zstd.WithEncoderConcurrency(min(max(runtime.GOMAXPROCS(0)/2, 1), 4)))
	d, _ := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(maxTableSize))
	return codec{e, d}
}

func checksum(name string, content []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(name), castagnoli), castagnoli, content)
}

// maxFrameSize bounds the frame of so much content.
func maxFrameSize(length int64) int64 { return length + length/128 + 1024 }

func appendHeader(dst []byte, magic, name string, content []byte) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, magic...), uint32(len(content)))
	return binary.BigEndian.AppendUint32(dst, checksum(name, content))
}

func (c codec) appendFrame(dst []byte, name string, content []byte) []byte {
	return c.encoder.EncodeAll(content, appendHeader(dst, zstdMagic, name, content))
}

// appendQuickFrame takes a fraction of the time of appendFrame, and gives a larger frame.
func appendQuickFrame(dst []byte, name string, content []byte) []byte {
	dst = slices.Grow(appendHeader(dst, s2Magic, name, content), s2.MaxEncodedLen(len(content)))
	//lint:ignore SA1019 S2 is part of the backup's format
	return dst[:len(dst)+len(s2.Encode(dst[len(dst):cap(dst)], content))]
}

func (c codec) decompress(magic string, data []byte, length int64) ([]byte, error) {
	if magic == zstdMagic {
		return c.decoder.DecodeAll(data, make([]byte, 0, length))
	}
	if n, err := s2.DecodedLen(data); err != nil || int64(n) != length {
		return nil, s2.ErrCorrupt
	}
	return s2.Decode(nil, data)
}

// decodeFrame returns the content of a frame of the object name, unless it has more than limit bytes.
func (c codec) decodeFrame(name string, frame []byte, limit int64) ([]byte, error) {
	magic := string(frame[:min(len(frame), posLength)])
	if len(frame) < frameHeaderSize || magic != zstdMagic && magic != s2Magic {
		return nil, errors.New("no frame of a backup begins here")
	}
	length := int64(binary.BigEndian.Uint32(frame[posLength:]))
	if length > limit {
		return nil, fmt.Errorf("the frame claims %d bytes, and can have %d", length, limit)
	}
	content, err := c.decompress(magic, frame[frameHeaderSize:], length)
	if err != nil {
		return nil, fmt.Errorf("the frame cannot be decompressed: %w", err)
	}
	if int64(len(content)) != length || checksum(name, content) != binary.BigEndian.Uint32(frame[posCRC:]) {
		return nil, errors.New("the checksum of the frame is wrong")
	}
	return content, nil
}
