package inspect

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/migrate"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/internal/storage/takeover"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// Options say where a store is.
type Options struct {
	FS  vfs.FS // nil: the operating system
	Dir string
	// CommitLogDirs hold the files of the log; none: commitlog below Dir.
	// ReadOnlyDirs hold more of them. Both are paths as they are opened.
	CommitLogDirs, ReadOnlyDirs []string
	// CommitLogFileSize is the length of log files, 0: read off the files.
	CommitLogFileSize int64
}

// Store is a store directory. It holds no open files.
type Store struct {
	fs      vfs.FS
	dir     string
	logDirs []string
	log     []segment // Size is how much of the log a file covers
	// abort is set if the file abort exists, held if a process holds the lock.
	abort, held bool
	timesFall   bool              // see storetime.MayFall
	protected   base.Range[int64] // see logwalk.Options
}

// Open finds the files of a store's log.
func Open(o Options) (*Store, error) {
	s := &Store{fs: o.FS, dir: o.Dir}
	if s.fs == nil {
		s.fs = vfs.OS()
	}
	if err := migrate.Check(s.fs, s.dir); err != nil {
		return nil, err
	}
	s.timesFall = storetime.MayFall(s.fs, s.dir)
	if err := commitlog.RefuseDLedger(s.fs, s.dir); err != nil {
		return nil, err
	}
	dirs := append(slices.Clone(o.CommitLogDirs), o.ReadOnlyDirs...)
	if len(o.CommitLogDirs) == 0 {
		dirs = append(dirs, filepath.Join(s.dir, "commitlog"))
	}
	var err error
	segs := logwalk.List(dirs, s.lister(&err), nil)
	if err != nil {
		return nil, err
	}
	segs = slices.CompactFunc(segs, func(a, b segment) bool { return a.Start == b.Start })
	size := cmp.Or(o.CommitLogFileSize, logwalk.FileSize(1, segs), message.BlankSize)
	for i := range segs {
		if segs[i].Size = size; i > 0 { // of overlapping files the later one counts
			segs[i-1].Size = min(size, segs[i].Start-segs[i-1].Start)
		}
	}
	s.log, s.logDirs, s.protected = segs, dirs, logwalk.LoadProtected(s.fs, s.dir, dirs)
	if _, err := s.fs.Stat(filepath.Join(s.dir, "abort")); err == nil {
		s.abort = true
	}
	if held, err := s.fs.Locked(filepath.Join(s.dir, "lock")); err == nil {
		s.held = held
	}
	return s, nil
}

// Removed returns the topics that were deleted or purged, as far as the store's lists can be read.
// After the clean stop of a Java broker, which has no such lists, it reads the whole log.
func (s *Store) Removed() removals.Table {
	c, _ := removals.Load(s.fs, s.dir, s.logDirs) // verify reports a corrupt file
	purged, _ := removals.LoadPurged(s.fs, s.dir, s.logDirs)
	byJava, _ := takeover.Scan(context.Background(), s.fs, s.dir, s.logDirs) // the caller's reading meets the error again
	all := make(removals.Table)
	for _, t := range []removals.Table{c.Table, purged.Table, byJava} {
		for topic, at := range t {
			all[topic] = max(all[topic], at)
		}
	}
	return all
}

// Min is where the log begins.
func (s *Store) Min() int64 {
	if len(s.log) == 0 {
		return 0
	}
	return s.log[0].Start
}

// Top is where the last file of the log ends.
func (s *Store) Top() int64 {
	if len(s.log) == 0 {
		return 0
	}
	return s.log[len(s.log)-1].End()
}

// usedEnd estimates where the records of the log end, for progress reports.
func (s *Store) usedEnd() int64 {
	for i := len(s.log) - 1; i >= 0; i-- {
		g := s.log[i]
		if used := logwalk.Used(s.fs, g.Path(s.logDirs...), g.Size); used > 0 {
			return g.Start + used
		}
	}
	return s.Min()
}

// logPath returns the path of the last log file that begins at or before phy.
func (s *Store) logPath(phy int64) string {
	i := sort.Search(len(s.log), func(i int) bool { return s.log[i].Start > phy })
	return s.log[max(i-1, 0)].Path(s.logDirs...)
}

type segment = logwalk.Segment

// lister returns a function that lists a directory and keeps its first error in
// *failed. A missing directory is empty; a link to a file counts as that file.
func (s *Store) lister(failed *error) func(dir string) []vfs.Entry {
	return func(dir string) []vfs.Entry {
		entries, err := s.fs.List(dir)
		if !errors.Is(err, fs.ErrNotExist) {
			*failed = cmp.Or(*failed, err)
		}
		for i, e := range entries {
			if _, named := logwalk.ParseName(e.Name); !named || e.Mode&fs.ModeSymlink == 0 {
				continue
			}
			if f, err := logwalk.Open(s.fs, filepath.Join(dir, e.Name), nil); err == nil {
				entries[i].Mode, entries[i].Size = 0, f.Size
				f.Close()
			}
		}
		return entries
	}
}
