package store

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/message"
)

// Upstream fault Q1.
func TestQueryAtExactStoreTime(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[1]}, func(t *testing.T, c *site) {
		s := c.open()
		for i := range 30 {
			c.put(s, testMessage(fmt.Sprint(i), "KEYS", fmt.Sprintf("k%d", i)))
			c.clock.add(437 * time.Millisecond)
		}
		waitDispatched(t, s)
		for i, e := range c.acked {
			key := fmt.Sprintf("k%d", i)
			for _, w := range []struct {
				from, to int64
				want     int
			}{{e.time, e.time, 1}, {e.time - 1, e.time, 1}, {e.time, e.time + 1, 1}, {e.time + 1, e.time + 5000, 0}, {0, e.time - 1, 0}, {e.time, 0, 1}} {
				if got := c.query(s, "TopicTest", key, QueryOptions{From: w.from, To: w.to}); len(got) != w.want {
					t.Errorf("%s at %d in [%d, %d]: %v, want %d", key, e.time-testStart, w.from-testStart, w.to-testStart, got, w.want)
				}
			}
		}
		mustClose(t, s)
	})
}

// Upstream fault Q2.
func TestQueryAfterClockSetBack(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.NoPropertyCRC = true // a record is edited
	c.unchecked = true
	s := c.open()
	c.clock.add(10 * time.Second)
	first := c.put(s, testMessage("1", "KEYS", "K"))
	c.clock.add(-10 * time.Second)
	c.put(s, testMessage("2", "KEYS", "K"))
	waitDispatched(t, s)
	check := func() {
		t.Helper()
		got := c.query(s, "TopicTest", "K", QueryOptions{From: testStart + 5000, To: testStart + 15_000})
		if !slices.Contains(got, first.PhysicalOffset) {
			t.Errorf("found %v, want the first", got)
		}
		c.verify(s)
	}
	check()
	// Java may write falling store times: the second message is the earlier one.
	c.stop(s, stopClean)
	c.patchLog(c.acked[1].physical+56, binary.BigEndian.AppendUint64(nil, testStart))
	c.acked[1].time = testStart
	c.remove("index", c.names("index")[0])
	c.remove("checkpoint")
	s = c.open()
	check()
	mustClose(t, s)
}

func TestQueryFirstEntryAfterRoll(t *testing.T) {
	eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
		c.opts.IndexEntries = 4
		s := c.open()
		for _, k := range []string{"a", "b", "c"} {
			c.put(s, testMessage(k, "KEYS", k))
		}
		c.clock.add(10 * time.Second)
		c.put(s, testMessage("d", "KEYS", "d"))
		check := func() {
			t.Helper()
			c.verify(s)
			at := int64(testStart + 10_000)
			for _, w := range []struct {
				from, to int64
				want     int
			}{{at, at, 1}, {at - 1, at, 1}, {at, at + 1, 1}, {0, 0, 1}, {at + 1, at + 1, 0}, {at - 5000, at - 1, 0}, {at + 10_000, at + 10_000, 0}} {
				if got := c.query(s, "TopicTest", "d", QueryOptions{From: w.from, To: w.to}); len(got) != w.want {
					t.Errorf("d in [%d, %d]: %v, want %d hits", w.from-at, w.to-at, got, w.want)
				}
			}
			if got := c.query(s, "TopicTest", "c", QueryOptions{From: at, To: at}); got != nil {
				t.Errorf("c is found 10 s late: %v", got)
			}
		}
		check()
		c.stop(s, stopClean)
		readers := c.indexReaders()
		if len(readers) != 2 {
			t.Fatalf("index files %q, want 2", c.names("index"))
		}
		h := readers[1].Header()
		if h.BeginTime != testStart+10_000 || h.BeginPhy != c.acked[3].physical || h.Count != 2 {
			t.Errorf("header of the second file: %+v", h)
		}
		var first indexfile.Entry
		must(t, readers[1].Entries(1, 2, func(_ int32, e indexfile.Entry) bool { first = e; return true }))
		if first.Seconds != 0 && first.Seconds != 10 {
			t.Errorf("the entry says %d s", first.Seconds)
		}
		// As Java writes it: seconds since the end of the file before.
		name := filepath.Join("index", c.names("index")[1])
		c.patch32(name, readers[1].EntryPos(1)+12, 10)
		for _, how := range allStops {
			s = c.open()
			check()
			c.stop(s, how)
		}
	})
}

// Upstream fault D7.
func TestQueryFirstEntryAfterIdleGap(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.IndexEntries = 4
	s := c.open()
	c.putMany(s, "TopicTest", 0, 3)
	c.clock.add(time.Minute)
	c.put(s, testMessage("late", "KEYS", "late"))
	waitDispatched(t, s)
	at := c.acked[3].time
	if got := c.query(s, "TopicTest", "late", QueryOptions{From: at - 1000, To: at + 1000}); len(got) != 1 {
		t.Errorf("found %v", got)
	}
	mustClose(t, s)
}

// Upstream fault D8.
func TestQueryAfterClockSetBackAtRoll(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[3]}, func(t *testing.T, c *site) {
		c.opts.IndexEntries = 4
		s := c.open()
		c.putMany(s, "TopicTest", 0, 3)
		waitDispatched(t, s)
		c.clock.add(-time.Hour)
		c.put(s, testMessage("b", "KEYS", "b"))
		c.put(s, testMessage("c", "KEYS", "c"))
		c.verify(s)
		for _, how := range allStops {
			s = c.reopen(s, how)
			c.verify(s)
		}
		c.stop(s, stopClean)
		readers := c.indexReaders()
		if h := readers[len(readers)-1].Header(); h.EndPhy != c.acked[4].physical {
			t.Errorf("the last of %q ends at %d, want %d", c.names("index"), h.EndPhy, c.acked[4].physical)
		}
	})
}

func TestQueryAfterClockAndZoneSetBack(t *testing.T) {
	london, err := time.LoadLocation("Europe/London")
	must(t, err)
	// At 01:00 UTC London goes back from UTC+1 to UTC.
	change := time.Date(2023, 10, 29, 1, 0, 0, 0, time.UTC).UnixMilli()
	eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
		c.opts.IndexEntries, c.opts.IndexLocation = 4, london
		c.clock.set(change - 10*60_000)
		s := c.open()
		n := 0
		three := func() {
			for range 3 {
				n++
				c.put(s, testMessage(fmt.Sprint(n), "KEYS", fmt.Sprintf("k%d", n)))
			}
			waitDispatched(t, s)
		}
		three()
		c.clock.add(-time.Hour)
		three()
		c.clock.set(change + 5*60_000)
		three()
		before := c.names("index")
		s = c.reopen(s, stopClean)
		c.verify(s)
		c.opts.IndexLocation = time.UTC
		three()
		c.verify(s)
		for _, how := range allStops {
			s = c.reopen(s, how)
			c.verify(s)
		}
		c.stop(s, stopClean)

		names := c.names("index")
		if len(names) != 4 {
			t.Fatalf("index files %q, want 4", names)
		}
		for _, name := range before {
			if !slices.Contains(names, name) {
				t.Errorf("file %s is gone", name)
			}
		}
		newest, last := "", message.PhysicalOffset(-1)
		for i, r := range c.indexReaders() {
			if h := r.Header(); h.Count != 4 {
				t.Errorf("file %s: %+v", names[i], h)
			} else if h.EndPhy > last {
				newest, last = names[i], h.EndPhy
			}
		}
		if last != c.acked[11].physical || newest != names[3] {
			t.Errorf("the newest file is %s, up to %d; files %q, last message at %d", newest, last, names, c.acked[11].physical)
		}
	})
}

// TestQueryIndexNamesOutOfOrder: names that a Java broker gave after its clock was
// set back. The newest file is the one that reaches furthest.
func TestQueryIndexNamesOutOfOrder(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[3]}, func(t *testing.T, c *site) {
		c.opts.IndexEntries = 4
		s := c.open()
		put := func(n int) {
			for range n {
				i := len(c.acked) + 1
				c.put(s, testMessage(fmt.Sprint(i), "KEYS", fmt.Sprintf("k%d", i)))
			}
			c.verify(s)
		}
		put(8)
		c.stop(s, stopClean)
		names := c.names("index")
		if len(names) != 3 {
			t.Fatalf("index files %q, want 3", names)
		}
		// The last one becomes the first by name.
		must(t, c.fs.Rename(c.path("index", names[2]), c.path("index", "20010101000000000")))
		must(t, c.fs.SyncDir(c.path("index")))
		for _, how := range allStops {
			s = c.open()
			c.verify(s)
			put(1)
			c.stop(s, how)
		}
		s = c.open()
		c.verify(s)
		mustClose(t, s)
	})
}
