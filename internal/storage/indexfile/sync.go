package indexfile

import (
	"context"
	"errors"
	"io/fs"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// Sync makes everything durable that was put before the call and returns that
// state. Puts may continue meanwhile; they wait only while the state is taken. A
// failed sync is final, see PutAll.
func (x *Index) Sync() (State, error) { return x.sync(nil) }

// SyncInPieces is Sync for a disk on which others wait for syncs of their own: those wait for one piece at most.
func (x *Index) SyncInPieces() (State, error) { return x.sync(noRest) }

// SyncGently is SyncInPieces with pauses between the pieces, until ctx ends. They take a few seconds at most.
func (x *Index) SyncGently(ctx context.Context) (State, error) { return x.sync(restUntil(ctx)) }

// sync syncs the files at once if rest is nil, and else in pieces.
func (x *Index) sync(rest restFunc) (State, error) {
	x.syncMu.Lock()
	defer x.syncMu.Unlock()

	x.mu.Lock()
	if err := x.usableLocked(); err != nil {
		x.mu.Unlock()
		return State{}, err
	}
	st := x.stateLocked()
	ws := append([]*writer(nil), x.mu.unsynced...)
	if cur := x.mu.cur; cur != nil && cur.recent > 0 {
		ws = append(ws, cur)
	}
	cuts := make([][]int64, len(ws))
	for i, w := range ws {
		if rest != nil {
			cuts[i] = w.cuts()
		}
		w.recent = 0
	}
	x.mu.Unlock()

	var whole []*writer
	for i, w := range ws {
		if len(cuts[i]) == 0 {
			whole = append(whole, w)
		} else if err := x.syncPieces(w, cuts[i], rest); err != nil {
			return State{}, err
		}
	}
	if err := x.syncFiles(whole...); err != nil {
		return State{}, err
	}
	return st, nil
}

// syncPieces syncs a file in the pieces between cuts, if there are any. The caller holds syncMu, and not mu.
func (x *Index) syncPieces(w *writer, cuts []int64, rest restFunc) error {
	if len(cuts) == 0 {
		return nil
	}
	if err := w.syncInPieces(cuts, rest); err != nil { // step: sync-index-pieces
		x.mu.Lock()
		defer x.mu.Unlock()
		return x.failUnlessShortLocked(err)
	}
	return nil
}

// syncFiles makes the files and all names durable. The caller holds syncMu, which
// keeps the files open, and not mu.
func (x *Index) syncFiles(ws ...*writer) (err error) {
	x.mu.Lock()
	made, dir := x.mu.made, x.mu.durable < x.mu.made
	x.mu.Unlock()

	for _, w := range ws {
		if err = w.sync(); err != nil {
			break
		}
	}
	if err == nil && dir {
		err = x.opt.FS.SyncDir(x.opt.Dir)
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	if err != nil {
		return x.failUnlessShortLocked(err)
	}
	x.mu.durable = max(x.mu.durable, made)
	x.flushLaterLocked() // a shortage may have ended flushFull
	return nil
}

// syncNamesLocked makes all names durable.
func (x *Index) syncNamesLocked() error {
	if x.mu.durable < x.mu.made {
		if err := x.opt.FS.SyncDir(x.opt.Dir); err != nil {
			return err
		}
		x.mu.durable = x.mu.made
	}
	return nil
}

// syncNames makes the name of a busy file durable ahead of the next Sync. The
// writer would otherwise wait for that when it makes the next file.
func (x *Index) syncNames() {
	x.syncMu.Lock()
	defer x.syncMu.Unlock()
	_ = x.syncFiles() // it is final and reported, or the next Sync repeats it
}

func (x *Index) usableLocked() error {
	if x.closed.Load() {
		return base.ErrClosed
	}
	return x.mu.broken
}

func (x *Index) stateLocked() State {
	st := State{EndPhy: -1, Complete: true, MonotoneFrom: message.PhysicalOffset(x.monotoneFrom.Load())}
	if fs := x.list(); len(fs) > 0 {
		f := fs[len(fs)-1]
		h := f.header()
		st.Name, st.Count, st.EndPhy, st.EndTime = f.name, h.Count, h.EndPhy, h.EndTime
	}
	if x.mu.outage != nil {
		st.Complete, st.MissingFrom = false, x.mu.outage.from
	}
	if x.mu.missing { // of an earlier outage, so it comes before
		st.Complete, st.MissingFrom = false, x.mu.from
	}
	return st
}

// flushFull brings full files to stable storage, oldest first, and reports
// them. It ends when there are no more.
func (x *Index) flushFull() {
	defer x.flusher.Done()
	for {
		w := x.flushOne()
		if w == nil {
			return
		}
		if x.opt.OnFull != nil {
			x.opt.OnFull(w.endTime.Load())
		}
	}
}

// flushOne syncs the oldest full file and gives up its handle. It returns nil
// when there is none or the sync failed, and then flushFull ends.
func (x *Index) flushOne() *writer {
	x.syncMu.Lock()
	defer x.syncMu.Unlock()

	x.mu.Lock()
	if len(x.mu.unsynced) == 0 || x.mu.broken != nil {
		x.mu.flushing = false
		x.mu.Unlock()
		return nil
	}
	w := x.mu.unsynced[0]
	cuts := w.cuts()
	x.mu.Unlock()

	err := x.syncPieces(w, cuts, noRest) // sends may be waiting for the same disk
	if err == nil {
		err = x.syncFiles(w)
	}
	x.mu.Lock()
	if err != nil { // it is final and reported, or the next Sync begins again
		x.mu.flushing = false
		x.mu.Unlock()
		return nil
	}
	x.mu.unsynced = x.mu.unsynced[1:]
	x.mu.Unlock()
	if err := w.close(); err != nil { // synced: nothing can be lost
		x.opt.Logger.Warn("close index file", "file", w.path, "err", err)
	}
	return w
}

// DeleteBefore removes the files whose entries all lie before minPhy, oldest
// first and never the newest, and makes that durable. The names go at once;
// lookups that are in a file finish. It returns the removed files' paths, also
// with an error; what failed is tried again by the next call.
func (x *Index) DeleteBefore(minPhy message.PhysicalOffset) (removed []string, err error) {
	x.syncMu.Lock()
	defer x.syncMu.Unlock()
	if x.closed.Load() {
		return nil, base.ErrClosed
	}

	// Only this method and TruncateFrom take files out of the list, both under
	// syncMu; a roll appends. The names go without mu: freeing the blocks of a
	// big file takes a while.
	list := x.list()
	n := 0
	for n < len(list)-1 && list[n].endPhy.Load() < int64(minPhy) {
		if err = x.opt.FS.Remove(list[n].path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			break
		}
		err = nil
		removed = append(removed, list[n].path)
		n++
	}
	if n == 0 {
		return nil, err
	}
	x.mu.Lock()
	x.setListLocked(append([]*file(nil), x.list()[n:]...))
	x.mu.Unlock()
	for _, f := range list[:n] {
		f.retire()
	}
	return removed, errors.Join(err, x.opt.FS.SyncDir(x.opt.Dir))
}

// Close ends the index. It waits for the flushing of full files but syncs
// nothing else: call Sync before. Lookups that are running finish or get
// base.ErrClosed.
func (x *Index) Close() error {
	x.mu.Lock() // no Put is under way that could start the flusher
	done := x.closed.Swap(true)
	x.mu.Unlock()
	if done {
		return nil
	}
	x.flusher.Wait()
	x.syncMu.Lock()
	defer x.syncMu.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	var err error
	if x.mu.cur != nil {
		err = x.mu.cur.close()
		x.mu.cur = nil
	}
	for _, w := range x.mu.unsynced { // left over after a failed sync
		err = errors.Join(err, w.close())
	}
	x.mu.unsynced = nil
	for _, f := range x.list() {
		f.retire()
	}
	return err
}
