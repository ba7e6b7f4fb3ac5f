package store

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestStoreDeletesNothingUnlessARetentionIsSet(t *testing.T) {
	for reserved, keepsAll := range map[time.Duration]bool{0: true, 72 * time.Hour: false} {
		clock := newClock()
		s := mustOpen(t, &Options{FS: memfs.New(), Now: clock.now, CommitLogFileSize: 4096, IndexSlots: 10, IndexEntries: 100, Reserved: reserved})
		for range 30 {
			mustPut(t, s, sized(500))
		}
		waitDispatched(t, s)
		for range 5 * 24 {
			clock.add(time.Hour)
			_, err := s.Clean(t.Context(), CleanOptions{})
			must(t, err)
		}
		if first, _ := s.Range(); (first == 0) != keepsAll {
			t.Errorf("with Reserved %v, the log begins at %d after five days", reserved, first)
		}
		mustClose(t, s)
	}
}
