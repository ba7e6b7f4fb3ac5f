package mappedfile

import (
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// TestStrideSelectsTheWrite: appends change between the mapping and positional
// writes, also within a page, and a flush covers both.
func TestStrideSelectsTheWrite(t *testing.T) {
	const size = 1 << 20
	mem := memfs.NewCrashable(1)
	fsys := faultfs.New(mem)
	q := open(t, fsys, size, func(o *Options) { o.Alloc = newAlloc(t, AllocatorOptions{}) })
	var last faultfs.Op
	fsys.Inject(faultfs.Rule{Ops: faultfs.OpWrite | faultfs.OpMapWrite, Hook: func(c faultfs.Call) { last = c.Op }})
	var all []byte
	for _, phase := range []struct {
		flushes, records int
		want             faultfs.Op
	}{{1, 1, faultfs.OpMapWrite}, {15, 1, faultfs.OpWrite}, {1, 50, faultfs.OpMapWrite}, {10, 2, faultfs.OpWrite}} {
		for range phase.flushes {
			for range phase.records {
				p := record(len(all), 1000)
				must(t, errOf(put(q, p)))
				all = append(all, p...)
			}
			must(t, errOf(q.Flush(0)))
			wantBytes(t, open(t, mem.CrashClone(memfs.LoseUnsynced), size), 0, all)
		}
		if last != phase.want {
			t.Errorf("after %d flushes of %d records: %v, want %v", phase.flushes, phase.records, last, phase.want)
		}
	}
}

func TestBulkIsWrittenPositionally(t *testing.T) {
	const size = 2 * bulkLasts
	mem := memfs.NewCrashable(1)
	fsys := faultfs.New(mem)
	q := open(t, fsys, size, func(o *Options) { o.Alloc = newAlloc(t, AllocatorOptions{}) })
	f, err := q.Writable(0)
	must(t, err)
	var last faultfs.Op
	fsys.Inject(faultfs.Rule{Ops: faultfs.OpWrite | faultfs.OpMapWrite, Hook: func(c faultfs.Call) { last = c.Op }})
	var all []byte
	add := func(n int, want faultfs.Op) {
		p := record(len(all), n)
		must(t, f.StageBulk(p))
		f.Publish(int64(n))
		if all = append(all, p...); last != want {
			t.Errorf("%d bytes up to %d: %v, want %v", n, len(all), last, want)
		}
	}
	add(minBulk-1, faultfs.OpMapWrite)
	add(minBulk, faultfs.OpWrite)
	for range bulkLasts / (minBulk / 2) {
		add(minBulk/2, faultfs.OpWrite)
	}
	add(100, faultfs.OpMapWrite)
	must(t, errOf(q.Flush(0)))
	wantBytes(t, open(t, mem.CrashClone(memfs.LoseUnsynced), size), 0, all)
}

func TestRecoveredBytesAreNoBurst(t *testing.T) {
	mem := newMem()
	writeFile(t, mem, seg(0), record(0, 100), 2*longStride)
	q := open(t, mem, 2*longStride)
	must(t, q.TruncateTo(longStride))
	q.MarkUnflushed(0)
	must(t, errOf(q.Flush(0)))
	if got := q.Last().stride(longStride); got > firstStride {
		t.Errorf("stride %d before the first append", got)
	}
}
