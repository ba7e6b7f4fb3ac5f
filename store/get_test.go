package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// Upstream fault R1.
func TestGetCreatesNothing(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 3)
	waitDispatched(t, s)
	must(t, s.Sync(context.Background()))
	before := append(c.names(queueDir), c.names(queueDir, "TopicTest")...)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	for i := range 10_000 {
		topic, id := fmt.Sprintf("unknown%d", i/4), int32(i%4)
		if i%100 == 0 {
			topic, id = "TopicTest", int32(i+1)
		}
		if res, err := s.Get(topic, id, 7, GetOptions{}); err != nil || res.Status != NoMatchedLogicQueue || res.MaxOffset != 0 {
			t.Fatalf("get: %+v, %v", res, err)
		}
		if i%100 == 0 {
			_, _, err1 := s.QueueRange(topic, id)
			_, _, err2 := s.OffsetByTime(topic, id, testStart, Lower)
			_, err3 := s.PhysicalOffsetOf(topic, id, 0)
			_, err4 := s.StoreTimeAt(topic, id, 0)
			for _, err := range []error{err1, err2, err3, err4} {
				if !errors.Is(err, ErrNotFound) {
					t.Errorf("error %v", err)
				}
			}
			if err := s.WaitReadable(ctx, topic, id, 0); !errors.Is(err, context.Canceled) {
				t.Errorf("waiting: %v", err)
			}
			if got := c.query(s, topic+"x", "key0", QueryOptions{}); got != nil {
				t.Errorf("query: %v", got)
			}
		}
	}
	if n := s.Stats().Queues; n != 1 || len(s.Queues()) != 1 {
		t.Errorf("%d queues", n)
	}
	must(t, s.Sync(context.Background()))
	if after := append(c.names(queueDir), c.names(queueDir, "TopicTest")...); !slices.Equal(before, after) {
		t.Errorf("queues of %q, before of %q", after, before)
	}
	mustClose(t, s)
}

// Upstream fault R2.
func TestGetSkipsNothingAfterFailedRead(t *testing.T) {
	// In real time a read may look slow. The next ones are then read ahead together, and are fewer.
	synctest.Test(t, testGetSkipsNothingAfterFailedRead)
}

func testGetSkipsNothingAfterFailedRead(t *testing.T) {
	for _, where := range []string{"commitlog/*", "consumequeue/*/0/*"} {
		for nth := 1; nth <= 12; nth++ { // the n-th read of one pass fails
			c := newSite(t, variant{noMmap: true})
			s := c.open()
			c.putMany(s, "TopicTest", 0, 10)
			c.stop(s, stopClean)
			c.fault = faultfs.New(c.fs)
			s = c.open()
			rule := c.fault.Inject(faultfs.Rule{Ops: faultfs.OpRead, Name: c.path(where), Nth: nth, Count: 1, Err: faultfs.ErrIO})
			var got []message.QueueOffset
			failed := 0
			for off := message.QueueOffset(0); off < 10; {
				res, err := s.Get("TopicTest", 0, off, GetOptions{Max: 4})
				if err != nil {
					if failed++; failed > 1 || !errors.Is(err, faultfs.ErrIO) {
						t.Fatalf("%s: read %d: %v", where, nth, err)
					}
					continue // the next pull
				}
				for _, r := range res.Records {
					got = append(got, r.QueueOffset)
				}
				off = res.NextOffset
			}
			if want := []message.QueueOffset{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}; !slices.Equal(got, want) {
				t.Errorf("%s: read %d fails: got %v", where, nth, got)
			}
			if where == "commitlog/*" && nth <= 10 && rule.Hits() != 1 {
				t.Errorf("read %d did not fail", nth)
			}
			mustClose(t, s)
		}
	}
}

// Upstream fault R3.
func TestGetOfExpiredPositionZero(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize = 4096
	s := c.open()
	c.putMany(s, "TopicTest", 0, 40)
	c.clock.add(1000 * time.Hour)
	c.putMany(s, "TopicTest", 0, 40)
	c.retain(s)
	if first, _ := s.Range(); first == 0 {
		t.Fatal("the first file is there")
	}
	check := func() {
		t.Helper()
		for _, at := range []message.PhysicalOffset{0, 1, 100, -1, math.MinInt64, math.MaxInt64} {
			if m, err := s.MessageAt(at); !errors.Is(err, ErrNotFound) {
				t.Errorf("at %d: %+v, %v", at, m, err)
			}
		}
		if m, err := s.MessageByID(message.OffsetID(s.opts.StoreHost, 0)); !errors.Is(err, ErrNotFound) {
			t.Errorf("by id: %+v, %v", m, err)
		}
		if res, err := s.Get("TopicTest", 0, 0, GetOptions{}); err != nil || res.Status != OffsetTooSmall {
			t.Errorf("get at 0: %+v, %v", res, err)
		}
		c.verify(s)
	}
	check()
	s = c.reopen(s, stopKill)
	check()
	mustClose(t, s)
}

// Upstream fault R5.
func TestGetFromExpiredQueue(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize, c.opts.DeleteBatch = 4096, 100
	s := c.open()
	c.putMany(s, "TopicA", 0, 100)
	c.clock.add(time.Hour)
	c.putMany(s, "TopicB", 0, 40)
	c.clock.add(1000 * time.Hour)
	c.putMany(s, "TopicB", 0, 60)
	c.retain(s)
	if c.acked[0].topic != "TopicB" {
		t.Fatal("TopicA is not expired")
	}
	for range 3 {
		c.put(s, toTopic("TopicA", "new"))
	}
	c.verify(s)
	res, err := s.Get("TopicA", 0, 100, GetOptions{}) // where the consumer was
	if err != nil || len(res.Records) != 3 || res.NextOffset != 103 {
		t.Errorf("at the old offset: %+v, %v", res, err)
	}
	if res, err := s.Get("TopicA", 0, 50, GetOptions{}); err != nil || res.Status != OffsetTooSmall || res.NextOffset != 100 {
		t.Errorf("before it: %+v, %v", res, err)
	}
	mustClose(t, s)
}

// Upstream fault R6.
func TestGetAfterCloseFails(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 3)
	mustClose(t, s)
	ctx := context.Background()
	for name, call := range map[string]func() error{
		"get":       func() error { _, err := s.Get("TopicTest", 0, 0, GetOptions{}); return err },
		"put":       func() error { _, err := s.Put(ctx, keyed(0)); return err },
		"put batch": func() error { _, err := s.PutBatch(ctx, []*message.Message{keyed(0)}); return err },
		"query":     func() error { _, err := s.Query(ctx, "TopicTest", "key0", QueryOptions{}); return err },
		"at":        func() error { _, err := s.MessageAt(0); return err },
		"time":      func() error { _, _, err := s.OffsetByTime("TopicTest", 0, 0, Lower); return err },
		"sync":      func() error { return s.Sync(ctx) },
		"clean":     func() error { _, err := s.Clean(ctx, CleanOptions{}); return err },
		"wait":      func() error { return s.WaitReadable(ctx, "TopicTest", 0, 100) },
		"info":      func() error { _, err := s.Info(); return err },
	} {
		if err := call(); !errors.Is(err, ErrClosed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := s.Close(); err != nil {
		t.Errorf("closing again: %v", err)
	}
}

// panicAt is a filter that panics at one of the records.
type panicAt struct{ n int }

func (p *panicAt) MatchUnit(message.TagsCode) bool { return true }
func (p *panicAt) MatchRecord(*message.View) bool {
	if p.n--; p.n == 0 {
		panic("filter")
	}
	return true
}

// Upstream fault R7.
func TestGetSurvivesFilterPanic(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:2]) {
		c := newSite(t, v)
		c.opts.CommitLogFileSize = 4096
		s := c.open()
		c.putMany(s, "TopicTest", 0, 100)
		waitDispatched(t, s)
		for range 20 {
			func() {
				defer func() {
					if recover() == nil {
						t.Error("the filter did not panic")
					}
				}()
				_, _ = s.Get("TopicTest", 0, 0, GetOptions{Filter: &panicAt{3}})
			}()
		}
		c.verify(s)
		// Nothing is held: files can go and the store can be closed.
		c.clock.add(1000 * time.Hour)
		c.putMany(s, "TopicTest", 0, 30)
		c.retain(s)
		c.verify(s)
		mustClose(t, s)
	}
}

// Upstream fault R8.
func TestGetWithSelectiveFilter(t *testing.T) {
	const n = 20_000
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize, c.opts.NoIndex = 16<<20, true
	s := c.open()
	for range n / 100 {
		msgs := make([]*message.Message, 100)
		for i := range msgs {
			msgs[i] = testMessage("x", "TAGS", "common")
		}
		c.putBatch(s, msgs...)
	}
	mustPut(t, s, testMessage("the one", "TAGS", "rare"))
	waitDispatched(t, s)
	calls := func(o GetOptions) int {
		o.Filter = Tags("rare")
		off, calls := message.QueueOffset(0), 0
		for {
			res, err := s.Get("TopicTest", 0, off, o)
			must(t, err)
			calls++
			if res.NextOffset <= off {
				t.Fatalf("no progress at %d", off)
			}
			if len(res.Records) == 1 {
				return calls
			}
			off = res.NextOffset
		}
	}
	if got := calls(GetOptions{WireLimits: true}); got != (n+1+799)/800 {
		t.Errorf("%d calls with upstream's limit of 800 units", got)
	}
	if got := calls(GetOptions{Max: n + 1}); got != 1 {
		t.Errorf("%d calls when one may look at all units", got)
	}
	mustClose(t, s)
}

// TestGetReportsMissingUnits: units are lost from the middle of a queue, unnoticed
// by opening. Get reports their messages as corrupt.
//
// Upstream fault D2.
func TestGetReportsMissingUnits(t *testing.T) {
	base := newSite(t, inMemory)
	base.unchecked = true
	s := base.open()
	base.putMany(s, "TopicTest", 0, 900)
	base.stop(s, stopClean)
	reported := 0
	for hole := int64(30); hole < 890; hole += 87 {
		c := base.fork()
		c.zero("consumequeue/TopicTest/0/00000000000000000000", hole*20, hole*20+60)
		s := c.open()
		got, damaged := 0, 0
		for off := message.QueueOffset(0); off < 900; {
			res, err := s.Get("TopicTest", 0, off, GetOptions{Max: 1000})
			if err != nil || res.NextOffset <= off {
				t.Fatalf("hole at %d: get at %d: %+v, %v", hole, off, res, err)
			}
			got, damaged, off = got+len(res.Records), damaged+len(res.Damaged), res.NextOffset
		}
		if got+damaged != 900 {
			t.Errorf("hole at %d: %d messages and %d reports, want 900 together", hole, got, damaged)
		}
		reported += damaged
		s.abandon()
	}
	if reported == 0 {
		t.Error("opening noticed every hole: the test shows nothing")
	}
}

// Upstream fault Q9.
func TestMessageAtAnyPosition(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:2]) {
		c := newSite(t, v)
		c.opts.CommitLogFileSize = 4096
		s := c.open()
		body := "\xFF\xFF\xFF\xFF\x7F\xFF\xFF\xFF\x00\x00\x00\x00\x00\x00\x00\x5B\xDA\xA3\x20\xA7\x00\x00\x10\x00\xDA\xA3\x20\xA7"
		for range 50 {
			c.put(s, testMessage(body+body+body, "KEYS", "k"))
		}
		waitDispatched(t, s)
		_, end := s.Range()
		valid := make(map[message.PhysicalOffset]bool)
		for _, e := range c.acked {
			valid[e.physical] = true
		}
		for at := message.PhysicalOffset(-100); at < end+8192; at++ {
			m, err := s.MessageAt(at)
			switch {
			case valid[at]:
				if err != nil || m.PhysicalOffset != at {
					t.Errorf("at %d: %+v, %v", at, m, err)
				}
			case err == nil:
				t.Errorf("no message begins at %d, but %+v", at, m)
			case !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrNotFound):
				t.Errorf("at %d: %v", at, err)
			}
		}
		for _, id := range []string{"", "x", "7F00000100002A9F", "7F00000100002A9FFFFFFFFFFFFFFFFF", "7F00000100002A9F000000000000000G", "7F00000100002A9F0000000000000001"} {
			if m, err := s.MessageByID(id); err == nil {
				t.Errorf("id %q: %+v", id, m)
			}
		}
		// No file is held.
		c.clock.add(1000 * time.Hour)
		c.putMany(s, "TopicTest", 0, 40)
		c.retain(s)
		c.verify(s)
		mustClose(t, s)
	}
}

// Upstream fault Q10.
func TestReadBelowLogStart(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize = 4096
	s := c.open()
	c.putMany(s, "TopicTest", 0, 40)
	c.clock.add(1000 * time.Hour)
	c.putMany(s, "TopicTest", 0, 40)
	c.retain(s)
	first, end := s.Range()
	buf := make([]byte, 100)
	for _, at := range []message.PhysicalOffset{0, 1, first - 100, first - 1, end - 99, end, end + 1, -5} {
		if err := s.log.Read(at, buf); !errors.Is(err, ErrNotFound) {
			t.Errorf("100 bytes at %d of [%d, %d): %v", at, first, end, err)
		}
	}
	must(t, s.log.Read(first, buf))
	mustClose(t, s)
}

func TestGetResultBesideErrorIsNotFound(t *testing.T) {
	base := newSite(t, variant{noMmap: true})
	s := base.open()
	base.putMany(s, "TopicTest", 0, 3)
	base.stop(s, stopClean)
	for _, failing := range []string{"closed", "commitlog/*", "consumequeue/TopicTest/0/*"} {
		c := base.fork()
		c.fault = faultfs.New(c.fs)
		s := c.open()
		if failing == "closed" {
			mustClose(t, s)
		} else {
			defer s.abandon()
			c.fault.Fail(anyRead, c.path(failing), faultfs.ErrIO)
		}
		res, err := s.Get("TopicTest", 0, 1, GetOptions{})
		if err == nil || res.Status != GetFailed || res.NextOffset != 1 || len(res.Records) > 0 {
			t.Errorf("%s: %+v, %v", failing, res, err)
		}
	}
}

func TestAppendRecords(t *testing.T) {
	s := mustOpen(t, smallOptions(memfs.New(), newClock()).with(func(o *Options) { o.CommitLogFileSize, o.MaxMessageSize = 2<<20, 1<<20 }))
	defer mustClose(t, s)
	// The tags Aa and BB have one hash, so the filter reads a record and then drops it.
	for i, size := range []int{defaultGetBytes, 10, 3000, 20, defaultGetBytes, 1, 500} {
		mustPut(t, s, toTopic("T", strings.Repeat(fmt.Sprint(i), size), message.PropTags, []string{"Aa", "BB"}[i%2]))
	}
	waitDispatched(t, s)
	for n, filter := range map[int]Filter{7: nil, 4: Tags("Aa"), 3: Tags("BB"), 0: Tags("none")} {
		opts := GetOptions{MaxBytes: 1 << 20, Filter: filter}
		want, err := s.Get("T", 0, 0, opts)
		if err != nil || len(want.Records) != n {
			t.Fatalf("%d records, want %d: %v", len(want.Records), n, err)
		}
		for _, dst := range [][]byte{nil, []byte("kept"), make([]byte, 3, 1<<20)} {
			joined := slices.Clone(dst)
			buf, got, err := s.AppendRecords(dst, "T", 0, 0, opts)
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%d records, capacity %d: the result differs from that of Get: %v", n, cap(dst), err)
			}
			for i, r := range got.Records {
				if &r.Bytes[0] != &buf[len(joined)] {
					t.Errorf("%d records, capacity %d: record %d is not in the buffer", n, cap(dst), i)
				}
				joined = append(joined, r.Bytes...)
			}
			if !slices.Equal(buf, joined) || len(buf) <= cap(dst) && cap(buf) != cap(dst) {
				t.Errorf("%d records, capacity %d: a buffer of %d bytes, capacity %d", n, cap(dst), len(buf), cap(buf))
			}
		}
	}
}

// TestGetPassesUnitThatPointsBehindTheLog: no checksum covers a unit. One whose
// position the log has never reached is corruption, and nothing to wait for.
func TestGetPassesUnitThatPointsBehindTheLog(t *testing.T) {
	c := newSite(t, inMemory)
	c.unchecked = true
	s := c.open()
	c.putMany(s, "TopicTest", 0, 1500) // opening checks only the end of a queue
	c.stop(s, stopClean)
	c.patch("consumequeue/TopicTest/0/00000000000000000000", 7*20+2, []byte{1})
	s = c.open()
	defer mustClose(t, s)
	res, err := s.Get("TopicTest", 0, 7, GetOptions{Max: 2})
	must(t, err)
	if res.Status != Found || res.NextOffset != 10 || len(res.Damaged) != 1 || len(c.notes.damaged()) != 1 {
		t.Errorf("%v, next offset %d, damaged %v, reported %v", res.Status, res.NextOffset, res.Damaged, c.notes.damaged())
	}
}

// roomOf is a Room of so many bytes.
type roomOf int

func (r roomOf) Fits(bytes int) bool { return bytes <= int(r) }

func TestGetEndsBeforeARecordWithoutRoom(t *testing.T) {
	s := newSite(t, inMemory).open()
	first := mustPut(t, s, testMessage("one"))
	mustPut(t, s, testMessage("two"))
	waitDispatched(t, s)
	if size := s.SizeAt(first.PhysicalOffset); size != first.Size || s.SizeAt(first.PhysicalOffset+1) != 0 {
		t.Errorf("SizeAt is %d, want %d", size, first.Size)
	}
	for n, want := range []GetStatus{OffsetFoundNull, Found, Found} {
		res, err := s.Get(first.Topic, first.QueueID, 0, GetOptions{Room: roomOf((n+1)*first.Size - 1)})
		if err != nil || res.Status != want || len(res.Records) != n || res.NextOffset != message.QueueOffset(n) {
			t.Errorf("room for %d records: %+v, %v", n, res, err)
		}
	}
}
