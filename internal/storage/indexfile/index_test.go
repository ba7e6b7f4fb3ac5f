package indexfile

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// A message with more keys than a file has entries continues in the next ones and
// is found by each key.
func TestTenThousandKeys(t *testing.T) {
	e := newEnv(newMem(), 500, 2000)
	x, _, _ := e.open(t, everything(true))
	ps := sequence(0, 30)
	big := put{phy: 3000, time: start + 50_000}
	for i := range 10_000 {
		big.hashes = append(big.hashes, keyHash(fmt.Sprint("token", i)))
	}
	ps = append(ps, big)
	ps = append(ps, sequence(4000, 30)...)
	mustPut(t, x, ps...)
	if n := len(x.Files()); n != 6 {
		t.Errorf("%d files, want 6", n)
	}
	verify(t, x, slices.Concat(ps[:30], ps[31:]))
	for _, h := range []int32{big.hashes[0], big.hashes[1938], big.hashes[1939], big.hashes[5000], big.hashes[9999]} {
		if got := lookupAll(t, x, h); !slices.Contains(got, 3000) {
			t.Errorf("hash %d: %v", h, got)
		}
	}
	checkAll(t, e)
	x, from, rep := e.reopen(t, x)
	if from != 4000+2900 || !rep.Intact || len(rep.Repairs) > 0 {
		t.Errorf("replay from %d, report %+v", from, rep)
	}
	verify(t, x, slices.Concat(ps[:30], ps[31:]))
}

// A key given twice and a message put again are found once; the bytes
// are those of upstream, which stores the key twice.
//
// Upstream fault D5.
func TestSameKeyTwice(t *testing.T) {
	e := newEnv(newMem(), 500, 2000)
	x, _, _ := e.open(t, everything(true))
	k := keyHash("k")
	mustPut(t, x, put{0, start, []int32{k, k}}, put{100, start, []int32{7}})
	mustPut(t, x, put{0, start, []int32{k, k}}, put{100, start, []int32{7}}) // again
	if got := lookupAll(t, x, k); !slices.Equal(got, phys(0)) {
		t.Errorf("found %v", got)
	}
	if n := x.Files()[0].Header.Count; n != 4 {
		t.Errorf("header count %d, want 4", n)
	}
	checkAll(t, e)

	// Kill before anything was synced: an unclean start with no state.
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	x, from, _ := e.open(t, everything(false))
	if from != 100 {
		t.Errorf("replay from %d, want 100", from)
	}
	mustPut(t, x, put{0, start, []int32{k, k}}, put{100, start, []int32{7}})
	if got := lookupAll(t, x, k); !slices.Equal(got, phys(0)) {
		t.Errorf("found %v after the replay", got)
	}
	if got := lookupAll(t, x, 7); !slices.Equal(got, phys(100)) {
		t.Errorf("found %v after the replay", got)
	}
	if n := x.Files()[0].Header.Count; n != 4 {
		t.Errorf("header count %d after the replay, want 4", n)
	}
	checkAll(t, e)
}

// The first entry of a file after an idle gap. Its seconds are
// upstream's, against the end of the file before; readers take the header's begin
// instead.
//
// Upstream fault D7.
func TestFirstEntryAfterRoll(t *testing.T) {
	e := newEnv(newMem(), 500, 4)
	x, _, _ := e.open(t, everything(true))
	d := keyHash("d")
	mustPut(t, x,
		put{0, start, []int32{1}}, put{100, start, []int32{2}}, put{200, start, []int32{3}},
		put{300, start + 10_000, []int32{d}})
	files := x.Files()
	if len(files) != 2 || files[1].Header.BeginTime != start+10_000 {
		t.Fatalf("files %+v", files)
	}
	r, err := OpenReader(e.fs, files[1].Path, e.opt.geometry())
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := r.Entries(1, 2, func(_ int32, en Entry) bool {
		if en.Seconds != 10 {
			t.Errorf("entry %+v, want upstream's 10 seconds", en)
		}
		return true
	}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		for _, w := range [][2]int64{{start + 10_000, start + 10_000}, {start + 9_000, start + 11_000}, {0, math.MaxInt64}} {
			if got := lookup(t, x, d, w[0], w[1]); !slices.Equal(got, phys(300)) {
				t.Errorf("window %v: %v", w, got)
			}
		}
		for _, w := range [][2]int64{{start + 19_000, start + 21_000}, {start, start + 5_000}} {
			if got := lookup(t, x, d, w[0], w[1]); got != nil {
				t.Errorf("window %v: %v", w, got)
			}
		}
		x, _, _ = e.reopen(t, x)
	}
}

// Clock and zone go back between rolls. The newest file is the one that ends last
// in the log, whatever its name.
func TestClockBackBetweenRolls(t *testing.T) {
	e := newEnv(newMem(), 500, 4)
	e.opt.Location = time.FixedZone("UTC+1", 3600)
	x, _, _ := e.open(t, everything(true))
	ps := sequence(0, 12)
	for i := range ps {
		ps[i].hashes = ps[i].hashes[:1]
	}
	mustPut(t, x, ps[:3]...)
	e.now -= 3600_000
	mustPut(t, x, ps[3:6]...)
	x.opt.Location = time.UTC
	mustPut(t, x, ps[6:9]...)
	e.opt.Location = time.UTC
	x, from, _ := e.reopen(t, x)
	if from != 800 {
		t.Errorf("replay from %d, want 800", from)
	}
	mustPut(t, x, ps[9:]...)
	verify(t, x, ps)
	if n := names(t, e.fs); len(n) != 4 || !slices.IsSorted(n) {
		t.Errorf("names %v", n)
	}

	// A Java broker's newest file may sort first.
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	if err := e.fs.Rename(x.Files()[3].Path, filepath.Join(root, "19990101000000000")); err != nil {
		t.Fatal(err)
	}
	x, from, rep := e.open(t, everything(true))
	if from != 1100 || len(rep.Repairs) > 0 {
		t.Errorf("replay from %d, report %+v", from, rep)
	}
	verify(t, x, ps)
	more := sequence(1200, 4)
	mustPut(t, x, more...)
	verify(t, x, append(ps, more...))
	n := names(t, e.fs)
	if last := filepath.Base(x.Files()[len(x.Files())-1].Path); last != n[len(n)-1] {
		t.Errorf("the newest file %s is not the last of %v", last, n)
	}
}

func TestOptions(t *testing.T) {
	for name, opt := range map[string]Options{
		"no file system":    {},
		"negative slots":    {FS: memfs.New(), Slots: -1},
		"one entry":         {FS: memfs.New(), Entries: 1},
		"directory is file": {FS: fileAt(t), Dir: root},
	} {
		if _, _, _, err := Open(context.Background(), opt, OpenState{}); err == nil {
			t.Errorf("%s: opened", name)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	e := newEnv(newMem(), 50, 12)
	x, _, _ := e.open(t, everything(true))
	mustPut(t, x, sequence(0, 20)...)
	cancel()
	if _, _, _, err := Open(ctx, e.opt, everything(true)); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

func TestClosed(t *testing.T) {
	e := newEnv(newMem(), 50, 12)
	x, _, _ := e.open(t, everything(true))
	mustPut(t, x, sequence(0, 20)...)
	next := x.Lookup(3, 0, math.MaxInt64)
	for range 2 {
		if err := x.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := x.Put(9000, start, []int32{1}); !errors.Is(err, base.ErrClosed) {
		t.Errorf("Put: %v", err)
	}
	if _, err := x.Sync(); !errors.Is(err, base.ErrClosed) {
		t.Errorf("Sync: %v", err)
	}
	if _, err := x.DeleteBefore(100); !errors.Is(err, base.ErrClosed) {
		t.Errorf("DeleteBefore: %v", err)
	}
	if err := x.TruncateFrom(100); !errors.Is(err, base.ErrClosed) {
		t.Errorf("TruncateFrom: %v", err)
	}
	n := 0
	for _, err := range next {
		if n++; !errors.Is(err, base.ErrClosed) {
			t.Errorf("Lookup: %v", err)
		}
	}
	if n != 1 {
		t.Errorf("%d results after Close", n)
	}
}
