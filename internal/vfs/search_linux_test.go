package vfs

import (
	"bytes"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestSearchReadsNoHoleAhead(t *testing.T) {
	tier.Full(t, "it waits for the disk")
	t.Parallel()
	page := 1 << pageShift
	for _, pages := range []int{0, 2, 15, 40} {
		f, err := OS().Create(filepath.Join(t.TempDir(), "f"))
		must(t, err)
		defer f.Close()
		content := make([]byte, 8<<chunkShift)
		_, err = f.WriteAt(content[:copy(content, bytes.Repeat([]byte{1}, pages*page))], 0)
		must(t, err)
		must(t, f.Truncate(int64(len(content))))
		must(t, f.Sync())
		fadvise(f.(*osFile), 0, 0, unix.FADV_DONTNEED)
		m, err := f.Map(false)
		must(t, err)
		defer m.Unmap()
		if cachedBytes(m.(*mapping)) > 0 {
			t.Skip("this file system keeps its pages in memory")
		}

		ExpectSearch(f)
		p := make([]byte, page)
		for off := 0; off <= pages*page; off += page {
			if _, err := f.ReadAt(p, int64(off)); err != nil || !bytes.Equal(p, content[off:off+page]) {
				t.Fatalf("wrong bytes at %d: %v", off, err)
			}
		}
		if got, most := cachedBytes(m.(*mapping)), (pages+1)*page; got > most {
			t.Errorf("%d bytes are cached after reading %d", got, most)
		}
	}
}
