package replica

import (
	"syscall"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

func TestRepeatedPromotionChangesNothingUntilItIsSaved(t *testing.T) {
	disk := faultfs.New(memfs.New())
	f := versionFile{file: statefile.TablesVersion.In(disk, "/store"), now: versionContent{Version: 7}, shared: true}
	full := disk.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Err: syscall.ENOSPC})
	if _, err := f.repeatPromotion(1); err == nil || f.current().Version != 7 || f.isOwn() {
		t.Fatalf("with a full disk: %+v, %v", f.current(), err)
	}
	full.Remove()
	if version, err := f.repeatPromotion(1); err != nil || version <= 7 || len(f.current().Lineage) != 1 {
		t.Fatalf("with room: %+v, %v", f.current(), err)
	}
}
