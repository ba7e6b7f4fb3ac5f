package indexfile

import (
	"errors"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// A failed sync is final, nothing is promised after it, and
// what was promised before holds although the pages are gone.
//
// Upstream faults F1, F2.
func TestFailedSyncIsFinal(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.OpSync, faultfs.OpSyncDir} {
		mem := newMem()
		fs := faultfs.New(mem)
		e := newEnv(fs, 50, 200)
		x, _, _ := e.open(t, everything(true))
		ps := sequence(0, 20)
		var st *State
		done := 0
		if op == faultfs.OpSync {
			mustPut(t, x, ps[:10]...)
			s := mustSync(t, x)
			st, done = &s, 10
		}
		fs.Inject(faultfs.Rule{Ops: op, Count: 1, Err: faultfs.ErrIO})
		mustPut(t, x, ps[done:15]...)
		for range 2 {
			if got, err := x.Sync(); !errors.Is(err, base.ErrReadOnly) || got != (State{}) {
				t.Fatalf("Sync: %+v, %v", got, err)
			}
		}
		if err := x.Put(ps[15].phy, ps[15].time, ps[15].hashes); !errors.Is(err, base.ErrReadOnly) {
			t.Errorf("Put after a failed sync: %v", err)
		}
		if err := x.TruncateFrom(0); !errors.Is(err, base.ErrReadOnly) {
			t.Errorf("TruncateFrom after a failed sync: %v", err)
		}
		after := newEnv(mem.CrashClone(memfs.KeepAll), 50, 200)
		y, from, _ := after.open(t, OpenState{Trusted: st, LogEnd: ps[14].phy + 1})
		verify(t, y, ps[:done])
		replay(t, y, ps[:15], from)
		verify(t, y, ps[:15])
	}
}

// A full file is flushed in the background, and its end reported, in order.
func TestFullFileIsFlushed(t *testing.T) {
	mem := newMem()
	e := newEnv(mem, 50, 12)
	reported := make(chan int64, 100)
	e.opt.OnFull = func(end int64) { reported <- end }
	x, _, _ := e.open(t, everything(true))
	ps := sequence(0, 40)
	mustPut(t, x, ps...)
	files := x.Files()
	for _, f := range files[:len(files)-1] {
		if got := <-reported; got != f.Header.EndTime {
			t.Fatalf("reported %d, want %d", got, f.Header.EndTime)
		}
	}
	after := newEnv(mem.CrashClone(memfs.LoseUnsynced), 50, 12)
	y, from, _ := after.open(t, OpenState{LogEnd: 4000, FlushedTime: files[len(files)-2].Header.EndTime})
	if want := files[len(files)-2].Header.EndPhy; from < want-100 {
		t.Errorf("replay from %d, the full files end at %d", from, want)
	}
	replay(t, y, ps, from)
	verify(t, y, ps)
}

func TestFailedBackgroundFlush(t *testing.T) {
	fs := faultfs.New(newMem())
	e := newEnv(fs, 50, 12)
	failed := make(chan error, 1)
	e.opt.OnDegraded = func(err error) { failed <- err }
	x, _, _ := e.open(t, everything(true))
	fs.Inject(faultfs.Rule{Ops: faultfs.OpSync, Err: faultfs.ErrIO})
	ps := sequence(0, 6)
	mustPut(t, x, ps...)
	if err := <-failed; !errors.Is(err, faultfs.ErrIO) {
		t.Fatal(err)
	}
	if len(e.full) != 0 {
		t.Error("a file that is not on disk was reported")
	}
	if _, err := x.Sync(); !errors.Is(err, base.ErrReadOnly) {
		t.Errorf("Sync: %v", err)
	}
}
