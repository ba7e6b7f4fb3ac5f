package store

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

const anyRead = faultfs.OpRead | faultfs.OpMapRead

// crashOpened opens what a crash left of the site's store and returns the
// file system with its counters.
func (c *site) crashOpened(s *Store, policy memfs.Policy, change func(*Options)) (*Store, *faultfs.FS) {
	c.t.Helper()
	left := *c
	left.fs = c.fs.(*memfs.FS).CrashClone(policy)
	left.fault = faultfs.New(left.fs)
	opened, err := Open(context.Background(), c.dir, left.options().with(change))
	must(c.t, err)
	return opened, left.fault
}

// TestRecoveryIsBounded: what opening after a crash reads depends on what was
// written since the last checkpoint, not on the size of the store: the log, the
// queues and the index of a store ten times as large cost the same.
func TestRecoveryIsBounded(t *testing.T) {
	const fileSize, slots, entries, since = 64 << 10, 500, 2000, 200
	for _, policy := range []memfs.Policy{memfs.KeepAll, memfs.LoseRandomPages | memfs.Torn} {
		t.Run(policy.String(), func(t *testing.T) {
			cost := make(map[string][]int64) // by part of the store, for each size
			parts := []string{"commitlog/*", "consumequeue/*/*/*", "index/*"}
			for _, before := range []int{1500, 15_000} {
				c := newSite(t, inMemory)
				c.opts.CommitLogFileSize, c.opts.IndexSlots, c.opts.IndexEntries = fileSize, slots, entries
				s := c.open()
				put := func(n int) (bytes int64) {
					for i := range n / 10 {
						var msgs []*message.Message
						for j := range 10 {
							msgs = append(msgs, toTopic(fmt.Sprintf("T%d", i%5), fmt.Sprintf("%d-%d", i, j), "KEYS", fmt.Sprintf("k%d", i*10+j)))
						}
						res, err := s.PutBatch(context.Background(), msgs)
						must(t, err)
						bytes += int64(res.Size)
					}
					return bytes
				}
				put(before)
				waitDispatched(t, s)
				must(t, s.Sync(context.Background()))
				written := put(since)
				waitDispatched(t, s)
				opened, counts := c.crashOpened(s, policy, func(*Options) {})
				if r := opened.Recovery(); r.Replayed > since || policy == memfs.KeepAll && r.Replayed < since {
					t.Errorf("%d messages before: %d records were replayed, %d were put since the checkpoint", before, r.Replayed, since)
				}
				for _, part := range parts {
					read := counts.Count(anyRead, c.path(part))
					cost[part] = append(cost[part], read.Bytes)
				}
				// Replayed records are read twice: to find the end of the log, and to
				// write them again. The file with the checkpoint's last record is read as well.
				if log := cost["commitlog/*"][len(cost["commitlog/*"])-1]; log > 3*written+3*fileSize {
					t.Errorf("%d messages before: %d bytes of the log were read for %d that were written since the checkpoint", before, log, written)
				}
				mustClose(t, opened)
				s.abandon()
			}
			for _, part := range parts {
				small, large := cost[part][0], cost[part][1]
				t.Logf("%s: %d and %d bytes", part, small, large)
				most := small + small/2 + fileSize
				if part == "index/*" { // the pages that are lost decide how often the newest of eight files is read
					most = 4 * indexfile.Geometry{Slots: slots, Entries: entries}.Size()
				}
				if large > most {
					t.Errorf("%s: a small store cost %d bytes, one ten times as large %d", part, small, large)
				}
			}
		})
	}
}

// TestRecoveryOfManyQueues: with many queues of several files each, opening
// after a crash looks at a few places of each, however many files it has; and
// progress is shown. -crash.long makes it ten thousand queues.
func TestRecoveryOfManyQueues(t *testing.T) {
	queues := crashPick(100, 500, 10_000)
	few := manyQueues(t, queues, 17)  // four files
	many := manyQueues(t, queues, 57) // twelve files
	if few.Calls != many.Calls || few.Bytes != many.Bytes {
		t.Errorf("opening %d queues reads %+v of four files each and %+v of twelve", queues, few, many)
	}
}

// manyQueues crashes a store with n messages in each queue and returns what
// opening it reads of queue files.
func manyQueues(t *testing.T, queues, n int) faultfs.Counter {
	c := newSite(t, inMemory)
	c.unchecked = true // some seconds, and it is checked elsewhere
	c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize = 4<<20, 5*20
	c.opts.Flush, c.opts.NoIndex = FlushAsync, true
	s := c.open()
	for q := range queues {
		var msgs []*message.Message
		for range n {
			msgs = append(msgs, &message.Message{Topic: fmt.Sprintf("T%d", q/8), QueueID: int32(q % 8), Body: []byte("x")})
		}
		if _, err := s.PutBatch(context.Background(), msgs); err != nil {
			t.Fatal(err)
		}
	}
	waitDispatched(t, s)
	must(t, s.Sync(context.Background()))
	c.putMany(s, "T0", 0, 10)
	waitDispatched(t, s)
	var shown []Progress
	opened, counts := c.crashOpened(s, memfs.KeepAll, func(o *Options) { o.Progress = func(p Progress) { shown = append(shown, p) } })
	files := counts.Count(faultfs.OpOpen, c.path("consumequeue/*/*/*"))
	read := counts.Count(anyRead, c.path("consumequeue/*/*/*"))
	t.Logf("%d queues of %d messages: %d files opened, %d bytes read in %d calls", queues, n, files.Calls, read.Bytes, read.Calls)
	if files.Calls > int64(4*queues) || read.Bytes > int64(400*queues) {
		t.Errorf("%d files of %d queues were opened, %d bytes read", files.Calls, queues, read.Bytes)
	}
	if log := counts.Count(anyRead, c.path("commitlog/*")); log.Bytes > 3*4<<20 {
		t.Errorf("%d bytes of the log were read", log.Bytes)
	}
	last := make(map[string]Progress)
	for _, p := range shown {
		if before, ok := last[p.Step]; ok && (p.Done < before.Done || p.Total != before.Total) || p.Done > p.Total {
			t.Errorf("progress %+v after %+v", p, before)
		}
		last[p.Step] = p
	}
	if p := last["opening consume queues"]; p.Total != int64(queues) || p.Done != p.Total || p.Unit != "queues" {
		t.Errorf("progress of the queues: %+v", p)
	}
	for _, step := range []string{"checking the commit log", "replaying"} {
		if p := last[step]; p.Done != p.Total || p.Total == 0 || p.Unit != "bytes" {
			t.Errorf("progress of %s: %+v", step, p)
		}
	}
	if opened.Stats().Queues != queues {
		t.Errorf("%d queues", opened.Stats().Queues)
	}
	mustClose(t, opened)
	s.abandon()
	return read
}

// Upstream fault L7.
func TestOpenReadsLittleOfTheLog(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize = 16 << 10
	c.keyStep = 20
	s := c.open()
	c.putMany(s, "TopicTest", 0, 1300) // ten files, the index not full
	c.stop(s, stopClean)
	if n := len(c.names("commitlog")); n < 10 {
		t.Fatalf("%d files", n)
	}
	c.fault = faultfs.New(c.fs)
	s = c.open()
	read := c.fault.Count(faultfs.OpRead|faultfs.OpMapRead, c.path("commitlog", "*"))
	if read.Bytes > 3*16<<10 {
		t.Errorf("%d bytes of the log were read", read.Bytes)
	}
	if s.Recovery().Replayed > 0 {
		t.Errorf("%d records were dispatched again", s.Recovery().Replayed)
	}
	c.verify(s)
	mustClose(t, s)
}

// Upstream fault L15.
func TestOpenReadsLittleOfTheQueues(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize, c.keyStep = 16<<20, 500
	s := c.open()
	const queues, files = 20, 3
	for i := range queues * files * 100 { // batches, for speed
		var msgs []*message.Message
		for range 10 {
			msgs = append(msgs, toTopic(fmt.Sprintf("T%02d", i%queues), "x"))
		}
		c.putBatch(s, msgs...)
	}
	c.stop(s, stopClean)
	for _, how := range []stop{stopClean, stopAbort} {
		left := c.fork()
		if how == stopAbort {
			left.create("abort", nil)
		}
		left.fault = faultfs.New(left.fs)
		s := left.open()
		var read faultfs.Counter
		for i := range queues {
			n := left.fault.Count(faultfs.OpRead|faultfs.OpMapRead, left.path(fmt.Sprintf("consumequeue/T%02d/0/*", i)))
			read.Bytes, read.Calls = read.Bytes+n.Bytes, read.Calls+n.Calls
		}
		// Some pages of the last file; all of a queue's files are 60 000 bytes.
		if most := int64(queues * 12_288); read.Bytes > most || read.Bytes == 0 {
			t.Errorf("%s: %d bytes of %d queues were read", how, read.Bytes, queues)
		}
		for i := range queues {
			left.queueRange(s, fmt.Sprintf("T%02d", i), 0, 0, files*1000)
		}
		s.abandon()
	}
}

func TestRecoveryReadsTheLogOnce(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	for i := range 300 {
		c.put(s, toTopic(fmt.Sprint("T", i%3), strings.Repeat("x", 1000), "KEYS", fmt.Sprint("k", i)))
	}
	must(t, s.writeFlushedTime()) // what may be unflushed is read once more, to be written again
	opened, counts := c.crashOpened(s, memfs.LoseUnsynced, func(*Options) {})
	_, end := opened.Range()
	// The search for the end reads positionally, and replay through the mapping.
	if read := counts.Count(faultfs.OpMapRead, c.path("commitlog/*")).Bytes; read > int64(end)/10 || opened.Recovery().Replayed != 300 {
		t.Errorf("replay read %d of %d bytes for %d records", read, end, opened.Recovery().Replayed)
	}
	c.verify(opened)
	mustClose(t, opened)
	s.abandon()
}

func TestNotesFollowTheLimitOfTheRuntime(t *testing.T) {
	const limit = 768 << 20 // the runtime's share of 1 GiB
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	if got := notesLimit(); got > 32<<20 {
		t.Errorf("the notes may take %d bytes of %d", got, limit)
	}
}

// After a kill, opening leaves a slow checkpoint to the background, which writes it soon.
func TestOpeningLeavesASlowCheckpointForLater(t *testing.T) {
	for name, tc := range map[string]struct {
		lostIndexed bool // the old checkpoint vouches for index entries of a lost record
		later       bool
	}{
		"the old one holds":            {later: true},
		"the index was ahead of a cut": {lostIndexed: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSite(t, inMemory)
				c.opts.CheckpointInterval = time.Hour
				s := c.open()
				c.put(s, keyed(0))
				waitDispatched(t, s)
				must(t, s.Sync(t.Context()))
				v, old := s.checkpoint.Load()
				for id := range int32(slowCheckpointQueues) {
					m := keyed(int(id) + 1)
					m.QueueID = id
					c.put(s, m)
				}
				_, end := s.Range()
				if tc.lostIndexed {
					mustPut(t, s, keyed(1000))
					waitDispatched(t, s)
					s.dispatcher.CatchUpIndex()
					state, err := s.index.Sync()
					must(t, err)
					ext := *old
					ext.Index = checkpoint.IndexState(state)
					must(t, s.checkpoint.Save(v, &ext))
				}
				c.powerCut(s, memfs.KeepAll)
				c.cutLog(end)

				s = c.open()
				if ext := savedCheckpoint(s); (ext.DispatchedTo < end) != tc.later {
					t.Errorf("opening left a checkpoint at %d of %d", ext.DispatchedTo, end)
				}
				c.verify(s)
				c.put(s, keyed(2000))
				c.powerCut(s, memfs.LoseRandomPages)
				s = c.open()
				c.verify(s)
				time.Sleep(2 * time.Second)
				if ext := savedCheckpoint(s); ext.DispatchedTo != s.log.End() {
					t.Errorf("after two seconds the checkpoint is at %d of %d", ext.DispatchedTo, s.log.End())
				}
				mustClose(t, s)
			})
		})
	}
}

func savedCheckpoint(s *Store) checkpoint.Ext {
	s.checkpointMu.Lock()
	defer s.checkpointMu.Unlock()
	_, ext := s.checkpoint.Load()
	return *ext
}

// A store whose checkpoint is slow is rejected like any other if replay cannot write the index.
func TestSlowCheckpointIsNotLeftAfterAFailedWrite(t *testing.T) {
	for name, tc := range map[string]struct {
		ops       faultfs.Op
		err, want error
	}{
		"full disk":   {faultfs.OpAllocate, faultfs.ErrNoSpace, ErrDiskFull},
		"failed sync": {faultfs.OpSyncDir, errors.New("broken disk"), ErrReadOnly},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSite(t, inMemory)
				c.opts.CheckpointInterval = time.Hour
				c.opts.IndexSlots, c.opts.IndexEntries = 50, 50
				s := c.open()
				c.put(s, keyed(0))
				waitDispatched(t, s)
				must(t, s.Sync(t.Context()))
				for id := range int32(slowCheckpointQueues) {
					m := keyed(int(id) + 1)
					m.QueueID = id
					c.put(s, m)
				}
				must(t, s.writeFlushedTime())
				c.powerCut(s, memfs.KeepAll)

				c.fault = faultfs.New(c.fs)
				failing := false // from the first new index file on
				c.fault.Inject(faultfs.Rule{Err: tc.err, Match: func(call faultfs.Call) bool {
					failing = failing || call.Op == faultfs.OpCreate && strings.Contains(call.Name, indexDir)
					return failing && call.Op&tc.ops != 0
				}})
				s, err := Open(t.Context(), c.dir, c.options())
				if err == nil {
					s.abandon()
				}
				if !errors.Is(err, tc.want) {
					t.Fatalf("opening returned %v", err)
				}
				c.fault = nil
				s = c.open()
				c.verify(s)
				mustClose(t, s)
			})
		})
	}
}
