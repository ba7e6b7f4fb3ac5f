package mappedfile

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

// TestReaderHoldsRemovedFile: the name is removed at once, the mapping with
// the last reader. Later files can be removed meanwhile.
//
// Upstream faults C2, C3.
func TestReaderHoldsRemovedFile(t *testing.T) {
	const size = PageSize
	for _, mapped := range []bool{true, false} {
		mem := newMem()
		f := faultfs.New(mem)
		q := open(t, f, size, func(o *Options) { o.Mapped = mapped })
		for i := range 4 {
			must(t, errOf(put(q, record(i, size))))
		}
		held, gate := make(chan struct{}), make(chan struct{})
		f.Inject(faultfs.Rule{Ops: faultfs.OpRead | faultfs.OpMapRead, Name: FileName(0), Count: 1, Hook: func(faultfs.Call) {
			close(held)
			<-gate
		}})
		old := q.First()
		got := make([]byte, size)
		read := make(chan error)
		go func() {
			_, err := old.ReadAt(got, 0)
			read <- err
		}()
		<-held
		f.ResetCounts()
		removed, err := q.RemoveFront(3, nil)
		if len(removed) != 3 || err != nil {
			t.Fatalf("removed %d, %v", len(removed), err)
		}
		if list := names(t, mem, testDir); !equal(list, []string{FileName(3 * size)}) {
			t.Errorf("names %v", list)
		}
		release := faultfs.OpClose
		if mapped {
			release = faultfs.OpMapUnmap
		}
		if n := f.Count(release, FileName(0)).Calls; n != 0 {
			t.Error("closed under a reader")
		}
		if _, err := old.ReadAt(make([]byte, 1), 0); !errors.Is(err, base.ErrClosed) {
			t.Errorf("a new read of a removed file: %v", err)
		}
		if _, err := q.ReadAt(make([]byte, 1), 0); !errors.Is(err, base.ErrNotFound) {
			t.Errorf("read of a removed offset: %v", err)
		}
		close(gate)
		if err := <-read; err != nil || !bytes.Equal(got, record(0, size)) {
			t.Errorf("the held read: %v, or other bytes", err)
		}
		if n := f.Count(release, FileName(0)).Calls; n != 1 {
			t.Errorf("mapped %v: closed %d times after the last reader", mapped, n)
		}
		must(t, old.Close())
		must(t, old.Remove())
	}
}

// TestMinOffsetDuringRemoval never points into a file that is being removed.
//
// Upstream fault C8.
func TestMinOffsetDuringRemoval(t *testing.T) {
	const size = PageSize
	f := faultfs.New(newMem())
	q := open(t, f, size)
	for i := range 5 {
		must(t, errOf(put(q, record(i, size))))
	}
	calls := 0
	f.Inject(faultfs.Rule{Ops: faultfs.OpRemove, Hook: func(c faultfs.Call) {
		start, _ := ParseFileName(c.Name[len(c.Name)-nameLen:])
		if q.MinOffset() <= start {
			t.Errorf("min offset %d while removing %d", q.MinOffset(), start)
		}
		calls++
	}})
	if removed, err := q.RemoveFront(3, nil); len(removed) != 3 || err != nil || calls != 3 {
		t.Errorf("removed %d, %v, %d calls", len(removed), err, calls)
	}
}

func TestRemoveFront(t *testing.T) {
	const size = PageSize
	for _, tt := range []struct {
		name  string
		n     int
		upTo  int64 // due: End <= upTo; negative: nil
		files int
		want  int
	}{
		{"bounded by n", 2, -1, 5, 2},
		{"never the last", 10, -1, 5, 4},
		{"not the only one", 1, -1, 1, 0},
		{"none", 0, -1, 5, 0},
		{"negative", -3, -1, 5, 0},
		{"while due", 10, 3 * size, 5, 3},
		{"nothing due", 10, 0, 5, 0},
	} {
		q := open(t, newMem(), size)
		for i := range tt.files {
			must(t, errOf(put(q, record(i, size))))
		}
		var due func(*File) bool
		if tt.upTo >= 0 {
			due = func(f *File) bool { return f.End() <= tt.upTo }
		}
		removed, err := q.RemoveFront(tt.n, due)
		if len(removed) != tt.want || err != nil || len(q.Files()) != tt.files-tt.want || q.MinOffset() != int64(tt.want)*size {
			t.Errorf("%s: removed %d, %v, left %s", tt.name, len(removed), err, describe(q))
		}
	}
	// Removing what was not flushed moves Flushed: it lies in no file any more.
	q := open(t, newMem(), size)
	for i := range 2 {
		must(t, errOf(put(q, record(i, size))))
	}
	must(t, errOf(q.RemoveFront(1, nil)))
	if q.Flushed() != size {
		t.Errorf("flushed %d, want %d", q.Flushed(), size)
	}
	if end, err := q.Flush(0); end != 2*size || err != nil {
		t.Errorf("flushed %d, %v", end, err)
	}
	if removed, err := open(t, newMem(), size).RemoveFront(1, nil); len(removed) != 0 || err != nil {
		t.Errorf("without files: %v, %v", removed, err)
	}
}

// TestRemoveFrontFails: a name that cannot be removed is tried again before
// anything else goes.
func TestRemoveFrontFails(t *testing.T) {
	const size = PageSize
	for _, op := range []faultfs.Op{faultfs.OpRemove, faultfs.OpSyncDir} {
		mem := newMem()
		f := faultfs.New(mem)
		q := open(t, f, size)
		for i := range 5 {
			must(t, errOf(put(q, record(i, size))))
		}
		f.Inject(faultfs.Rule{Ops: op, Count: 2, Err: faultfs.ErrIO})
		for range 2 {
			if removed, err := q.RemoveFront(2, nil); len(removed) != 0 || !errors.Is(err, faultfs.ErrIO) {
				t.Fatalf("%v fails: removed %d, %v", op, len(removed), err)
			}
			if q.MinOffset() != size {
				t.Fatalf("%v fails: min offset %d", op, q.MinOffset())
			}
		}
		removed, err := q.RemoveFront(2, nil)
		if len(removed) != 3 || err != nil || removed[0].Start() != 0 {
			t.Errorf("%v works again: removed %d, %v", op, len(removed), err)
		}
		if got := names(t, mem, testDir); !equal(got, []string{FileName(3 * size), FileName(4 * size)}) {
			t.Errorf("%v works again: names %v", op, got)
		}
	}
	// Close tries as well.
	mem := newMem()
	f := faultfs.New(mem)
	q := open(t, f, size)
	for i := range 2 {
		must(t, errOf(put(q, record(i, size))))
	}
	f.Inject(faultfs.Rule{Ops: faultfs.OpRemove, Count: 1, Err: faultfs.ErrIO})
	if _, err := q.RemoveFront(1, nil); err == nil {
		t.Fatal("no error")
	}
	must(t, q.Close())
	if got := names(t, mem, testDir); !equal(got, []string{FileName(size)}) {
		t.Errorf("names after Close: %v", got)
	}
}

// TestConcurrentUse: one writer beside readers, committer, flusher and
// deleter. Run it with -race.
//
// Upstream fault F9.
func TestConcurrentUse(t *testing.T) {
	const size = 4 * PageSize
	files := tier.Pick(8, 40)
	for _, m := range modes {
		t.Run(m.name, func(t *testing.T) {
			q := open(t, newMem(), size, m.set(t, size))
			must(t, errOf(put(q, record(0, 512))))
			stop := make(chan struct{})
			var wg sync.WaitGroup
			loop := func(fn func() error) {
				wg.Go(func() {
					for {
						select {
						case <-stop:
							return
						default:
						}
						if err := fn(); err != nil {
							t.Error(err)
							return
						}
					}
				})
			}
			for range 2 {
				buf := make([]byte, 512)
				loop(func() error { // reads whole records at both ends
					lo, hi := q.MinOffset(), q.MaxOffset()
					for _, off := range []int64{lo, hi - 512} {
						if off < lo || off+512 > hi {
							continue
						}
						n, err := q.ReadAt(buf, off)
						if errors.Is(err, base.ErrNotFound) && q.MinOffset() > off {
							continue // removed meanwhile
						}
						if err != nil || !bytes.Equal(buf[:n], record(int(off/512), 512)) {
							return fmt.Errorf("read at %d: %d bytes, %w, or other content", off, n, err)
						}
					}
					return nil
				})
			}
			last := int64(0)
			loop(func() error {
				if _, err := q.Commit(1); err != nil {
					return err
				}
				end, err := q.Flush(1)
				if err == nil && end < last {
					err = fmt.Errorf("flushed fell from %d to %d", last, end)
				}
				last = end
				return err
			})
			loop(func() error {
				_, err := q.RemoveFront(2, func(f *File) bool { return f.End() < q.Flushed() })
				return err
			})
			for i := 1; i < files*size/512; i++ {
				if _, err := put(q, record(i, 512)); err != nil {
					t.Error(err)
					break
				}
			}
			close(stop)
			wg.Wait()
			must(t, q.Close())
		})
	}
}
