package mappedfile

import (
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

// startWriter returns the first file of a queue whose allocator has finished its
// work for a writer at position at.
func startWriter(t *testing.T, fsys vfs.FS, size, at int64) (*Queue, *File) {
	t.Helper()
	q := open(t, fsys, size, func(o *Options) { o.Alloc = newAlloc(t, AllocatorOptions{}) })
	f, err := q.Writable(0)
	must(t, err)
	synctest.Wait()
	f.Publish(at)
	synctest.Wait()
	return q, f
}

func TestLeadFollowsTheWriter(t *testing.T) {
	const mib = 1 << 20
	tests := []struct {
		name                                 string
		capacity, wrote, reserved, populated int64
		pages                                pageKind
	}{
		{"slow", 1 << 40, 1000, 32 * mib, 1000 + mib, smallPages},
		{"fast", 1 << 40, 16 * mib, 272 * mib, 48 * mib, hugePages},
		{"fast with little space", 100 * mib, 16 * mib, 32 * mib, 24 * mib, hugePages},
		{"fast on a full disk", 49 * mib, 30 * mib, 32 * mib, 32 * mib, smallPages},
	}
	for _, tt := range tests {
		synctest.Test(t, func(t *testing.T) {
			mem := newMem()
			mem.SetCapacity(tt.capacity)
			_, f := startWriter(t, mem, 1<<30, tt.wrote)
			if f.Allocated() != tt.reserved || f.populated.Load() != tt.populated {
				t.Errorf("%s: reserved %d, populated %d, want %d, %d", tt.name, f.Allocated(), f.populated.Load(), tt.reserved, tt.populated)
			}
			if got := f.view.Load().pages; got != tt.pages {
				t.Errorf("%s: page kind %d, want %d", tt.name, got, tt.pages)
			}
		})
	}
}

func TestLeadReachesIntoTheNextFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, f := startWriter(t, newMem(), 64<<20, 40<<20)
		if got := q.sh.alloc.successor(f).populated.Load(); got != 8<<20 {
			t.Errorf("%d bytes of the next file are present, want 8 MiB", got)
		}
	})
}

// The first flush of a burst keeps the disk too busy for a reservation. The writer must
// have blocks for that time.
func TestBurstOutlastsReservationBehindFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := faultfs.New(newMem())
		_, f := startWriter(t, fsys, 1<<30, 4<<20)
		fsys.Inject(faultfs.Rule{Ops: faultfs.OpAllocate, Err: faultfs.ErrIO})
		f.Publish(200 << 20)
		must(t, f.Stage(record(0, 100)))
	})
}

func TestPagesAreMadeWhileTheDiskIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys, gate := faultfs.New(newMem()), make(chan struct{})
		defer close(gate)
		// Only the first reservation passes: creating and reserving both hang.
		fsys.Inject(faultfs.Rule{Ops: faultfs.OpAllocate, Hook: func(c faultfs.Call) {
			if c.Off > 0 || c.Name != filepath.ToSlash(seg(0)) {
				<-gate
			}
		}})
		if _, f := startWriter(t, fsys, 1<<30, 12<<20); f.populated.Load() != f.Allocated() {
			t.Errorf("%d bytes are present, %d reserved", f.populated.Load(), f.Allocated())
		}
	})
}
