package consumequeue

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// TestConcurrentUse runs writers, readers, retention and syncs side by side.
func TestConcurrentUse(t *testing.T) {
	opt := Options{FS: memfs.New(), Dir: testDir, FileSize: 2000, MaxOpenFiles: 4, bufferBytes: 10_000}
	table, _ := openTable(t, opt, all)
	const queues, n = 6, 1500
	var writers, others sync.WaitGroup
	stop := make(chan struct{})
	for i := range int32(queues) {
		q := queue(t, table, "T", i)
		writers.Go(func() {
			for k := range int64(n) {
				if err := q.Put(message.QueueOffset(k), unit(k)); err != nil {
					t.Error(err)
					return
				}
			}
		})
		others.Go(func() {
			us := make([]Unit, 50)
			for {
				off := q.Min()
				n, err := q.Read(off, us)
				if errors.Is(err, base.ErrNotFound) && q.Min() > off {
					continue // retention was faster
				}
				if err != nil {
					t.Error(err)
					return
				}
				for j, u := range us[:n] {
					if u != unit(int64(off)+int64(j)) {
						t.Errorf("%s: slot %d holds %+v", q, int(off)+j, u)
						return
					}
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	others.Go(func() {
		for {
			if err := table.Sync(context.Background()); err != nil {
				t.Error(err)
			}
			if _, err := table.DeleteBefore(table.Get("T", 0).MaxPhysical() / 2); err != nil {
				t.Error(err)
			}
			table.Fingerprint()
			if _, err := table.Get("T", 0).Read(n/2, make([]Unit, 8)); err != nil && !errors.Is(err, base.ErrNotFound) {
				t.Error(err)
			}
			if open := table.files.len(); open > opt.MaxOpenFiles+2*queues+opt.workers+8 {
				t.Errorf("%d open files", open)
			}
			select {
			case <-stop:
				return
			default:
			}
		}
	})
	writers.Wait()
	close(stop)
	others.Wait()
	if open := table.files.len(); open > opt.MaxOpenFiles {
		t.Errorf("%d open files at rest", open)
	}
	table = reopen(t, table, all)
	for q := range table.All() {
		if q.Max() != n {
			t.Errorf("%s ends at %d", q, q.Max())
		}
		content(t, q)
	}
	must(t, table.Close())
}

// TestReadersBesideTruncation: a reader sees a unit as it was put at some time,
// never a mixture, while slots are taken away and put anew.
func TestReadersBesideTruncation(t *testing.T) {
	opt := Options{FS: memfs.New(), Dir: testDir, FileSize: 2000, MaxOpenFiles: 2}
	table, _ := openTable(t, opt, all)
	q := queue(t, table, "T", 0)
	version := func(k, v int64) Unit {
		return Unit{message.PhysicalOffset(k * recordSize), int32(1 + v%90), message.TagsCode(k*1_000_003 + v%90)}
	}
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			us := make([]Unit, 40)
			for off := message.QueueOffset(0); ; off = (off + 17) % 400 {
				n, err := q.Read(off, us)
				if err != nil {
					t.Error(err)
					return
				}
				for i, u := range us[:n] {
					k := int64(off) + int64(i)
					if u != version(k, int64(u.Size)-1) {
						t.Errorf("slot %d holds %+v", k, u)
						return
					}
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	for v := range int64(200) {
		for k := int64(q.Max()); k < 400; k++ {
			must(t, q.Put(message.QueueOffset(k), version(k, v)))
		}
		if v%3 == 0 {
			must(t, table.WriteOut())
		}
		_, err := q.Ensure(message.QueueOffset(v), version(v, v+1))
		must(t, err)
		must(t, q.TruncateTo(message.QueueOffset(200+v*37%200)))
	}
	close(stop)
	readers.Wait()
	must(t, table.Close())
}

// TestReadError: what was read before the error is good, and the next call
// reads on.
func TestReadError(t *testing.T) {
	ffs := faultfs.New(memfs.New())
	table, _ := openTable(t, small(ffs), all)
	q := queue(t, table, "T", 0)
	putRange(t, q, 0, 17)
	must(t, table.WriteOut())
	fault := ffs.Fail(faultfs.OpRead, mappedfile.FileName(200), faultfs.ErrIO)
	us := make([]Unit, 17)
	n, err := q.Read(0, us)
	if n != 10 || !errors.Is(err, faultfs.ErrIO) || !slices.Equal(us[:n], units(0, 10)) {
		t.Errorf("Read = %d, %v", n, err)
	}
	if err := q.CorrectMin(1200); !errors.Is(err, faultfs.ErrIO) || q.Min() != 0 {
		t.Errorf("CorrectMin: %v, minimum %d", err, q.Min())
	}
	if err := table.CorrectMin(context.Background(), 1200); !errors.Is(err, faultfs.ErrIO) {
		t.Errorf("Table.CorrectMin: %v", err)
	}
	if err := q.TruncateFrom(1200); !errors.Is(err, faultfs.ErrIO) || q.Max() != 17 {
		t.Errorf("TruncateFrom: %v, maximum %d", err, q.Max())
	}
	fault.Remove()
	must(t, q.TruncateFrom(1200))
	must(t, q.CorrectMin(700))
	wantState(t, q, state{7, 12, 1200})
	must(t, table.Close())
}
