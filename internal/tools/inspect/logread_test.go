package inspect

import (
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

func TestUnreadableFileIsPassedOver(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.OpOpen, faultfs.OpRead} {
		b := newBuilder(t, 4096)
		for range 3 {
			b.put("T", "", "", strings.Repeat("x", 3000))
		}
		s, failing := b.open(), faultfs.New(b.fs)
		failing.Fail(op, "*4096", faultfs.ErrIO)
		s.fs = failing
		got := scanAll(t, s, ScanOptions{})
		if !slices.Equal(got.phys, []int64{0, 8192}) || got.Damaged != 1 || !strings.Contains(got.damage[0].Reason, faultfs.ErrIO.Error()) {
			t.Errorf("%v fails: found %v, damage %v", op, got.phys, got.damage)
		}
	}
}
