package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrNotDir says that a path leads through a file. On Windows syscall.ENOTDIR is also
// fs.ErrNotExist, so a file in the place of a directory would pass for an empty directory.
var ErrNotDir error = notDirError{}

type notDirError struct{}

func (notDirError) Error() string        { return "not a directory" }
func (notDirError) Is(target error) bool { return target == syscall.ENOTDIR }

// tellNotDir replaces "path not found" by ErrNotDir if the path leads through a file.
func tellNotDir(err error) error {
	pe, ok := errors.AsType[*fs.PathError](err)
	if !ok || pe.Err != syscall.ENOTDIR {
		return err
	}
	for name := pe.Path; name != filepath.Dir(name); name = filepath.Dir(name) {
		if fi, statErr := os.Stat(name); statErr == nil {
			if fi.IsDir() {
				break
			}
			return &fs.PathError{Op: pe.Op, Path: pe.Path, Err: ErrNotDir}
		}
	}
	return err
}

// stat is f.Stat, which on Windows does not tell that the file is closed.
func (f *osFile) stat() (fi fs.FileInfo, err error) {
	if f.conn.Control(func(uintptr) { fi, err = f.f.Stat() }) != nil {
		return nil, f.wrap("stat", fs.ErrClosed)
	}
	return fi, err
}
