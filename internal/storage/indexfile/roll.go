package indexfile

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// rollTries is how often a new file is tried before Put gives up. There is no
// pause between tries, which only get past a name that is taken. Longer waits are
// the outage's back-off, so that queues never wait for the index.
const rollTries = 3

// rollLocked adds a message that does not fit into the current file. All files it
// needs are made before anything is stored.
func (x *Index) rollLocked(r *Record) error {
	if err := x.commitLocked(); err != nil {
		return err
	}
	made, err := x.makeRoomLocked(r)
	if err == nil {
		err = x.spreadLocked(r, made)
	}
	for _, w := range made {
		if err != nil {
			x.discard(w)
		} else {
			x.sealLocked()
			x.mu.cur = w
		}
	}
	return err
}

// makeRoomLocked reserves the entries of r in the current file and in new ones. It
// returns the new files, also with an error.
func (x *Index) makeRoomLocked(r *Record) (made []*writer, err error) {
	need := len(r.Hashes)
	seed := Header{} // of the first file ever
	if fs := x.list(); len(fs) > 0 {
		h := fs[len(fs)-1].header()
		seed = seedAfter(h.EndPhy, h.EndTime)
	}
	for w := x.mu.cur; need > 0; w = nil {
		if w == nil || w.room() == 0 {
			if w, err = x.createLocked(seed); err != nil {
				return made, err
			}
			made = append(made, w)
		}
		n := min(need, w.room())
		if err := w.reserve(n); err != nil {
			return made, err
		}
		need -= n
		seed = seedAfter(r.Physical, r.StoreTime)
	}
	return made, nil
}

// spreadLocked stores the entries of r in the current file and in the new ones,
// and counts them when all are stored.
func (x *Index) spreadLocked(r *Record, made []*writer) error {
	x.setLastLocked(r)
	ws := made
	if cur := x.mu.cur; cur != nil && cur.room() > 0 {
		// An unchanged header shows now whether there is space for its page.
		if err := cur.publish(); err != nil {
			return x.withdrawLocked(err)
		}
		ws = append([]*writer{cur}, made...)
	}
	rest := r.Hashes
	for _, w := range ws {
		n := min(len(rest), w.room())
		w.add(&Record{r.Physical, r.StoreTime, rest[:n]})
		if err := w.store(x.damaged); err != nil {
			return x.withdrawLocked(err, ws...)
		}
		rest = rest[n:]
	}
	base.Assert(len(rest) == 0, "%d keys of the message at %d have no place", len(rest), r.Physical)
	fs := slices.Clone(x.list())
	for _, w := range made {
		fs = append(fs, w.file)
	}
	x.setListLocked(fs)
	for _, w := range ws {
		if err := w.publish(); err != nil {
			return x.failLocked(err)
		}
	}
	return nil
}

// seedAfter is the header of a file that follows one ending at phy and t.
func seedAfter(phy message.PhysicalOffset, t int64) Header {
	var h Header
	if t > 0 {
		h.BeginTime, h.EndTime = t, t
	}
	if phy > 0 {
		h.BeginPhy, h.EndPhy = phy, phy
	}
	return h
}

// createLocked makes the next file, or leaves nothing behind.
func (x *Index) createLocked(seed Header) (w *writer, err error) {
	if x.mu.dirMissing {
		if err := x.opt.FS.MkdirAll(x.opt.Dir); err != nil {
			return nil, err
		}
		x.mu.dirMissing = false
	}
	// A crash must not leave this file without the one before it: Open could not
	// detect the gap.
	if err := x.syncNamesLocked(); err != nil {
		return nil, x.failUnlessShortLocked(err)
	}
	for range rollTries {
		if w, err = x.createOnceLocked(seed); err == nil {
			return w, nil
		}
	}
	return nil, fmt.Errorf("create index file: %w", err)
}

func (x *Index) createOnceLocked(seed Header) (*writer, error) {
	name, err := nameAfter(x.mu.lastName, x.opt.Now(), x.opt.Location)
	if err != nil {
		return nil, err
	}
	f := &file{fs: x.opt.FS, name: name, path: filepath.Join(x.opt.Dir, name), geo: x.opt.geometry()}
	f.setHeader(seed)
	x.mu.lastName = name // also if it is taken: the next try has another
	h, err := x.opt.FS.Create(f.path)
	if err != nil {
		return nil, err
	}
	w, err := openWriter(f, h)
	if err != nil {
		return nil, errors.Join(err, h.Close(), x.opt.FS.Remove(f.path))
	}
	if cur := x.mu.cur; cur != nil && cur.busy() {
		w.advise(0, w.reserved, vfs.HugePages) // the slots
	}
	if err := w.publish(); err != nil {
		return nil, errors.Join(err, w.close(), x.opt.FS.Remove(f.path))
	}
	x.mu.made++
	return w, nil
}

// discard removes a file that was made and not used. What cannot be removed is
// an empty file, which the next Open removes. After a failed store the files
// stay as they are.
func (x *Index) discard(w *writer) {
	err := w.close()
	if x.mu.broken == nil {
		err = errors.Join(err, x.opt.FS.Remove(w.path))
	}
	if err != nil {
		x.opt.Logger.Warn("unused index file stays", "file", w.path, "err", err)
	}
}

// sealLocked ends the writing of the current file, if any, and has it flushed.
func (x *Index) sealLocked() {
	w := x.mu.cur
	if w == nil {
		return
	}
	w.sealed.Store(true)
	x.mu.unsynced = append(x.mu.unsynced, w)
	x.flushLaterLocked()
}

// flushLaterLocked has the full files flushed, if there are any.
func (x *Index) flushLaterLocked() {
	if !x.mu.flushing && len(x.mu.unsynced) > 0 && !x.closed.Load() {
		x.mu.flushing = true
		x.flusher.Add(1)
		go x.flushFull()
	}
}
