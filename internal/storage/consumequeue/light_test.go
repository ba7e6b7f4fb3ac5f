package consumequeue

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

var lightAndPlain = []string{"%LMQ%a", "%LMQ%b", "%LMQ%c", "T"}

// fewAreMany makes the light queues of lightAndPlain share their syncs.
func fewAreMany(fsys vfs.FS) Options {
	opt := small(fsys)
	opt.manyFiles = 3
	return opt
}

func putIntoAll(t *testing.T, table *Table, from, to int64) {
	for _, topic := range lightAndPlain {
		putRange(t, queue(t, table, topic, 0), from, to)
	}
}

// wantInAll checks the queues of lightAndPlain after a power loss.
func wantInAll(t *testing.T, mem *memfs.FS, want []Unit) {
	t.Helper()
	table, _ := openTable(t, small(mem.CrashClone(memfs.LoseUnsynced)), all)
	defer table.Discard()
	for _, topic := range lightAndPlain {
		if got := content(t, queue(t, table, topic, 0)); !slices.Equal(got, want) {
			t.Errorf("%s has %v, want %v", topic, got, want)
		}
	}
}

func TestManyLightQueuesShareOneSync(t *testing.T) {
	mem := memfs.NewCrashable(1)
	fsys := faultfs.New(mem)
	table, _ := openTable(t, fewAreMany(fsys), all)
	defer table.Discard()
	for _, end := range []int64{3, 6} { // new folders, and then second files
		putIntoAll(t, table, end-3, end)
		must(t, table.Sync(t.Context()))
		wantInAll(t, mem, units(0, end))
	}
	for _, pattern := range []string{"/%LMQ%*", "/%LMQ%*/0", "/%LMQ%*/0/*"} {
		if n := fsys.Count(faultfs.OpSync|faultfs.OpSyncDir, testDir+pattern).Calls; n > 0 {
			t.Errorf("%d syncs of %s", n, pattern)
		}
	}

	fsys.Fail(faultfs.OpSync, testDir, faultfs.ErrIO)
	putIntoAll(t, table, 6, 7)
	for range 2 {
		if err := table.Sync(t.Context()); !errors.Is(err, base.ErrReadOnly) {
			t.Errorf("after a failed sync of the volume: %v", err)
		}
		fsys.Clear()
	}
}

func TestAwaitedDiskGetsNoSyncOfItsVolume(t *testing.T) {
	mem := memfs.NewCrashable(1)
	fsys := faultfs.New(mem)
	table, _ := openTable(t, fewAreMany(fsys), all)
	defer table.Discard()
	for _, end := range []int64{3, 6} { // new folders, and then second files
		putIntoAll(t, table, end-3, end)
		must(t, table.SyncGently(t.Context(), true))
		wantInAll(t, mem, units(0, end))
	}
	if n := fsys.Count(faultfs.OpSync, testDir).Calls; n > 0 {
		t.Errorf("%d syncs of the volume", n)
	}
}

func TestWriteAfterTheSharedSyncBeganIsSyncedNextTime(t *testing.T) {
	mem := memfs.NewCrashable(1)
	fsys := faultfs.New(mem)
	table, _ := openTable(t, fewAreMany(fsys), all)
	defer table.Discard()
	putIntoAll(t, table, 0, 1)
	fsys.Inject(faultfs.Rule{Ops: faultfs.OpSync, Name: testDir, Count: 1, Hook: func(faultfs.Call) {
		putIntoAll(t, table, 1, 2)
		must(t, table.WriteOut())
	}})
	must(t, table.Sync(t.Context()))
	if n := table.Unsynced(); n < 3 {
		t.Errorf("%d queues are left to sync, want the light ones", n)
	}
}

// The first opening is killed at each of its changes, and the second one ends in a power loss.
func TestTrimOfManyLightQueuesIsDurable(t *testing.T) {
	disk := memfs.NewCrashable(1)
	table, _ := openTable(t, fewAreMany(disk), all)
	putIntoAll(t, table, 0, 4)
	must(t, table.Close())
	for k, crashed := 0, true; crashed; k++ {
		mem := disk.CrashClone(memfs.KeepAll)
		fault := faultfs.CrashAt(mem, k)
		for _, fsys := range []vfs.FS{fault, mem} {
			table, _ := openTable(t, fewAreMany(fsys), unit(2).Physical)
			if err := table.TrimAll(t.Context()); err != nil && !errors.Is(err, faultfs.ErrCrashed) {
				t.Fatal(err)
			}
			table.Discard()
		}
		crashed = fault.Crashed()
		wantInAll(t, mem, units(0, 2))
		if n := fault.Count(faultfs.OpSync, testDir+"/%LMQ%*/0/*").Calls; n > 0 {
			t.Fatalf("%d syncs of single light queues", n)
		}
	}
}

func TestFirstWriteReadsOnePage(t *testing.T) {
	fsys := faultfs.New(memfs.New())
	table, _ := openTable(t, Options{FS: fsys, Dir: testDir}, all)
	putRange(t, queue(t, table, "%LMQ%a", 0), 0, 1)
	table = reopen(t, table, all)
	defer table.Discard()
	fsys.ResetCounts()
	putRange(t, queue(t, table, "%LMQ%a", 0), 1, 2)
	must(t, table.Sync(t.Context()))
	if n := fsys.Count(faultfs.OpRead, "").Bytes; n > 4096 {
		t.Errorf("%d bytes were read", n)
	}
}

func TestIdleLightQueuesHoldNoHandle(t *testing.T) {
	table, _ := openTable(t, small(memfs.New()), all)
	defer table.Discard()
	putIntoAll(t, table, 0, 1)
	must(t, table.Sync(t.Context()))
	for _, want := range []int{4, 2} {
		content(t, queue(t, table, "%LMQ%a", 0))
		table.CloseIdleLight()
		if n := table.files.len(); n != want {
			t.Errorf("%d files are open, want %d", n, want)
		}
	}
}

func TestCacheTakesManyLightQueuesInTurns(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("no change times")
	}
	fsys := faultfs.New(vfs.OS())
	opt := Options{FS: fsys, Dir: t.TempDir() + "/q", CacheKey: 7}
	table, _ := openTable(t, opt, all)
	defer table.Discard()
	for i := range 7 {
		putRange(t, queue(t, table, fmt.Sprint("%LMQ%", i), 0), 0, 1)
	}
	must(t, table.WriteOut())
	table.opt.manyFiles = 1
	for start := time.Now(); readsQueues(t, opt); { // until the clock of the file system has ticked, too
		fsys.ResetCounts()
		must(t, table.SaveCache(t.Context(), 7))
		if n := fsys.Count(faultfs.OpOpen, "0*").Calls; n > 5 || time.Since(start) > time.Minute {
			t.Fatalf("%d queues were read, or the cache is never complete", n)
		}
		if got, want := described(t, opt, all), described(t, Options{Dir: opt.Dir}, all); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
}

func TestEachLightQueueHasRoomForItsUnits(t *testing.T) {
	fsys := faultfs.New(memfs.New())
	table, _ := openTable(t, Options{FS: fsys, Dir: testDir, bufferBytes: maxBuffer}, all)
	defer table.Discard()
	for k := range int64(lightBuffer/UnitSize + 1) {
		if n := fsys.Count(faultfs.OpWrite, "").Calls; n > 0 {
			t.Fatalf("%d writes for %d units in each queue", n, k)
		}
		for i := range 100 {
			putRange(t, queue(t, table, fmt.Sprint("%LMQ%", i), 0), k, k+1)
		}
	}
	if n := table.pending.buffered(); n > maxBuffer+100*lightBuffer {
		t.Errorf("the buffers have %d bytes", n)
	}
}
