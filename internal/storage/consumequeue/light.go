package consumequeue

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

func (q *Queue) isLight() bool { return q.id == 0 && message.IsLight(q.topic) }

// isLight reports whether r has the units of a light queue.
func (r *run) isLight() bool { return !r.ext && r.q.isLight() }

// LightLen is the number of light queues.
func (t *Table) LightLen() int { return int(t.pending.light.Load()) }

// Light returns the light queues whose names begin with prefix, in no order.
func (t *Table) Light(prefix string) []*Queue {
	return slices.DeleteFunc(t.snapshot(), func(q *Queue) bool { return !q.isLight() || !strings.HasPrefix(q.topic, prefix) })
}

// A lazyVolume is the volume of a table. It is opened before the first write to a light queue, so
// that its sync reports the failure of any such write.
type lazyVolume struct {
	once   sync.Once
	opened vfs.Volume
}

// volume returns the volume of the table's directory, which must exist, or nil.
func (t *Table) volume() vfs.Volume {
	t.lazyVolume.once.Do(func() { t.lazyVolume.opened = vfs.OpenVolume(t.opt.FS, t.opt.Dir) })
	return t.lazyVolume.opened
}

func (v *lazyVolume) close() {
	v.once.Do(func() {})
	if v.opened != nil {
		_ = v.opened.Close() // nothing is written through it
	}
}

// syncVolume syncs all files and folders of the table. A failure is final.
func (t *Table) syncVolume() error {
	if err := t.volume().Sync(); err != nil {
		return t.fail(fmt.Errorf("sync light queues: %w", err))
	}
	return nil
}

// syncLight syncs the light queues among runs together if they are many, and returns the runs that
// are left. One by one, a new queue takes three syncs, each of which waits for the disk.
func (t *Table) syncLight(runs []*run) (left []*run, err error) {
	left = slices.DeleteFunc(slices.Clone(runs), (*run).isLight)
	if len(runs)-len(left) < t.opt.manyFiles || t.volume() == nil {
		return runs, nil
	}
	// What is written from here on is noted again, for the next Sync.
	for _, r := range runs {
		if r.isLight() {
			r.takeDirty()
		}
	}
	t.pending.mu.Lock()
	maps.DeleteFunc(t.pending.folders, func(dir string, _ bool) bool {
		parent, name := filepath.Split(dir)
		return message.IsLight(name) && filepath.Clean(parent) == t.opt.Dir
	})
	t.pending.mu.Unlock()
	return left, t.syncVolume()
}

// CreateLight creates the files of the light queues that have none yet, without a sync. That is
// most of the work of a Sync after many new queues, and need not wait for one.
func (t *Table) CreateLight(ctx context.Context) error {
	for _, q := range t.Light("") {
		q.mu.Lock()
		isNew := q.files.emptyLocked() && len(q.buf) > 0
		q.mu.Unlock()
		if !isNew {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := q.writeOut(); err != nil {
			return err
		}
	}
	return nil
}

// CloseIdleLight closes the files of the light queues that were not used since the last call.
func (t *Table) CloseIdleLight() { t.files.closeUnused((*run).isLight) }
