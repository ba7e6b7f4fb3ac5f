package logwalk

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
)

var errDisk = errors.New("bad sector")

// badPage is a file of ones whose second page cannot be read.
type badPage struct{}

func (badPage) ReadAt(p []byte, off int64) (int, error) {
	if off < 2*pageSize && off+int64(len(p)) > pageSize {
		return 0, errDisk
	}
	return copy(p, bytes.Repeat([]byte{1}, len(p))), nil
}

func TestUnreadablePage(t *testing.T) {
	var bad []base.Range[int64]
	f := &File{Src: badPage{}, Size: 3 * pageSize, Bad: func(off, n int64, _ error) { bad = append(bad, base.Range[int64]{From: off, To: off + n}) }}
	ones, none := bytes.Repeat([]byte{1}, pageSize), make([]byte, pageSize)
	for range 2 {
		got := bytes.Repeat([]byte{9}, 4*pageSize)
		f.Read(got, 0)
		if !bytes.Equal(got, slices.Concat(ones, none, ones, none)) || !slices.Equal(bad, []base.Range[int64]{{From: pageSize, To: 2 * pageSize}}) {
			t.Fatalf("wrong bytes, or wrong reports %v", bad)
		}
	}
	f.Bad = nil
	var w Walker
	w.Reset(f, 0, f.Size)
	if it := w.Next(t.Context()); it.Kind != Failed || it.Reason != errDisk {
		t.Errorf("without Bad: %+v", it)
	}
}
