package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
)

// boundAt is what OffsetByTime answers for one time.
type boundAt struct {
	ms           int64
	lower, upper message.QueueOffset
}

func (c *site) bounds(s *Store, topic string, id int32, want []boundAt) {
	c.t.Helper()
	for _, w := range want {
		lower, _, err := s.OffsetByTime(topic, id, w.ms, Lower)
		if err != nil || lower != w.lower {
			c.t.Errorf("lower(%d) = %d, %v, want %d", w.ms-testStart, lower, err, w.lower)
		}
		upper, _, err := s.OffsetByTime(topic, id, w.ms, Upper)
		if err != nil || upper != w.upper {
			c.t.Errorf("upper(%d) = %d, %v, want %d", w.ms-testStart, upper, err, w.upper)
		}
	}
}

func TestOffsetByTimeAcrossFiles(t *testing.T) {
	const t1, t2, t3 = testStart, testStart + 1000, testStart + 2000
	for _, logSize := range []int64{1 << 20, 512} { // all in one log file; each message in its own
		for _, batch := range []bool{false, true} {
			t.Run(fmt.Sprintf("log=%d/batch=%v", logSize, batch), func(t *testing.T) {
				eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
					c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize = logSize, 60
					s := c.open()
					put := func(ms int64, n int) {
						c.clock.set(ms)
						if batch && logSize > 512 {
							var msgs []*message.Message
							for range n {
								msgs = append(msgs, testMessage("b"))
							}
							c.putBatch(s, msgs...)
							return
						}
						for range n {
							c.put(s, testMessage(fmt.Sprintf("%300d", ms)))
						}
					}
					put(t1, 3)
					put(t3, 2)
					want := []boundAt{{t1, 0, 2}, {t2, 3, 2}, {t3, 3, 4}, {t3 + 1, 5, 4}, {t1 - 1, 0, 0}, {t1 + 1, 3, 2}, {t3 - 1, 3, 2}, {0, 0, 0}, {-1, 0, 0}, {1 << 62, 5, 4}}
					check := func() {
						t.Helper()
						c.verify(s)
						c.bounds(s, "TopicTest", 0, want)
						if _, found, _ := s.OffsetByTime("TopicTest", 0, t1-1, Upper); found {
							t.Error("upper before the first message is a hit")
						}
						if _, found, _ := s.OffsetByTime("TopicTest", 0, t3+1, Lower); found {
							t.Error("lower behind the last message is a hit")
						}
						if at, err := s.EarliestTime(); err != nil || at != t1 {
							t.Errorf("earliest time %d, %v", at, err)
						}
					}
					check()
					for _, how := range allStops {
						s = c.reopen(s, how)
						check()
					}
					if n := len(c.names("consumequeue", "TopicTest", "0")); n != 2 {
						t.Errorf("%d queue files, want 2", n)
					}
					mustClose(t, s)
				})
			})
		}
	}
}

// Retention removes a log file first, and the units of its messages afterwards.
func TestMessageThatIsBeingRemovedHasNoStoreTime(t *testing.T) {
	eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
		s := c.open()
		for len(s.log.Files()) < 3 {
			mustPut(t, s, toTopic("TopicTest", "x"))
		}
		waitDispatched(t, s)
		if _, err := s.log.RemoveFront(1, func(commitlog.FileInfo) bool { return true }); err != nil {
			t.Fatal(err)
		}
		if at, err := s.StoreTimeAt("TopicTest", 0, 0); !errors.Is(err, ErrNotFound) {
			t.Errorf("the time is %d, %v", at, err)
		}
		mustClose(t, s)
	})
}

func TestOffsetByTimeInEmptyQueue(t *testing.T) {
	eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
		c.opts.ConsumeQueueFileSize = 60
		s := c.open()
		empty := func(topic string) {
			t.Helper()
			waitDispatched(t, s)
			for _, bound := range []Bound{Lower, Upper} {
				if off, found, err := s.OffsetByTime(topic, 0, testStart, bound); off != 0 || found || err != nil && !errors.Is(err, ErrNotFound) {
					t.Errorf("%s: bound %d: %d, %v, %v", topic, bound, off, found, err)
				}
			}
			if at, err := s.StoreTimeAt(topic, 0, 0); !errors.Is(err, ErrNotFound) {
				t.Errorf("%s: earliest time %d, %v", topic, at, err)
			}
		}
		empty("TopicTest")
		if at, err := s.EarliestTime(); !errors.Is(err, ErrNotFound) {
			t.Errorf("earliest time of an empty store: %d, %v", at, err)
		}
		mustPut(t, s, toTopic("Other", "x"))
		empty("TopicTest")
		mustClose(t, s)

		// A queue that has a folder and a file, but no message.
		must(t, c.fs.MkdirAll(c.path("consumequeue", "TopicTest", "0")))
		c.create("consumequeue/TopicTest/0/00000000000000000000", make([]byte, 60))
		for _, how := range allStops {
			s = c.open()
			empty("TopicTest")
			c.stop(s, how)
		}
	})
}

func TestOffsetByTimeBoundsEveryRange(t *testing.T) {
	for seed := range tier.Pick[uint64](1, 3) {
		for _, logSize := range []int64{1 << 20, 1000} {
			t.Run(fmt.Sprintf("seed=%d/log=%d", seed, logSize), func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 17))
				c := newSite(t, allVariants[seed])
				c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize = logSize, 7*20
				s := c.open()
				for i := range 50 {
					c.clock.add(time.Duration(rng.IntN(4)) * time.Millisecond)
					if rng.IntN(3) == 0 { // other queues lie between
						c.put(s, toTopic("Other", "x"))
					}
					c.put(s, testMessage(fmt.Sprint(i)))
				}
				c.ranges(s)
				s = c.reopen(s, allStops[seed])
				c.ranges(s)
				mustClose(t, s)
			})
		}
	}
}

// ranges compares all time ranges of TopicTest 0 with brute force.
func (c *site) ranges(s *Store) {
	c.t.Helper()
	waitDispatched(c.t, s)
	var times []int64
	for _, e := range c.acked {
		if e.topic == "TopicTest" {
			times = append(times, e.time)
		}
	}
	first, last := times[0], times[len(times)-1]
	for b := first - 2; b <= last+2; b++ {
		for e := b; e <= last+2; e++ {
			lower, lowerFound, err := s.OffsetByTime("TopicTest", 0, b, Lower)
			must(c.t, err)
			upper, upperFound, err := s.OffsetByTime("TopicTest", 0, e, Upper)
			must(c.t, err)
			if e < first && (lower != 0 || upper != 0) {
				c.t.Errorf("[%d, %d] before the first: offsets %d and %d", b-first, e-first, lower, upper)
			}
			wantFrom, wantTo := -1, -2
			for i, at := range times {
				if b <= at && at <= e {
					if wantFrom < 0 {
						wantFrom = i
					}
					wantTo = i
				}
			}
			from, to := int(lower), int(upper)
			if !lowerFound || !upperFound || from > to {
				from, to = -1, -2
			}
			if from != wantFrom || to != wantTo {
				c.t.Fatalf("[%d, %d]: offsets %d to %d, want %d to %d", b-first, e-first, from, to, wantFrom, wantTo)
			}
			if e >= first && wantFrom < 0 && lower <= upper {
				c.t.Fatalf("[%d, %d] is empty, but lower is %d and upper %d", b-first, e-first, lower, upper)
			}
		}
	}
}

// Upstream fault Q11.
func TestAbsentOffsetIsNotFound(t *testing.T) {
	c := queueFrom1000(t, 5)
	c.unchecked = true       // the times in the index are others
	for i := range c.acked { // a time of its own for each
		c.acked[i].time = testStart + int64(i)*1000
		c.patchLog(c.acked[i].physical+56, binary.BigEndian.AppendUint64(nil, uint64(c.acked[i].time)))
	}
	s := c.open()
	for _, off := range []message.QueueOffset{-1, 0, 5, 999, 1005, 1 << 40} {
		if at, err := s.PhysicalOffsetOf("TopicTest", 0, off); !errors.Is(err, ErrNotFound) {
			t.Errorf("position of offset %d: %d, %v", off, at, err)
		}
		if at, err := s.StoreTimeAt("TopicTest", 0, off); !errors.Is(err, ErrNotFound) {
			t.Errorf("time of offset %d: %d, %v", off, at, err)
		}
	}
	if at, err := s.PhysicalOffsetOf("TopicTest", 0, 1000); err != nil || at != 0 {
		t.Errorf("position of offset 1000: %d, %v", at, err)
	}
	c.bounds(s, "TopicTest", 0, []boundAt{
		{testStart + 4000, 1004, 1004}, {testStart + 3500, 1004, 1003}, {testStart, 1000, 1000}, {testStart - 1, 1000, 1000}, {testStart + 4001, 1005, 1004},
	})
	mustClose(t, s)
}

// TestOffsetByTimeAfterTruncation: nothing that was learned of a file's
// times survives what is cut off.
//
// Upstream fault Q12.
func TestOffsetByTimeAfterTruncation(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize = 4096, 200
	s := c.open()
	c.putMany(s, "TopicTest", 0, 60)
	c.ranges(s)
	c.stop(s, stopKill)
	cut := c.acked[25].physical
	c.cutLog(cut)
	c.forget(func(e entry) bool { return e.physical >= cut })
	s = c.open()
	c.ranges(s)
	c.clock.add(time.Second)
	for range 10 {
		c.clock.add(20 * time.Millisecond)
		c.put(s, testMessage("other time"))
	}
	waitDispatched(t, s)
	last := c.acked[len(c.acked)-1]
	c.bounds(s, "TopicTest", 0, []boundAt{{last.time, last.offset, last.offset}, {last.time - 1, last.offset, last.offset - 1}, {c.acked[24].time + 1, 25, 24}})
	mustClose(t, s)
}

// Upstream fault Q13.
func TestOffsetByTimeWithEqualTimes(t *testing.T) {
	const n = 20_000
	c := newSite(t, variant{noMmap: true})
	c.opts.CommitLogFileSize, c.opts.NoIndex = 16<<20, true
	s := c.open()
	for range n / 100 {
		msgs := make([]*message.Message, 100)
		for i := range msgs {
			msgs[i] = testMessage("x")
		}
		c.putBatch(s, msgs...)
	}
	c.stop(s, stopClean)
	c.fault = faultfs.New(c.fs)
	s = c.open()
	for _, w := range []struct {
		bound Bound
		ms    int64
		want  message.QueueOffset
	}{{Lower, testStart, 0}, {Upper, testStart, n - 1}, {Lower, testStart + 1, n}, {Upper, testStart - 1, 0}} {
		c.fault.ResetCounts()
		off, _, err := s.OffsetByTime("TopicTest", 0, w.ms, w.bound)
		if err != nil || off != w.want {
			t.Errorf("bound %d of %d: %d, %v, want %d", w.bound, w.ms-testStart, off, err, w.want)
		}
		if calls := c.fault.Count(faultfs.OpRead, c.path("commitlog/*")).Calls; calls > 40 {
			t.Errorf("bound %d of %d: %d reads of the log", w.bound, w.ms-testStart, calls)
		}
	}
	mustClose(t, s)
}

// Upstream fault Q14.
func TestOffsetByTimeBeforeFirstMessage(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 5)
	waitDispatched(t, s)
	off, found, err := s.OffsetByTime("TopicTest", 0, testStart-3_600_000, Upper)
	if off != 0 || found || err != nil {
		t.Errorf("upper an hour before: %d, %v, %v; want 0, none", off, found, err)
	}
	if _, found, _ := s.OffsetByTime("TopicTest", 0, c.acked[0].time, Upper); !found {
		t.Error("upper at the first message: none")
	}
	mustClose(t, s)
}

// TestOffsetByTimeWithFallingTimes: in a log with falling times, which this store
// does not write, a search ends and answers something within the queue.
//
// Upstream fault Q15.
func TestOffsetByTimeWithFallingTimes(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.NoPropertyCRC = true // the records are edited
	c.unchecked = true
	s := c.open()
	c.putMany(s, "TopicTest", 0, 50)
	c.stop(s, stopClean)
	for i, e := range c.acked {
		c.patchLog(e.physical+56, binary.BigEndian.AppendUint64(nil, uint64(testStart+int64(i*7919%50))))
	}
	s = c.open()
	for ms := int64(testStart - 2); ms < testStart+52; ms++ {
		for _, b := range []Bound{Lower, Upper} {
			if off, _, err := s.OffsetByTime("TopicTest", 0, ms, b); err != nil || off < 0 || off > 50 {
				t.Errorf("bound %d of %d: %d, %v", b, ms-testStart, off, err)
			}
		}
	}
	mustClose(t, s)
}

// The search answers as if the lost messages had never been there.
func TestOffsetByTimeSkipsLostMessages(t *testing.T) {
	const fileSize = 4096
	second := fmt.Sprintf("commitlog/%020d", fileSize)
	for name, damage := range map[string]func(c *site){
		"file missing":      func(c *site) { c.remove(second) },
		"two files missing": func(c *site) { c.remove(second); c.remove(fmt.Sprintf("commitlog/%020d", 2*fileSize)) },
		"file zeroed":       func(c *site) { c.zero(second, 0, fileSize) },
		"time and body zeroed": func(c *site) {
			for _, e := range c.acked[25:40] {
				c.patchLog(e.physical+recSysFlag, make([]byte, 60))
			}
		},
	} {
		for _, batch := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/batch=%t", name, batch), func(t *testing.T) {
				c := newSite(t, inMemory)
				c.opts.CommitLogFileSize, c.unchecked = fileSize, true
				c.opts.IsBatchTopic = func(string) bool { return batch }
				s := c.open()
				c.putMany(s, "SpansGap", 0, 10)
				c.putMany(s, "EndsInGap", 0, 25)
				c.putMany(s, "AllInGap", 0, 3)
				for range 40 {
					c.putMany(s, "BeginsInGap", 0, 1)
					c.putMany(s, "SpansGap", 0, 1)
				}
				c.stop(s, stopClean)
				damage(c)
				s = c.open()
				defer mustClose(t, s)
				c.forget(func(e entry) bool {
					_, err := s.MessageAt(e.physical)
					return err != nil
				})
				for _, q := range s.Queues() {
					c.everyTime(s, q)
				}
				if len(c.notes.damaged()) == 0 {
					t.Error("the damage was not reported")
				}
			})
		}
	}
}

func TestOffsetByTimeSkipsLostUnits(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 40)
	s = c.reopen(s, stopClean)
	defer s.abandon()
	c.zero(fmt.Sprintf("consumequeue/TopicTest/0/%020d", 0), 9*20, 25*20)
	c.forget(func(e entry) bool { return 9 <= e.offset && e.offset < 25 })
	c.everyTime(s, s.Queues()[0])
}

// everyTime compares both bounds of every ms so far with a linear search.
func (c *site) everyTime(s *Store, q QueueInfo) {
	c.t.Helper()
	for ms := int64(testStart); ms <= c.clock.now()+1; ms++ {
		want := boundAt{ms, q.MaxOffset, q.MinOffset}
		for _, e := range c.acked {
			if e.topic == q.Topic && e.time >= ms {
				want.lower = min(want.lower, e.offset)
			}
			if e.topic == q.Topic && e.time <= ms {
				want.upper = e.offset
			}
		}
		c.bounds(s, q.Topic, q.QueueID, []boundAt{want})
	}
}

// A read that fails may succeed later, so the search must not skip its message.
func TestOffsetByTimeReturnsReadError(t *testing.T) {
	c := newSite(t, variant{noMmap: true})
	c.fault = faultfs.New(c.fs)
	s := c.open()
	defer s.abandon()
	c.putMany(s, "TopicTest", 0, 5)
	waitDispatched(t, s)
	c.fault.Fail(anyRead, c.path("commitlog/*"), faultfs.ErrIO)
	if _, _, err := s.OffsetByTime("TopicTest", 0, testStart, Lower); !errors.Is(err, faultfs.ErrIO) {
		t.Errorf("error %v", err)
	}
}
