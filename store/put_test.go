package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// TestPutIsBusyOnlyDuringSlowAppend: an append that takes long rejects other puts,
// and only as long as it lasts. Package commitlog tests an append that panics.
//
// Upstream fault A1.
func TestPutIsBusyOnlyDuringSlowAppend(t *testing.T) {
	c := newSite(t, variant{noMmap: true})
	c.fault = faultfs.New(c.fs)
	s := c.open()
	c.put(s, keyed(0))
	inside, release := make(chan struct{}), make(chan struct{})
	c.fault.Inject(faultfs.Rule{Ops: faultfs.OpWrite, Name: c.path("commitlog/*"), Count: 1, Hook: func(faultfs.Call) {
		close(inside)
		<-release
	}})
	slow := make(chan PutResult)
	go func() {
		res, err := s.Put(context.Background(), keyed(1))
		if err != nil {
			t.Error(err)
		}
		slow <- res
	}()
	<-inside
	c.clock.add(2 * time.Second)
	refused := make(chan error)
	go func() {
		_, err := s.Put(context.Background(), keyed(2))
		refused <- err
	}()
	select {
	case err := <-refused:
		if !errors.Is(err, ErrBusy) || PutStatusOf(err) != OSPageCacheBusy {
			t.Errorf("put beside a stuck append: %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Error("a put beside a stuck append waits for it")
		go func() { <-refused }()
	}
	close(release)
	c.note(<-slow, keyed(1))
	c.clock.add(2 * time.Second)
	mustPut(t, s, keyed(3))
	if got := len(bodiesAfter(t, s)); got != 3 {
		t.Errorf("%d messages", got)
	}
	mustClose(t, s)
}

// bodiesAfter waits for the dispatcher and returns the messages of TopicTest 0.
func bodiesAfter(t testing.TB, s *Store) []string {
	t.Helper()
	waitDispatched(t, s)
	return bodies(t, s, "TopicTest", 0, 0)
}

// Upstream fault A3.
func TestPutTimeNeverFalls(t *testing.T) {
	eachVariant(t, allVariants, func(t *testing.T, c *site) {
		s := c.open()
		last := int64(0)
		put := func() {
			t.Helper()
			res := c.put(s, keyed(len(c.acked)))
			if res.StoreTimestamp < last {
				t.Errorf("store time %d behind %d", res.StoreTimestamp, last)
			}
			last = res.StoreTimestamp
		}
		put()
		for _, how := range allStops {
			c.clock.add(-time.Hour)
			put()
			c.clock.add(30 * time.Minute)
			put()
			s = c.reopen(s, how)
			put()
			c.verify(s)
		}
		if last < testStart {
			t.Errorf("the last store time is %d", last)
		}
		// Searching by time relies on it.
		if off, found, err := s.OffsetByTime("TopicTest", 0, testStart, Lower); off != 0 || !found || err != nil {
			t.Errorf("lower: %d, %v, %v", off, found, err)
		}
		c.clock.set(testStart + 1)
		put()
		if off, found, err := s.OffsetByTime("TopicTest", 0, testStart+1, Lower); !found || err != nil || int(off) != len(c.acked)-1 {
			waitDispatched(t, s)
			if off, found, err = s.OffsetByTime("TopicTest", 0, testStart+1, Lower); !found || err != nil || int(off) != len(c.acked)-1 {
				t.Errorf("lower: %d, %v, %v", off, found, err)
			}
		}
		mustClose(t, s)
	})
}

// Upstream fault A5.
func TestPutRefusesUnparsableProperties(t *testing.T) {
	// Properties that upstream's parser fails on, and other malformed ones.
	poison := []message.Properties{
		message.NewProperties("INNER_NUM", "x", "INNER_BASE", "1"),
		message.NewProperties("INNER_NUM", "1", "INNER_BASE", "x"),
		message.NewProperties("INNER_NUM", "99999", "INNER_BASE", "1"),
		message.NewProperties("INNER_NUM", "-1", "INNER_BASE", "-1"),
		message.NewProperties("DELAY", "soon"),
		message.NewProperties("DUP_INFO", "no parts"),
		message.NewProperties("__CRC32#", "12"),
		message.NewProperties("INNER_MULTI_DISPATCH", "%LMQ%a", "INNER_MULTI_QUEUE_OFFSET", "x"),
		"no separator at all",
		"\x01\x02\x01\x02\x02\x02",
		"KEYS\x01a\x02KEYS\x01",
	}
	eachVariant(t, allVariants, func(t *testing.T, c *site) {
		c.keyStep, c.unchecked = 1<<30, true // keys of such properties are not the subject
		s := c.open()
		stored, refused := 0, 0
		for i, props := range poison {
			bad := testMessage(fmt.Sprint("bad ", i))
			bad.Properties = props
			for _, batch := range [][]*message.Message{{bad}, {keyed(1), bad, keyed(2)}} {
				_, before := s.Range()
				res, err := s.PutBatch(context.Background(), batch)
				if err != nil {
					refused++
					if PutStatusOf(err) != MessageIllegal {
						t.Errorf("properties %q: %v", props, err)
					}
					if _, end := s.Range(); end != before {
						t.Errorf("properties %q: a refused batch moved the end", props)
					}
					continue
				}
				stored++
				c.note(res, batch...)
			}
			if res, err := s.Put(context.Background(), bad); err == nil {
				stored++
				c.note(res, bad)
			}
			c.put(s, keyed(i))
		}
		for i, e := range c.acked { // a checksum is never the sender's
			c.acked[i].props = e.props.Delete(message.PropCRC32)
			if p := c.acked[i].props; p != "" && p[len(p)-1] != 2 {
				c.acked[i].props += "\x02" // the separator before the store's own
			}
		}
		if stored == 0 || refused == 0 {
			t.Errorf("%d stored, %d refused: the test shows nothing", stored, refused)
		}
		for _, how := range allStops {
			c.verify(s)
			s = c.reopen(s, how)
		}
		c.verify(s)
		if n := s.Stats().SkippedBytes; n > 0 {
			t.Errorf("%d bytes were skipped", n)
		}
		mustClose(t, s)
		// Upstream must be able to read it too: its parser takes each record.
		name, _ := c.logPlace(0)
		log := c.bytes(name)
		for _, e := range c.acked {
			if _, err := message.Check(log[e.physical:int(e.physical)+e.size], e.physical, message.CheckOptions{BodyCRC: true, Strict: true}); err != nil {
				t.Errorf("the record with properties %q: %v", e.props, err)
			}
		}
	})
}

// Upstream fault A6.
func TestPutPropertiesWithCRC(t *testing.T) {
	for _, crc := range []bool{false, true} {
		c := newSite(t, inMemory)
		c.opts.NoPropertyCRC = !crc
		s := c.open()
		with := func(n int) *message.Message { // n bytes of properties
			return testMessage("b", "p", strings.Repeat("x", n-3))
		}
		for _, n := range []int{32_700, 32_760, 32_767, 32_768, 40_000, 65_535, 65_536} {
			for name, put := range map[string]func() (PutResult, []*message.Message, error){
				"message": func() (PutResult, []*message.Message, error) {
					res, err := s.Put(context.Background(), with(n))
					return res, []*message.Message{with(n)}, err
				},
				"batch": func() (PutResult, []*message.Message, error) {
					msgs := []*message.Message{testMessage("a"), with(n), testMessage("c")}
					res, err := s.PutBatch(context.Background(), msgs)
					return res, msgs, err
				},
			} {
				_, before := s.Range()
				res, msgs, err := put()
				most := 32_767
				if crc {
					most -= 20 // what the CRC needs
				}
				if n <= most-1 && err != nil || n > most && PutStatusOf(err) != PropertiesSizeExceeded {
					t.Errorf("CRC %v, %s with %d bytes of properties: %v", crc, name, n, err)
				}
				if _, end := s.Range(); err != nil && end != before {
					t.Errorf("CRC %v, %s with %d bytes of properties: refused, but the end moved", crc, name, n)
				}
				if err == nil {
					c.note(res, msgs...)
				}
			}
		}
		if !crc { // else the stored properties have the CRC behind them
			c.verify(s)
		}
		n := len(c.acked)
		for _, how := range allStops {
			s = c.reopen(s, how)
			waitDispatched(t, s)
			c.queueRange(s, "TopicTest", 0, 0, message.QueueOffset(n))
			if got := bodies(t, s, "TopicTest", 0, 0); len(got) != n {
				t.Errorf("CRC %v: %d messages, want %d", crc, len(got), n)
			}
		}
		mustClose(t, s)
	}
}

// Upstream fault A8.
func TestPutWithPoolExhausted(t *testing.T) {
	for _, size := range []int{1, 2, 5} {
		c := newSite(t, variant{async: true})
		c.opts.TransientStorePool, c.opts.TransientStorePoolSize, c.opts.CommitLogFileSize = true, size, 8192
		c.keyStep = 10
		s := c.open()
		c.putMany(s, "TopicTest", 0, 250) // four files
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		must(t, s.Sync(ctx))
		cancel()
		if st := s.Stats(); st.FlushedOffset != st.EndOffset {
			t.Errorf("pool of %d: flushed to %d of %d", size, st.FlushedOffset, st.EndOffset)
		}
		c.verify(s)
		s = c.reopen(s, stopKill)
		c.verify(s)
		mustClose(t, s)
	}
}

// Upstream fault A9.
func TestPutSurvivesShortWrites(t *testing.T) {
	for _, pool := range []bool{false, true} {
		for _, short := range []int{1, 50} {
			t.Run(fmt.Sprintf("pool=%v/short=%d", pool, short), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newSite(t, variant{noMmap: !pool, async: pool})
					c.opts.TransientStorePool = pool
					c.opts.CommitLogFileSize, c.keyStep = 8192, 10
					c.fault = faultfs.New(c.fs)
					s := c.open()
					c.putMany(s, "TopicTest", 0, 3)
					c.fault.Inject(faultfs.Rule{Ops: faultfs.OpWrite, Name: c.path("commitlog/*"), Short: short, Count: 10})
					for range 100 {
						m := keyed(len(c.acked))
						res, err := s.Put(context.Background(), m)
						if err != nil {
							continue // rejected: nothing was stored
						}
						c.note(res, m)
						time.Sleep(50 * time.Millisecond) // virtual time: the committer works meanwhile
					}
					if len(c.acked) < 90 {
						t.Errorf("only %d puts succeeded", len(c.acked))
					}
					must(t, s.Sync(context.Background()))
					c.verify(s)
					s = c.reopen(s, stopKill)
					c.verify(s)
					mustClose(t, s)
				})
			})
		}
	}
}

// TestPutLongTopics: topics that brokers reject can be copied when asked for.
func TestPutLongTopics(t *testing.T) {
	fsys, clock := memfs.New(), newClock()
	opts := smallOptions(fsys, clock)
	m := testMessage("x")
	m.Topic = strings.Repeat("t", 200)
	s := mustOpen(t, opts)
	if _, err := s.Put(context.Background(), m); !errors.Is(err, ErrMessageIllegal) {
		t.Errorf("a topic of 200 bytes: %v", err)
	}
	mustClose(t, s)
	s = mustOpen(t, opts.with(func(o *Options) { o.LongTopics = true }))
	mustPut(t, s, m)
	mustClose(t, s)
	s = mustOpen(t, opts)
	if got := bodies(t, s, m.Topic, 0, 0); len(got) != 1 {
		t.Errorf("read %q", got)
	}
	mustClose(t, s)
	checkStore(t, fsys)
}
