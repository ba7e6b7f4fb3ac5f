package logwalk

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

const (
	// pageSize is the length of a first read, and the unit to which an
	// unreadable range is narrowed down.
	pageSize = 4096
	// maxAhead is the length to which sequential reads grow.
	maxAhead = 1 << 20
	// maxReported bounds the unreadable ranges that a File remembers.
	maxReported = 1000
)

// extend makes s reach up to to. An empty s then begins at from.
func extend(s *base.Range[int64], from, to int64) {
	if s.From == s.To {
		s.From = from
	}
	s.To = max(s.To, to)
}

// File reads a file of any kind from a disk that may be failing. Bytes behind
// Size and bytes that cannot be read count as zeros.
type File struct {
	Src  io.ReaderAt
	Size int64
	// Bad is called once for each page that cannot be read, so that a bad sector
	// costs only its own bytes. When Bad is nil, a failed read sets Err instead.
	Bad func(off, n int64, err error)
	Err error
	// BytesRead, if set, counts the bytes requested from Src.
	BytesRead *atomic.Int64
	// Buf is the buffer of Window. Set it to an empty slice to reuse memory.
	Buf []byte
	// Swap, if set, gets Buf before Window overwrites it and returns the buffer
	// to use instead.
	Swap func(used []byte) []byte

	opened   vfs.File // nil unless made by Open
	bufAt    int64    // offset of Buf
	chunk    []byte   // buffer of Data
	reported []base.Range[int64]
}

// Open opens a file for reading. bad becomes File.Bad.
func Open(fsys vfs.FS, path string, bad func(off, n int64, err error)) (*File, error) {
	f, err := fsys.Open(path, vfs.ReadOnly)
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &File{Src: f, Size: size, Bad: bad, opened: f}, nil
}

// Close closes a file that Open returned. f may be nil.
func (f *File) Close() {
	if f != nil && f.opened != nil {
		f.opened.Close() // only read: an error loses nothing
	}
}

// Read fills p with the bytes at off.
func (f *File) Read(p []byte, off int64) {
	inside := min(int64(len(p)), max(f.Size-off, 0))
	clear(p[inside:])
	p = p[:inside]
	if f.BytesRead != nil {
		f.BytesRead.Add(inside)
	}
	n, err := f.readFull(p, off)
	switch {
	case err == nil:
	case f.Bad == nil:
		if !errors.Is(err, io.EOF) {
			f.Err = cmp.Or(f.Err, err)
		}
	case errors.Is(err, io.EOF):
		f.report(off+n, off+inside, errors.New("the file became shorter while it was read"))
	default:
		for n < inside {
			end := min(inside, n+pageSize-(off+n)%pageSize)
			if got, err := f.readFull(p[n:end], off+n); err != nil {
				f.report(off+n+got, off+end, err)
			}
			n = end
		}
	}
}

// readFull reads until p is full or a read fails, and zeroes the rest of p.
func (f *File) readFull(p []byte, off int64) (int64, error) {
	for done := 0; done < len(p); {
		n, err := f.Src.ReadAt(p[done:], off+int64(done))
		if done += n; done < len(p) && (err != nil || n == 0) {
			clear(p[done:])
			return int64(done), cmp.Or(err, io.ErrNoProgress)
		}
	}
	return int64(len(p)), nil
}

// report passes on the part of an unreadable range that Bad has not seen.
func (f *File) report(from, to int64, err error) {
	i := slices.IndexFunc(f.reported, func(s base.Range[int64]) bool { return s.From <= from && from <= s.To })
	if i >= 0 {
		from = f.reported[i].To
		extend(&f.reported[i], from, to)
	} else if len(f.reported) < maxReported {
		f.reported = append(f.reported, base.Range[int64]{From: from, To: to})
	}
	if from < to {
		f.Bad(from, to-from, err)
	}
}

// Buffered returns the bytes from off on that Window has already read.
func (f *File) Buffered(off int64) []byte {
	if lo := off - f.bufAt; lo >= 0 && lo <= int64(len(f.Buf)) {
		return f.Buf[lo:]
	}
	return nil
}

// Window returns the n bytes at off, valid until the next call. When they are
// not buffered it reads at least ahead bytes.
func (f *File) Window(off, n, ahead int64) []byte {
	have := f.Buffered(off)
	if n <= int64(len(have)) {
		return have[:n]
	}
	if f.Swap != nil {
		f.Buf = f.Swap(f.Buf)
	}
	f.Buf, f.bufAt = sized(f.Buf, max(n, min(ahead, f.Size-off))), off
	kept := copy(f.Buf, have)
	f.Read(f.Buf[kept:], off+int64(kept))
	return f.Buf[:n]
}

// sized returns n bytes of any content, in buf if they fit.
func sized(buf []byte, n int64) []byte {
	if int64(cap(buf)) < n {
		return make([]byte, n)
	}
	return buf[:n]
}

// NextData returns the first offset from off on that is not known to lie in a
// hole of the file.
func (f *File) NextData(off int64) int64 {
	if file, ok := f.Src.(vfs.File); ok && off < f.Size {
		if next, err := file.NextData(off); err == nil {
			return min(max(next, off), f.Size)
		}
	}
	return off
}

// Data yields offset and bytes of pieces that hold all non-zero bytes in
// [from, to). No piece begins or ends with a zero. It stops early when ctx ends
// or Err is set. Loops over Data of one File must not be nested.
func (f *File) Data(ctx context.Context, from, to int64) iter.Seq2[int64, []byte] {
	return func(yield func(int64, []byte) bool) {
		off, end := from, vfs.DataEnd(f.NextData, from, min(to, f.Size))
		for ahead := int64(pageSize); ctx.Err() == nil && f.Err == nil; ahead = min(2*ahead, maxAhead) {
			if off = f.NextData(off); off >= end {
				return
			}
			f.chunk = sized(f.chunk, min(ahead, end-off))
			f.Read(f.chunk, off)
			data := f.chunk[:TrimZeros(f.chunk)]
			first := slices.IndexFunc(data, func(b byte) bool { return b != 0 })
			if first >= 0 && !yield(off+int64(first), data[first:]) {
				return
			}
			off += int64(len(f.chunk))
		}
	}
}

// NonZero returns the smallest range that holds all non-zero bytes in [from, to).
func (f *File) NonZero(ctx context.Context, from, to int64) (s base.Range[int64]) {
	for off, p := range f.Data(ctx, from, to) {
		extend(&s, off, off+int64(len(p)))
	}
	return s
}

var zeros [256]byte

// TrimZeros returns the length of p without the zeros at its end.
func TrimZeros(p []byte) int {
	n := len(p)
	for n >= len(zeros) && string(p[n-len(zeros):n]) == string(zeros[:]) {
		n -= len(zeros)
	}
	for n > 0 && p[n-1] == 0 {
		n--
	}
	return n
}
