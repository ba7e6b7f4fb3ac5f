package mappedfile

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

// fullFiles returns a queue of n full and flushed files, and a count of its mappings and descriptors.
func fullFiles(t *testing.T, n int, mapped bool) (q *Queue, fsys *faultfs.FS, held func() int64) {
	fsys = faultfs.New(newMem())
	q = open(t, fsys, PageSize, func(o *Options) { o.Mapped = mapped })
	for i := range n {
		must(t, errOf(put(q, record(i, PageSize))))
	}
	must(t, errOf(q.Flush(0)))
	return q, fsys, func() int64 {
		taken := fsys.Count(faultfs.OpCreate|faultfs.OpOpen|faultfs.OpMap, "")
		return taken.Calls - taken.Errors - fsys.Count(faultfs.OpRelease, "").Calls
	}
}

func TestIdleFilesAreClosed(t *testing.T) {
	for _, mapped := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			q, fsys, held := fullFiles(t, 3*MaxReadFiles, mapped)
			for i := range 3 * MaxReadFiles {
				wantBytes(t, q, 0, record(0, PageSize))
				wantBytes(t, q, int64(i)*PageSize, record(i, PageSize))
				if n := held(); n > MaxReadFiles {
					t.Fatalf("mapped %v: %d files are open after reading %d", mapped, n, i+1)
				}
			}
			opened := fsys.Count(faultfs.OpOpen, FileName(0)).Calls
			for range 3 * IdleTime / time.Second {
				wantBytes(t, q, 0, record(0, PageSize))
				time.Sleep(time.Second)
			}
			if n, again := held(), fsys.Count(faultfs.OpOpen, FileName(0)).Calls-opened; n != 1 || again != 0 || opened > 2 {
				t.Errorf("mapped %v: %d files are open, want the busy one; that was opened %d and %d times", mapped, n, opened, again)
			}
			time.Sleep(3 * IdleTime)
			if n := held(); n != 0 {
				t.Errorf("mapped %v: %d idle files are open", mapped, n)
			}
			wantBytes(t, q, 0, record(0, PageSize))
		})
	}
}

func TestIdleFileStaysWhilePinned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, _, held := fullFiles(t, 2, true)
		v, err := q.First().acquire()
		must(t, err)
		time.Sleep(3 * IdleTime)
		must(t, v.readAt(make([]byte, PageSize), 0))
		pinned := held()
		v.unpin()
		if pinned != 1 || held() != 0 {
			t.Errorf("%d mappings while pinned and %d afterwards, want 1 and 0", pinned, held())
		}
	})
}
