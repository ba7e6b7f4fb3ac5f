package inspect

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"

	"github.com/gantrymq/gantry/internal/commitlog"
	"github.com/gantrymq/gantry/internal/logwalk"
	"github.com/gantrymq/gantry/internal/mappedfile"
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
	// CommitLogFileSize and ConsumeQueueFileSize are the lengths of files, 0:
	// read off the files.
	CommitLogFileSize, ConsumeQueueFileSize int64
}

// Store is a store directory. It holds no open files.
type Store struct {
	fs      vfs.FS
	dir     string
	queueSz int64
	logDirs []string
	log     []segment // Size is how much of the log a file covers
	// abort: the last stop was not clean, or the store is in use; held: it is.
	abort, held bool
}

// Open finds the files of a store's log.
func Open(o Options) (*Store, error) {
	s := &Store{fs: o.FS, dir: o.Dir, queueSz: o.ConsumeQueueFileSize}
	if s.fs == nil {
		s.fs = vfs.OS()
	}
	if err := commitlog.RefuseDLedger(s.fs, s.dir); err != nil {
		return nil, err
	}
	dirs := append(slices.Clone(o.CommitLogDirs), o.ReadOnlyDirs...)
	if len(o.CommitLogDirs) == 0 {
		dirs = append(dirs, filepath.Join(s.dir, "commitlog"))
	}
	segs, err := listSegments(s.fs, dirs...)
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
	s.log, s.logDirs = segs, dirs
	if _, err := s.fs.Stat(filepath.Join(s.dir, "abort")); err == nil {
		s.abort = true
	}
	if held, err := s.fs.Locked(filepath.Join(s.dir, "lock")); err == nil {
		s.held = held
	}
	return s, nil
}

// Empty reports whether the store has no file of a log.
func (s *Store) Empty() bool { return len(s.log) == 0 }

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

// logPath returns the path of the last log file that begins at or before phy.
func (s *Store) logPath(phy int64) string {
	i := sort.Search(len(s.log), func(i int) bool { return s.log[i].Start > phy })
	return s.log[max(i-1, 0)].Path(s.logDirs...)
}

type segment = logwalk.Segment

func segmentName(start int64) string { return mappedfile.FileName(start) }

// listSegments lists the segments in dirs, following symbolic links. A missing
// directory is empty.
func listSegments(fsys vfs.FS, dirs ...string) (segs []segment, failed error) {
	segs = logwalk.List(dirs, func(dir string) []vfs.Entry {
		entries, err := fsys.List(dir)
		if !errors.Is(err, fs.ErrNotExist) {
			failed = cmp.Or(failed, err)
		}
		for i, e := range entries {
			if _, named := logwalk.ParseName(e.Name); !named || e.Mode&fs.ModeSymlink == 0 {
				continue
			}
			if f, err := logwalk.Open(fsys, filepath.Join(dir, e.Name), nil); err == nil {
				entries[i] = vfs.Entry{Name: e.Name, Size: f.Size}
				f.Close()
			}
		}
		return entries
	}, nil)
	return segs, failed
}
