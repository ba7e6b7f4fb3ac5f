package commitlog

import (
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

// A file that cannot be opened for now is no corruption, so its records must not be skipped.
func TestSearchSkipsNoFileForLackOfDescriptors(t *testing.T) {
	mem, at := makeLog(t, 4096, repeat(12, 1000)...)
	fsys := faultfs.New(mem)
	l, _ := openLog(t, testOptions(fsys, 4096))
	rule := fsys.Fail(faultfs.OpOpen, "", faultfs.ErrNoDescriptor)
	if next, err := l.NextRecord(at[0]+1, l.End()); !base.IsShortage(err) {
		t.Errorf("NextRecord returns %d, %v", next, err)
	}
	if next, err := l.FirstRecordFrom(at[1]); !base.IsShortage(err) {
		t.Errorf("FirstRecordFrom returns %d, %v", next, err)
	}
	rule.Remove()
	if next, err := l.FirstRecordFrom(at[0] + 1); next != at[1] || err != nil {
		t.Errorf("afterwards FirstRecordFrom returns %d, %v, want %d", next, err, at[1])
	}
}
