package mappedfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/vfs"
)

// view is one opening of a file: a handle, a mapping or both. A File
// replaces its view when it needs another kind (writable instead of readable,
// or after its length changed). Calls that still use the old one finish with it,
// and the last of them closes it.
type view struct {
	path     string
	file     vfs.File    // nil when there is a mapping that is only read
	mapping  vfs.Mapping // nil: positional reads and writes
	length   int64       // of the file when it was opened
	writable bool
	log      *slog.Logger

	// writeback is nil unless blocks can be zeroed ahead, which also needs a writable mapping.
	writeback vfs.Writeback

	// cache is nil where the system does not show its page cache. It is either mapping or untouched,
	// a mapping that exists for this purpose alone.
	cache     vfs.PageCache
	untouched vfs.Mapping

	// pins is 2 × users, plus 1 once the owner has let go.
	pins atomic.Int64
	// used says that the view was pinned since readViews last looked.
	used atomic.Bool
	// shedAt is up to where pages were shed. The file's flushMu guards it.
	shedAt int64
	// pages is what choosePages chose last. The populating worker owns it.
	pages pageKind
	// read counts the bytes read through a read-only mapping.
	read atomic.Int64
}

// Mapped page cache counts as the process's resident memory, which misleads
// monitoring and memory limits. Pages far behind the writer, and those of old
// files after much reading, are therefore dropped from the mapping. They stay in
// the page cache: reading them again costs a minor fault per 64 KiB.
const (
	shedBehind = 16 << 20 // bytes behind the writer that stay mapped: consumers read there
	shedStep   = 8 << 20  // bytes written from one shedding to the next
	shedRead   = 32 << 20 // bytes read, in files that are no longer written
	shedParts  = 32       // of such a file; they are shed in turns
)

// shed lets go of the pages far in front of flushed. The caller holds the file's flushMu.
func (v *view) shed(flushed int64) {
	if flushed < v.shedAt+shedBehind+shedStep {
		return
	}
	v.shedAt = (flushed - shedBehind) &^ (hugePage - 1)
	v.advise(0, v.shedAt, vfs.DontNeed)
	v.advise(0, v.shedAt, vfs.Random) // see newView
}

// noteRead counts a read of n bytes, and sheds each part of an old file once in shedRead
// bytes. Scattered reads map all of a file, which is too much for one call to shed.
func (v *view) noteRead(n int64) {
	if v.mapping == nil || v.writable || v.length <= shedRead {
		return
	}
	const turn = shedRead / shedParts
	total := v.read.Add(n)
	for i := (total - n) / turn; i < total/turn; i++ {
		part := (v.length/shedParts + hugePage) &^ (hugePage - 1)
		if from := i % shedParts * part; from < v.length {
			v.advise(from, min(from+part, v.length), vfs.DontNeed)
		}
	}
}

// advise gives a hint for [from, to) of the mapping. A failure is only logged.
func (v *view) advise(from, to int64, a vfs.Advice) {
	if err := v.mapping.Advise(from, to-from, a); err != nil {
		v.log.Debug("advise on mapped pages", "file", v.path, "advice", a, "err", err)
	}
}

// pin keeps the view open until unpin. It fails once the owner has let go.
func (v *view) pin() bool {
	for {
		s := v.pins.Load()
		if s&1 != 0 {
			return false
		}
		if v.pins.CompareAndSwap(s, s+2) {
			return true
		}
	}
}

func (v *view) unpin() {
	if v.pins.Add(-2) == 1 {
		v.free()
	}
}

// release drops the owner's reference; it is called once.
func (v *view) release() {
	if v.pins.Add(1) == 1 {
		v.free()
	}
}

// free runs exactly once, in the last goroutine that used the view. It logs its
// errors, since none of its callers could act on them.
func (v *view) free() {
	if m := cmp.Or(v.mapping, v.untouched); m != nil {
		if err := m.Unmap(); err != nil {
			v.log.Warn("unmap file", "file", v.path, "err", err)
		}
	}
	if v.file != nil {
		v.closeFile()
	}
}

func (v *view) closeFile() {
	if err := v.file.Close(); err != nil {
		v.log.Warn("close file", "file", v.path, "err", err)
	}
	v.file = nil
}

// readAt fills p from off. Behind the length of the file it finds zeros: that
// is what a file cut short reads as until it is extended.
func (v *view) readAt(p []byte, off int64) error {
	if rest := v.length - off; rest < int64(len(p)) {
		rest = max(rest, 0)
		clear(p[rest:])
		p = p[:rest]
	}
	if len(p) == 0 {
		return nil
	}
	var n int
	var err error
	if v.mapping != nil {
		n, err = v.mapping.ReadAt(p, off)
	} else {
		n, err = v.file.ReadAt(p, off)
	}
	if n == len(p) {
		return nil
	}
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("read %d bytes at %d of %s: %w", len(p), off, v.path, err)
}

// writeAt stores the size bytes of parts at off, which lies in reserved blocks, and says
// how many bytes may have changed. It uses the mapping if mapped is set and there is one.
func (v *view) writeAt(parts [][]byte, off, size int64, mapped bool) (n int, err error) {
	if mapped && v.mapping != nil {
		err = vfs.AppendParts(v.mapping, parts, off, size)
	} else {
		n, err = vfs.WriteJoined(parts, func(p []byte) (int, error) { return writeFull(v.file, p, off) })
	}
	if v.mapping != nil {
		n = int(size) // a copy that faulted may have written any of the bytes
	}
	return n, err
}

// writeFull writes all of p. A write that ends early is continued, and an
// error when it makes no progress.
func writeFull(w io.WriterAt, p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := w.WriteAt(p[done:], off+int64(done))
		if n < 0 || n > len(p)-done {
			return done, fmt.Errorf("writer claims %d of %d bytes", n, len(p)-done)
		}
		done += n
		if err != nil && !errors.Is(err, io.ErrShortWrite) {
			return done, err
		}
		if n == 0 {
			return done, io.ErrShortWrite
		}
	}
	return done, nil
}
