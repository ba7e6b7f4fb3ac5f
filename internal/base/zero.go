package base

import (
	"bytes"
	"errors"
	"io"
	"slices"
)

var zeros [4096]byte

// AllZero reports whether p holds nothing but zeros.
func AllZero(p []byte) bool {
	for part := range slices.Chunk(p, len(zeros)) {
		if !bytes.Equal(part, zeros[:len(part)]) {
			return false
		}
	}
	return true
}

// ReadPadded fills p from r at off. What lies behind the end of the file reads as
// zeros, because a file may have been cut.
func ReadPadded(r io.ReaderAt, p []byte, off int64) error {
	n, err := r.ReadAt(p, off)
	if n < len(p) && err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	clear(p[n:])
	return nil
}
