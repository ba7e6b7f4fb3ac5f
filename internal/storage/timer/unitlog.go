package timer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
)

// unitLog is the timer log. New units stay in memory until the commit log records that
// they point at are flushed, so the files never point at a record that a crash can lose.
// One call of write or removeBefore may run concurrently with the other methods.
type unitLog struct {
	files    *mappedfile.Queue
	written  int64  // the end of the files
	tail     []byte // the units after written, not yet in the files
	lastRead [UnitSize]byte
	block    unitBlock
}

func openUnitLog(env *Env, end int64) (*unitLog, error) {
	files, _, err := mappedfile.OpenQueue(mappedfile.Options{
		FS: env.FS, Dirs: []string{filepath.Join(env.Dir, LogDir)},
		FileSize: env.LogFileSize, Logger: env.Logger,
	})
	if err != nil {
		return nil, err
	}
	if files.MaxOffset() < end || files.MinOffset() > end {
		return nil, errors.Join(base.Corruptf(LogDir, end, "the checkpoint's position is outside the files"), files.Close())
	}
	return &unitLog{files: files, written: end}, nil
}

// logFiles lists the files of the timer log, oldest first.
func logFiles(env *Env) ([]vfs.Entry, error) {
	entries, err := env.FS.List(filepath.Join(env.Dir, LogDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(entries, func(e vfs.Entry) bool {
		_, ok := mappedfile.ParseFileName(e.Name)
		return !ok
	}), err
}

// existingFileSize returns the size of the files of the timer log, or the default. A
// rebuild keeps it, because a Java broker is configured for it.
func existingFileSize(env *Env) int64 {
	files, _ := logFiles(env) // loading reports the error
	size := int64(0)
	for _, e := range files {
		size = max(size, e.Size)
	}
	if size < MinLogFileSize {
		return DefaultLogFileSize
	}
	return size
}

// newUnitLog removes the timer log and returns an empty one.
func newUnitLog(env *Env) (*unitLog, error) {
	files, err := logFiles(env)
	if err != nil {
		return nil, err
	}
	for _, e := range slices.Backward(files) {
		if err := remove(env.FS, filepath.Join(env.Dir, LogDir, e.Name)); err != nil {
			return nil, err
		}
	}
	return openUnitLog(env, 0)
}

func (l *unitLog) end() int64 { return l.written + int64(len(l.tail)) }

// padding returns the rest of the file at pos if no unit fits there, else 0.
func (l *unitLog) padding(pos int64) int64 {
	size := l.files.FileSize()
	if rest := size - pos%size; rest < UnitSize+EndSize {
		return rest
	}
	return 0
}

// append adds a unit and returns its position and its bytes.
func (l *unitLog) append(u Unit) (int64, []byte) {
	if rest := l.padding(l.end()); rest > 0 {
		l.tail = appendEnd(l.tail, rest)
	}
	l.tail = appendUnit(l.tail, u)
	return l.end() - UnitSize, l.tail[len(l.tail)-UnitSize:]
}

// ReadAt reads across the files and the tail. A missing file ends the log.
func (l *unitLog) ReadAt(p []byte, pos int64) (n int, err error) {
	for n < len(p) && err == nil {
		at, got := pos+int64(n), 0
		switch f := l.files.Find(at); {
		case l.written <= at && at < l.end():
			got = copy(p[n:], l.tail[at-l.written:])
		case at < l.written && f != nil:
			got, err = f.ReadAt(p[n:min(int64(len(p)), l.written-pos, f.End()-pos)], at-f.Start())
		default:
			err = io.EOF
		}
		n += got
	}
	return n, err
}

// unit reads the unit at a position.
func (l *unitLog) unit(pos int64) (Unit, error) {
	n, err := l.readUnit(pos)
	return checkUnit(l.lastRead[:n], pos, err)
}

// checkUnit decodes the result of a read at pos.
func checkUnit(b []byte, pos int64, err error) (Unit, error) {
	if err != nil && !errors.Is(err, io.EOF) {
		return Unit{}, fmt.Errorf("read the timer log at %d: %w", pos, err)
	}
	u, ok := DecodeUnit(b)
	if !ok || u.Prev >= pos {
		return Unit{}, base.Corruptf(LogDir, pos, "no unit")
	}
	return u, nil
}

// walk visits the units from a position on, oldest first.
func (l *unitLog) walk(ctx context.Context, pos int64, visit func(pos int64, u Unit, raw []byte) error) error {
	r := bufio.NewReaderSize(io.NewSectionReader(l, pos, l.end()-pos), 64<<10)
	for end := l.end(); pos < end && ctx.Err() == nil; pos += UnitSize {
		pad := int(l.padding(pos))
		pos += int64(pad)
		b, err := r.Peek(pad + UnitSize)
		raw := b[min(pad, len(b)):]
		u, err := checkUnit(raw, pos, err)
		if err == nil {
			err = visit(pos, u, raw)
		}
		if err != nil {
			return err
		}
		_, _ = r.Discard(len(b)) // the bytes are buffered
	}
	return ctx.Err()
}

// write appends p, the beginning of the tail, to the files and syncs them.
func (l *unitLog) write(p []byte) error {
	for len(p) > 0 {
		f, err := l.files.Writable(0)
		if err != nil {
			return err
		}
		n := min(int64(len(p)), f.Size()-f.Wrote())
		if err := f.Stage(p[:n]); err != nil {
			return err
		}
		f.Publish(n)
		p = p[n:]
	}
	_, err := l.files.Flush(0)
	return err
}

// wrote drops the tail up to pos, after write has put it into the files.
func (l *unitLog) wrote(pos int64) {
	l.tail, l.written = slices.Clone(l.tail[pos-l.written:]), pos
}

// removeBefore removes the files that end before pos.
func (l *unitLog) removeBefore(pos int64) error {
	_, err := l.files.RemoveFront(len(l.files.Files()), func(f *mappedfile.File) bool { return f.End() <= pos })
	return err
}
