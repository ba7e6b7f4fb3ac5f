package convert

import (
	"cmp"
	"path/filepath"
	"sync"

	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

const (
	// writeChunk is how many bytes are collected for one write.
	writeChunk = 1 << 20
	// syncStep is after how many bytes the next sync begins. That keeps the disk busy from
	// the start, and bounds the dirty pages.
	syncStep = 64 << 20
)

// logWriter appends records to a new commit log. While it collects one chunk, the previous
// one is written and earlier ones are synced.
type logWriter struct {
	fs       vfs.FS
	dir      string // empty in a dry run
	fileSize int64

	end, fileEnd int64
	chunk, spare []byte          // chunk ends at end
	newest       map[int64]int64 // the last store time in each file, by its start
	lastTime     int64           // the store time of the last record

	writing background
	// These belong to writing.
	file     vfs.File
	unsynced int
	syncing  background
}

// background runs one function at a time beside its owner.
type background struct {
	group sync.WaitGroup
	err   error
}

func (b *background) wait() error {
	b.group.Wait()
	return b.err
}

// start waits for the previous function, and begins f unless one has failed.
func (b *background) start(f func() error) error {
	if err := b.wait(); err != nil {
		return err
	}
	b.group.Go(func() { b.err = f() })
	return nil
}

func newLogWriter(fsys vfs.FS, store string, start, fileSize int64) *logWriter {
	w := &logWriter{fs: fsys, fileSize: fileSize, end: start, fileEnd: start + fileSize, newest: map[int64]int64{}}
	if store != "" {
		w.dir = filepath.Join(store, logDir)
	}
	return w
}

func (w *logWriter) path(start int64) string { return filepath.Join(w.dir, mappedfile.FileName(start)) }

// next returns the position for a record of the given size.
func (w *logWriter) next(size int32) message.PhysicalOffset {
	if w.end+int64(size)+message.BlankSize > w.fileEnd {
		return message.PhysicalOffset(w.fileEnd)
	}
	return message.PhysicalOffset(w.end)
}

// append adds a record, whose position is the end of the log or the start of a later file.
func (w *logWriter) append(v *message.View) error {
	for int64(v.PhysicalOffset) >= w.fileEnd {
		if rest := w.fileEnd - w.end; rest > 0 {
			w.chunk = message.AppendBlank(w.chunk, int32(rest))
			w.end += message.BlankSize
		}
		if err := w.flush(true); err != nil {
			return err
		}
		w.end = w.fileEnd
		w.fileEnd += w.fileSize
	}
	w.chunk = append(w.chunk, v.Record()...)
	w.end += int64(v.Size)
	w.lastTime = v.StoreTimestamp
	if len(w.chunk) < writeChunk {
		return nil
	}
	return w.flush(false)
}

// flush hands the chunk over. last says that it is the last of its file.
func (w *logWriter) flush(last bool) error {
	chunk, start := w.chunk, w.fileEnd-w.fileSize
	off := w.end - start - int64(len(chunk))
	w.chunk, w.spare = w.spare[:0], chunk
	if w.dir == "" {
		return nil
	}
	if w.lastTime > 0 {
		w.newest[start] = w.lastTime
	}
	return w.writing.start(func() error { return w.write(chunk, start, off, last) })
}

func (w *logWriter) write(chunk []byte, start, off int64, last bool) error {
	if w.file == nil {
		if err := w.create(start); err != nil {
			return err
		}
	}
	f := w.file
	if _, err := f.WriteAt(chunk, off); err != nil {
		return err
	}
	w.unsynced += len(chunk)
	if !last && w.unsynced < syncStep {
		return nil
	}
	w.unsynced = 0
	if !last {
		return w.syncing.start(f.Sync)
	}
	err := w.syncing.start(func() error { return cmp.Or(f.Sync(), f.Close()) })
	if err == nil {
		w.file = nil
	}
	return err
}

func (w *logWriter) create(start int64) error {
	if err := w.fs.MkdirAll(w.dir); err != nil {
		return err
	}
	f, err := w.fs.Create(w.path(start))
	if err != nil {
		return err
	}
	w.file = f
	return f.Truncate(w.fileSize)
}

// close returns when the log is on stable storage. It must be called after an error, too.
func (w *logWriter) close() error {
	err := cmp.Or(w.flush(true), w.writing.wait(), w.syncing.wait())
	if w.file != nil {
		_ = w.file.Close() // err says why it is still open
	}
	if err != nil || w.dir == "" {
		return err
	}
	return w.fs.SyncDir(w.dir)
}

// setModTimes gives each file the time of its last record. A Java broker's retention goes by it.
func (w *logWriter) setModTimes() error {
	for start, ms := range w.newest {
		if err := vfs.SetModTime(w.fs, w.path(start), ms); err != nil {
			return err
		}
	}
	return nil
}
