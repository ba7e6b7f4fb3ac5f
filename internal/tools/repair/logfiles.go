package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// maxMissingFiles bounds the files that may be missing in the middle of a log:
// each becomes a file of its own.
const maxMissingFiles = 10_000

// logFile is a file of the log that is being repaired.
type logFile struct {
	start int64  // of the part of the log that it holds
	path  string // in the source; empty when the file is missing
	name  string // in reports
	rel   string // in the copy
	kept  string // the file with its corrupt bytes, in the copy; empty: none
	// evidence says what gives start: 0 its name, 1 its records, 2 both.
	evidence int
	walked
}

// findLog lists the files of the log and finds the part that each holds: by its
// records, so that a wrong name is corrected, else by its name.
func (r *repairer) findLog(ctx context.Context) error {
	type candidate struct {
		path  string
		dir   int
		named int64 // -1: the name is a number, but no position
	}
	var all []candidate
	var sizes [][]logwalk.Segment
	named := logwalk.List(r.logDirs, r.listLogDir, func(dir int, e vfs.Entry) {
		switch path := filepath.Join(r.logDirs[dir], e.Name); {
		case !e.IsRegular():
			r.leftOut(path, "not a file of its own")
		case !logwalk.Numeric(e.Name):
			r.leftOut(path, "not a commit log file")
		default:
			all, sizes = append(all, candidate{path, dir, -1}), append(sizes, []logwalk.Segment{{Size: e.Size}})
		}
	})
	for _, g := range named {
		all = append(all, candidate{g.Path(r.logDirs...), g.Dir, g.Start})
	}
	r.fileSize = cmp.Or(r.store.CommitLogFileSize, logwalk.FileSize(1, append(sizes, named)...))
	if len(all) > 0 && r.fileSize < minFiller+message.BlankSize {
		return base.Corruptf(relative(r.dir, r.logDirs[0]), 0, "no file size can be made out; give mappedFileSizeCommitLog")
	}
	byStart := map[int64]*logFile{}
	for _, c := range all {
		f := &logFile{path: c.path, name: relative(r.dir, c.path)}
		f.start, f.evidence = r.home(ctx, c.path, c.named)
		if f.start < 0 || f.start%r.fileSize != 0 {
			r.leftOut(f.path, "no record is in it, and its name is no position")
			continue
		}
		f.rel = r.logRel[c.dir] + "/" + mappedfile.FileName(f.start)
		if other := byStart[f.start]; other != nil {
			if other.evidence >= f.evidence {
				f, other = other, f
			}
			r.leftOut(other.path, fmt.Sprintf("position %d is also in %s", f.start, f.name))
		}
		byStart[f.start] = f
	}
	return cmp.Or(ctx.Err(), r.orderFiles(byStart))
}

func (r *repairer) listLogDir(dir string) []vfs.Entry {
	entries, err := r.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		r.leftOut(dir, "there is no such directory")
	} else if err != nil {
		r.unreadable(dir, 0, 0, err)
	}
	return entries
}

// home returns the start and the evidence of a logFile.
func (r *repairer) home(ctx context.Context, path string, named int64) (start int64, evidence int) {
	if src := r.open(path); src != nil {
		defer src.Close()
		if start, ok := logwalk.Home(ctx, src, r.fileSize, named); ok && start == named {
			return start, 2
		} else if ok {
			return start, 1
		}
	}
	return named, 0
}

// orderFiles sets r.files to the given files and those missing between them.
func (r *repairer) orderFiles(byStart map[int64]*logFile) error {
	starts := slices.Sorted(maps.Keys(byStart))
	for i, start := range starts {
		f := byStart[start]
		if filepath.Base(f.path) != mappedfile.FileName(start) {
			r.note(Event{Type: "moved", File: f.name, CommitLogOffset: start, Reason: "its records belong to another place than its name says"})
		}
		if missing := (start-starts[0])/r.fileSize - int64(i); missing > maxMissingFiles {
			return base.Corruptf(f.name, 0, "%d files are missing in front of it: too many to be made", missing)
		}
		for at := starts[max(i-1, 0)] + r.fileSize; at < start; at += r.fileSize {
			rel := r.logRel[0] + "/" + mappedfile.FileName(at)
			r.files = append(r.files, &logFile{start: at, name: rel, rel: rel})
		}
		r.files = append(r.files, f)
	}
	return nil
}

// fileOf returns the file that holds a position of the new log.
func (r *repairer) fileOf(pos int64) *logFile { return r.files[(pos-r.files[0].start)/r.fileSize] }

// event returns an event about the positions [from, to) of the file.
func (f *logFile) event(kind string, from, to int64, reason string) Event {
	return Event{Type: kind, File: f.name, Offset: from - f.start, CommitLogOffset: from, Length: to - from, Quarantine: f.kept, Reason: reason}
}

// remains returns what the corrupt bytes at a position of the source still say
// about their message, or nil. No checksum confirms it.
func (r *repairer) remains(pos int64) *EventMessage {
	f := r.fileOf(pos)
	src, err := logwalk.Open(r.fs, f.path, nil)
	if err != nil {
		return nil
	}
	defer src.Close()
	var w logwalk.Walker
	w.Reset(src, f.start, r.fileSize)
	v := &w.View
	if w.Outline(pos) != nil || isFiller(v) {
		return nil
	}
	m := &EventMessage{Topic: v.Topic(), QueueID: v.QueueID, QueueOffset: int64(v.QueueOffset), StoreSize: v.Size, MsgID: v.OffsetID()}
	if key := v.Props().UniqKey(); key != "" {
		m.Keys = []string{key}
	}
	m.Keys = slices.AppendSeq(m.Keys, v.Props().Keys())
	return m
}
