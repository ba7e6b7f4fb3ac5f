package store

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// bubbleOptions are smallOptions with the clock of a synctest bubble.
func bubbleOptions(fs *memfs.FS) *Options {
	o := smallOptions(fs, newClock())
	o.Now = func() int64 { return time.Now().UnixMilli() }
	return o
}

func TestDelayedDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.NewCrashable(1)
		opts := bubbleOptions(fs)
		s := mustOpen(t, opts)
		start := time.Now()
		for body, level := range map[string]string{"one": "1", "two": "2", "top": "99"} {
			res := mustPut(t, s, testMessage(body, "DELAY", level, "TAGS", "a", "KEYS", "k-"+body))
			if res.Topic != message.ScheduleTopic {
				t.Errorf("%s was stored under %s", body, res.Topic)
			}
		}
		for _, step := range []struct {
			at   time.Duration
			want []string
		}{
			{900 * time.Millisecond, nil},
			{1100 * time.Millisecond, []string{"one"}},
			{4900 * time.Millisecond, []string{"one"}},
			{5100 * time.Millisecond, []string{"one", "two"}},
			{2*time.Hour + time.Second, []string{"one", "two", "top"}},
		} {
			time.Sleep(time.Until(start.Add(step.at)))
			synctest.Wait()
			if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, step.want) {
				t.Errorf("after %v: got %q, want %q", step.at, got, step.want)
			}
		}
		res, err := s.Get("TopicTest", 0, 0, GetOptions{Filter: Tags("a")})
		if err != nil || len(res.Records) != 3 {
			t.Errorf("delivered messages by tag: %d, %v", len(res.Records), err)
		}
		if got := queryBodies(t, s, "TopicTest", "k-two", QueryOptions{}); !slices.Equal(got, []string{"two"}) {
			t.Errorf("delivered message by key: %q", got)
		}
		mustClose(t, s)

		// Nothing is delivered again, neither after a clean stop nor after a crash.
		s = mustOpen(t, opts)
		time.Sleep(3 * time.Hour)
		synctest.Wait()
		if got := len(bodies(t, s, "TopicTest", 0, 0)); got != 3 {
			t.Errorf("%d messages after a clean stop, want 3", got)
		}
		mustPut(t, s, testMessage("late", "DELAY", "1"))
		synctest.Wait()
		crashed := kill(s, fs)
		time.Sleep(time.Minute)
		s = mustOpen(t, opts.with(func(o *Options) { o.FS = crashed }))
		time.Sleep(time.Second)
		synctest.Wait()
		if got := bodies(t, s, "TopicTest", 0, 3); !slices.Equal(got, []string{"late"}) {
			t.Errorf("a delayed message that was due while the store was down: %q", got)
		}
		mustClose(t, s)
		checkStore(t, crashed)
	})
}

// TestDelayOffsetsFile: the offsets are kept in upstream's file and dialect,
// and a corrupt file falls back to the one before.
func TestDelayOffsetsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.NewCrashable(1)
		opts := bubbleOptions(fs)
		s := mustOpen(t, opts)
		mustPut(t, s, testMessage("a", "DELAY", "1"))
		time.Sleep(2 * time.Second)
		mustClose(t, s)
		name := testDir + "/config/delayOffset.json"
		data, err := vfs.ReadFile(fs, name, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(data), "1:1") {
			t.Errorf("the file holds %s", data)
		}
		s = mustOpen(t, opts)
		mustPut(t, s, testMessage("b", "DELAY", "1"))
		time.Sleep(2 * time.Second)
		mustClose(t, s)
		if err := javajson.Save(fs, name, []byte("{torn")); err != nil {
			t.Fatal(err)
		}
		s = mustOpen(t, opts)
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("with a damaged file: %q", got)
		}
		if w := s.Recovery().Warnings; len(w) == 0 || !strings.Contains(w[0], "delayOffset.json") {
			t.Errorf("the damage is not reported: %q", w)
		}
		mustPut(t, s, testMessage("c", "DELAY", "1"))
		time.Sleep(2 * time.Second)
		mustClose(t, s)
		if data, err := vfs.ReadFile(fs, name+".damaged", 1<<20); string(data) != "{torn" {
			t.Errorf("the damaged file is not set aside: %q, %v", data, err)
		}
	})
}

// TestDelayOffsetsBehindDeliveries: a message is delivered while a checkpoint
// flushes the log. The offsets that the checkpoint saves must not pass it: the
// delivery is not on the disk, and when it is lost it has to come again.
func TestDelayOffsetsBehindDeliveries(t *testing.T) {
	clock := newClock()
	mem := memfs.NewCrashable(1)
	fault := faultfs.New(mem)
	opts := smallOptions(fault, clock).with(func(o *Options) {
		o.Flush, o.DelayLevels = FlushAsync, "1s"
		o.FlushInterval, o.FlushThoroughInterval, o.CheckpointInterval = time.Hour, time.Hour, time.Hour
	})
	s := mustOpen(t, opts)
	// Longer than a page, so that what follows lies in others.
	for _, body := range []string{"first", "second"} {
		mustPut(t, s, testMessage(body+strings.Repeat(".", 5000), "DELAY", "1"))
		clock.add(500 * time.Millisecond)
	}
	waitDispatched(t, s) // the first is due, the second in 500 ms
	delivered := func(n message.QueueOffset) {
		t.Helper()
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		s.scheduler.Notify()
		if err := s.WaitReadable(ctx, "TopicTest", 0, n); err != nil {
			t.Fatal(err)
		}
		waitDispatched(t, s)
	}
	delivered(0)
	awaitDelayed(t, s, 1)
	fault.Inject(faultfs.Rule{Ops: anySync, Name: testDir + "/" + firstLogFile, Count: 1, Hook: func(faultfs.Call) {
		clock.add(500 * time.Millisecond) // the second is due
		delivered(1)
		awaitDelayed(t, s, 2)
	}})
	if err := s.Sync(context.Background()); err != nil {
		t.Fatal(err)
	}
	left := mem.CrashClone(memfs.LoseUnsynced)
	s.abandon()
	s = mustOpen(t, opts.with(func(o *Options) { o.FS = left }))
	delivered(1)
	got := bodies(t, s, "TopicTest", 0, 0)
	if len(got) != 2 || got[0][:5] != "first" || got[1][:5] != "secon" {
		t.Errorf("delivered are %.10q", got)
	}
	mustClose(t, s)
}

// awaitDelayed waits until the offset of level 1 is off: it moves after the message
// has been put.
func awaitDelayed(t *testing.T, s *Store, off message.QueueOffset) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; {
		now := nextDelayed(s, 1)
		if now >= off {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the offset is %d, want %d", now, off)
		}
		runtime.Gosched()
	}
}

// nextDelayed returns the offset that a level delivers next.
func nextDelayed(s *Store, level int) message.QueueOffset {
	levels, _ := s.Delays()
	for _, l := range levels {
		if l.Level == level {
			return l.Next
		}
	}
	return 0
}

// TestDelayLevelWins: a message with both has its level only, as upstream.
func TestDelayLevelWins(t *testing.T) {
	s := mustOpen(t, smallOptions(memfs.New(), newClock()))
	defer mustClose(t, s)
	res := mustPut(t, s, testMessage("x", "TIMER_DELAY_SEC", "10", "TIMER_DELIVER_MS", "1700000000000", "DELAY", "2", "KEYS", "k"))
	m, err := s.MessageAt(res.PhysicalOffset)
	if err != nil || m.Topic != message.ScheduleTopic || m.QueueID != 1 {
		t.Fatalf("%+v, %v", m, err)
	}
	for _, name := range []string{"TIMER_DELAY_SEC", "TIMER_DELAY_MS", "TIMER_DELIVER_MS"} {
		if v, ok := m.Properties.Get(name); ok {
			t.Errorf("%s=%s", name, v)
		}
	}
	if keys, _ := m.Properties.Get("KEYS"); keys != "k" {
		t.Errorf("keys %q", keys)
	}
}

func TestDelayRefusals(t *testing.T) {
	s := mustOpen(t, smallOptions(memfs.New(), newClock()))
	defer mustClose(t, s)
	for name, m := range map[string]*message.Message{
		"level is not a number": testMessage("x", "DELAY", "soon"),
		"timer is not a number": testMessage("x", "TIMER_DELAY_MS", "soon"),
		"delay of its own":      testMessage("x", "TIMER_DELAY_SEC", "10"),
		"longest delay":         testMessage("x", "TIMER_DELAY_SEC", "9223372036854775807"),
		"future time":           testMessage("x", "TIMER_DELIVER_MS", fmt.Sprint(int64(testStart+1))),
		"delay overrides time":  testMessage("x", "TIMER_DELIVER_MS", "1", "TIMER_DELAY_MS", "1"),
		"late cancellation":     testMessage("x", "TIMER_DELIVER_MS", "1", "TIMER_DEL_UNIQKEY", "K"),
	} {
		if res, err := s.Put(context.Background(), m); PutStatusOf(err) != MessageIllegal {
			t.Errorf("%s: %+v, %v", name, res, err)
		}
	}
	if _, end := s.Range(); end != 0 {
		t.Errorf("refused messages were stored: the log ends at %d", end)
	}
}

// TestDelayedMessageLostIsReported: the file with a message that waits for its
// time is gone, or the message corrupt. That is reported; the others come.
//
// Upstream fault T4.
func TestDelayedMessageLostIsReported(t *testing.T) {
	for _, damage := range []string{"file gone", "body", "size"} {
		synctest.Test(t, func(t *testing.T) {
			c := newSite(t, inMemory)
			c.opts.CommitLogFileSize = 4096
			c.opts.Now = func() int64 { return time.Now().UnixMilli() }
			s := c.open()
			put := func(m *message.Message) PutResult { return mustPut(t, s, m) }
			lost := put(testMessage("lost", "DELAY", "3"))
			for range 20 {
				put(testMessage(strings.Repeat("x", 400)))
			}
			synctest.Wait() // the scheduler knows of the level
			put(testMessage("kept", "DELAY", "3"))
			for range 20 {
				put(testMessage(strings.Repeat("x", 400)))
			}
			c.stop(s, stopClean)
			switch damage {
			case "file gone":
				name, _ := c.logPlace(lost.PhysicalOffset)
				c.remove(name)
			case "body":
				c.patchLog(lost.PhysicalOffset+recBody, []byte("?"))
			case "size":
				c.patchLog(lost.PhysicalOffset, make([]byte, 4))
			}
			var deleted atomic.Int64
			c.opts.Events.DelayedLost = func(n int64) { deleted.Add(n) }
			s = c.open()
			time.Sleep(time.Minute) // virtual time
			synctest.Wait()
			waitDispatched(t, s)
			var delivered []string
			for off := message.QueueOffset(0); ; {
				res, err := s.Get("TopicTest", 0, off, GetOptions{Max: 100})
				must(t, err)
				msgs, err := res.Messages()
				must(t, err)
				for _, m := range msgs {
					if len(m.Body) < 100 {
						delivered = append(delivered, string(m.Body))
					}
				}
				if res.NextOffset <= off {
					break
				}
				off = res.NextOffset
			}
			if !slices.Equal(delivered, []string{"kept"}) {
				t.Errorf("%s: delivered %q", damage, delivered)
			}
			corrupt := mentions(c.said(s), "delayed message lost")
			isReported := corrupt == 1 && deleted.Load() == 0 && s.Stats().DamagedReads > 0
			if damage == "file gone" {
				isReported = corrupt == 0 && deleted.Load() == 1 && s.Stats().DamagedReads == 0
			}
			if !isReported {
				t.Errorf("%s: %d are reported as deleted, and the store says %q", damage, deleted.Load(), c.said(s))
			}
			s.abandon()
		})
	}
}

// Upstream fault T7.
func TestDelayLevelsAreValidated(t *testing.T) {
	c := newSite(t, inMemory)
	for _, bad := range []string{"1s 5x", "abc", "1s  5s", "s", "-1s", "1s 99999999999999999999d", " "} {
		c.opts.DelayLevels = bad
		s, err := Open(context.Background(), c.dir, c.options())
		if err == nil {
			s.abandon()
			t.Errorf("DelayLevels %q was taken", bad)
			continue
		}
		holds(t, err, "DelayLevels")
		if files := c.tree(); len(files) > 0 {
			t.Errorf("DelayLevels %q left %+v", bad, files)
		}
	}
	c.opts.DelayLevels = "1s 2d 3h"
	mustClose(t, c.open())
}

// TestNoDelivery: a delayed message is stored as one and waits until the store is
// opened without NoDelivery.
func TestNoDelivery(t *testing.T) {
	fsys, clock := memfs.New(), newClock()
	opts := smallOptions(fsys, clock).with(func(o *Options) { o.NoDelivery = true })
	s := mustOpen(t, opts)
	if res := mustPut(t, s, testMessage("later", "DELAY", "1")); res.Topic != message.ScheduleTopic {
		t.Errorf("stored in %s", res.Topic)
	}
	mustClose(t, s)
	clock.add(1 << 40)
	s = mustOpen(t, opts)
	mustPut(t, s, testMessage("now"))
	mustClose(t, s)
	arrived := make(chan struct{})
	s = mustOpen(t, opts.with(func(o *Options) {
		o.NoDelivery = false
		o.Events.Arrived = func(a Arrival) {
			if a.Topic == "TopicTest" {
				close(arrived)
			}
		}
	}))
	<-arrived
	if got := strings.Join(bodies(t, s, "TopicTest", 0, 0), " "); got != "now later" {
		t.Errorf("read %q", got)
	}
	mustClose(t, s)
}

func TestElapsedTimerIsOrdinaryMessage(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	defer mustClose(t, s)
	for _, m := range []*message.Message{
		testMessage("no delay", "TIMER_DELAY_SEC", "0"),
		testMessage("negative delay", "TIMER_DELAY_MS", "-5"),
		testMessage("due now", "TIMER_DELIVER_MS", fmt.Sprint(c.clock.now())),
		testMessage("seconds override ms", "TIMER_DELAY_MS", "9000", "TIMER_DELAY_SEC", "0"),
		testMessage("fired", "TIMER_DELAY_SEC", "10", "TIMER_OUT_MS", "1000", "DELAY", "0"),
		toTopic("%RETRY%G", "retry", "TIMER_DELAY_SEC", "10"),
		toTopic("%DLQ%G", "dead letter", "TIMER_DELAY_SEC", "10"),
	} {
		if res := c.put(s, m); res.Topic != m.Topic {
			t.Errorf("%s: stored in %s", m.Body, res.Topic)
		}
	}
	c.verify(s)
}

// A consumer reads getDelayTimeLevel(), as Apache's end-to-end tests do.
func TestDeliveredMessageHasItsDelayLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := bubbleOptions(memfs.New())
		s := mustOpen(t, opts)
		mustPut(t, s, testMessage("m", "DELAY", "1"))
		want := map[string]string{"DELAY": "1", "REAL_TOPIC": "TopicTest", "REAL_QID": "0"}
		if got := awaitFirst(t, s).Properties.Delete(message.PropCRC32).Map(); !maps.Equal(got, want) {
			t.Errorf("delivered with %q, want %q", got, want)
		}
		mustClose(t, s)

		// Queues that are rebuilt from the log do not take the copy for a message that waits.
		must(t, removeTree(opts.FS, filepath.Join(testDir, "consumequeue")))
		s = mustOpen(t, opts)
		defer mustClose(t, s)
		time.Sleep(5 * time.Second)
		if got := bodies(t, s, "TopicTest", 0, 0); len(got) != 1 {
			t.Errorf("delivered %d times", len(got))
		}
	})
}

// The offsets in light queues are added at the delivery, and may leave no room for the delay level.
func TestDelayedMessageWithLargestPropertiesIsDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, bubbleOptions(memfs.New()).with(func(o *Options) { o.LightQueues, o.CommitLogFileSize = true, 1<<20 }))
		defer mustClose(t, s)
		for size := message.MaxPropertiesSize; ; size-- {
			m := testMessage("m", "DELAY", "1", message.PropInnerMultiDispatch, "%LMQ%a", "fill", strings.Repeat("x", size))
			if _, err := s.Put(t.Context(), m); err == nil {
				break
			}
		}
		time.Sleep(5 * time.Second)
		if got := bodies(t, s, "TopicTest", 0, 0); len(got) != 1 {
			t.Errorf("delivered %d times", len(got))
		}
	})
}

// awaitFirst waits for the first message of TopicTest.
func awaitFirst(t *testing.T, s *Store) message.Ext {
	t.Helper()
	must(t, s.WaitReadable(t.Context(), "TopicTest", 0, 0))
	at, err := s.PhysicalOffsetOf("TopicTest", 0, 0)
	must(t, err)
	m, err := s.MessageAt(at)
	must(t, err)
	return m
}

func TestDelayedMessageIsForwardedAtOnce(t *testing.T) {
	for _, crc := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			fs := memfs.New()
			s := mustOpen(t, bubbleOptions(fs).with(func(o *Options) { o.NoPropertyCRC, o.DropDelayLevel = !crc, true }))
			mustPut(t, s, testMessage("m", "KEYS", "k", "DELAY", "1", "MY_DELAY", "2"))
			m := awaitFirst(t, s)
			want := map[string]string{"KEYS": "k", "MY_DELAY": "2"}
			if got := m.Properties.Delete(message.PropCRC32).Map(); !maps.Equal(got, want) {
				t.Errorf("delivered with %q, want %q", got, want)
			}
			m.Topic = "Next"
			if res := mustPut(t, s, &m.Message); res.Topic != "Next" {
				t.Errorf("the forwarded message was stored in %s", res.Topic)
			}
			mustClose(t, s)
			checkStore(t, fs)
		})
	}
}

// A delivered copy with DELAY, REAL_TOPIC and REAL_QID counts as a delivery.
func TestDelayedCopyWithAllPropertiesIsRecognised(t *testing.T) {
	for _, key := range [][]string{nil, {"UNIQ_KEY", "U"}} {
		synctest.Test(t, func(t *testing.T) {
			opts := bubbleOptions(memfs.New())
			props := append(key, "DELAY", "1", "REAL_TOPIC", "TopicTest", "REAL_QID", "0")
			s := mustOpen(t, opts.with(func(o *Options) { o.NoDelay = true }))
			mustPut(t, s, toTopic(message.ScheduleTopic, "m", props...))
			time.Sleep(time.Second)
			mustPut(t, s, testMessage("m", props...))
			mustClose(t, s)
			s = mustOpen(t, opts)
			defer mustClose(t, s)
			time.Sleep(5 * time.Second)
			if got := bodies(t, s, "TopicTest", 0, 0); len(got) != 1 {
				t.Errorf("key %q: delivered %d times", key, len(got))
			}
		})
	}
}

// TestDamagedDueTimeHoldsUpNoLevel: no checksum covers the time in a unit of the
// schedule topic, and a level is delivered in order.
func TestDamagedDueTimeHoldsUpNoLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSite(t, inMemory)
		c.opts.Now = func() int64 { return time.Now().UnixMilli() }
		s := c.open()
		for _, body := range []string{"first", "damaged", "last"} {
			mustPut(t, s, testMessage(body, "DELAY", "3"))
			time.Sleep(time.Second)
		}
		c.stop(s, stopClean)
		const secondUnit, tagsCode = 20, 12
		c.patch("consumequeue/"+message.ScheduleTopic+"/2/00000000000000000000", secondUnit+tagsCode+1, []byte{1})
		s = c.open()
		for _, step := range []struct {
			pause time.Duration
			want  []string
		}{
			{8*time.Second - time.Millisecond, []string{"first"}},
			{2 * time.Second, []string{"first", "damaged", "last"}},
		} {
			time.Sleep(step.pause)
			synctest.Wait()
			if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, step.want) {
				t.Errorf("delivered are %q, want %q", got, step.want)
			}
		}
		if n := mentions(c.said(s), "corrupt time"); n != 1 {
			t.Errorf("the damage is reported %d times: %q", n, c.said(s))
		}
		s.abandon()
	})
}

// TestUndeliverableDelayIsRefused: what cannot be stored when its time has come must
// not be acknowledged.
func TestUndeliverableDelayIsRefused(t *testing.T) {
	lightQueues := func(n int) string {
		names := make([]string, n)
		for i := range names {
			names[i] = fmt.Sprintf("%%LMQ%%%04d", i)
		}
		return strings.Join(names, ",")
	}
	for _, wait := range [][]string{{"DELAY", "1"}, {"TIMER_DELAY_SEC", "1"}} {
		for name, c := range map[string]struct {
			batchTopic bool
			props      []string
			refused    bool
		}{
			"count of a batch":    {true, []string{"INNER_NUM", "2"}, true},
			"no room for offsets": {false, []string{"INNER_MULTI_DISPATCH", lightQueues(3000)}, true},
			"room for offsets":    {false, []string{"INNER_MULTI_DISPATCH", lightQueues(3)}, false},
		} {
			t.Run(wait[0]+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					opts := bubbleOptions(memfs.New())
					opts.Timers, opts.TimerLogFileSize, opts.LightQueues = true, 4096, true
					opts.IsBatchTopic = func(topic string) bool { return c.batchTopic && topic == "TopicTest" }
					s := mustOpen(t, opts)
					defer mustClose(t, s)
					_, err := s.Put(t.Context(), testMessage("x", slices.Concat(wait, c.props)...))
					time.Sleep(2 * time.Second)
					synctest.Wait()
					if got := bodies(t, s, "TopicTest", 0, 0); (err != nil) != c.refused || (err == nil) != (len(got) == 1) {
						t.Errorf("the put returned %v, and delivered are %q", err, got)
					}
				})
			})
		}
	}
}

// TestDelayAfterClockSetBack: store times never fall, so until the clock has caught up
// each new message has one in the future. Only those from before the step come at once.
func TestDelayAfterClockSetBack(t *testing.T) {
	for _, by := range []time.Duration{5 * time.Second, 1000 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var back atomic.Int64
			opts := bubbleOptions(memfs.New())
			opts.Now = func() int64 { return time.Now().UnixMilli() - back.Load() }
			s := mustOpen(t, opts)
			defer mustClose(t, s)
			after := func(pause time.Duration, want ...string) {
				t.Helper()
				time.Sleep(pause)
				synctest.Wait()
				if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, want) {
					t.Fatalf("set back by %v: delivered are %q, want %q", by, got, want)
				}
			}
			mustPut(t, s, testMessage("earlier", "DELAY", "5"))
			after(time.Second)
			back.Store(by.Milliseconds())
			mustPut(t, s, testMessage("a", "DELAY", "5"))
			after(0, "earlier")
			after(time.Minute-5*time.Second, "earlier")
			mustPut(t, s, testMessage("b", "DELAY", "5"))
			after(time.Minute-time.Millisecond, "earlier", "a")
			after(6*time.Second, "earlier", "a", "b")
		})
	}
}

// The saved offsets of a follower can lie before its log, although its leader has delivered those messages.
func TestFollowerReportsLostDelayedMessagesOnlyWhenItLeads(t *testing.T) {
	for wantLost, leadersOffset := range []message.QueueOffset{2, 1} {
		synctest.Test(t, func(t *testing.T) {
			c := newSite(t, inMemory)
			c.opts.CommitLogFileSize = 4096
			c.opts.Now = func() int64 { return time.Now().UnixMilli() }
			s := c.open()
			mustPut(t, s, testMessage("delivered", "DELAY", "3"))
			time.Sleep(time.Minute)
			gone := mustPut(t, s, testMessage("gone", "DELAY", "3"))
			for range 20 {
				mustPut(t, s, testMessage(strings.Repeat("x", 400)))
			}
			mustPut(t, s, testMessage("kept", "DELAY", "3"))
			c.stop(s, stopClean)
			name, _ := c.logPlace(gone.PhysicalOffset)
			c.remove(name)

			var lost atomic.Int64
			c.opts.Follower, c.opts.Events.DelayedLost = true, func(n int64) { lost.Add(n) }
			s = c.open()
			defer c.stop(s, stopClean)
			s.Replication().SetDelayOffsets(map[int]message.QueueOffset{3: leadersOffset})
			must(t, s.Replication().Lead(t.Context()))
			time.Sleep(time.Minute)
			if lost.Load() != int64(wantLost) {
				t.Errorf("the leader was at %d, and %d messages are reported", leadersOffset, lost.Load())
			}
		})
	}
}
