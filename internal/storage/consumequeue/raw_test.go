package consumequeue

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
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
		err = errors.Join(err, vfs.WriteFileAtomic(fsys, "/q/T/7/"+mappedfile.FileName(first*UnitSize), b[:length]))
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

// rawOf cuts data into files of four slots.
func rawOf(kind Kind, data []byte) (*RawReader, *RawQueue) {
	q := &RawQueue{Kind: kind}
	for at, size := 0, 4*kind.UnitSize(); at < len(data); at += size {
		q.Files = append(q.Files, logwalk.Segment{Start: int64(at), Size: int64(min(size, len(data)-at))})
	}
	return &RawReader{Open: func(path string) *logwalk.File {
		start, _ := logwalk.ParseName(path)
		return &logwalk.File{Src: bytes.NewReader(data[start:]), Size: int64(len(data)) - start}
	}}, q
}

func TestRawReaderFindsTheEnd(t *testing.T) {
	data := AppendUnit(nil, FillUnit)
	for i := range message.PhysicalOffset(9) {
		data = AppendUnit(data, Unit{Physical: 100 * i, Size: 100})
	}
	r, q := rawOf(Simple, append(AppendUnit(data, Unit{Size: -1}), make([]byte, 5*UnitSize)...))
	if file, n := r.Tail(q); file != 2 || n != 2 {
		t.Errorf("the tail is file %d with %d units", file, n)
	}
	want := func(units int) {
		t.Helper()
		defer r.Close()
		if got := slices.Collect(r.Units(t.Context(), q, 0, len(q.Files))); len(got) != units {
			t.Errorf("%d units, want %d", len(got), units)
		}
	}
	want(10)
	q.Files = slices.Delete(q.Files, 1, 2)
	want(4)
	r.Open = func(string) *logwalk.File { return nil }
	want(0)
}

// Units yields a prefix of the files, byte for byte.
func FuzzRawReader(f *testing.F) {
	f.Add(bytes.Repeat([]byte{1}, 333))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, kind := range Kinds {
			r, q := rawOf(kind, data)
			var again []byte
			for s := range r.Units(t.Context(), q, 0, len(q.Files)) {
				again = append(again, AppendBatchUnit(nil, s.BatchUnit)[:kind.UnitSize()]...)
			}
			if !bytes.HasPrefix(data, again) {
				t.Errorf("%v: read %x", kind, again)
			}
			if file, n := r.Tail(q); n > 0 && !r.In(q, file, n-1).Written() {
				t.Errorf("%v: slot %d of file %d is no unit", kind, n-1, file)
			}
		}
	})
}
