package mappedfile

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

// TruncateTo makes off the end of the queue, durably: later files are removed,
// newest first, and what lies behind off in its file is zero afterwards, so
// that old bytes cannot come back as content. All positions become off. On an already zero tail it changes nothing on disk.
//
// A file that starts at off is removed like a later one, except the first file
// of the queue, which then is empty. With off in front of the first file all
// files go. A whole, completely zero file directly behind the end is kept to
// be the next one; that is what a crash leaves of files made ahead.
//
// Flushed falls to off but says nothing about bytes in front of it that
// another process wrote; see MarkUnflushed. On an error the call may be
// repeated, and nothing must be appended before it has succeeded.
//
// The caller's writer and RemoveFront are not running.
func (q *Queue) TruncateTo(off int64) error {
	if q.closed.Load() {
		return fmt.Errorf("truncate to %d: %w", off, base.ErrClosed)
	}
	if off < 0 {
		return fmt.Errorf("truncate to %d: negative offset", off)
	}
	if err := q.sh.fail.err(); err != nil {
		return err
	}
	q.removeMu.Lock()
	defer q.removeMu.Unlock()
	if err := q.syncCutOff(); err != nil {
		return fmt.Errorf("truncate to %d: %w", off, err)
	}
	files := q.Files()
	if len(files) == 0 {
		return nil
	}
	if end := q.WroteOffset(); off > end {
		return fmt.Errorf("truncate to %d, behind the end %d", off, end)
	}
	keep := indexAfter(files, off-1) - 1
	if files[0].start == off {
		keep = 0
	}
	dirty, err := q.checkTruncate(files, keep, off)
	if err != nil {
		return fmt.Errorf("truncate to %d: %w", off, err)
	}
	later := files[keep+1:]
	// While there are bytes behind the new end there must be no file behind
	// them: it would make them a part of the content.
	if len(later) > 0 || dirty {
		if err := q.discardNext(); err != nil {
			return fmt.Errorf("truncate to %d: %w", off, err)
		}
	}
	var spare *File
	if keep >= 0 && !dirty && len(later) > 0 {
		if spare, err = adoptable(later[0], files[keep].End()); err != nil {
			return fmt.Errorf("truncate to %d: %w", off, err)
		}
	}
	for i := len(files) - 1; i > keep; i-- {
		f := files[i]
		q.replaceFiles(func(list []*File) []*File { return list[:len(list)-1] })
		if f == spare {
			continue
		}
		if err := f.Remove(); err != nil {
			if !f.closed.Load() { // it still exists
				q.replaceFiles(func(list []*File) []*File { return append(list, f) })
			} else if base.IsShortage(err) {
				q.cutOff = f
			}
			return fmt.Errorf("truncate to %d: %w", off, err)
		}
	}
	if spare != nil {
		spare.setPositions(0)
		q.nextMu.Lock()
		q.next = spare
		q.nextMu.Unlock()
	}
	q.flushMu.Lock()
	defer q.flushMu.Unlock()
	q.lowerFlushed(off)
	if keep < 0 {
		return nil
	}
	if err := files[keep].truncate(min(off-files[keep].start, q.FileSize()), dirty); err != nil {
		return fmt.Errorf("truncate to %d: %w", off, err)
	}
	fresh := []*File{spare} // created before a crash; its length may not be durable
	if files[keep].start == off {
		fresh = append(fresh, files[keep])
	}
	if err := q.settle(files[:keep+1], fresh); err != nil { // step: sync-found-files
		return fmt.Errorf("truncate to %d: %w", off, err)
	}
	return nil
}

// syncCutOff removes q.cutOff durably. That must succeed before the next file goes or the queue
// grows. q.removeMu is held.
func (q *Queue) syncCutOff() error {
	if q.cutOff == nil {
		return nil
	}
	if err := q.cutOff.Remove(); base.IsShortage(err) {
		return err
	} else if err != nil {
		return q.sh.fail.set(err)
	}
	q.cutOff = nil
	return nil
}

// settle makes the names of files durable, and the lengths and blocks of fresh
// ones. Creating a file does that before the first byte is written; but a process
// that is killed on the way leaves a file whose name and length are not durable,
// and a power loss would take what is written into it.
func (q *Queue) settle(files, fresh []*File) error {
	for _, f := range fresh {
		if f == nil || f.readOnly {
			continue
		}
		h, err := q.sh.fs.Open(f.path, vfs.ReadWrite)
		if err != nil {
			return err
		}
		if err := errors.Join(h.Sync(), h.Close()); err != nil {
			return fmt.Errorf("sync %s: %w", f.path, err)
		}
	}
	synced := make(map[string]bool)
	for _, f := range slices.Concat(files, fresh) {
		if f == nil || f.readOnly || synced[f.dir] {
			continue
		}
		synced[f.dir] = true
		if err := q.sh.fs.SyncDir(f.dir); err != nil {
			return err
		}
	}
	return nil
}

// checkTruncate reports whether the kept file has bytes to cut, and fails if a
// file that must change is read-only. It changes nothing.
func (q *Queue) checkTruncate(files []*File, keep int, off int64) (dirty bool, err error) {
	for _, f := range files[keep+1:] {
		if f.readOnly {
			return false, fmt.Errorf("%s is in a directory that is only read: %w", f.path, base.ErrReadOnly)
		}
	}
	if keep < 0 {
		return false, nil
	}
	f := files[keep]
	if pos := off - f.start; pos < q.FileSize() {
		at, err := nonZeroOf(q.sh.fs, f.path, pos, q.FileSize())
		if err != nil {
			return false, err
		}
		dirty = at >= 0
	}
	if dirty && f.readOnly {
		return false, fmt.Errorf("%s is in a directory that is only read: %w", f.path, base.ErrReadOnly)
	}
	return dirty, nil
}

// adoptable returns f when it can serve as the new file at start, else nil. A
// file with a transient buffer may be zero on disk and still hold bytes there.
func adoptable(f *File, start int64) (*File, error) {
	if f.start != start || f.misfit || f.buf.Load() != nil {
		return nil, nil
	}
	at, err := nonZeroOf(f.sh.fs, f.path, 0, f.size)
	if err != nil || at >= 0 {
		return nil, err
	}
	return f, nil
}

// truncate makes pos the end of the file; dirty says that there are bytes other
// than zero behind it. Those are overwritten, durably. A crash on the way leaves
// everything in front of pos, and behind it any mixture of old bytes and zeros:
// the next search for the end of the content then ends at pos or behind it, as
// before, and the file is truncated again. The file is not cut and extended: a
// crash in between would leave a length that Java rejects, and, with only one
// file, that length would be inferred as the file size.
func (f *File) truncate(pos int64, dirty bool) error {
	f.flushMu.Lock()
	defer f.flushMu.Unlock()
	f.reserveMu.Lock()
	defer f.reserveMu.Unlock()
	var h vfs.File
	if dirty {
		var err error
		if h, err = f.sh.fs.Open(f.path, vfs.ReadWrite); err != nil {
			return err
		}
	}

	// Move the positions first. Running reads copy old bytes or zeros; the caller keeps Pin.InPlace away.
	f.commitMu.Lock()
	if b := f.buf.Load(); b != nil {
		clear(b.data[pos:max(pos, f.wrote.Load())])
	}
	f.committed.Store(min(f.committed.Load(), pos))
	f.wrote.Store(pos)
	f.flushed.Store(min(f.flushed.Load(), pos))
	f.commitMu.Unlock()
	floor := pos &^ (PageSize - 1)
	if dirty || f.reserved.Load() < floor {
		f.reserved.Store(floor)
	}
	f.found.Store(0)
	f.populated.Store(0)
	f.nextKick = 0
	if !dirty { // step: skip-clean-tail
		return nil
	}
	err := func() error {
		length, err := h.Size()
		if err != nil {
			return err
		}
		if err := zeroFrom(h, pos, min(length, f.size)); err != nil {
			return err
		}
		if length != f.size {
			if err := h.Truncate(f.size); err != nil {
				return err
			}
		}
		return h.Sync() // step: sync-zeroed-tail
	}()
	if err != nil {
		// The positions no longer fit the file.
		return f.sh.fail.set(errors.Join(fmt.Errorf("cut %s at %d: %w", f.path, pos, err), h.Close()))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed.Load() {
		return h.Close()
	}
	f.misfit = false
	f.setViewLocked(f.newView(h, f.size, true))
	return nil
}

// MoveBack removes the files that begin at or behind off, newest first. Each is
// passed to save before, which may copy or rename it. The caller's writer is not
// running.
//
// With off 0 it removes the oldest first, so that a crash leaves the newest content. After
// base.IsShortage the call must be repeated.
func (q *Queue) MoveBack(off int64, save func(*File) error) error {
	q.removeMu.Lock()
	defer q.removeMu.Unlock()
	if err := q.syncCutOff(); err != nil {
		return err
	}
	if err := q.discardNext(); err != nil {
		return err
	}
	q.flushMu.Lock()
	defer q.flushMu.Unlock()
	next := q.Last
	if off == 0 {
		next = q.First
	}
	for f := next(); f != nil && f.start >= off; f = next() {
		if f.readOnly {
			return fmt.Errorf("%s is in a directory that is only read: %w", f.path, base.ErrReadOnly)
		}
		if err := save(f); err != nil {
			return err
		}
		q.replaceFiles(func(list []*File) []*File { return slices.DeleteFunc(list, func(o *File) bool { return o == f }) })
		if q.First() == nil {
			q.lowerFlushed(off)
		} else if off > 0 {
			q.lowerFlushed(f.start)
		}
		q.cutOff = f // it is off the list, and its records could come back
		if err := q.syncCutOff(); err != nil {
			return err
		}
	}
	return nil
}

// RemoveFront removes up to n files from the front, as long as due says so
// (nil: always), but never the last one (RocketMQ: deleteExpiredFile). A file
// leaves the list before its name goes, and its name goes at once, even while
// the file is read. It returns those removed, closed but with their Start, Path
// and Size.
//
// When a name cannot be removed the pass ends with the error; the file is out
// of the queue, later calls and Close try its name again before they remove
// anything else, so that no hole arises.
func (q *Queue) RemoveFront(n int, due func(*File) bool) (removed []*File, err error) {
	q.removeMu.Lock()
	defer q.removeMu.Unlock()
	if q.closed.Load() {
		return nil, fmt.Errorf("remove segments: %w", base.ErrClosed)
	}
	for len(q.doomed) > 0 {
		f := q.doomed[0]
		if err := f.Remove(); err != nil {
			return removed, err
		}
		q.doomed = slices.Delete(q.doomed, 0, 1)
		removed = append(removed, f)
	}
	for range n {
		files := q.Files()
		if len(files) < 2 { // the newest file always stays, because it tells where the data ends
			break
		}
		if due != nil && !due(files[0]) {
			break
		}
		f := files[0]
		if f.readOnly {
			return removed, fmt.Errorf("remove %s, in a directory that is only read: %w", f.path, base.ErrReadOnly)
		}
		q.replaceFiles(func(list []*File) []*File { return slices.Delete(list, 0, 1) })
		q.advanceFlushed(files[1].start)
		if err := f.Remove(); err != nil {
			q.doomed = append(q.doomed, f)
			return removed, err
		}
		removed = append(removed, f)
	}
	return removed, nil
}
