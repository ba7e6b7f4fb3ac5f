package indexfile

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

func TestIdleFilesAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := faultfs.New(newMem())
		x, _, _ := newEnv(fsys, 8, 16).open(t, everything(true))
		puts := sequence(0, 40)
		mustPut(t, x, puts...)
		mustSync(t, x)
		synctest.Wait()
		fsys.ResetCounts()
		held := func() int64 {
			return fsys.Count(faultfs.OpOpen|faultfs.OpMap, "").Calls - fsys.Count(faultfs.OpRelease, "").Calls
		}
		for range mapAfter + 1 {
			lookupAll(t, x, puts[0].hashes[0])
			time.Sleep(mappedfile.IdleTime / 100)
		}
		if closed := fsys.Count(faultfs.OpRelease, "").Calls; held() == 0 || closed != 0 {
			t.Errorf("in use: %d descriptors and mappings are held, and %d were closed", held(), closed)
		}
		time.Sleep(3 * mappedfile.IdleTime)
		if n := held(); n != 0 {
			t.Errorf("idle: %d descriptors and mappings are held", n)
		}
		verify(t, x, puts)
	})
}
