package store

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// The disk serves one sync at a time. A sync takes 1 ms, and the slots of the index 8 ms more for each MB.
func TestCheckpointMakesNoPutWait(t *testing.T) {
	if !vfs.FlushesRanges {
		t.Skip("this system syncs only whole files")
	}
	synctest.Test(t, func(t *testing.T) {
		const slotBytes = 4 << 20
		fs, disk, checkpoints := faultfs.New(memfs.New()), make(chan struct{}, 1), make(chan struct{}, 100)
		s := mustOpen(t, &Options{
			FS: fs, Flush: FlushSync, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 200_000,
			IndexSlots: slotBytes / 4, IndexEntries: 20_000, CheckpointInterval: time.Second,
			Events: Events{Checkpointed: func(message.PhysicalOffset) { checkpoints <- struct{}{} }},
		})
		defer mustClose(t, s)
		fs.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Hook: func(c faultfs.Call) {
			takes := time.Millisecond
			if strings.Contains(c.Name, "/index/") {
				if c.Op == faultfs.OpSync {
					c.N = slotBytes
				}
				takes += time.Duration(min(c.N, slotBytes)) * 8 * time.Nanosecond
			}
			disk <- struct{}{}
			time.Sleep(takes)
			<-disk
		}})
		var longest time.Duration
		for i, until := 0, len(checkpoints)+2; len(checkpoints) < until; i++ {
			m := &message.Message{Topic: "T", Body: []byte("x"), Properties: message.NewProperties(message.PropKeys, fmt.Sprint("a", i, " b", i))}
			began := time.Now()
			_, err := s.Put(t.Context(), m)
			must(t, err)
			if i > 0 { // the first makes files
				longest = max(longest, time.Since(began))
			}
		}
		if longest > 8*time.Millisecond {
			t.Errorf("a put has waited %v; all slots take 34 ms", longest)
		}
	})
}

func TestPutAsideStartsNoSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, smallOptions(memfs.New(), newClock()))
		defer mustClose(t, s)
		isFlushed := func() bool {
			synctest.Wait()
			return s.log.Flushed() == s.log.End()
		}
		for what, flush := range map[string]func() error{
			"the next put":   func() error { _, err := s.Put(t.Context(), testMessage("x")); return err },
			"half a second":  func() error { time.Sleep(500 * time.Millisecond); return nil },
			"WaitDispatched": func() error { return s.WaitDispatched(t.Context()) },
		} {
			_, err := s.PutAside(testMessage("aside"))
			if must(t, err); isFlushed() {
				t.Errorf("the record was flushed before %s", what)
			}
			if must(t, flush()); !isFlushed() {
				t.Errorf("the record is not flushed after %s", what)
			}
		}
	})
}

func TestRecordThatASlaveWaitsForIsFlushedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, smallOptions(memfs.New(), newClock()))
		defer mustClose(t, s)
		putAside := func() {
			if _, err := s.PutAside(testMessage("aside")); err != nil {
				t.Error(err)
			}
		}
		began := time.Now()
		putAside()
		must(t, s.Replication().Wait(t.Context(), 0))
		end := s.log.End()
		time.AfterFunc(time.Millisecond, putAside)
		must(t, s.Replication().Wait(t.Context(), end))
		if took := time.Since(began); took > time.Millisecond {
			t.Errorf("the slave has waited %v", took)
		}
	})
}
