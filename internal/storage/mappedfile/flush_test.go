package mappedfile

import (
	"bytes"
	"errors"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// TestFailedSyncIsFinal: one failed sync, then healthy ones.
//
// Upstream fault F1.
func TestFailedSyncIsFinal(t *testing.T) {
	const size = 4 * PageSize
	for _, m := range modes {
		t.Run(m.name, func(t *testing.T) {
			mem := memfs.NewCrashable(1)
			f := faultfs.New(mem)
			q := open(t, f, size, m.set(t, size))
			must(t, errOf(put(q, record(0, 1000))))
			must(t, errOf(q.Commit(0)))
			must(t, errOf(q.Flush(0)))
			must(t, errOf(put(q, record(1, 1000))))
			must(t, errOf(q.Commit(0)))
			f.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Name: FileName(0), Count: 1, Err: faultfs.ErrIO})
			for i := range 3 {
				end, err := q.Flush(0)
				if end != 1000 || !errors.Is(err, base.ErrReadOnly) || !errors.Is(err, faultfs.ErrIO) {
					t.Fatalf("flush %d: %d, %v", i, end, err)
				}
			}
			if q.Flushed() != 1000 || q.Err() == nil {
				t.Errorf("flushed %d, err %v", q.Flushed(), q.Err())
			}
			for name, err := range map[string]error{
				"append":   errOf(put(q, record(2, 10))),
				"prepare":  q.Prepare(1),
				"truncate": q.TruncateTo(0),
				"write":    errOf(q.Last().WriteAt([]byte{1}, 0)),
				"close":    q.Close(),
			} {
				if !errors.Is(err, base.ErrReadOnly) || !errors.Is(err, faultfs.ErrIO) {
					t.Errorf("%s: got %v", name, err)
				}
			}
			clone := mem.CrashClone(memfs.LoseUnsynced)
			if got := readFile(t, clone, seg(0))[:1000]; !bytes.Equal(got, record(0, 1000)) {
				t.Error("what was flushed earlier is lost")
			}
		})
	}
}

// TestNamesAreDurable: a new file survives a crash, a removed one stays gone,
// as soon as the call has returned.
//
// Upstream fault F7.
func TestNamesAreDurable(t *testing.T) {
	const size = PageSize
	for _, m := range modes {
		t.Run(m.name, func(t *testing.T) {
			mem := memfs.NewCrashable(5)
			q := open(t, mem, size, m.set(t, size))
			has := func(start int64) bool {
				_, err := mem.CrashClone(memfs.LoseUnsynced).Stat(seg(start))
				return err == nil
			}
			for i := range int64(4) {
				f, err := q.Writable(0)
				must(t, err)
				if !has(i * size) {
					t.Errorf("file %d was handed out before its name was durable", i)
				}
				must(t, errOf(f.Append(record(int(i), size))))
			}
			removed, err := q.RemoveFront(2, nil)
			if len(removed) != 2 || err != nil {
				t.Fatalf("removed %d, %v", len(removed), err)
			}
			if has(0) || has(size) || !has(2*size) {
				t.Error("removals are not durable, or too many")
			}
		})
	}
}

// TestFlushInSteps: a step may end within a record, so Flushed moves only after the
// last one.
func TestFlushInSteps(t *testing.T) {
	mem := memfs.NewCrashable(1)
	fsys := faultfs.New(mem)
	q := open(t, fsys, 4*flushStep)
	f, err := q.Writable(0)
	must(t, err)
	f.Publish(flushStep - 100)
	must(t, errOf(f.Append(record(1, 200))))
	f.Publish(flushStep)
	steps := fsys.Inject(faultfs.Rule{Ops: faultfs.OpMapFlush, Hook: func(c faultfs.Call) {
		if f.Flushed() != 0 || q.Flushed() != 0 || f.progress.Load() != c.Off {
			t.Errorf("step at %d: file flushed to %d, queue to %d, progress %d", c.Off, f.Flushed(), q.Flushed(), f.progress.Load())
		}
	}})
	if to, err := q.Flush(0); to != f.Wrote() || err != nil || steps.Hits() != 3 {
		t.Fatalf("flushed up to %d of %d in %d steps, %v", to, f.Wrote(), steps.Hits(), err)
	}
	wantBytes(t, open(t, mem.CrashClone(memfs.LoseUnsynced), f.Size()), flushStep-100, record(1, 200))
}
