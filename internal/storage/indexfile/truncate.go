package indexfile

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// TruncateFrom removes all entries at or past phy, durably, because the log
// was cut there. Messages that are put next may have any position from there
// on. A lookup that runs meanwhile may miss messages. After an error that wraps
// base.ErrReadOnly the index takes no more entries; after another, repeat the call.
func (x *Index) TruncateFrom(phy message.PhysicalOffset) error {
	x.syncMu.Lock()
	defer x.syncMu.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.usableLocked(); err != nil {
		return err
	}
	if o := x.mu.outage; o != nil && o.from >= phy {
		x.healLocked() // the messages that were left out are gone
	}
	if x.mu.missing && x.mu.from >= phy {
		x.mu.missing = false
	}
	if x.mu.lastPhy < phy {
		return nil
	}
	if err := x.settleLocked(); errors.Is(err, base.ErrReadOnly) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", base.ErrDiskFull, err) // a mapping does not say why it has failed
	}
	if err := x.truncateLocked(phy); err != nil {
		return x.failUnlessShortLocked(err)
	}
	return nil
}

// truncateLocked leaves the list right wherever it has to open something, so that it can be repeated.
func (x *Index) truncateLocked(phy message.PhysicalOffset) error {
	if err := x.syncNamesLocked(); err != nil { // the files go newest first, also over two calls
		return err
	}
	list := slices.Clone(x.list())
	for len(list) > 0 {
		f := list[len(list)-1]
		if f.endPhy.Load() < int64(phy) {
			break
		}
		// Stop writing to the file and close it to new readers.
		if err := x.releaseLocked(f); err != nil {
			return err
		}
		count, err := f.keepBefore(phy)
		if err != nil {
			return err
		}
		list = list[:len(list)-1]
		if count <= firstEntry {
			if err := x.opt.FS.Remove(f.path); err != nil {
				return err
			}
			f.retire()
			x.setListLocked(slices.Clone(list))
			x.mu.made++
			if err := x.syncNamesLocked(); err != nil {
				return err
			}
			continue
		}
		// A new object: readers of the old one that find entries they did not
		// expect see that it is gone.
		n := &file{fs: f.fs, path: f.path, name: f.name, geo: f.geo}
		n.setHeader(f.header())
		f.retire()
		list = append(list, n)
		if _, err := n.cut(context.Background(), count, false, n.header()); err != nil {
			if base.IsShortage(err) { // the file is as it was
				n.size = f.size
				x.setListLocked(list)
			}
			return err
		}
		break
	}
	x.setListLocked(list)
	x.mu.lastTime, x.mu.lastPhy = x.lastCountedLocked()
	return nil
}

// keepBefore returns the count of the entries before phy.
func (f *file) keepBefore(phy message.PhysicalOffset) (int32, error) {
	h, err := f.fs.Open(f.path, vfs.ReadOnly)
	if err != nil {
		return 0, err
	}
	count, err := firstAtOrAfter(h, f.geo, f.count.Load(), phy)
	return count, errors.Join(err, h.Close())
}

// releaseLocked ends the writing and flushing of f.
func (x *Index) releaseLocked(f *file) error {
	if w := x.mu.cur; w != nil && w.file == f {
		x.mu.cur = nil
		return w.close()
	}
	for i, w := range x.mu.unsynced {
		if w.file == f {
			x.mu.unsynced = slices.Delete(x.mu.unsynced, i, i+1)
			return w.close()
		}
	}
	return nil
}
