//go:build !windows

package vfs

import (
	"io/fs"
	"syscall"
)

func (f *osFile) stat() (fs.FileInfo, error) { return f.f.Stat() }

// ErrNotDir says that a path leads through a file.
const ErrNotDir = syscall.ENOTDIR

func tellNotDir(err error) error { return err }
