package convert

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/vfs"
)

var job = outdir.Job{Noun: "conversion", Lock: "convert.lock"}

// sourceLocks keep brokers out of the sources.
type sourceLocks struct {
	fs   vfs.FS
	held []vfs.Lock
	// watched are the lock files that are missing or read-only. Creating one would change the
	// source, so these are only looked at, before and after the work.
	watched []string
}

// lockSources takes the brokers' locks. The caller calls release, also after an error.
func lockSources(fsys vfs.FS, dirs []string) (*sourceLocks, error) {
	l := &sourceLocks{fs: fsys}
	var names []string
	for _, dir := range dirs {
		name := filepath.Join(dir, checkpoint.LockName)
		if slices.Contains(names, name) {
			return l, fmt.Errorf("%s is named twice", dir)
		}
		names = append(names, name)
		if _, err := fsys.Stat(name); err == nil {
			if lock, err := fsys.Lock(name); err == nil {
				l.held = append(l.held, lock)
				continue
			}
		}
		l.watched = append(l.watched, name)
	}
	return l, l.check()
}

// check fails if another process has one of the locks.
func (l *sourceLocks) check() error {
	for _, name := range l.watched {
		held, err := l.fs.Locked(name)
		if err != nil {
			return err
		}
		if held {
			return fmt.Errorf("%s is held: stop the broker that uses the store first: %w", name, base.ErrLocked)
		}
	}
	return nil
}

func (l *sourceLocks) release() {
	for _, lock := range l.held {
		_ = lock.Close() // nothing was written to it
	}
}
