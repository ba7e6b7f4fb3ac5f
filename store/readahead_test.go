package store

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/readahead"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

const (
	coldRecords = 200
	coldRead    = 100 * time.Millisecond
)

// A coldStore has coldRecords messages, which are too far apart to share a read.
type coldStore struct {
	*Store
	disk   *faultfs.FS
	bodies []string
	at     []message.PhysicalOffset
}

func withColdStore(t *testing.T, props func(i int) []string, test func(*testing.T, coldStore)) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		c, opts := coldStore{disk: faultfs.New(fs)}, bubbleOptions(fs)
		opts.FS, opts.Flush, opts.Reserved = c.disk, FlushAsync, time.Hour
		c.Store = mustOpen(t, opts)
		defer mustClose(t, c.Store)
		defer c.disk.Clear()
		for i := range coldRecords {
			c.bodies = append(c.bodies, fmt.Sprint(i))
			c.at = append(c.at, mustPut(t, c.Store, testMessage(c.bodies[i], props(i)...)).PhysicalOffset)
			mustPut(t, c.Store, &message.Message{Topic: "Filler", Body: make([]byte, 36<<10)})
		}
		time.Sleep(20 * time.Second) // the units of the queues leave memory
		test(t, c)
	})
}

func withProps(props ...string) func(int) []string { return func(int) []string { return props } }

func TestColdDelayedMessagesAreOnTime(t *testing.T) {
	withColdStore(t, withProps("DELAY", "5"), func(t *testing.T, c coldStore) {
		c.disk.SlowReads(coldRead)
		time.Sleep(40*time.Second + 2*coldRead) // a minute after the puts
		c.disk.Clear()
		if got := bodies(t, c.Store, "TopicTest", 0, 0); !slices.Equal(got, c.bodies) {
			t.Errorf("delivered %q", got)
		}
	})
}

func TestColdQueryOverlapsItsReads(t *testing.T) {
	withColdStore(t, withProps("KEYS", "k"), func(t *testing.T, c coldStore) {
		slices.Reverse(c.bodies)
		inLog := func(call faultfs.Call) bool { return mentions([]string{call.Name}, "commitlog") > 0 }
		c.disk.Inject(faultfs.Rule{Ops: faultfs.OpMapRead, Match: inLog, Hook: func(faultfs.Call) { time.Sleep(coldRead) }})
		for _, q := range []struct {
			opts QueryOptions
			want []string
		}{{QueryOptions{}, c.bodies}, {QueryOptions{Max: 64, Before: c.at[100]}, c.bodies[100:164]}} {
			began := time.Now()
			if got := queryBodies(t, c.Store, "TopicTest", "k", q.opts); !slices.Equal(got, q.want) || time.Since(began) > time.Second {
				t.Errorf("%+v: after %v: %q", q.opts, time.Since(began), got)
			}
		}
	})
}

// drain pulls queue 0 of TopicTest to its end.
func (c coldStore) drain(t *testing.T, opts GetOptions) (got []string) {
	for next := message.QueueOffset(0); next < coldRecords; {
		res, err := c.Get("TopicTest", 0, next, opts)
		must(t, err)
		all, err := res.Messages()
		must(t, err)
		for _, m := range all {
			got = append(got, string(m.Body))
		}
		next = res.NextOffset
	}
	return got
}

func TestColdPullsOverlapTheirReads(t *testing.T) {
	for _, size := range []int{8, 32, 1024} {
		withColdStore(t, withProps(), func(t *testing.T, c coldStore) {
			c.disk.SlowReads(coldRead)
			began := time.Now()
			if got := c.drain(t, GetOptions{Max: size}); !slices.Equal(got, c.bodies) || time.Since(began) > 2*time.Second {
				t.Errorf("pulls of %d: after %v: %q", size, time.Since(began), got)
			}
		})
	}
}

// countingFilter hides the PreviewUnit of its Filter.
type countingFilter struct {
	Filter
	units int
}

func (f *countingFilter) MatchUnit(tags message.TagsCode) bool {
	f.units++
	return f.Filter.MatchUnit(tags)
}

func TestColdPullsReadOnlyWhatTheyNeed(t *testing.T) {
	everyTenth := func(i int) []string { return []string{"TAGS", fmt.Sprint(i % 10)} }
	counting := &countingFilter{Filter: Tags("9")}
	for _, filter := range []Filter{Tags("9"), counting} {
		withColdStore(t, everyTenth, func(t *testing.T, c coldStore) {
			c.disk.SlowReads(coldRead)
			c.disk.ResetCounts()
			got := c.drain(t, GetOptions{Filter: filter})
			if reads := c.disk.Count(faultfs.OpMapRead, "").Calls; len(got) != coldRecords/10 || reads != coldRecords/10 {
				t.Errorf("%T: %d reads for %d messages", filter, reads, len(got))
			}
		})
	}
	if counting.units != coldRecords {
		t.Errorf("the filter was asked about %d units", counting.units)
	}
	withColdStore(t, withProps(), func(t *testing.T, c coldStore) {
		c.disk.SlowReads(coldRead)
		c.disk.ResetCounts()
		_, err := c.Get("TopicTest", 0, 0, GetOptions{Max: 8})
		must(t, err)
		time.Sleep(time.Second)
		if reads := c.disk.Count(faultfs.OpMapRead, "").Calls; reads != 8 {
			t.Errorf("%d reads for one pull of 8", reads)
		}
	})
}

func TestRecordsReadAheadDoNotOutliveTheLog(t *testing.T) {
	withColdStore(t, withProps(), func(t *testing.T, c coldStore) {
		c.ReadAhead(c.at)
		synctest.Wait()
		last := c.at[coldRecords-1]
		c.Replication().Follow()
		_, err := c.Replication().Cut(t.Context(), last)
		must(t, err)
		must(t, c.Replication().Lead(t.Context()))
		if at := mustPut(t, c.Store, testMessage("new")).PhysicalOffset; at != last {
			t.Fatalf("the new message is at %d, not at %d", at, last)
		}
		if m, err := c.MessageAt(last); err != nil || string(m.Body) != "new" {
			t.Errorf("after a cut: %q, %v", m.Body, err)
		}

		time.Sleep(2 * time.Hour)
		c.ReadAhead(c.at)
		synctest.Wait()
		_, err = c.Clean(t.Context(), CleanOptions{AnyHour: true})
		must(t, err)
		if m, err := c.MessageAt(c.at[0]); !errors.Is(err, ErrNotFound) {
			t.Errorf("after retention: %q, %v", m.Body, err)
		}
	})
}

func TestReadingAheadFollowsTheLimitOfTheRuntime(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(768 << 20)) // the runtime's share of 1 GiB
	withColdStore(t, withProps(), func(t *testing.T, c coldStore) {
		var spans []readahead.Span
		for _, at := range c.at[:20] {
			spans = append(spans, readahead.Span{At: at, Size: 1 << 20})
		}
		if n := c.log.Ahead().Start(readahead.Due, spans); n > 4 {
			t.Errorf("a lane with a quarter of 16 MiB takes %d records of 1 MiB", n)
		}
	})
}
