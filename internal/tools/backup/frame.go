package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"

	"github.com/klauspost/compress/zstd"
)

// A frame is compressed content. The CRC-32C covers the name of the object and then the content,
// so an object under another's name counts as damaged. Integers are big-endian.
//
//	0        4        8        12
//	+--------+--------+--------+------------------+
//	| "GBK1" | length | CRC    | Zstandard frame  |
//	+--------+--------+--------+------------------+
const (
	frameMagic      = "GBK1"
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

func (c codec) appendFrame(dst []byte, name string, content []byte) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, frameMagic...), uint32(len(content)))
	dst = binary.BigEndian.AppendUint32(dst, checksum(name, content))
	return c.encoder.EncodeAll(content, dst)
}

// decodeFrame returns the content of a frame of the object name, unless it has more than limit bytes.
func (c codec) decodeFrame(name string, frame []byte, limit int64) ([]byte, error) {
	if len(frame) < frameHeaderSize || string(frame[:posLength]) != frameMagic {
		return nil, errors.New("no frame of a back-up begins here")
	}
	length := int64(binary.BigEndian.Uint32(frame[posLength:]))
	if length > limit {
		return nil, fmt.Errorf("the frame claims %d bytes, and can have %d", length, limit)
	}
	content, err := c.decoder.DecodeAll(frame[frameHeaderSize:], make([]byte, 0, length))
	if err != nil {
		return nil, fmt.Errorf("the frame cannot be decompressed: %w", err)
	}
	if int64(len(content)) != length || checksum(name, content) != binary.BigEndian.Uint32(frame[posCRC:]) {
		return nil, errors.New("the checksum of the frame is wrong")
	}
	return content, nil
}
