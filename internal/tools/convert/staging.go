package convert

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/vfs"
)

// The names in OUT.partial. The store grows one level down, so that OUT.partial itself is no store.
const (
	stagedStore = "unfinished"
	stagingLock = "convert.lock"
)

// stage lets fill write a directory, and then gives it the name out. It removes what a
// killed conversion has left, and nothing else.
func stage(fsys vfs.FS, out string, fill func(dir string) error) (err error) {
	partial := out + outdir.PartialSuffix
	dir := filepath.Join(partial, stagedStore)
	entries, err := list(fsys, partial)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(entries, func(e vfs.Entry) bool { return e.Name != stagedStore && e.Name != stagingLock }) {
		return fmt.Errorf("%s is in the way, and no conversion has left it; move it away: %w", partial, fs.ErrExist)
	}
	if err := outdir.FreeName(fsys, out); err != nil {
		return err
	}
	if err := fsys.MkdirAll(partial); err != nil {
		return err
	}
	lock, err := fsys.Lock(filepath.Join(partial, stagingLock))
	if errors.Is(err, base.ErrLocked) {
		return fmt.Errorf("another conversion is writing %s: %w", partial, err)
	}
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, vfs.RemoveAll(fsys, dir), lock.Close(), fsys.Remove(filepath.Join(partial, stagingLock)), fsys.Remove(partial))
	}()
	if err := vfs.RemoveAll(fsys, dir); err != nil {
		return err
	}
	if err := fsys.MkdirAll(dir); err != nil {
		return err
	}
	if err := fill(dir); err != nil {
		return err
	}
	if err := fsys.SyncDir(dir); err != nil {
		return err
	}
	if err := fsys.Rename(dir, out); err != nil {
		return err
	}
	return errors.Join(fsys.SyncDir(filepath.Dir(out)), fsys.SyncDir(partial))
}

// checkRoom fails early if not even the log fits into out. What a killed conversion has
// left of its log counts as free.
func checkRoom(fsys vfs.FS, out string, need int64) error {
	usage, err := fsys.DiskUsage(filepath.Dir(out))
	if out == "" || err != nil {
		return nil // a write will find out
	}
	left, _ := fsys.List(filepath.Join(out+outdir.PartialSuffix, stagedStore, logDir))
	for _, e := range left {
		usage.Free += e.Allocated
	}
	if usage.Free < need {
		return fmt.Errorf("%s: the commit log needs about %d bytes, and %d are free: %w", out, need, usage.Free, base.ErrDiskFull)
	}
	return nil
}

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
