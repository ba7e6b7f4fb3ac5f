package archived

import (
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
)

// A restoreMark caches the file checkpoint.RestoredName.
type restoreMark struct {
	loading sync.Mutex // keeps a read of the old file from outlasting a change
	content atomic.Pointer[archive.Restore]
	changes atomic.Uint64
}

// restore returns how the directory was restored from a back-up, or the zero value.
func (s *Store) restore() (r archive.Restore, err error) {
	m := &s.restored
	if known := m.content.Load(); known != nil {
		return *known, nil
	}
	m.loading.Lock()
	defer m.loading.Unlock()
	_, _, err = javajson.Load(s.fs, filepath.Join(s.Dir(), checkpoint.RestoredName), func(c archive.Restore) { r = c })
	if err == nil {
		m.content.Store(new(r))
	}
	return r, err
}

// restoredAt returns when that was, in ms, or 0.
func (s *Store) restoredAt() (ms int64, err error) {
	r, err := s.restore()
	return r.RestoredAt, err
}

// RestoredMarkChanged has a slave read config/restored.json again, which it has taken from its master.
// With the old one it would disagree with its master on which generations are another broker's.
func (s *Store) RestoredMarkChanged() {
	m := &s.restored
	m.loading.Lock()
	defer m.loading.Unlock()
	m.content.Store(nil)
	m.changes.Add(1)
	s.TopicsChanged()
}
