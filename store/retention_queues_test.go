package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
)

func TestRetentionOfWholeTopic(t *testing.T) {
	for _, by := range []string{"retention", "hand"} {
		for _, cqSize := range tier.Sample(2, []int64{400, 20_000}) {
			t.Run(fmt.Sprintf("%s/cq=%d", by, cqSize), func(t *testing.T) {
				eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
					c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize, c.opts.DeleteBatch = 16<<10, cqSize, 100
					c.keyStep = 5
					s := c.open()
					c.putMany(s, "TopicA", 0, 250)
					lastA := c.acked[249].physical
					fill := func(files message.PhysicalOffset) {
						for c.acked[len(c.acked)-1].physical/(16<<10) < lastA/(16<<10)+files {
							c.putMany(s, "TopicB", 0, 25)
						}
					}
					fill(1)
					c.clock.add(100 * time.Hour)
					fill(6)
					var gone []entry
					if by == "retention" {
						all := slices.Clone(c.acked)
						c.retain(s)
						gone = all[:len(all)-len(c.acked)]
					} else {
						c.stop(s, stopClean)
						first := message.PhysicalOffset(0)
						for first <= lastA {
							name, _ := c.logPlace(first)
							c.remove(name)
							first += 16 << 10
						}
						gone = slices.Clone(c.acked)
						c.forget(func(e entry) bool { return e.physical < first })
						gone = gone[:len(gone)-len(c.acked)]
						s = c.open()
					}
					if c.acked[0].topic != "TopicB" {
						t.Fatal("messages of TopicA are left")
					}
					check := func(what string) {
						t.Helper()
						c.verify(s)
						c.queueRange(s, "TopicA", 0, 250, 250)
						c.queueRange(s, "TopicB", 0, c.acked[0].offset, c.acked[len(c.acked)-1].offset+1)
						for _, off := range []message.QueueOffset{0, 1, 249} {
							res, err := s.Get("TopicA", 0, off, GetOptions{})
							if err != nil || res.Status != OffsetTooSmall || res.NextOffset != 250 || res.MinOffset != 250 || res.MaxOffset != 250 {
								t.Errorf("%s: get at %d: %+v, %v", what, off, res, err)
							}
						}
						if res, err := s.Get("TopicA", 0, 250, GetOptions{}); err != nil || res.Status != OffsetOverflowOne {
							t.Errorf("%s: get at 250: %+v, %v", what, res, err)
						}
						lo, hi, err := s.QueueRange("TopicA", 0)
						must(t, err)
						if lag := hi - max(0, lo); lag != 0 { // of a group at offset 0
							t.Errorf("%s: lag %d", what, lag)
						}
						for _, e := range gone[:5] {
							for k := range e.props.Keys() {
								if got := c.query(s, e.topic, k, QueryOptions{}); got != nil {
									t.Errorf("%s: key %s of a deleted message gives %v", what, k, got)
								}
							}
						}
					}
					check("after deletion")
					for _, how := range allStops {
						s = c.reopen(s, how)
						check(string(how))
					}
					if res := c.put(s, &message.Message{Topic: "TopicA", Body: []byte("next"), Properties: message.NewProperties("KEYS", "next")}); res.QueueOffset != 250 {
						t.Errorf("the next message of TopicA has offset %d", res.QueueOffset)
					}
					for _, how := range []stop{stopKill, stopClean} {
						s = c.reopen(s, how)
						c.verify(s)
						c.queueRange(s, "TopicA", 0, 250, 251)
					}
					mustClose(t, s)
				})
			})
		}
	}
}

// TestRetentionOfAllTopics: the same when nothing of any topic is left but the
// newest file.
func TestRetentionOfAllTopics(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize = 4096
	s := c.open()
	c.putMany(s, "TopicA", 0, 250)
	c.clock.add(1000 * time.Hour)
	c.retain(s)
	for range 5 { // never the newest file, however often
		if _, err := s.Clean(context.Background(), CleanOptions{AnyHour: true}); err != nil {
			t.Fatal(err)
		}
	}
	first, end := s.Range()
	c.forget(func(e entry) bool { return e.physical < first })
	if first >= end || len(c.acked) == 0 {
		t.Fatalf("the log has %d to %d", first, end)
	}
	for _, how := range allStops {
		c.verify(s)
		c.queueRange(s, "TopicA", 0, c.acked[0].offset, 250)
		s = c.reopen(s, how)
	}
	mustClose(t, s)
}

// The log no longer tells where such a queue ended. If a crash took it back to the last
// checkpoint, it would give offsets out again, and running consumers would skip those messages.
func TestQueueThatExpiresAfterTheLastCheckpointKeepsItsEnd(t *testing.T) {
	for _, how := range allStops {
		c := newSite(t, inMemory)
		c.opts.CommitLogFileSize = 4096
		s := c.open()
		c.putMany(s, "TopicA", 0, 5)
		c.putMany(s, "TopicB", 0, 100)
		c.clock.add(1000 * time.Hour)
		waitDispatched(t, s)
		if err := s.log.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if removed, err := s.Clean(t.Context(), CleanOptions{AnyHour: true}); len(removed) == 0 || err != nil {
			t.Fatalf("removed %v, %v", removed, err)
		}
		s = c.reopen(s, how)
		c.queueRange(s, "TopicA", 0, 5, 5)
		mustClose(t, s)
	}
}

// Upstream fault C7.
func TestRetentionRetriesQueueFiles(t *testing.T) {
	for _, where := range []string{"consumequeue/TopicTest/0/*", "index/*"} {
		c := newSite(t, inMemory)
		c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize, c.opts.IndexEntries, c.opts.DeleteBatch = 4096, 200, 20, 100
		c.fault = faultfs.New(c.fs)
		s := c.open()
		c.putMany(s, "TopicTest", 0, 100)
		c.clock.add(1000 * time.Hour)
		c.putMany(s, "TopicTest", 0, 60)
		waitDispatched(t, s)
		must(t, s.Sync(context.Background()))
		rule := c.fault.Fail(faultfs.OpRemove, c.path(where), faultfs.ErrIO)
		gone, err := s.Clean(context.Background(), CleanOptions{AnyHour: true})
		if !errors.Is(err, faultfs.ErrIO) || len(gone) == 0 || rule.Hits() == 0 {
			t.Errorf("%s: %d files, %v", where, len(gone), err)
		}
		first, _ := s.Range()
		c.forget(func(e entry) bool { return e.physical < first })
		before := len(c.names("consumequeue/TopicTest/0")) + len(c.names("index"))
		rule.Remove()
		if gone := c.clean(s, CleanOptions{AnyHour: true}); len(gone) != 0 { // nothing new for the log
			t.Errorf("%s: removed %+v", where, gone)
		}
		if after := len(c.names("consumequeue/TopicTest/0")) + len(c.names("index")); after >= before {
			t.Errorf("%s: %d queue and index files, %d before", where, after, before)
		}
		c.verify(s)
		mustClose(t, s)
	}
}

// TestRetentionOfFullQueueFile: a queue of exactly one full file, all
// of it expired, keeps counting.
//
// Upstream faults C9, C10.
func TestRetentionOfFullQueueFile(t *testing.T) {
	for n := 9; n <= 11; n++ {
		c := newSite(t, inMemory)
		c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize, c.opts.DeleteBatch = 4096, 200, 100
		s := c.open()
		c.putMany(s, "TopicA", 0, n)
		c.putMany(s, "TopicB", 0, 60)
		c.clock.add(1000 * time.Hour)
		c.putMany(s, "TopicB", 0, 60)
		c.retain(s)
		max := message.QueueOffset(n)
		c.queueRange(s, "TopicA", 0, max, max)
		c.clean(s, CleanOptions{AnyHour: true})
		for _, how := range []stop{stopKill, stopClean, stopAbort} {
			s = c.reopen(s, how)
			c.queueRange(s, "TopicA", 0, max, max)
		}
		if res := c.put(s, toTopic("TopicA", "next")); res.QueueOffset != max {
			t.Errorf("%d messages: the next has offset %d", n, res.QueueOffset)
		}
		c.verify(s)
		c.queueRange(s, "TopicA", 0, max, max+1)
		mustClose(t, s)
	}
}

// TestRetentionKeepsMessagesBeforeDamagedUnit: a unit whose position was corrupted
// looks expired. The search for the queue's minimum must not give up the messages
// in front of it.
func TestRetentionKeepsMessagesBeforeDamagedUnit(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize, c.opts.Reserved, c.unchecked = 4096, 72*time.Hour, true
	s := c.open()
	defer mustClose(t, s)
	c.putMany(s, "TopicTest", 0, 50)
	c.clock.add(73 * time.Hour)
	c.putMany(s, "TopicTest", 0, 150)
	waitDispatched(t, s)
	must(t, s.Sync(context.Background()))
	c.patch("consumequeue/TopicTest/0/00000000000000000000", 100*20+6, []byte{0}) // the first that is probed
	c.retain(s)
	c.queueRange(s, "TopicTest", 0, c.acked[0].offset, 200)
}
