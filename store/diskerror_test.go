package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

const (
	anySync = faultfs.OpSync | faultfs.OpMapFlush
	// firstLogFile is the one that is written to; a failing sync of the next,
	// which is made ahead, is only a file that could not be made.
	firstLogFile = "commitlog/00000000000000000000"
)

// Upstream fault F1.
func TestFlushFailureIsFinal(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:2]) {
		for _, where := range []string{firstLogFile, "consumequeue/*/0/*", "index/*", "checkpoint"} {
			t.Run(v.name+"/"+where, func(t *testing.T) {
				c := newSite(t, v)
				c.fault = faultfs.New(c.fs)
				s := c.open()
				c.putMany(s, "TopicTest", 0, 5)
				waitDispatched(t, s)
				rule := c.fault.Inject(faultfs.Rule{Ops: anySync, Name: c.path(where), Count: 1, Err: faultfs.ErrIO})
				m := keyed(100)
				res, err := s.Put(context.Background(), m)
				if where == firstLogFile {
					if err == nil {
						t.Fatal("a put was confirmed although its sync failed")
					}
				} else {
					must(t, err)
					c.note(res, m)
					waitDispatched(t, s)
					if err := s.Sync(context.Background()); !errors.Is(err, faultfs.ErrIO) {
						t.Fatalf("sync: %v", err)
					}
				}
				if rule.Hits() != 1 {
					t.Fatalf("%d syncs failed", rule.Hits())
				}
				// From now on syncs would succeed.
				for range 3 {
					if err := s.Sync(context.Background()); !errors.Is(err, ErrReadOnly) || !errors.Is(err, faultfs.ErrIO) {
						t.Errorf("sync after a failed sync: %v", err)
					}
					if _, err := s.Put(context.Background(), keyed(101)); !errors.Is(err, ErrReadOnly) || PutStatusOf(err) != ServiceNotAvailable {
						t.Errorf("put after a failed sync: %v", err)
					}
				}
				if s.Stats().Failure == nil {
					t.Error("the statistics do not show it")
				}
				if got := bodies(t, s, "TopicTest", 0, 0); len(got) < 5 {
					t.Errorf("%d messages can be read", len(got))
				}
				c.powerCut(s, memfs.LoseUnsynced)
				if where == firstLogFile { // the last put was not confirmed and may be there or not
					s = c.open()
					if got := bodies(t, s, "TopicTest", 0, 0); len(got) != 5 && len(got) != 6 {
						t.Errorf("%d messages after the crash", len(got))
					}
				} else {
					s = c.open()
					c.verify(s)
				}
				mustClose(t, s)
			})
		}
	}
}

// Upstream fault F2.
func TestFlushFailureKeepsCheckpointTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, v := range tierVariants(t, allVariants[:3]) {
			c := newSite(t, v)
			c.opts.CheckpointInterval = 2 * time.Second
			c.fault = faultfs.New(c.fs)
			s := c.open()
			c.putMany(s, "TopicTest", 0, 3)
			waitDispatched(t, s)
			must(t, s.Sync(context.Background()))
			before := c.bytes("checkpoint")
			c.fault.Inject(faultfs.Rule{Ops: anySync, Name: c.path("commitlog/*"), Err: faultfs.ErrIO})
			c.clock.add(time.Hour)
			_, _ = s.Put(context.Background(), keyed(7))
			time.Sleep(30 * time.Second) // virtual time: all loops have run
			synctest.Wait()
			if now := c.bytes("checkpoint"); !slices.Equal(now[:48], before[:48]) {
				t.Errorf("%s: the checkpoint's times moved from % x to % x", v.name, before[:48], now[:48])
			}
			s.abandon()
		}
	})
}

// Upstream fault F3.
func TestFlushFailureStopsWritesByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, noMmap := range []bool{false, true} {
			c := newSite(t, variant{noMmap: noMmap, async: true})
			c.fault = faultfs.New(c.fs)
			s := c.open()
			c.put(s, keyed(0))
			c.fault.Inject(faultfs.Rule{Ops: anySync, Name: c.path(firstLogFile), Count: 1, Err: faultfs.ErrIO})
			c.put(s, keyed(1))           // asynchronous: nothing is known yet
			time.Sleep(20 * time.Second) // virtual time: the flusher has run
			synctest.Wait()
			if _, err := s.Put(context.Background(), keyed(2)); !errors.Is(err, ErrReadOnly) || !errors.Is(err, faultfs.ErrIO) {
				t.Errorf("mmap %v: put: %v", !noMmap, err)
			}
			if err := s.Close(); err == nil {
				t.Error("closing says nothing")
			}
		}
	})
}

// TestFailedSyncIsReportedEverywhere: after a failed sync of any file, later
// calls, Stats and one event report the cause. Acknowledged messages stay
// readable, and reopening clears the failure.
func TestFailedSyncIsReportedEverywhere(t *testing.T) {
	for _, where := range []string{firstLogFile, "consumequeue/*/0/*", "index/*", "checkpoint"} {
		t.Run(where, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSite(t, inMemory)
				c.fault = faultfs.New(c.fs)
				var failed atomic.Int32
				opts := c.options().with(func(o *Options) {
					o.CheckpointInterval = time.Second
					o.Events.Failed = func(err error) {
						failed.Add(1)
						if !errors.Is(err, faultfs.ErrIO) {
							t.Errorf("the event says %v", err)
						}
					}
				})
				s, err := Open(context.Background(), c.dir, opts)
				must(t, err)
				c.putMany(s, "TopicTest", 0, 5)
				must(t, s.Sync(context.Background()))
				if err := s.Writable(); err != nil {
					t.Errorf("before: %v", err)
				}
				c.fault.Inject(faultfs.Rule{Ops: anySync, Name: c.path(where), Count: 1, Err: faultfs.ErrIO})
				m := keyed(100)
				if res, err := s.Put(context.Background(), m); err == nil {
					c.note(res, m)
				} else if where != firstLogFile || !errors.Is(err, ErrReadOnly) {
					t.Errorf("put: %v", err)
				}
				time.Sleep(time.Minute) // virtual time: the checkpoint loop meets the failure
				synctest.Wait()
				if n := failed.Load(); n != 1 {
					t.Fatalf("the event came %d times", n)
				}
				for range 2 {
					_, putErr := s.Put(context.Background(), keyed(101))
					_, batchErr := s.PutBatch(context.Background(), []*message.Message{keyed(102)})
					for what, err := range map[string]error{"put": putErr, "batch": batchErr, "sync": s.Sync(context.Background()), "health": s.Writable(), "statistics": s.Stats().Failure} {
						if !errors.Is(err, faultfs.ErrIO) || what != "statistics" && !errors.Is(err, ErrReadOnly) {
							t.Errorf("%s: %v", what, err)
						}
					}
				}
				if got := bodies(t, s, "TopicTest", 0, 0); len(got) < len(c.acked) {
					t.Errorf("%d of %d messages can be read", len(got), len(c.acked))
				}
				if err := s.Close(); err == nil {
					t.Error("closing says nothing")
				}
				c.fault = nil
				s = c.open()
				if where != firstLogFile { // else the last put is there or not
					c.verify(s)
				}
				if err := s.Writable(); err != nil {
					t.Errorf("after opening again: %v", err)
				}
				mustClose(t, s)
			})
		})
	}
}

// TestFailedSyncThenKillThenPower: a failed sync leaves pages that read as written
// and count as clean. The next process must write them again before it relies on
// them.
func TestFailedSyncThenKillThenPower(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:2]) {
		t.Run(v.name, func(t *testing.T) {
			c := newSite(t, v)
			c.fault = faultfs.New(c.fs)
			s := c.open()
			page := strings.Repeat("x", 4096) // so that each message lies in pages of its own
			for i := range 5 {
				mustPut(t, s, testMessage(fmt.Sprint(i, page)))
			}
			c.fault.Inject(faultfs.Rule{Ops: anySync, Name: c.path(firstLogFile), Count: 1, Err: faultfs.ErrIO})
			if _, err := s.Put(context.Background(), testMessage(fmt.Sprint(5, page))); !errors.Is(err, ErrReadOnly) {
				t.Fatalf("put: %v", err)
			}
			c.fault.Crash() // the process is killed
			s.abandon()
			c.fault = nil
			s = c.open()
			if left := bodies(t, s, "TopicTest", 0, 0); len(left) != 6 {
				t.Fatalf("%d messages are in the page cache", len(left))
			}
			for i := range 3 { // these promises rest on the log before them
				mustPut(t, s, testMessage(fmt.Sprint(6+i, page)))
			}
			c.powerCut(s, memfs.LoseUnsynced)
			s = c.open()
			got := bodies(t, s, "TopicTest", 0, 0)
			for i, body := range got {
				if body != fmt.Sprint(i, page) {
					t.Errorf("message %d after the power cut: %.10q", i, body)
				}
			}
			if len(got) != 9 {
				t.Errorf("%d messages after the power cut", len(got))
			}
			mustClose(t, s)
		})
	}
}

// TestReadErrorAffectsOneMessage: the disk cannot read one sector of the log. The
// message in it gives an error, however it is asked for; its neighbours, which
// may lie in the same page, do not.
func TestReadErrorAffectsOneMessage(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:2]) {
		t.Run(v.name, func(t *testing.T) {
			// In real time a read may look slow. The next record is then read ahead, before its sector fails.
			synctest.Test(t, func(t *testing.T) { testReadErrorAffectsOneMessage(t, v) })
		})
	}
}

func testReadErrorAffectsOneMessage(t *testing.T, v variant) {
	c := newSite(t, v)
	c.fault = faultfs.New(c.fs)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 60)
	waitDispatched(t, s)
	must(t, s.Sync(context.Background()))
	for bad, b := range c.acked {
		_, at := c.logPlace(b.physical + 60) // inside the record
		rule := c.fault.Inject(faultfs.Rule{
			Ops: faultfs.OpRead | faultfs.OpMapRead, Name: c.path(firstLogFile), Err: faultfs.ErrIO,
			Match: func(call faultfs.Call) bool { return call.Off <= at && at < call.Off+call.N },
		})
		for i, e := range c.acked {
			wantErr := i == bad
			res, err := s.Get(e.topic, e.queue, e.offset, GetOptions{Max: 1})
			if wantErr != errors.Is(err, faultfs.ErrIO) || !wantErr && (len(res.Records) != 1 || res.Records[0].QueueOffset != e.offset) {
				t.Errorf("get %d with %d unreadable: %+v, %v", i, bad, res, err)
			}
			if _, err := s.MessageAt(e.physical); wantErr != errors.Is(err, faultfs.ErrIO) {
				t.Errorf("message at %d with %d unreadable: %v", i, bad, err)
			}
			if i < bad-1 || i > bad+1 {
				continue
			}
			found, err := s.Query(context.Background(), e.topic, fmt.Sprintf("key%d", i), QueryOptions{})
			if wantErr != errors.Is(err, faultfs.ErrIO) || wantErr != (len(found) == 0) {
				t.Errorf("query %d with %d unreadable: %d messages, %v", i, bad, len(found), err)
			}
		}
		// A consumer reads up to the bad message, and can continue after it.
		if res, err := s.Get(b.topic, b.queue, 0, GetOptions{Max: 100}); bad > 0 && (err != nil || res.NextOffset != b.offset) {
			t.Errorf("get from 0 with %d unreadable: next %d, %v", bad, res.NextOffset, err)
		}
		rule.Remove()
	}
	c.verify(s) // the error was temporary
	if err := s.Writable(); err != nil {
		t.Errorf("after read errors: %v", err)
	}
	mustClose(t, s)
}

// TestUnlinkFails: retention that cannot remove a name says so, removes nothing
// behind it, and continues when it can; puts and reads continue meanwhile.
func TestUnlinkFails(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:2]) {
		c := newSite(t, v)
		c.opts.CommitLogFileSize, c.keyStep, c.opts.DeleteBatch = 4096, 20, 100
		c.fault = faultfs.New(c.fs)
		s := c.open()
		c.putMany(s, "TopicTest", 0, 300)
		c.clock.add(1000 * time.Hour)
		c.putMany(s, "TopicTest", 0, 30)
		waitDispatched(t, s)
		must(t, s.Sync(context.Background()))
		rule := c.fault.Inject(faultfs.Rule{Ops: faultfs.OpRemove, Name: c.path("commitlog/*"), Nth: 3, Err: faultfs.ErrIO})
		names := len(c.names("commitlog"))
		if _, err := s.Clean(context.Background(), CleanOptions{AnyHour: true}); !errors.Is(err, faultfs.ErrIO) {
			t.Errorf("clean: %v", err)
		}
		if oldest := slices.Min(c.names("commitlog")); oldest != fmt.Sprintf("%020d", 2*4096) {
			t.Errorf("%s is the oldest of %d files, two could be removed", oldest, names)
		}
		c.putMany(s, "TopicTest", 0, 3)
		first, _ := s.Range()
		c.forget(func(e entry) bool { return e.physical < first })
		c.verify(s)
		rule.Remove()
		c.clean(s, CleanOptions{AnyHour: true})
		first, _ = s.Range()
		// The allocator may make one more file ahead at any time: only what is
		// gone can be counted.
		left := c.names("commitlog")
		if oldest := slices.Min(left); oldest != fmt.Sprintf("%020d", int64(first)) || len(left) >= names-2 {
			t.Errorf("%d files are left, from %s on; the log begins at %d", len(left), oldest, first)
		}
		c.forget(func(e entry) bool { return e.physical < first })
		c.verify(s)
		s = c.reopen(s, stopKill)
		c.verify(s)
		mustClose(t, s)
	}
}

// TestSlowCalls: slow calls of any one kind cause no permanent rejection, loss or
// duplicate. It runs in real time, because waiting for a mutex stops synctest's
// clock.
func TestSlowCalls(t *testing.T) {
	for _, ops := range []faultfs.Op{
		faultfs.OpCreate, faultfs.OpAllocate | faultfs.OpTruncate, faultfs.OpSyncDir, anySync, faultfs.OpRemove, faultfs.OpRead | faultfs.OpMapRead,
		faultfs.OpWrite | faultfs.OpMapWrite, faultfs.OpDiskUsage | faultfs.OpStat | faultfs.OpList,
	} {
		t.Run(ops.String(), func(t *testing.T) {
			t.Parallel()
			c := newSite(t, inMemory)
			c.opts.CommitLogFileSize, c.keyStep, c.opts.DeleteBatch = 4096, 20, 3
			c.opts.Reserved, c.opts.SyncFlushTimeout = 5*time.Hour, time.Hour
			c.fault = faultfs.New(c.fs)
			s := mustOpen(t, c.options())                                                                                 // c.open would count what the other subtests allocate
			rule := c.fault.Inject(faultfs.Rule{Ops: ops, Hook: func(faultfs.Call) { time.Sleep(2 * time.Millisecond) }}) // the slow disk
			for i := range 40 {
				c.clock.add(30 * time.Minute)
				m := testMessage(fmt.Sprintf("%d-%0200d", i, i), "KEYS", fmt.Sprintf("key%d", i))
				for {
					res, err := s.Put(context.Background(), m)
					if err == nil {
						c.note(res, m)
						break
					}
					// The next file is not ready, or flushing is behind: nothing was stored.
					if PutStatusOf(err) != CreateMappedFileFailed {
						t.Fatalf("put: %v", err)
					}
				}
			}
			waitDispatched(t, s)
			must(t, s.Sync(context.Background()))
			c.clean(s, CleanOptions{AnyHour: true})
			first, _ := s.Range()
			c.forget(func(e entry) bool { return e.physical < first })
			c.verify(s)
			if rule.Hits() == 0 {
				t.Error("nothing was slow")
			}
			rule.Remove()
			c.stop(s, stopKill)
			s = mustOpen(t, c.options())
			c.verify(s)
			mustClose(t, s)
		})
	}
}

// TestOneCallFails fails each file system call of a scenario in turn, reads and
// lists included. The store must not hang, must close, and must keep every
// acknowledged message, with or without a power loss. Without -crash.long it samples
// the calls.
func TestOneCallFails(t *testing.T) {
	step := crashPick(170, 60, 4)
	for i, sc := range tier.Sample(5, crashScenarios) {
		if sc.name == "full disk" || sc.lively { // those hide which call it was
			continue
		}
		sc.drops = true
		t.Run(sc.name, func(t *testing.T) {
			t.Parallel()
			var count crashCount
			for nth := 1 + i; ; nth += step {
				err := []error{faultfs.ErrIO, faultfs.ErrNoSpace}[nth%2]
				var calls atomic.Int64
				hit := false
				r := newCrashRun(sc, int64(nth), 1)
				w := r.work(func(mem *memfs.FS) *faultfs.FS {
					fs := faultfs.New(mem)
					fs.Inject(faultfs.Rule{
						Ops: faultfs.OpAll &^ faultfs.OpRelease, Err: err,
						Match: func(faultfs.Call) bool { // under the lock of fs
							now := calls.Add(1) == int64(nth)
							hit = hit || now
							return now
						},
					})
					return fs
				})
				// The workload may fail or not: the store tolerates some errors.
				_ = sc.run(w)
				if w.s != nil {
					_ = w.s.Close()
				}
				r.crashBefore(w.mem, faultfs.Call{Name: fmt.Sprintf("the end; call %d failed with: %v", nth, err)})
				r.verify(t, &count, 0)
				if t.Failed() || !hit {
					break
				}
			}
			t.Logf("%d states, %d distinct images opened", count.states.Load(), count.images.Load())
		})
	}
}
