package indexfile

import (
	"errors"
	"math"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// Keys with equal hashes are candidates for each other; the caller compares the
// record.
func TestCollidingKeys(t *testing.T) {
	a, b := message.IndexKeyHash("AaTopic", "Aa"), message.IndexKeyHash("BBTopic", "BB")
	if a != b || a != 10606476 {
		t.Fatalf("hashes %d and %d", a, b)
	}
	e := newEnv(newMem(), 500, 2000)
	x, _, _ := e.open(t, everything(true))
	mustPut(t, x, put{0, start, []int32{a}}, put{100, start, []int32{b}})
	if got := lookupAll(t, x, a); !slices.Equal(got, phys(100, 0)) {
		t.Errorf("candidates %v", got)
	}
}

// Hash MIN_VALUE and hash 0 both use slot 0.
func TestHashZero(t *testing.T) {
	e := newEnv(newMem(), 500, 2000)
	x, _, _ := e.open(t, everything(true))
	for i, key := range []string{"vlsoaerz", "flrkafys"} {
		h := keyHash(key)
		if h != 0 {
			t.Fatalf("%s has hash %d", key, h)
		}
		mustPut(t, x, put{message.PhysicalOffset(i * 100), start, []int32{h}})
	}
	if got := lookupAll(t, x, 0); !slices.Equal(got, phys(100, 0)) {
		t.Errorf("candidates %v", got)
	}
	checkAll(t, e)
	if err := x.Put(200, start, []int32{5, -1}); err == nil {
		t.Error("a negative hash was taken")
	}
	if got := lookup(t, x, -1, 0, math.MaxInt64); got != nil {
		t.Errorf("negative hash found %v", got)
	}
	if got := lookupAll(t, x, 5); got != nil {
		t.Errorf("a refused message is half indexed: %v", got)
	}
}

// A message is found by its own time to the millisecond.
//
// Upstream fault Q1.
func TestLookupAtExactTime(t *testing.T) {
	e := newEnv(newMem(), 500, 2000)
	x, _, _ := e.open(t, everything(true))
	mustPut(t, x, put{0, start, []int32{1}}, put{100, start + 1500, []int32{7}})
	for range 2 { // the second time without knowing that times do not decrease
		for _, w := range [][2]int64{{1500, 1500}, {1000, 1500}, {1500, 2000}, {501, 1501}} {
			if got := lookup(t, x, 7, start+w[0], start+w[1]); !slices.Equal(got, phys(100)) {
				t.Errorf("window %v: %v", w, got)
			}
		}
		for _, w := range [][2]int64{{3100, 9000}, {-start, -1100}} {
			if got := lookup(t, x, 7, start+w[0], start+w[1]); got != nil {
				t.Errorf("window %v: %v", w, got)
			}
		}
		if err := x.Close(); err != nil {
			t.Fatal(err)
		}
		x, _, _ = e.open(t, everything(true))
	}
}

// The clock goes back between two messages of one key; neither is
// hidden by the other, in one file or in two.
//
// Upstream fault Q2.
func TestLookupAfterClockSetBack(t *testing.T) {
	for _, entries := range []int32{2000, 3} {
		e := newEnv(newMem(), 500, entries)
		x, _, _ := e.open(t, everything(true))
		ps := []put{
			{0, start + 2_000, []int32{1}}, {100, start + 10_000, []int32{7}},
			{200, start, []int32{7}}, {300, start + 1_000, []int32{1}},
		}
		mustPut(t, x, ps...)
		for range 2 {
			if got := lookup(t, x, 7, start+5_000, start+15_000); !slices.Contains(got, 100) {
				t.Errorf("%d entries: %v", entries, got)
			}
			if got := lookup(t, x, 7, start, start); !slices.Contains(got, 200) {
				t.Errorf("%d entries: %v", entries, got)
			}
			verify(t, x, ps)
			x, _, _ = e.reopen(t, x)
		}
	}
}

// Links in a circle end, and the entries are found all the same.
//
// Upstream fault Q7.
func TestLookupEndsInCycle(t *testing.T) {
	e := newEnv(newMem(), 2, 2000) // everything in two chains
	x, _, _ := e.open(t, everything(true))
	ps := sequence(0, 30)
	mustPut(t, x, ps...)
	g := e.opt.geometry()
	path := x.Files()[0].Path
	for name, links := range map[string][][2]int32{
		"5→3→5":         {{5, 3}, {3, 5}},
		"newest→oldest": {{59, 60}, {60, 59}},
		"self":          {{30, 30}},
		"forward":       {{2, 58}},
		"other chain":   {{41, 34}},
	} {
		t.Run(name, func(t *testing.T) {
			fs := e.fs.(*memfs.FS).CrashClone(memfs.KeepAll)
			change(t, fs, path, func(f vfs.File) {
				for _, l := range links {
					poke(t, f, g.EntryPos(l[0])+PosPrev, l[1])
				}
			})
			for _, clean := range []bool{true, false} {
				e := newEnv(fs, g.Slots, g.Entries)
				y, from, rep := e.open(t, everything(clean))
				replay(t, y, ps, from)
				verify(t, y, ps)
				if n := len(e.damage); n > 1 {
					t.Errorf("damage reported %d times: %v", n, e.damage)
				}
				if clean && len(e.damage)+len(rep.Repairs) == 0 {
					t.Error("nothing was reported")
				}
			}
			if t.Failed() {
				t.FailNow()
			}
		})
	}
}

// Files that cannot be read are reported with the results of the
// others.
//
// Upstream fault Q8.
func TestLookupReportsReadError(t *testing.T) {
	fs := faultfs.New(newMem())
	e := newEnv(fs, 50, 12)
	x, _, _ := e.open(t, everything(true))
	ps := sequence(0, 20)
	mustPut(t, x, ps...)
	files := x.Files()
	bad := fs.Fail(faultfs.OpRead, filepath.Base(files[1].Path), faultfs.ErrIO)
	var got []message.PhysicalOffset
	var failed int
	for c, err := range x.Lookup(3, 0, math.MaxInt64) {
		if err != nil {
			if !errors.Is(err, faultfs.ErrIO) {
				t.Fatal(err)
			}
			failed++
			continue
		}
		got = append(got, c.Phy)
	}
	if failed != 1 || len(got) == 0 || len(got) >= len(hits(ps, 3)) {
		t.Errorf("%d errors, hits %v", failed, got)
	}
	bad.Remove()
	verify(t, x, ps)

	// A consumer may stop at any point, also at an error.
	fs.Fail(faultfs.OpRead, "", faultfs.ErrIO)
	for range x.Lookup(3, 0, math.MaxInt64) {
		break
	}
	fs.Clear()
	for range x.Lookup(3, 0, math.MaxInt64) {
		break
	}
	for _, f := range x.list() {
		if f.handle.pins != 0 {
			t.Errorf("%s is still pinned", f.name)
		}
	}
}
