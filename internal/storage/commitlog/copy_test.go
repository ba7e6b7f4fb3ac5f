package commitlog

import (
	"bytes"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
)

func TestWrittenDoesNotWaitForTheSync(t *testing.T) {
	for name, c := range map[string]struct {
		set  func(*Options)
		want message.PhysicalOffset // before the flush
	}{
		"sync":       {syncMode, 400},
		"pool, sync": {func(o *Options) { o.PoolSize, o.Flush = 1, FlushSync }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, _, _ := startFlushLog(t, 8192, c.set)
				var told atomic.Int64
				go func() {
					for l.WaitWritten(t.Context(), message.PhysicalOffset(told.Load())) == nil {
						told.Store(int64(l.Written()))
					}
				}()
				synctest.Wait()
				appendSized(t, l, 200, 1)
				appendSized(t, l, 200, 2)
				synctest.Wait()
				early, err := l.ReadWritten(0, make([]byte, 1000))
				if err != nil || len(early) != int(c.want) || told.Load() != int64(c.want) {
					t.Errorf("read %d bytes, and a waiter was told of %d, want %d: %v", len(early), told.Load(), c.want, err)
				}
				if synced, err := l.ReadCopy(0, make([]byte, 1000)); err != nil || len(synced) > 0 {
					t.Errorf("before the sync, ReadCopy has %d bytes: %v", len(synced), err)
				}
				if err := l.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				synced, err := l.ReadCopy(0, make([]byte, 1000))
				if err != nil || len(synced) != 400 || !bytes.HasPrefix(synced, early) || told.Load() != 400 {
					t.Errorf("after the sync, read %d bytes, and a waiter was told of %d: %v", len(synced), told.Load(), err)
				}
			})
		})
	}
}

func TestWhatAFailedSyncMayHaveDroppedIsNotCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, fsys, _ := startFlushLog(t, 8192, syncMode)
		appendSized(t, l, 200, 1)
		if err := l.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		fsys.Inject(faultfs.Rule{Ops: opSyncs, Err: faultfs.ErrIO})
		appendSized(t, l, 200, 2)
		if l.Flush(t.Context()) == nil {
			t.Fatal("the sync has not failed")
		}
		if data, err := l.ReadWritten(0, make([]byte, 1000)); err != nil || len(data) != 200 {
			t.Errorf("read %d bytes, want the 200 that are synced: %v", len(data), err)
		}
	})
}
