package store

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// TestFlushCoversSlowQueue: a queue with few messages beside one that fills
// several files.
//
// Upstream faults F4, L10.
func TestFlushCoversSlowQueue(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:3]) {
		for _, policy := range []memfs.Policy{memfs.LoseUnsynced, memfs.NewestFirst, memfs.LoseRandomPages | memfs.Torn} {
			t.Run(fmt.Sprintf("%s/%v", v.name, policy), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newSite(t, v)
					c.opts.CommitLogFileSize, c.keyStep = 16<<10, 20
					s := c.open()
					for range 20 {
						c.putMany(s, "Slow", 0, 1)
						c.putMany(s, "Fast", 0, 40)
						c.clock.add(time.Second)
						time.Sleep(time.Second) // virtual time: flushes and checkpoints happen
					}
					waitDispatched(t, s)
					if v.async {
						must(t, s.log.Flush(context.Background())) // of the log only
					}
					c.powerCut(s, policy)
					s = c.open()
					if n := len(c.names("commitlog")); n < 5 {
						t.Fatalf("%d log files", n)
					}
					c.queueRange(s, "Slow", 0, 0, 20)
					c.verify(s)
					mustClose(t, s)
				})
			})
		}
	}
}

// TestDispatchPositionComesFirst: what is dispatched while a checkpoint syncs
// the queues is not covered by it, whatever a crash leaves of its units later.
func TestDispatchPositionComesFirst(t *testing.T) {
	clock := newClock()
	mem := memfs.NewCrashable(1)
	fault := faultfs.New(mem)
	opts := smallOptions(fault, clock).with(func(o *Options) {
		o.ConsumeQueueFileSize, o.CheckpointInterval = 10*20, time.Hour
	})
	s := mustOpen(t, opts)
	const before, during = 3, 30 // three files more
	put := func(n int) {
		for range n {
			mustPut(t, s, testMessage("x"))
		}
		waitDispatched(t, s)
	}
	put(before)
	rule := fault.Inject(faultfs.Rule{Ops: faultfs.OpSync, Name: testDir + "/consumequeue/*/*/*", Count: 1, Hook: func(faultfs.Call) { put(during) }})
	must(t, s.Sync(context.Background()))
	if rule.Hits() != 1 {
		t.Fatal("no queue was synced")
	}
	var left []*memfs.FS // when the next checkpoint has written the units and not synced them
	fault.Inject(faultfs.Rule{Ops: faultfs.OpSync, Name: testDir + "/consumequeue/*/*/*", Hook: func(faultfs.Call) {
		for seed := range int64(10) {
			for _, policy := range memfs.Policies() {
				left = append(left, mem.CrashClone(policy, int64(len(left))+seed))
			}
		}
	}})
	must(t, s.Sync(t.Context()))
	if len(left) == 0 {
		t.Fatal("no queue was synced again")
	}
	s.abandon()
	for _, fs := range left {
		s := mustOpen(t, opts.with(func(o *Options) { o.FS = fs }))
		if got := bodies(t, s, "TopicTest", 0, 0); len(got) != before+during {
			t.Fatalf("%d messages of %d are there", len(got), before+during)
		}
		mustClose(t, s)
	}
}

// Upstream fault F6.
func TestFlushOfLogIgnoresSlowQueueSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSite(t, inMemory)
		c.fault = faultfs.New(c.fs)
		s := c.open()
		c.putMany(s, "Blocked", 0, 3)
		c.putMany(s, "TopicTest", 0, 3)
		waitDispatched(t, s)
		must(t, s.Sync(context.Background()))
		before := c.bytes("checkpoint")
		release := make(chan struct{})
		rule := c.fault.Inject(faultfs.Rule{Ops: anySync, Name: c.path("consumequeue/Blocked/0/*"), Count: 1, Hook: func(faultfs.Call) { <-release }})
		c.putMany(s, "Blocked", 0, 1)
		time.Sleep(30 * time.Second) // virtual time: a checkpoint hangs in the sync
		synctest.Wait()
		if rule.Hits() == 0 {
			t.Fatal("nothing was blocked")
		}
		start := time.Now()
		c.putMany(s, "TopicTest", 0, 100)
		c.putMany(s, "Blocked", 0, 100)
		if d := time.Since(start); d > time.Second { // virtual time
			t.Errorf("puts beside the blocked sync took %v", d)
		}
		c.verify(s)
		close(release)
		time.Sleep(time.Minute) // virtual time
		synctest.Wait()
		if now := c.bytes("checkpoint"); slices.Equal(now, before) {
			t.Error("no checkpoint was written")
		}
		c.powerCut(s, memfs.LoseUnsynced)
		s = c.open()
		c.verify(s)
		mustClose(t, s)
	})
}

// Upstream fault F7.
func TestFlushMakesNamesDurable(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:2]) {
		c := newSite(t, v)
		c.opts.CommitLogFileSize, c.keyStep = 4096, 5
		s := c.open()
		for range 4 {
			c.putMany(s, "TopicTest", 0, 60) // several files
			c.powerCut(s, memfs.LoseUnsynced)
			s = c.open()
			c.verify(s)
		}
		mustClose(t, s)
		// After an orderly end nothing at all is lost.
		c.fs = c.fs.(*memfs.FS).CrashClone(memfs.LoseUnsynced)
		s = c.open()
		if !s.Recovery().CleanStop || s.Recovery().Replayed > 0 {
			t.Errorf("recovery %+v", s.Recovery())
		}
		c.verify(s)
		mustClose(t, s)
	}
}

// TestKilledWhileAFileIsMade: a process is killed between making a log file and
// making its name durable. The next one uses the file, and must sync its name
// before it acknowledges a message in it.
func TestKilledWhileAFileIsMade(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:3]) {
		for nth := 1; nth <= 2; nth++ { // of the first and of the second file
			t.Run(fmt.Sprintf("%s/%d", v.name, nth), func(t *testing.T) {
				c := newSite(t, v)
				c.opts.CommitLogFileSize, c.keyStep = 4096, 5
				c.fault = faultfs.New(c.fs)
				c.fault.Inject(faultfs.Rule{Ops: faultfs.OpSyncDir, Name: c.path("commitlog"), Nth: nth, Count: 1, Hook: func(faultfs.Call) { c.fault.Crash() }})
				s := c.open()
				var failed []*message.Message
				for i := 0; !c.fault.Crashed() && i < 100; i++ {
					m := keyed(1000 + i)
					if res, err := s.Put(context.Background(), m); err == nil {
						c.note(res, m)
					} else {
						failed = append(failed, m)
					}
				}
				s.abandon()
				c.fault = faultfs.New(c.fs)
				s = c.open()
				// Keep the next preallocated file from syncing the directory as a side
				// effect.
				release := make(chan struct{})
				c.fault.Inject(faultfs.Rule{Ops: faultfs.OpSyncDir, Name: c.path("commitlog"), Hook: func(faultfs.Call) { <-release }})
				inFile := message.PhysicalOffset((nth - 1) * 4096)
				for i := 0; len(c.acked) == 0 || c.acked[len(c.acked)-1].physical < inFile; i++ {
					c.put(s, keyed(2000+i))
				}
				must(t, s.log.Flush(context.Background()))
				left := c.fs.(*memfs.FS).CrashClone(memfs.LoseUnsynced)
				close(release)
				s.abandon()
				c.fs, c.fault = left, nil
				s = c.open()
				for _, m := range failed {
					c.noteIfStored(s, m)
				}
				c.verify(s)
				mustClose(t, s)
			})
		}
	}
}

// Upstream fault F8.
func TestCloseFlushesAllFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, noMmap := range []bool{false, true} {
			c := newSite(t, variant{async: true, noMmap: noMmap})
			c.opts.CommitLogFileSize, c.keyStep = 4096, 20
			c.opts.FlushInterval, c.opts.FlushThoroughInterval, c.opts.FlushLeastPages = time.Hour, time.Hour, 1<<20
			c.opts.CheckpointInterval = time.Hour
			s := c.open()
			c.putMany(s, "TopicTest", 0, 480) // some 15 files
			mustClose(t, s)
			if st := s.Stats(); st.FlushedOffset != st.EndOffset || st.EndOffset < 14*4096 {
				t.Errorf("flushed to %d of %d", st.FlushedOffset, st.EndOffset)
			}
			c.fs = c.fs.(*memfs.FS).CrashClone(memfs.LoseUnsynced)
			s = c.open()
			if !s.Recovery().CleanStop {
				t.Error("the stop was not clean")
			}
			c.verify(s)
			mustClose(t, s)
		}
	})
}

// TestConcurrentPutsAndReads: group commit and readers of all kinds, for the race
// detector, with the offsets that they see checked.
//
// Upstream fault F9.
func TestConcurrentPutsAndReads(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:3]) {
		c := newSite(t, v)
		c.opts.CommitLogFileSize = 16 << 10
		s := c.open()
		ctx, cancel := context.WithCancel(context.Background())
		var readers, writers sync.WaitGroup
		readers.Go(func() {
			last := message.PhysicalOffset(0)
			for ctx.Err() == nil {
				st := s.Stats()
				if st.FlushedOffset < last || st.FlushedOffset > s.log.End() {
					t.Errorf("flushed to %d after %d", st.FlushedOffset, last)
				}
				last = st.FlushedOffset
			}
		})
		readers.Go(func() {
			for ctx.Err() == nil {
				for _, q := range s.Queues() {
					res, err := s.Get(q.Topic, q.QueueID, max(q.MaxOffset-3, 0), GetOptions{})
					if err != nil || len(res.Damaged) > 0 {
						t.Errorf("get: %v, %v", err, res.Damaged)
					}
					if _, err := s.Query(ctx, q.Topic, "k", QueryOptions{Max: 3}); err != nil && ctx.Err() == nil {
						t.Errorf("query: %v", err)
					}
					if _, _, err := s.OffsetByTime(q.Topic, q.QueueID, testStart, Upper); err != nil {
						t.Errorf("time: %v", err)
					}
				}
			}
		})
		readers.Go(func() {
			for ctx.Err() == nil {
				if err := s.Sync(ctx); err != nil && ctx.Err() == nil {
					t.Errorf("sync: %v", err)
				}
				if _, err := s.Clean(ctx, CleanOptions{}); err != nil && ctx.Err() == nil {
					t.Errorf("clean: %v", err)
				}
			}
		})
		var mu sync.Mutex
		for w := range 4 {
			writers.Go(func() {
				for i := range 50 {
					m := toTopic("T", fmt.Sprintf("%d-%d", w, i), "KEYS", "k")
					m.QueueID = int32(w % 2)
					res, err := s.Put(ctx, m)
					if err != nil {
						t.Errorf("put: %v", err)
						return
					}
					mu.Lock()
					c.note(res, m)
					mu.Unlock()
				}
			})
		}
		writers.Wait()
		cancel()
		readers.Wait()
		slices.SortFunc(c.acked, func(a, b entry) int { return int(a.physical - b.physical) })
		c.verify(s)
		s = c.reopen(s, stopKill)
		c.verify(s)
		mustClose(t, s)
	}
}

// The archive copies only flushed records, and would wait for the flusher's next round.
func TestLogIsFlushedAfterACrashThatLeavesNothingToReplay(t *testing.T) {
	mem := memfs.NewCrashable(1)
	opts := smallOptions(mem, newClock()).with(func(o *Options) { o.FlushInterval, o.FlushThoroughInterval = time.Hour, time.Hour })
	s := mustOpen(t, opts)
	mustPut(t, s, testMessage("x"))
	waitDispatched(t, s)
	must(t, s.Sync(t.Context()))
	opts.FS = kill(s, mem)
	s = mustOpen(t, opts)
	if _, end := s.Range(); s.Replication().Flushed() != end {
		t.Errorf("the log is flushed up to %d of %d", s.Replication().Flushed(), end)
	}
	mustClose(t, s)
}
