package consumequeue

import (
	"cmp"
	"errors"
	"testing"

	"github.com/gantrymq/gantry/internal/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// TestRawReader reads a queue that begins with fill units, lacks a file in the
// middle, and whose last file ends within a unit.
func TestRawReader(t *testing.T) {
	const perFile = rawBlock + 100
	unitOf := func(slot int64) Unit {
		switch {
		case slot < 0 || slot/perFile == 2 || slot >= 4*perFile-1:
			return Unit{}
		case slot < 5:
			return FillUnit
		}
		return Unit{Physical: message.PhysicalOffset(100 * slot), Size: 100}
	}
	fsys := memfs.New()
	err := errors.Join(fsys.MkdirAll("/q/T/7"), fsys.MkdirAll("/q/T/007"))
	for first, length := range map[int64]int{0: perFile * UnitSize, perFile: perFile * UnitSize, 3 * perFile: perFile*UnitSize - 3} {
		var b []byte
		for slot := first; slot < first+perFile; slot++ {
			b = AppendUnit(b, cmp.Or(unitOf(slot), Unit{Size: 1}))
		}
		err = errors.Join(err, vfs.WriteFileAtomic(fsys, "/q/T/7/"+fileName(first*UnitSize), b[:length]))
	}
	queues := ListRaw("/q", Simple, func(dir string) []vfs.Entry {
		entries, _ := fsys.List(dir)
		return entries
	})
	if err != nil || len(queues) != 1 || queues[0].ID != 7 || len(queues[0].Files) != 3 {
		t.Fatalf("queues %+v, %v", queues, err)
	}
	r := RawReader{Open: func(path string) *logwalk.File {
		f, _ := logwalk.Open(fsys, path, nil)
		return f
	}}
	defer r.Close()
	for slot := int64(4 * perFile); slot >= -1; slot-- {
		got, want := r.At(queues[0], slot), unitOf(slot)
		if got.Simple() != want || got.Valid() != want.Valid() || got.Valid() && int64(got.Next()) != slot+1 {
			t.Fatalf("slot %d holds %+v, want %+v", slot, got, want)
		}
	}
	if got := r.At(queues[0], 1<<62+10); got.Valid() {
		t.Errorf("a slot whose position overflows holds %+v", got)
	}
	for phy, want := range map[message.PhysicalOffset]int64{0: 5, 70_000: 700, 70_001: 701} {
		if got := r.Search(queues[0], func(u BatchUnit) bool { return u.Physical < phy }); got != want {
			t.Errorf("position %d: slot %d, want %d", phy, got, want)
		}
	}
}
