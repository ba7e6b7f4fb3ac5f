package indexfile

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
)

func recordsOf(ps []put) []Record {
	run := make([]Record, len(ps))
	for i, p := range ps {
		run[i] = Record{p.phy, p.time, p.hashes}
	}
	return run
}

func mustPutAll(t tb, x *Index, ps []put) {
	t.Helper()
	if err := x.PutAll(recordsOf(ps)); err != nil {
		t.Fatal(err)
	}
}

// Overlapping runs through a real mapping give the bytes that single puts give.
func TestPutAllEqualsPut(t *testing.T) {
	ps := randomPuts(rand.New(rand.NewPCG(1, 1)), 1000)
	ps[0].hashes, ps[500].hashes = nil, nil
	one, all := newEnv(newMem(), 97, 900), newEnv(vfs.OS(), 97, 900)
	all.opt.Dir = t.TempDir()
	x, _, _ := one.open(t, everything(true))
	y, _, _ := all.open(t, everything(true))
	mustPut(t, x, ps...)
	mustPutAll(t, y, ps[:600])
	mustPutAll(t, y, ps[550:])
	if !slices.EqualFunc(x.Files(), y.Files(), func(a, b FileInfo) bool {
		return bytes.Equal(readFile(t, one.fs, a.Path), readFile(t, all.fs, b.Path))
	}) {
		t.Errorf("files %+v differ from %+v", y.Files(), x.Files())
	}
	for range mapAfter {
		lookupAll(t, y, 1)
	}
	verify(t, y, ps)
}

// A corrupt slot keeps its chain, also when it names an entry of the same run.
func TestPutAllMendsSlot(t *testing.T) {
	ps := []put{{0, start, []int32{1}}, {100, start, []int32{2}}, {200, start, []int32{1, 1}}}
	for _, v := range []int32{math.MinInt32, -1, 2, 3, 4, math.MaxInt32} {
		e := newEnv(newMem(), 5, 20)
		x, _, _ := e.open(t, everything(true))
		mustPutAll(t, x, ps[:1])
		change(t, e.fs, x.Files()[0].Path, func(f vfs.File) { poke(t, f, e.opt.geometry().SlotPos(1), v) })
		mustPutAll(t, x, ps[1:])
		if len(e.damage) != 1 {
			t.Errorf("slot value %d: damage %q", v, e.reasons)
		}
		checkAll(t, e)
	}
}
