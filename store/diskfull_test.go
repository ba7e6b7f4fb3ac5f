package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func TestDiskFullAtRoll(t *testing.T) {
	for i, op := range []faultfs.Op{faultfs.OpCreate, faultfs.OpTruncate, faultfs.OpAllocate} {
		for j, v := range tierVariants(t, allVariants[:3]) {
			logSize := []int64{16 << 10, 1 << 20}[(i+j)%2]
			t.Run(fmt.Sprintf("%s/%s/log=%d", op, v.name, logSize), func(t *testing.T) {
				// In a bubble, because pauses between attempts to make a
				// file are in real time otherwise.
				synctest.Test(t, func(t *testing.T) { noSpaceAtRoll(t, v, op, logSize) })
			})
		}
	}
}

func noSpaceAtRoll(t *testing.T, v variant, op faultfs.Op, logSize int64) {
	c := newSite(t, v)
	c.opts.CommitLogFileSize, c.keyStep = logSize, 20
	c.fault = faultfs.New(c.fs)
	next := fmt.Sprintf("%020d", logSize)
	rule := c.fault.Inject(faultfs.Rule{Ops: op, Name: next, Err: faultfs.ErrNoSpace})
	s := c.open()
	ctx := context.Background()
	failed := 0
	for i := 0; failed < 5; i++ {
		if i > 3000 {
			t.Fatal("never out of space")
		}
		_, before := s.Range()
		m := fiveHundred(i)
		res, err := s.Put(ctx, m)
		if err == nil {
			if failed > 0 {
				t.Fatalf("a put succeeded without space: %+v", res)
			}
			c.note(res, m)
			continue
		}
		failed++
		if !errors.Is(err, ErrDiskFull) || PutStatusOf(err) != CreateMappedFileFailed {
			t.Fatalf("put without space: %v", err)
		}
		if _, end := s.Range(); end != before {
			t.Fatalf("the failed put moved the end from %d to %d", before, end)
		}
	}
	c.verify(s) // reading continues
	last := c.acked[len(c.acked)-1]
	rule.Remove()
	var healed PutResult
	for range 100 {
		m := fiveHundred(1 << 20)
		res, err := s.Put(ctx, m)
		if err == nil {
			healed = res
			c.note(res, m)
			break
		}
		if !errors.Is(err, ErrDiskFull) {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond) // virtual time
	}
	if healed.QueueOffset != last.offset+1 || healed.PhysicalOffset != message.PhysicalOffset(logSize) {
		t.Fatalf("the first put with space again: %+v, the last before was %d at %d", healed, last.offset, last.physical)
	}
	for i := range 20 {
		c.put(s, fiveHundred(2<<20+i))
	}
	c.verify(s)
	for _, how := range allStops {
		s = c.reopen(s, how)
		c.verify(s)
	}
	mustClose(t, s)
}

// fiveHundred is a message with a body of 500 bytes.
func fiveHundred(i int) *message.Message {
	return testMessage(fmt.Sprintf("%0500d", i), "KEYS", fmt.Sprintf("full%d", i))
}

// TestDiskFullForFiveCalls: the next five calls that need space fail, on any
// goroutine.
func TestDiskFullForFiveCalls(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:3]) {
		t.Run(v.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSite(t, v)
				c.opts.CommitLogFileSize = 16 << 10
				c.fault = faultfs.New(c.fs)
				rule := c.fault.Inject(faultfs.Rule{
					Ops: faultfs.OpCreate | faultfs.OpTruncate | faultfs.OpAllocate, Name: fmt.Sprintf("%020d", 32<<10), Count: 5, Err: faultfs.ErrNoSpace,
				})
				s := c.open()
				for i, stored := 0, 0; stored < 100; i++ {
					if i > 200 {
						t.Fatal("it does not heal")
					}
					m := fiveHundred(stored)
					res, err := s.Put(context.Background(), m)
					if err != nil {
						if !errors.Is(err, ErrDiskFull) {
							t.Fatal(err)
						}
						time.Sleep(time.Second) // virtual time
						continue
					}
					if res.QueueOffset != message.QueueOffset(stored) {
						t.Fatalf("queue offset %d, want %d", res.QueueOffset, stored)
					}
					c.note(res, m)
					stored++
				}
				if rule.Hits() != 5 {
					t.Errorf("the file system failed %d times", rule.Hits())
				}
				c.verify(s)
				s = c.reopen(s, stopKill)
				c.verify(s)
				mustClose(t, s)
			})
		})
	}
}

// TestDiskFullForAllFiles fills a file system that panics where a real one would
// send SIGBUS. Queues, index and checkpoint have no space either.
func TestDiskFullForAllFiles(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:3]) {
		for seed := range tier.Pick(1, 4) {
			t.Run(fmt.Sprintf("%s/%d", v.name, seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { fileSystemFull(t, v, seed) })
			})
		}
	}
}

func fileSystemFull(t *testing.T, v variant, seed int) {
	c := newSite(t, v)
	c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize = 64<<10, 400
	c.opts.IndexSlots, c.opts.IndexEntries, c.keyStep = 50, 200, 10
	mem := c.fs.(*memfs.FS)
	mem.RequireAllocated(true)
	s := c.open()
	for i := range 10 {
		c.put(s, fiveHundred(i))
	}
	waitDispatched(t, s)
	mem.SetCapacity(mem.Used() + int64(seed)*100_000 + 4096*int64(seed))
	failed := 0
	for i := 10; failed < 5; i++ {
		if i > 5000 {
			t.Fatal("never full")
		}
		m := fiveHundred(i)
		if seed == 3 {
			m.Topic = fmt.Sprintf("Topic%d", i%50) // a new queue, a new file
		}
		res, err := s.Put(context.Background(), m)
		switch {
		case err == nil:
			c.note(res, m)
		case errors.Is(err, ErrDiskFull):
			failed++
			time.Sleep(10 * time.Second) // virtual time: dispatcher and checkpoints meet the full disk as well
		default:
			t.Fatal(err)
		}
	}
	full := c.fork() // the process ends, and comes back on a full disk
	full.fs.(*memfs.FS).SetCapacity(mem.Used())
	if fs, err := Open(context.Background(), full.dir, full.options()); err == nil {
		// Opening needed no new space.
		full.verify(fs)
		fs.abandon()
	} else if !errors.Is(err, ErrDiskFull) {
		t.Errorf("opening on the full disk: %v", err)
	}
	full.fs.(*memfs.FS).SetCapacity(0)
	fs := full.open()
	full.verify(fs)
	mustClose(t, fs)

	mem.SetCapacity(0)
	c.clock.add(2 * time.Minute) // longer than the longest pause
	time.Sleep(2 * time.Minute)  // likewise, in the bubble
	for i := range 30 {
		c.put(s, fiveHundred(1<<20+i))
	}
	c.verify(s)
	if err := s.Stats().Failure; err != nil {
		t.Errorf("the store is read-only: %v", err)
	}
	s = c.reopen(s, stopKill)
	c.verify(s)
	mustClose(t, s)
}

// TestDiskFullAtOpen: a store that cannot even be marked as open is not
// opened, and not changed.
func TestDiskFullAtOpen(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 20)
	c.stop(s, stopClean)
	mem := c.fs.(*memfs.FS)
	mem.SetCapacity(mem.Used())
	if err := c.refused(); !errors.Is(err, ErrDiskFull) {
		t.Errorf("error %v", err)
	}
	mem.SetCapacity(0)
	s = c.open()
	c.verify(s)
	mustClose(t, s)
}

// Upstream fault L18.
func TestDiskFullAtClose(t *testing.T) {
	c := newSite(t, inMemory)
	mem := c.fs.(*memfs.FS)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 10)
	waitDispatched(t, s)
	mem.SetUsage(&vfs.Usage{Total: 100, Used: 95, Free: 5})
	if _, err := s.Clean(context.Background(), CleanOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Put(context.Background(), keyed(1)); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("put on a full disk: %v", err)
	}
	c.stop(s, stopClean)
	if slices.Contains(c.names(), "abort") {
		t.Error("the abort file is left")
	}
	s = c.open()
	if !s.Recovery().CleanStop || s.Recovery().Replayed > 0 {
		t.Errorf("recovery %+v", s.Recovery())
	}
	c.verify(s)
	mustClose(t, s)
}

// TestDiskFullInOneOfTwoLogDirs: the log lies in two directories, and the
// one with the file in use has no space any more.
//
// Upstream fault C13.
func TestDiskFullInOneOfTwoLogDirs(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:2]) {
		synctest.Test(t, func(t *testing.T) {
			c := newSite(t, v)
			c.opts.CommitLogFileSize = 8192
			c.opts.CommitLogDirs = []string{"/a", "/b"}
			c.fault = faultfs.New(c.fs)
			s := c.open()
			full := func() { // of /a
				c.fault.Inject(faultfs.Rule{Ops: faultfs.OpCreate | faultfs.OpAllocate | faultfs.OpTruncate, Name: "/a/*", Err: faultfs.ErrNoSpace})
				c.fault.Inject(faultfs.Rule{Ops: faultfs.OpWrite, Name: "/a/*", Err: faultfs.ErrNoSpace, Match: func(call faultfs.Call) bool { return v.noMmap && call.Off >= 4096 }})
			}
			for i := range 400 {
				if i == 100 {
					full()
				}
				m := keyed(i)
				res, err := s.Put(context.Background(), m)
				if err != nil {
					if !errors.Is(err, ErrDiskFull) {
						t.Fatalf("put %d: %v", i, err)
					}
					time.Sleep(time.Second) // virtual time
					continue
				}
				c.note(res, m)
			}
			if len(c.acked) < 100 {
				t.Errorf("%d puts succeeded", len(c.acked))
			}
			c.verify(s)
			c.fault.Clear()
			for range 50 {
				m := keyed(1000 + len(c.acked))
				res, err := s.Put(context.Background(), m)
				if err == nil {
					c.note(res, m)
				} else {
					time.Sleep(time.Second) // virtual time
				}
			}
			s = c.reopen(s, stopKill)
			c.verify(s)
			mustClose(t, s)
		})
	}
}

// TestDiskFullAfterUnknownUsage: while disk usage is unknown the store keeps
// working and retention removes nothing. Once the disk reports that it is full,
// puts are rejected and reads continue; puts resume when there is space.
func TestDiskFullAfterUnknownUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSite(t, inMemory)
		c.opts.CommitLogFileSize, c.opts.CleanInterval = 4096, 10*time.Second
		mem := c.fs.(*memfs.FS)
		c.fault = faultfs.New(c.fs)
		rule := c.fault.Inject(faultfs.Rule{Ops: faultfs.OpDiskUsage, Err: faultfs.ErrIO})
		s := c.open()
		c.putMany(s, "TopicTest", 0, 100)
		c.clock.add(1000 * time.Hour)
		time.Sleep(time.Minute) // virtual time
		c.putMany(s, "TopicTest", 0, 10)
		if len(c.notes.failedWrites()) == 0 || rule.Hits() == 0 {
			t.Error("nobody was told")
		}
		c.verify(s)
		rule.Remove()
		c.clock.set(testStart) // nothing is old
		mem.SetUsage(&vfs.Usage{Total: 100, Used: 84, Free: 16})
		full := &vfs.Usage{Total: 100, Used: 95, Free: 5}
		c.opts.KeepUnexpired = true
		s = c.reopen(s, stopClean)
		mem.SetUsage(full)
		time.Sleep(20 * time.Second) // virtual time
		_, end := s.Range()
		if _, err := s.Put(context.Background(), keyed(1)); !errors.Is(err, ErrDiskFull) {
			t.Errorf("put on a full disk: %v", err)
		}
		if err := s.Writable(); !errors.Is(err, ErrDiskFull) || !s.Stats().DiskFull {
			t.Errorf("health: %v, statistics %+v", err, s.Stats())
		}
		if _, now := s.Range(); now != end {
			t.Errorf("the log moved from %d to %d", end, now)
		}
		c.verify(s)
		// A store that is opened on the full disk knows at once.
		s = c.reopen(s, stopClean)
		synctest.Wait()
		if _, err := s.Put(context.Background(), keyed(1)); !errors.Is(err, ErrDiskFull) {
			t.Errorf("put after opening on a full disk: %v", err)
		}
		mem.SetUsage(nil)
		time.Sleep(20 * time.Second) // virtual time
		c.putMany(s, "TopicTest", 0, 10)
		c.verify(s)
		mustClose(t, s)
	})
}

// TestConcurrentDiskFullAndFailure: setting and clearing "disk full" must not lose an
// error that comes at the same time. Run it with -race.
//
// Upstream fault L21.
func TestConcurrentDiskFullAndFailure(t *testing.T) {
	c := newSite(t, inMemory)
	mem := c.fs.(*memfs.FS)
	c.fault = faultfs.New(c.fs)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 1)
	full, free := &vfs.Usage{Total: 100, Used: 95, Free: 5}, &vfs.Usage{Total: 100, Used: 5, Free: 95}
	var toggling sync.WaitGroup
	done := make(chan struct{})
	for range 2 {
		toggling.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-done:
					return
				default:
				}
				mem.SetUsage([]*vfs.Usage{full, free}[i%2])
				_, _ = s.Clean(context.Background(), CleanOptions{})
			}
		})
	}
	c.fault.Fail(faultfs.OpSync|faultfs.OpMapFlush, "", faultfs.ErrIO)
	for err := error(nil); !errors.Is(err, faultfs.ErrIO); {
		_, err = s.Put(context.Background(), keyed(2))
	}
	for range 100 {
		if _, err := s.Put(context.Background(), keyed(3)); err == nil {
			t.Fatal("a put succeeded after a failed sync")
		}
	}
	close(done)
	toggling.Wait()
	mem.SetUsage(free)
	_, _ = s.Clean(context.Background(), CleanOptions{})
	if s.Stats().Failure == nil {
		t.Error("the failure was forgotten")
	}
	if _, err := s.Put(context.Background(), keyed(4)); !errors.Is(err, ErrReadOnly) {
		t.Errorf("put: %v", err)
	}
	if err := s.Close(); err == nil {
		t.Error("closing says nothing of the failure")
	}
}
