package timer

import (
	"bufio"
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
)

// walkLog visits the units of the timer log in dir, oldest first. It stops at
// the end of the log, at damage and at a missing file, so no unit between the
// first and the last one visited is left out.
func walkLog(ctx context.Context, fsys vfs.FS, dir string, visit func(Unit)) error {
	entries, err := fsys.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	next := int64(-1) // where the next file has to start
	for _, e := range entries {
		start, ok := mappedfile.ParseFileName(e.Name)
		if !ok || e.IsDir() {
			continue
		}
		if next >= 0 && start != next || ctx.Err() != nil {
			break
		}
		length, err := walkFile(fsys, filepath.Join(dir, e.Name), visit)
		if err != nil || length <= 0 {
			return err
		}
		next = start + length
	}
	return ctx.Err()
}

// walkFile visits the units of one file. It returns the length of the file as
// its end marker states it, or 0 if the units end without a marker.
func walkFile(fsys vfs.FS, name string, visit func(Unit)) (length int64, err error) {
	f, err := fsys.Open(name, vfs.ReadOnly)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	r := bufio.NewReaderSize(io.NewSectionReader(f, 0, math.MaxInt64), 64<<10)
	buf := make([]byte, UnitSize)
	for off := int64(0); ; off += UnitSize {
		n, err := io.ReadFull(r, buf)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return 0, err
		}
		if rest, ok := DecodeEnd(buf[:n]); ok {
			return off + int64(rest), nil
		}
		u, ok := DecodeUnit(buf[:n])
		if !ok {
			return 0, nil
		}
		visit(u)
	}
}
