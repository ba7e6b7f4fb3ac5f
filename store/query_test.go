package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

func TestQueryCollidingKeys(t *testing.T) {
	pairs := [][2]string{{"AaTopic", "Aa"}, {"BBTopic", "BB"}, {"AaTopic", "BB"}, {"BBTopic", "Aa"}}
	for _, p := range pairs {
		if h := message.JavaHash(p[0] + "#" + p[1]); h != -10606476 {
			t.Fatalf("%s#%s hashes to %d", p[0], p[1], h)
		}
	}
	eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
		s := c.open()
		first := c.put(s, toTopic("AaTopic", "1", "KEYS", "Aa")).PhysicalOffset
		second := c.put(s, toTopic("BBTopic", "2", "KEYS", "BB")).PhysicalOffset
		check := func(how stop) {
			t.Helper()
			waitDispatched(t, s)
			for i, want := range [][]message.PhysicalOffset{{first}, {second}, nil, nil} {
				for _, limit := range []int{0, 1, 10} {
					got := c.query(s, pairs[i][0], pairs[i][1], QueryOptions{Max: limit})
					if !slices.Equal(got, want) {
						t.Errorf("%s: %s %s, max %d: got %v, want %v", how, pairs[i][0], pairs[i][1], limit, got, want)
					}
				}
				if got := c.query(s, pairs[i][0], pairs[i][1], QueryOptions{UniqueKey: true}); got != nil {
					t.Errorf("%s: %s %s as a unique key: got %v", how, pairs[i][0], pairs[i][1], got)
				}
			}
			c.verify(s)
		}
		check("")
		for _, how := range allStops {
			s = c.reopen(s, how)
			check(how)
		}
		mustClose(t, s)
	})
}

// TestQueryLimitIgnoresCollisions: the newer of two messages has another key with
// the same hash.
//
// Upstream faults Q3, Q4.
func TestQueryLimitIgnoresCollisions(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	want := c.put(s, testMessage("right", "KEYS", "Aa")).PhysicalOffset
	for range 100 {
		c.put(s, testMessage("wrong", "KEYS", "BB"))
	}
	c.put(s, toTopic("Other", "other topic", "KEYS", "Aa"))
	waitDispatched(t, s)
	if message.IndexKeyHash("TopicTest", "Aa") != message.IndexKeyHash("TopicTest", "BB") {
		t.Fatal("the hashes differ")
	}
	for _, limit := range []int{1, 2, 64, 0} {
		if got := c.query(s, "TopicTest", "Aa", QueryOptions{Max: limit}); !slices.Equal(got, []message.PhysicalOffset{want}) {
			t.Errorf("max %d: %v, want %d", limit, got, want)
		}
	}
	mustClose(t, s)
}

func TestQueryKeysWithExtremeHashes(t *testing.T) {
	if h := message.JavaHash("TopicTest#vlsoaerz"); h != math.MinInt32 {
		t.Fatalf("hash %d", h)
	}
	if h := message.JavaHash("TopicTest#flrkafys"); h != 0 {
		t.Fatalf("hash %d", h)
	}
	eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
		s := c.open()
		c.put(s, testMessage("1", "KEYS", "vlsoaerz"))
		c.put(s, testMessage("2", "KEYS", "flrkafys"))
		c.verify(s)
		for _, how := range allStops {
			s = c.reopen(s, how)
			c.verify(s)
		}
		c.stop(s, stopClean)
		readers := c.indexReaders()
		if len(readers) != 1 {
			t.Fatalf("%d index files", len(readers))
		}
		var got []indexfile.Entry
		must(t, readers[0].Entries(1, readers[0].Header().Count, func(_ int32, e indexfile.Entry) bool {
			got = append(got, e)
			return true
		}))
		want := []indexfile.Entry{
			{Hash: 0, Phy: c.acked[0].physical},
			{Hash: 0, Phy: c.acked[1].physical, Prev: 1},
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("entries (-want +got)\n%s", d)
		}
		slots := c.usedSlots(indexDir+"/"+c.names(indexDir)[0], readers[0])
		if d := cmp.Diff(map[int32]int32{0: 2}, slots); d != "" {
			t.Errorf("slots (-want +got)\n%s", d)
		}
	})
}

func TestQueryKeysWithBlanks(t *testing.T) {
	eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
		s := c.open()
		three := c.put(s, testMessage("1", "KEYS", "order 1  x")).PhysicalOffset
		c.put(s, testMessage("2", "KEYS", " "))
		c.put(s, testMessage("3", "KEYS", "  y "))
		check := func() {
			t.Helper()
			c.verify(s)
			for key, want := range map[string]int{"order": 1, "1": 1, "x": 1, "y": 1, "order 1": 0, "order 1  x": 0, " ": 0} {
				if got := c.query(s, "TopicTest", key, QueryOptions{}); len(got) != want {
					t.Errorf("key %q: got %v, want %d hits", key, got, want)
				}
			}
			if _, err := s.Query(context.Background(), "TopicTest", "", QueryOptions{}); !errors.Is(err, ErrNotFound) {
				t.Errorf("the empty key: %v", err)
			}
		}
		check()
		for _, how := range allStops {
			s = c.reopen(s, how)
			check()
		}
		c.stop(s, stopClean)
		var at []message.PhysicalOffset
		for _, r := range c.indexReaders() {
			must(t, r.Entries(1, r.Header().Count, func(_ int32, e indexfile.Entry) bool {
				at = append(at, e.Phy)
				return true
			}))
		}
		if want := []message.PhysicalOffset{three, three, three, c.acked[2].physical}; !slices.Equal(at, want) {
			t.Errorf("index entries for records at %v, want %v", at, want)
		}
	})
}

// TestQueryMessageWithManyKeys stores a message with 10 000 keys, which need five
// index files, and one with more keys than properties can hold.
func TestQueryMessageWithManyKeys(t *testing.T) {
	tokens := make([]string, 10_000)
	for i := range tokens { // two characters each, of 100
		tokens[i] = string([]rune{rune(i%100) + 0xA1, rune(i/100) + 0xA1})
	}
	ascii := make([]string, 10_000)
	for i := range ascii { // two of 100 bytes: fits into the 32767 that properties may have
		ascii[i] = string([]byte{byte(i%94) + '!', byte(i/94%94) + '!'})
	}
	eachVariant(t, []variant{inMemory, allVariants[4]}, func(t *testing.T, c *site) {
		c.keyStep = 101
		s := c.open()
		c.put(s, testMessage("before", "KEYS", "b"))
		before := s.log.End()
		_, err := s.Put(context.Background(), testMessage("x", "KEYS", strings.Join(tokens, " ")))
		if !errors.Is(err, ErrPropertiesSizeExceeded) || PutStatusOf(err) != PropertiesSizeExceeded {
			t.Errorf("50 000 bytes of keys: %v", err)
		}
		if s.log.End() != before {
			t.Error("the refused message is in the log")
		}
		if got := c.query(s, "TopicTest", tokens[0], QueryOptions{}); got != nil {
			t.Errorf("a key of the refused message gives %v", got)
		}
		at := c.put(s, testMessage("many", "KEYS", strings.Join(ascii, " "))).PhysicalOffset
		c.put(s, testMessage("after", "KEYS", "a"))
		c.verify(s)
		if got := c.query(s, "TopicTest", ascii[7777], QueryOptions{}); !slices.Equal(got, []message.PhysicalOffset{at}) {
			t.Errorf("got %v", got)
		}
		for _, how := range allStops {
			s = c.reopen(s, how)
			c.verify(s)
		}
		if c.fs != vfs.OS() && tier.RunsSlow() {
			c.keyStep = 1
			c.verifyKeys(s)
		}
		mustClose(t, s)
	})
}

func TestQueryRepeatedKey(t *testing.T) {
	eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
		s := c.open()
		c.put(s, testMessage("1", "KEYS", "k k"))
		c.put(s, testMessage("2", "KEYS", "u k", "UNIQ_KEY", "u"))
		c.put(s, testMessage("3", "KEYS", "k k k j"))
		waitDispatched(t, s)
		for i := range 4 { // dispatched again each time
			c.verify(s)
			if got := queryBodies(t, s, "TopicTest", "k", QueryOptions{Max: 10}); !slices.Equal(got, []string{"3", "2", "1"}) {
				t.Errorf("opening %d: k gives %q", i, got)
			}
			if got := queryBodies(t, s, "TopicTest", "k", QueryOptions{Max: 1}); !slices.Equal(got, []string{"3"}) {
				t.Errorf("opening %d: k, max 1, gives %q", i, got)
			}
			if i == 0 {
				s = c.reopen(s, stopKill)
				if s.Recovery().Replayed == 0 {
					t.Error("nothing was dispatched again: the test shows nothing")
				}
			} else {
				s = c.reopen(s, stopAbort)
			}
		}
		mustClose(t, s)
	})
}

// Upstream fault Q5.
func TestQuerySkipsExpiredHits(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize = 4096
	s := c.open()
	for range 30 {
		c.put(s, testMessage("old", "KEYS", "k"))
	}
	c.putMany(s, "TopicTest", 0, 20)
	c.clock.add(1000 * time.Hour)
	c.putMany(s, "TopicTest", 0, 60)
	c.retain(s)
	for range 3 {
		if got := c.query(s, "TopicTest", "k", QueryOptions{Max: 1}); got != nil {
			t.Errorf("expired hits: %v", got)
		}
	}
	if said := c.notes.damaged(); len(said) > 0 || s.Stats().DamagedReads > 0 {
		t.Errorf("expired hits are reported as damage: %v", said)
	}
	// They do not use up the limit.
	kept := c.put(s, testMessage("new", "KEYS", "k")).PhysicalOffset
	waitDispatched(t, s)
	if got := c.query(s, "TopicTest", "k", QueryOptions{Max: 2}); !slices.Equal(got, []message.PhysicalOffset{kept}) {
		t.Errorf("got %v, want %d", got, kept)
	}
	mustClose(t, s)
}

// Upstream fault Q6.
func TestQueryPagesNewestFirst(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.IndexEntries = 30 // several files
	s := c.open()
	for i := range 200 {
		c.clock.add(time.Second)
		c.put(s, testMessage(fmt.Sprint(i), "KEYS", "k"))
	}
	waitDispatched(t, s)
	all := c.query(s, "TopicTest", "k", QueryOptions{})
	var want []message.PhysicalOffset
	for _, e := range slices.Backward(c.acked) {
		want = append(want, e.physical)
	}
	if !slices.Equal(all, want) {
		t.Errorf("all: %v", all)
	}
	if got := c.query(s, "TopicTest", "k", QueryOptions{Max: 10}); !slices.Equal(got, want[:10]) {
		t.Errorf("max 10: %v, want %v", got, want[:10])
	}
	var pages []message.PhysicalOffset
	for before := message.PhysicalOffset(0); len(pages) < 200; {
		page := c.query(s, "TopicTest", "k", QueryOptions{Max: 17, Before: before})
		if len(page) == 0 {
			break
		}
		pages = append(pages, page...)
		before = page[len(page)-1]
	}
	if !slices.Equal(pages, want[:len(pages)]) || len(pages) < 199 {
		t.Errorf("pages of 17: %v", pages)
	}
	mustClose(t, s)
}

// Frequent queries read the index through a mapping, which must show new entries,
// and must not crash the process when the file is cut under it.
func TestFrequentQueries(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(t.Context(), dir, smallOptions(nil, newClock()).with(func(o *Options) { o.DiskWarningPercent = 100 }))
	must(t, err)
	defer s.abandon()
	for i := range 3 {
		mustPut(t, s, keyed(i))
		waitDispatched(t, s)
		for range 1000 {
			if got := queryBodies(t, s, "TopicTest", fmt.Sprint("k", i), QueryOptions{}); len(got) != 1 {
				t.Fatalf("key %d finds %q", i, got)
			}
		}
	}
	must(t, os.Truncate(s.index.Files()[0].Path, 0))
	if got, _ := s.Query(t.Context(), "TopicTest", "k0", QueryOptions{}); len(got) != 0 {
		t.Fatalf("an empty index finds %d messages", len(got))
	}
}

func TestQueryRecordsMayBeKept(t *testing.T) {
	eachVariant(t, oppositeVariants[:1], func(t *testing.T, c *site) {
		s := c.open()
		c.put(s, toTopic("T", "older", "KEYS", "k"))
		c.put(s, toTopic("T", "newer", "KEYS", "k"))
		waitDispatched(t, s)
		var kept [][]byte
		err := s.QueryRecords(t.Context(), "T", "k", QueryOptions{}, func(rec []byte) error {
			kept = append(kept, rec)
			return nil
		})
		if err != nil || len(kept) != 2 || !strings.Contains(string(kept[0]), "newer") {
			t.Errorf("records %q, error %v", kept, err)
		}
	})
}
