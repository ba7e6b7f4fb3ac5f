package backup

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
)

// A logHole is a range of the log that the backup has lost. The restore writes zeros there.
type logHole struct {
	base.Range[int64]
	cause error
}

// writeLog writes the files of the commit log. It keeps the blocks that an interrupted run has written.
func (r *restore) writeLog(ctx context.Context) error {
	log := r.files()
	if err := r.fs.MkdirAll(log.dirs[0]); err != nil {
		return err
	}
	progress := r.meter("restoring the commit log", r.LogEnd-r.LogStart, "bytes")
	written := make(map[string]bool)
	// An empty log that does not begin at 0 needs a file to say where it does.
	for start := r.LogStart; start < r.LogEnd || start == r.LogStart && start > 0; start += log.fileSize {
		f, existed, err := openOrCreate(r.fs, filepath.Join(log.dirs[0], mappedfile.FileName(start)))
		if err != nil {
			return err
		}
		w := logFileWriter{restore: r, file: f, start: start, existed: existed, progress: progress}
		if err := cmp.Or(w.fill(ctx), f.Close(), r.fs.SyncDir(log.dirs[0]), r.journal.sync()); err != nil {
			return err
		}
		written[mappedfile.FileName(start)] = true
	}
	entries, err := r.fs.List(log.dirs[0])
	for _, e := range entries {
		if !written[e.Name] { // the interrupted run was for another moment
			err = cmp.Or(err, vfs.RemoveAll(r.fs, filepath.Join(log.dirs[0], e.Name)))
		}
	}
	r.nameLogHoles()
	return cmp.Or(err, r.fs.SyncDir(log.dirs[0]))
}

// A logFileWriter fills one file of the log.
type logFileWriter struct {
	*restore
	file     vfs.File
	start    int64
	existed  bool // the file may have any bytes
	progress func(int64)
	mu       sync.Mutex // guards logHoles
}

func (w *logFileWriter) fill(ctx context.Context) error {
	size := w.shape().LogFileSize
	if err := cmp.Or(w.file.Truncate(min(w.LogEnd-w.start, size)), w.file.Truncate(size)); err != nil {
		return err
	}
	for _, s := range w.plan.parts {
		pieces := s.point.pieces(max(s.From, w.start), min(s.To, w.start+size))
		if err := base.Parallel(ctx, w.workers, len(pieces), func(_, i int) error { return w.writePiece(ctx, s, pieces[i]) }); err != nil {
			return err
		}
	}
	return w.file.Sync()
}

// writePiece writes the part of a block or a piece that is in s.
func (w *logFileWriter) writePiece(ctx context.Context, s logPart, p Piece) error {
	used := Piece{max(p.From, s.From), min(p.To, s.To), p.Frame}
	defer w.progress(used.To - used.From)
	if noted := w.journal.get(used); noted != "" && w.existed {
		content := make([]byte, used.To-used.From)
		if err := base.ReadPadded(w.file, content, used.From-w.start); err != nil || journalChecksum(content) == noted {
			return err
		}
	}
	content, hole, err := w.readWithHole(ctx, s.point, p)
	if err != nil {
		return err
	}
	content, hole.From, hole.To = content[used.From-p.From:used.To-p.From], max(hole.From, used.From), used.To
	data := content
	if !w.existed {
		data = content[:logwalk.TrimZeros(content)]
	}
	if _, err := w.file.WriteAt(data, used.From-w.start); err != nil {
		return err
	}
	if hole.From >= hole.To {
		return w.journal.note(used, journalChecksum(content))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logHoles = append(w.logHoles, hole)
	return nil
}

func journalChecksum(content []byte) string {
	return strconv.FormatUint(uint64(checksum("", content)), 16)
}

// nameLogHoles names each run of adjacent holes once.
func (r *restore) nameLogHoles() {
	slices.SortFunc(r.logHoles, func(a, b logHole) int { return cmp.Compare(a.From, b.From) })
	for i := 0; i < len(r.logHoles); {
		h := r.logHoles[i]
		for i++; i < len(r.logHoles) && r.logHoles[i].From == h.To; i++ {
			h.To = r.logHoles[i].To
		}
		r.noteHole(fmt.Sprintf("the messages in the commit log from position %d to %d are lost: %v", h.From, h.To, h.cause))
	}
}
