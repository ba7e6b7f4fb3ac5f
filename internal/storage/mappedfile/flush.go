package mappedfile

import (
	"fmt"

	"github.com/gantrymq/gantry/internal/vfs"
)

// flushStep is the most that one sync of a mapping covers. Other users of the disk
// get their turn between the steps, and Pace sees the progress.
const flushStep = 64 << 20

// due reports whether the bytes [done, end) of a file are to be flushed or
// committed now: a full file and 0 pages always, otherwise when at least
// leastPages pages have been begun since (RocketMQ: isAbleToFlush,
// isAbleToCommit).
func due(done, end, size int64, leastPages int) bool {
	if done >= end {
		return false
	}
	return end == size || leastPages <= 0 || end/PageSize-done/PageSize >= int64(leastPages)
}

// Commit writes the bytes that wait in the transient buffer to the file, where
// readers see them, when leastPages says so, and returns Committed. The buffer
// goes back to the pool once the file is full and committed. When the write
// fails nothing has moved and the bytes stay in the buffer. Without a buffer
// it does nothing.
func (f *File) Commit(leastPages int) (int64, error) {
	if f.buf.Load() == nil {
		return f.Readable(), nil
	}
	v, err := f.acquireWritable()
	if err != nil {
		return f.committed.Load(), err
	}
	defer v.unpin()
	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	b := f.buf.Load()
	if b == nil {
		return f.Readable(), nil
	}
	end, done := f.wrote.Load(), f.committed.Load()
	if due(done, end, f.size, leastPages) {
		if err := f.sh.fail.err(); err != nil {
			return done, err
		}
		if _, err := writeFull(v.file, b.data[done:end], done); err != nil {
			return done, fmt.Errorf("commit %d bytes at %d of %s: %w", end-done, done, f.path, err)
		}
		f.committed.Store(end)
	}
	if f.committed.Load() == f.size {
		f.buf.Store(nil)
		b.giveBack()
	}
	return end, nil
}

// Flush brings the readable bytes to stable storage when leastPages says so,
// and returns Flushed. A file that is full and 0 pages force it. After the
// first failure every call returns an error that wraps base.ErrReadOnly.
func (f *File) Flush(leastPages int) (int64, error) {
	f.flushMu.Lock()
	defer f.flushMu.Unlock()
	done := f.flushed.Load()
	if err := f.sh.fail.err(); err != nil {
		return done, err
	}
	end := f.Readable() // step: take-flush-end (before the sync: later bytes may miss it)
	whole := leastPages <= 0 && f.rewritten.Load()
	if !whole && !due(done, end, f.size, leastPages) {
		return done, nil
	}
	v, err := f.acquireWritable()
	if err != nil {
		return done, err
	}
	defer v.unpin()
	defer f.progress.Store(0)
	f.sh.noteFlush(f.appendedSinceFlush(end))
	if f.sh.alloc != nil && v.mapping != nil {
		f.sh.alloc.flushing(f, v)
	}
	if f.rewritten.Swap(false) || v.mapping == nil || f.buf.Load() != nil { // step: sync-log
		err = f.sh.timeFlush(end-done, v.file.Sync)
	} else {
		err = f.syncInSteps(v, done, end)
	}
	if err != nil {
		return done, f.sh.fail.set(fmt.Errorf("sync %s: %w", f.path, err)) // step: keep-sync-failure
	}
	f.flushed.Store(end) // step: publish-flushed
	if end == f.size {
		// The file is full: later reads open it for reading only.
		if v.mapping != nil && f.locked.CompareAndSwap(true, false) {
			if err := v.mapping.UnlockMemory(0, f.size); err != nil {
				f.sh.log.Debug("unlock file in memory", "file", f.path, "err", err)
			}
		}
		f.letGo()
		return end, nil
	}
	if v.mapping != nil && !f.locked.Load() {
		v.shed(end)
	}
	return end, nil
}

// syncInSteps brings [from, end) to stable storage. It leaves Flushed alone, because
// a step may end within a record, and recovery takes a torn record that begins
// before Flushed for corruption.
func (f *File) syncInSteps(v *view, from, end int64) error {
	for {
		to := min(end, from-from%flushStep+flushStep)
		if err := f.syncRange(v, from&^(PageSize-1), to); err != nil || to == end {
			return err
		}
		f.progress.Store(to)
		from = to
	}
}

// syncRange brings [from, to) to stable storage, however it was written. A sync of
// the file would also write the pages populated ahead of the writer.
func (f *File) syncRange(v *view, from, to int64) error {
	n := to - from
	if n >= shortStride && !f.sh.awaited.Load() && !f.locked.Load() {
		// The kernel would interrupt the other cores for each page that is mapped.
		v.advise(from, to&^(PageSize-1), vfs.DontNeed)
	}
	return f.sh.timeFlush(n, func() error { return v.mapping.Flush(from, to-from) })
}
