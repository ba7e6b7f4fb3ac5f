package store

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// shortages are the ways in which opening fails from the nth call on: once, and for so many calls.
var shortages = []faultfs.Rule{
	{Ops: faultfs.OpOpening, Count: 1, Err: faultfs.ErrNoDescriptor},
	{Ops: faultfs.OpOpening, Count: 12, Err: syscall.ENOMEM},
}

// eachShortage calls run for each n until its rule is no longer hit. Without the slow cases the kinds take turns.
func eachShortage(t *testing.T, run func(t *testing.T, rule faultfs.Rule) (hit bool)) {
	for nth, hit := 1, true; hit && !t.Failed(); nth++ {
		for i, rule := range shortages {
			if rule.Nth = nth; tier.RunsSlow() || nth%len(shortages) == i {
				synctest.Test(t, func(t *testing.T) {
					defer func() {
						if t.Failed() {
							t.Logf("%d calls fail from call %d on", rule.Count, nth)
						}
					}()
					hit = run(t, rule)
				})
			}
		}
		if !hit && nth < 5 {
			t.Errorf("there are only %d calls", nth-1)
		}
	}
}

// untilItPasses repeats a call that may fail only for a shortage.
func untilItPasses(t *testing.T, call func() error) {
	t.Helper()
	for try := 0; ; try++ {
		err := call()
		if err == nil {
			return
		}
		if !base.IsShortage(err) || try == 200 {
			t.Fatalf("attempt %d: %v", try, err)
		}
		time.Sleep(time.Second)
	}
}

// shortSite has files so small that a few messages roll all of them.
func shortSite(t *testing.T) *site {
	c := newSite(t, inMemory)
	c.fault = faultfs.New(c.fs)
	c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize, c.opts.IndexEntries, c.opts.IndexSlots = 4096, 100, 16, 8
	c.opts.MaxOpenQueueFiles, c.opts.Timers, c.opts.DelayLevels = 2, true, "1s"
	began := time.Now()
	c.opts.Now = func() int64 { return c.clock.now() + time.Since(began).Milliseconds() }
	return c
}

func (c *site) putUntilItPasses(t *testing.T, s *Store, topic string, n int) {
	t.Helper()
	for i := range n {
		m := toTopic(topic, string(make([]byte, 300)), message.PropKeys, fmt.Sprint("key", len(c.acked)))
		m.QueueID = int32(i % 2)
		untilItPasses(t, func() error {
			res, err := s.Put(t.Context(), m)
			if err == nil {
				c.note(res, m)
			}
			return err
		})
	}
}

// The nth call that needs a descriptor or a mapping fails, for each n. The store continues without being
// opened again, and a power loss afterwards shows that no sync was left out.
func TestStoreOutlastsEachFailedOpen(t *testing.T) {
	t.Parallel()
	eachShortage(t, func(t *testing.T, rule faultfs.Rule) bool {
		c := shortSite(t)
		s := c.open()
		defer s.Close()
		injected := c.fault.Inject(rule)
		sync := func() {
			time.Sleep(200 * time.Millisecond) // for the dispatcher
			untilItPasses(t, func() error { return s.Sync(t.Context()) })
		}

		c.putUntilItPasses(t, s, "Old", 24)
		waitDispatched(t, s)
		sync()
		c.clock.add(100 * time.Hour)
		c.putUntilItPasses(t, s, "Kept", 12)
		c.putUntilItPasses(t, s, "Again", 4)
		sync()
		untilItPasses(t, func() error {
			_, err := s.Clean(t.Context(), CleanOptions{AnyHour: true})
			return err
		})
		first, _ := s.Range()
		// Nobody repeats a removal that has failed, and the topic is used again.
		if err := s.RemoveTopic(t.Context(), "Again"); err != nil && !base.IsShortage(err) {
			t.Fatal(err)
		}
		c.forget(func(e entry) bool { return e.physical < first || e.topic == "Again" })
		c.putUntilItPasses(t, s, "Again", 4)
		for _, delay := range []string{message.PropDelay, message.PropTimerDelaySec} {
			untilItPasses(t, func() error {
				_, err := s.Put(t.Context(), toTopic("Later", delay, delay, "1"))
				return err
			})
		}
		for _, e := range c.acked {
			untilItPasses(t, func() error {
				got, err := s.Get(e.topic, e.queue, e.offset, GetOptions{Max: 1})
				if err == nil && e.offset < got.MaxOffset && len(got.Records) != 1 {
					t.Errorf("%s/%d offset %d: %+v", e.topic, e.queue, e.offset, got)
				}
				return err
			})
		}
		time.Sleep(3 * time.Second)
		injected.Remove()
		time.Sleep(2 * time.Minute) // the index tries again within one

		if stats := s.Stats(); first == 0 || stats.Failure != nil || stats.IndexFailure != nil || len(c.notes.damaged()) > 0 {
			t.Fatalf("%+v, damage: %v", stats, c.notes.damaged())
		}
		must(t, s.Sync(t.Context()))
		cut := *c
		cut.fs, cut.fault = c.fs.(*memfs.FS).CrashClone(memfs.LoseUnsynced), nil
		recovered := cut.open()
		if r := recovered.Recovery(); len(r.Warnings)+len(r.Repaired) > 0 {
			t.Errorf("after a power cut: %+v", r)
		}
		for _, s := range []*Store{s, recovered} {
			if got := bodies(t, s, "Later", 0, 0); len(got) != 2 || got[0] == got[1] {
				t.Errorf("delivered: %q", got)
			}
			for _, e := range c.acked {
				at, err := s.PhysicalOffsetOf(e.topic, e.queue, e.offset)
				found := c.query(s, e.topic, slices.Collect(e.props.Keys())[0], QueryOptions{})
				if err != nil || at != e.physical || !slices.Contains(found, at) {
					t.Errorf("%s/%d offset %d is at %d, %v, and by its key at %v; want %d", e.topic, e.queue, e.offset, at, err, found, e.physical)
				}
			}
			mustClose(t, s)
		}
		cut.check()
		return injected.Hits() > 0
	})
}

// An opening that meets a shortage fails or waits, and takes no file for corrupt.
func TestRecoveryOutlastsEachFailedOpen(t *testing.T) {
	t.Parallel()
	eachShortage(t, func(t *testing.T, rule faultfs.Rule) bool {
		c := shortSite(t)
		s := c.open()
		c.putUntilItPasses(t, s, "Gone", 2)
		must(t, s.RemoveTopic(t.Context(), "Gone"))
		c.acked = nil
		c.putUntilItPasses(t, s, "Kept", 20)
		waitDispatched(t, s)
		must(t, s.Sync(t.Context()))
		c.putUntilItPasses(t, s, "Kept", 12)
		synctest.Wait()
		c.stop(s, stopKill)
		c.fault = faultfs.New(c.fs)
		injected := c.fault.Inject(rule)
		untilItPasses(t, func() (err error) {
			s, err = Open(t.Context(), c.dir, c.options())
			return err
		})
		defer s.Close()
		injected.Remove()
		time.Sleep(2 * time.Minute)
		if r := s.Recovery(); len(r.Warnings) > 0 || len(c.notes.damaged()) > 0 {
			t.Errorf("warnings: %q, damage: %v", r.Warnings, c.notes.damaged())
		}
		c.verify(s)
		return injected.Hits() > 0
	})
}

func TestFollowerOutlastsEachFailedOpen(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"cut", "cut at the start", "undone removal"} {
		t.Run(name, func(t *testing.T) {
			eachShortage(t, func(t *testing.T, rule faultfs.Rule) bool {
				mem := memfs.NewCrashable(1)
				fs := faultfs.New(mem)
				leader, s := openReplica(t, newClock(), false), mustOpen(t, replicaOptions(fs, newClock(), true))
				defer s.Close()
				change := followerChanges[name](t, leader, s)
				synctest.Wait()
				injected := fs.Inject(rule)
				untilItPasses(t, func() error {
					if err := s.Replication().Resume(t.Context()); err != nil {
						return err
					}
					return change(s)
				})
				injected.Remove()
				resumed := mem.CrashClone(memfs.LoseUnsynced)
				for _, s := range []*Store{s, mustOpen(t, replicaOptions(resumed, newClock(), true))} {
					copyLog(t, leader, s, s.log.End(), 3000)
					sameMessages(t, leader, s)
					mustClose(t, s)
					checkStore(t, s.fs)
				}
				return injected.Hits() > 0
			})
		})
	}
}

func TestLookUpsAwaitDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := shortSite(t)
		c.opts.AwaitDescriptors = true
		s := c.open()
		c.putUntilItPasses(t, s, "Kept", 30)
		s = c.reopen(s, stopClean)
		time.AfterFunc(time.Minute, c.fault.Fail(faultfs.OpOpening, "", faultfs.ErrNoDescriptor).Remove)
		if stored, err := s.StoreTimeAt("Kept", 0, 0); err != nil || stored != c.acked[0].time {
			t.Errorf("stored at %d, %v", stored, err)
		}
		time.Sleep(time.Minute) // the file of the log is closed
		time.AfterFunc(time.Minute, func() { s.Close() })
		c.fault.Fail(faultfs.OpOpening, "", faultfs.ErrNoDescriptor)
		began := time.Now()
		if _, err := s.MessageAt(0); !errors.Is(err, syscall.EMFILE) && !errors.Is(err, ErrClosed) || time.Since(began) < time.Minute {
			t.Errorf("after %v the look-up ends with %v", time.Since(began), err)
		}
		s.Close()
		c.unchecked = true
	})
}
