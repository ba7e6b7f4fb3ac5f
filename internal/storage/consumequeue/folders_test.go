package consumequeue

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// noMkdirAll rejects the call that syncs folders by itself.
type noMkdirAll struct{ vfs.FS }

func (noMkdirAll) MkdirAll(string) error { return errors.ErrUnsupported }

func TestPutWritesRarelyAndNeverSyncs(t *testing.T) {
	const n = 10_000
	for _, killed := range []bool{false, true} {
		mem := memfs.NewCrashable(1)
		must(t, mem.MkdirAll(filepath.Dir(testDir)))
		fsys := faultfs.New(noMkdirAll{mem})
		opt := Options{FS: fsys, Dir: testDir}
		table, _ := openTable(t, opt, all)
		putRange(t, queue(t, table, "T", 0), 0, n)
		writes, syncs := fsys.Count(faultfs.OpWrite, "").Calls, fsys.Count(faultfs.OpSync|faultfs.OpSyncDir, "").Calls
		if writes != n*UnitSize/busyBuffer || syncs != 0 {
			t.Errorf("%d writes and %d syncs", writes, syncs)
		}
		if killed { // the next process finds the folders, and has to sync them
			table.Discard()
			table, _ = openTable(t, opt, 0)
			putRange(t, queue(t, table, "T", 0), 0, n)
		}
		must(t, table.Close())
		opt.FS = mem.CrashClone(memfs.LoseUnsynced)
		table, _ = openTable(t, opt, all)
		wantState(t, queue(t, table, "T", 0), state{0, n, n * recordSize})
	}
}
