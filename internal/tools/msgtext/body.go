package msgtext

import (
	"bytes"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// MaxPlainBody bounds an opened body, in bytes: sixteen times the default limit
// of a stored one. What is larger is left compressed.
const MaxPlainBody = 64 << 20

// Inflate opens a body that is compressed with c, of at most limit bytes.
func Inflate(body []byte, c message.Compression, limit int64) (plain []byte, err error) {
	if c == message.CompressionNone {
		return body, nil
	}
	err = withReader(body, c, func(r io.Reader) (err error) {
		plain, err = io.ReadAll(io.LimitReader(r, limit+1))
		return err
	})
	if err == nil && int64(len(plain)) > limit {
		err = fmt.Errorf("the body has more than %d bytes", limit)
	}
	return plain, err
}

// PlainSize returns how many bytes Inflate would hold, without holding them.
func PlainSize(body []byte, c message.Compression, limit int64) (n int64) {
	if c == message.CompressionNone {
		return int64(len(body))
	}
	_ = withReader(body, c, func(r io.Reader) (err error) { // Inflate reports corruption
		n, err = io.Copy(io.Discard, io.LimitReader(r, limit+1))
		return err
	})
	return n
}

// decoders bounds the bodies that are opened at a time. A decoder may take several MiB however
// small its body is, and more than there are processors would gain nothing.
var decoders = make(base.Semaphore, runtime.GOMAXPROCS(0))

// withReader calls read with a reader of the opened body.
func withReader(body []byte, c message.Compression, read func(io.Reader) error) error {
	decoders.Acquire(nil)
	defer decoders.Release()
	var r io.Reader
	switch c {
	case message.CompressionZlib:
		z, err := zlib.NewReader(bytes.NewReader(body))
		if err != nil {
			return err
		}
		r = z
	case message.CompressionLZ4:
		r = lz4.NewReader(bytes.NewReader(body))
	case message.CompressionZstd:
		d, err := zstdReader()
		if err != nil {
			return err
		}
		defer zstdReaders.Put(d)
		if err := d.Reset(bytes.NewReader(body)); err != nil {
			return err
		}
		r = d
	default:
		return fmt.Errorf("bodies compressed with %v cannot be opened", c)
	}
	return read(r)
}

// zstdReaders keeps readers, which are expensive to make. They work without
// goroutines of their own, so one that the pool drops leaves nothing behind.
var zstdReaders sync.Pool

// maxZstdWindow is the window of level 22, and the limit of zstd's own decoder.
const maxZstdWindow = 128 << 20

func zstdReader() (*zstd.Decoder, error) {
	if d, ok := zstdReaders.Get().(*zstd.Decoder); ok {
		return d, nil
	}
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
}

// A compressor writes one body after each Reset.
type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

// compressors keeps writers, which take far longer to make than a body takes to compress.
var compressors = map[message.Compression]*sync.Pool{
	message.CompressionZlib: {New: func() any { return zlib.NewWriter(nil) }},
	message.CompressionLZ4:  {New: func() any { return lz4.NewWriter(nil) }},
	message.CompressionZstd: {New: func() any {
		w, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1)) // the option is valid
		return w
	}},
}

// deflate compresses a body that was opened.
func deflate(body []byte, c message.Compression) ([]byte, error) {
	pool := compressors[c]
	if pool == nil {
		return nil, fmt.Errorf("a body cannot be compressed with %v; export it with --raw", c)
	}
	w := pool.Get().(compressor)
	defer pool.Put(w)
	var b bytes.Buffer
	w.Reset(&b)
	_, err := w.Write(body)
	err = errors.Join(err, w.Close())
	return b.Bytes(), err
}
