package store

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// timedFS gives the cache of the queues a later change time than all other files.
type timedFS struct{ vfs.FS }

func (f timedFS) Stat(name string) (vfs.Entry, error) {
	e, err := f.FS.Stat(name)
	if e.Changed = 1; e.Name == consumequeue.CacheFile {
		e.Changed++
	}
	return e, err
}

func TestQueueCache(t *testing.T) {
	fsys := faultfs.New(timedFS{memfs.New()})
	// putToAll returns how many files of queues the opening has opened.
	putToAll := func(want message.QueueOffset) int64 {
		fsys.ResetCounts()
		s, err := Open(t.Context(), "/s", &Options{FS: fsys, CommitLogFileSize: 1 << 20, NoIndex: true})
		must(t, err)
		opened := fsys.Count(faultfs.OpOpen, filepath.FromSlash("/s/consumequeue/*/*/*")).Calls
		for i := range cacheQueuesFrom {
			if got := mustPut(t, s, &message.Message{Topic: fmt.Sprint("T", i), Body: []byte("x")}).QueueOffset; got != want {
				t.Fatalf("topic %d goes on at %d, want %d", i, got, want)
			}
		}
		_ = fsys.Remove(filepath.Join("/s", consumequeue.CacheFile)) // timedFS does not show the writes
		must(t, s.Close())
		return opened
	}
	putToAll(0)
	if n := putToAll(1); n != 0 {
		t.Errorf("%d files opened after a clean stop", n)
	}
	must(t, fsys.Remove("/s/consumequeue/T7/0/00000000000000000000"))
	putToAll(2)
	must(t, checkpoint.CreateAbort(fsys, "/s", 1))
	if putToAll(3); fsys.Count(faultfs.OpOpen, consumequeue.CacheFile).Calls != 0 {
		t.Error("the cache was read after a crash")
	}
}
