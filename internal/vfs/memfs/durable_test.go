package memfs_test

import (
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestIsDurable(t *testing.T) {
	fsys := memfs.NewCrashable(1)
	check := func(what string, off, n int64, want bool) {
		t.Helper()
		if got := fsys.IsDurable("/log", off, n); got != want {
			t.Errorf("%s: IsDurable(%d, %d) = %v, want %v", what, off, n, got, want)
		}
	}
	check("no file", 0, 5, false)
	f := create(t, fsys, "/log", "first")
	must(t, f.Truncate(2*page))
	must(t, f.Sync())
	check("a name that is not synced", 0, 5, false)
	must(t, fsys.SyncDir("/"))
	check("all is synced", 0, 5, true)
	check("beyond the end", 2*page-1, 2, false)

	put(t, f, "second", page-3)
	check("before a later write in its page", 0, 5, true)
	check("that write", page-3, 6, false)
	check("its part in the next page", page, 3, false)
	must(t, f.Sync())
	check("that write after a sync", page-3, 6, true)

	must(t, f.Truncate(3*page))
	check("a length that is not synced", 2*page, 1, false)
	check("within the synced length", 0, 2*page, true)
}
