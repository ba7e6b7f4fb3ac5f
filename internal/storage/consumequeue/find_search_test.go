package consumequeue

import (
	"sync/atomic"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// searchedFS counts the calls of vfs.ExpectSearch.
type searchedFS struct {
	vfs.FS
	hints *atomic.Int32
}

type searchedFile struct {
	vfs.File
	hints *atomic.Int32
}

func (s searchedFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := s.FS.Open(name, mode)
	if err != nil {
		return nil, err
	}
	return searchedFile{f, s.hints}, nil
}

func (s searchedFile) ExpectSearch() { s.hints.Add(1) }

// Consumers read a queue in order, so their files keep the system's reading ahead.
func TestOnlyOpeningAnnouncesASearch(t *testing.T) {
	fsys := searchedFS{memfs.New(), new(atomic.Int32)}
	table, _ := openTable(t, small(fsys), all)
	putRange(t, queue(t, table, "T", 0), 0, 3)
	table = reopen(t, table, all)
	_, err := table.Get("T", 0).PlaceAt(1)
	must(t, err)
	if n := fsys.hints.Load(); n != 1 {
		t.Errorf("%d hints, want one", n)
	}
}
