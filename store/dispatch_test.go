package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/dispatch"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
)

// Upstream fault D1.
func TestDispatchSkipsOnlyTheBadRecord(t *testing.T) {
	for _, damage := range []struct {
		name string
		pos  int64
		b    []byte
	}{
		{"size 0", recSize, make([]byte, 4)},
		{"size max", recSize, []byte{0x7F, 0xFF, 0xFF, 0xFF}},
		{"size one too many", recSize + 3, []byte{0xFF}},
		{"magic", recMagic, make([]byte, 4)},
		{"all", 0, make([]byte, 60)},
	} {
		for _, v := range tierVariants(t, allVariants[:2]) {
			for _, logSize := range []int64{1 << 20, 4096} {
				t.Run(fmt.Sprintf("%s/%s/log=%d", damage.name, v.name, logSize), func(t *testing.T) {
					c := newSite(t, v)
					c.opts.CommitLogFileSize = logSize
					s := c.open()
					c.putMany(s, "TopicTest", 0, 10)
					waitDispatched(t, s)
					s.dispatcher.Lock() // the dispatcher waits, and has to read the log afterwards
					c.putMany(s, "TopicTest", 0, 60)
					s.dispatcher.Forget()
					bad := c.acked[30]
					c.patchLog(bad.physical+message.PhysicalOffset(damage.pos), damage.b)
					s.dispatcher.Unlock()
					waitDispatched(t, s)
					c.forget(func(e entry) bool { return e == bad })
					c.queueRange(s, "TopicTest", 0, 0, 70)
					c.verify(s)
					if got := len(c.notes.damaged()); got == 0 || s.Stats().SkippedBytes != int64(bad.size) {
						t.Errorf("%d reports, %d bytes skipped, the record has %d", got, s.Stats().SkippedBytes, bad.size)
					}
					c.putMany(s, "TopicTest", 0, 3)
					c.verify(s)
					s.abandon()
				})
			}
		}
	}
}

// Upstream fault D2.
func TestDispatchKeepsSlotsAcrossGap(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 10)
	waitDispatched(t, s)
	// Ten records that the dispatcher never sees.
	s.dispatcher.Lock()
	c.putMany(s, "TopicTest", 0, 10)
	lost := slices.Clone(c.acked[10:])
	end := s.log.End()
	s.dispatcher.Forget()
	s.dispatcher.MoveTo(dispatch.Position{To: end, Last: lost[9].physical, StoreTime: lost[9].time})
	s.dispatcher.Unlock()
	c.putMany(s, "TopicTest", 0, 10)
	c.forget(func(e entry) bool { return slices.Contains(lost, e) })
	waitDispatched(t, s)
	res, err := s.Get("TopicTest", 0, 20, GetOptions{Max: 1})
	must(t, err)
	msgs, err := res.Messages()
	must(t, err)
	if len(msgs) != 1 || msgs[0].QueueOffset != 20 {
		t.Errorf("slot 20 holds %+v", msgs)
	}
	if len(c.notes.damaged()) != 1 {
		t.Errorf("the gap was reported %d times", len(c.notes.damaged()))
	}
	if res := c.put(s, keyed(1)); res.QueueOffset != 30 {
		t.Errorf("the next message has offset %d", res.QueueOffset)
	}
	waitDispatched(t, s)
	s.abandon()

	// Units that were lost in a file come back from the log.
	c = newSite(t, inMemory)
	s = c.open()
	c.putMany(s, "TopicTest", 0, 30)
	c.stop(s, stopClean)
	c.zero("consumequeue/TopicTest/0/00000000000000000000", 10*20, 20*20)
	c.remove("checkpoint")
	s = c.open()
	c.verify(s)
	mustClose(t, s)
}

// TestDispatchRetriesQueueWrites: units that cannot be written are written
// later, to their own slots, and none is dropped.
//
// Upstream faults D3, D4.
func TestDispatchRetriesQueueWrites(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.OpCreate, faultfs.OpTruncate, faultfs.OpWrite} {
		for _, cause := range []error{faultfs.ErrNoSpace, faultfs.ErrIO} {
			for _, count := range []int{1, 5} {
				t.Run(fmt.Sprintf("%s/%v/%d", op, errors.Is(cause, faultfs.ErrIO), count), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						c := newSite(t, inMemory)
						c.opts.ConsumeQueueFileSize = 100 // five units
						c.fault = faultfs.New(c.fs)
						s := c.open()
						rule := c.fault.Inject(faultfs.Rule{Ops: op, Name: c.path("consumequeue/TopicTest/0/*"), Count: count, Err: cause})
						c.putMany(s, "TopicTest", 0, 5)
						c.verify(s) // units are seen whether they are in a file or not
						for range 10 {
							_ = s.Sync(context.Background())
							time.Sleep(time.Minute) // virtual time
							c.clock.add(time.Minute)
						}
						if rule.Hits() != count {
							t.Fatalf("%d calls failed", rule.Hits())
						}
						c.putMany(s, "TopicTest", 0, 5)
						c.verify(s)
						must(t, s.Sync(context.Background()))
						for i, u := range c.units("TopicTest", 0, 0, 10) {
							if unit, err := consumequeue.DecodeUnit(u); err != nil || unit.Physical != c.acked[i].physical {
								t.Errorf("slot %d holds %+v, %v, want the message at %d", i, unit, err, c.acked[i].physical)
							}
						}
						s = c.reopen(s, stopClean)
						c.verify(s)
						mustClose(t, s)
					})
				})
			}
		}
	}
}

// Upstream fault D5.
func TestDispatchIndexesNothingTwice(t *testing.T) {
	eachVariant(t, allVariants, func(t *testing.T, c *site) {
		c.opts.IndexEntries = 20
		s := c.open()
		for i := range 30 {
			// Equal unique key and key, a key twice, keys of several messages.
			c.put(s, testMessage(fmt.Sprint(i), "UNIQ_KEY", fmt.Sprintf("u%d", i), "KEYS", fmt.Sprintf("u%d a%d a%d", i, i/3, i/3)))
		}
		waitDispatched(t, s)
		for range 3 {
			s = c.reopen(s, stopKill)
			c.verify(s)
			s = c.reopen(s, stopAbort)
			c.verify(s)
		}
		mustClose(t, s)
	})
}

// Upstream fault D10.
func TestDispatchContinuesWhenIndexCannotRoll(t *testing.T) {
	for _, cause := range []error{faultfs.ErrIO, faultfs.ErrNoSpace} {
		c := newSite(t, inMemory)
		c.opts.IndexEntries = 4
		c.fault = faultfs.New(c.fs)
		s := c.open()
		c.putMany(s, "TopicTest", 0, 3)
		waitDispatched(t, s)
		rule := c.fault.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Name: c.path("index/*"), Err: cause})
		c.putMany(s, "TopicTest", 0, 20)
		waitDispatched(t, s) // the queues continue
		if got := bodies(t, s, "TopicTest", 0, 0); len(got) != 23 {
			t.Errorf("%d messages", len(got))
		}
		if len(c.notes.failedWrites()) == 0 || s.Stats().WriteErrors == 0 {
			t.Error("the failure was not reported")
		}
		if _, err := s.Query(context.Background(), "TopicTest", "key10", QueryOptions{}); !errors.Is(err, cause) {
			t.Errorf("a query says %v", err)
		}
		rule.Remove()
		c.clock.add(time.Hour)
		c.putMany(s, "TopicTest", 0, 1)
		c.verify(s)
		s = c.reopen(s, stopKill)
		c.verify(s)
		mustClose(t, s)
	}
}

// TestDispatchContinuesWhenIndexInsertFails: an insert that fails in a file that is not
// full. The index gives up, the queues continue, and the next opening fixes it.
//
// Upstream fault D11.
func TestDispatchContinuesWhenIndexInsertFails(t *testing.T) {
	for _, count := range []int{1, 0} { // once, and always
		c := newSite(t, inMemory)
		c.fault = faultfs.New(c.fs)
		s := c.open()
		c.putMany(s, "TopicTest", 0, 3)
		waitDispatched(t, s)
		c.fault.Inject(faultfs.Rule{Ops: faultfs.OpMapWrite | faultfs.OpWrite | faultfs.OpAllocate, Name: c.path("index/*"), Count: count, Err: faultfs.ErrIO})
		for i := range 20 {
			m := keyed(i)
			if res, err := s.Put(context.Background(), m); err == nil {
				c.note(res, m)
			}
		}
		waitDispatched(t, s)
		if got := bodies(t, s, "TopicTest", 0, 0); len(got) != len(c.acked) || len(got) < 4 {
			t.Errorf("%d messages, %d were acknowledged", len(got), len(c.acked))
		}
		if len(c.notes.failedWrites()) == 0 {
			t.Error("the failure was not reported")
		}
		c.stop(s, stopKill)
		s = c.open()
		c.verify(s)
		mustClose(t, s)
	}
}
