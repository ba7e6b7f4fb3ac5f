package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func TestRecoverMissingQueues(t *testing.T) {
	for _, expire := range []bool{false, true} {
		for _, cqSize := range tier.Sample(2, []int64{400, 20_000}) {
			t.Run(fmt.Sprintf("expire=%v/cq=%d", expire, cqSize), func(t *testing.T) {
				eachVariant(t, oppositeVariants, func(t *testing.T, base *site) {
					base.opts.CommitLogFileSize, base.opts.ConsumeQueueFileSize, base.opts.DeleteBatch = 16<<10, cqSize, 100
					s := base.open()
					for i := range 500 {
						if i == 300 {
							base.clock.add(100 * time.Hour)
						}
						// Queue 0 of topic C has its messages at the front.
						topic, id := [...]string{"A", "B", "C"}[i%3], int32(i/3%2)
						if topic == "C" && id == 0 && i > 350 {
							topic = "A"
						}
						base.putMany(s, topic, id, 1)
					}
					if expire {
						base.retain(s)
					}
					base.verify(s)
					before := s.Queues()
					base.stop(s, stopClean)
					for _, how := range []stop{stopClean, stopAbort} {
						c := base.fork()
						want := make(map[string][][]byte)
						for _, q := range before {
							if expire && q.MinOffset == 0 {
								t.Errorf("%s/%d still begins at 0", q.Topic, q.QueueID)
							}
							want[fmt.Sprint(q)] = c.units(q.Topic, q.QueueID, q.MinOffset, q.MaxOffset)
						}
						c.remove("consumequeue")
						if how == stopAbort {
							c.create("abort", nil)
						}
						s := c.open()
						if d := cmp.Diff(before, s.Queues()); d != "" {
							t.Errorf("%s: queues (-before +after)\n%s", how, d)
						}
						c.verify(s)
						c.stop(s, stopClean)
						got := make(map[string][][]byte)
						for _, q := range before {
							got[fmt.Sprint(q)] = c.units(q.Topic, q.QueueID, q.MinOffset, q.MaxOffset)
						}
						if d := cmp.Diff(want, got); d != "" {
							t.Errorf("%s: units (-before +after)\n%s", how, clip(d))
						}
					}
				})
			})
		}
	}
}

// A new replica can fill several files of a queue before its first checkpoint.
func TestRecoverEmptyQueueFileAfterACrashWithoutCheckpoint(t *testing.T) {
	eachVariant(t, oppositeVariants, func(t *testing.T, c *site) {
		c.opts.ConsumeQueueFileSize = 400
		s := c.open()
		c.putMany(s, "A", 0, 70)
		c.stop(s, stopClean)
		const second = "consumequeue/A/0/00000000000000000400"
		c.remove("checkpoint")
		c.remove(second)
		c.create(second, nil)
		c.create("abort", nil)
		for range 2 {
			s = c.open()
			c.verify(s)
			c.stop(s, stopClean)
		}
	})
}

func TestRecoverRebuildsNoQueuesThatReplayWouldChange(t *testing.T) {
	for name, leave := range map[string]func(*site){
		"by Java": func(c *site) {
			f, err := checkpoint.Open(c.fs, c.path("checkpoint"), c.options().Now)
			must(t, err)
			v, _ := f.Load()
			must(t, errors.Join(f.Save(v, nil), f.Close()))
		},
		"with light queues switched off": func(c *site) {
			c.remove("checkpoint")
			c.opts.LightQueues = false
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachVariant(t, []variant{inMemory}, func(t *testing.T, c *site) {
				c.opts.ConsumeQueueFileSize, c.opts.LightQueues = 400, true
				s := c.open()
				c.putMany(s, "A", 0, 70)
				mustPut(t, s, toTopic("Talk", "0", message.PropInnerMultiDispatch, liteA))
				c.stop(s, stopClean)
				c.resize("consumequeue/A/0/00000000000000000400", 0)
				c.create("abort", nil)
				leave(c)
				if err := c.refused(); !errors.Is(err, ErrCorrupt) {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}

// Upstream fault L8.
func TestRecoverOneMissingQueue(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[1], allVariants[3]}, func(t *testing.T, base *site) {
		base.opts.ConsumeQueueFileSize = 400
		s := base.open()
		for i := range 90 {
			base.putMany(s, fmt.Sprintf("T%d", i%3), int32(i%2), 1)
		}
		base.stop(s, stopClean)
		for _, gone := range []string{"consumequeue/T1", "consumequeue/T0/1", "consumequeue/T2/0/00000000000000000000"} {
			for _, how := range []stop{stopClean, stopAbort} {
				c := base.fork()
				if len(c.names(gone)) == 0 {
					if _, err := c.fs.Stat(c.path(gone)); err != nil {
						t.Fatal(err)
					}
				}
				c.remove(gone)
				if how == stopAbort {
					c.create("abort", nil)
				}
				s := c.open()
				c.verify(s)
				for _, q := range s.Queues() {
					if q.MinOffset != 0 || q.MaxOffset != 15 {
						t.Errorf("%s, %s: %+v", gone, how, q)
					}
				}
				mustClose(t, s)
			}
		}
	})
}

// Upstream fault L9.
func TestRecoverMissingLastUnit(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[1], allVariants[3]}, func(t *testing.T, base *site) {
		s := base.open()
		base.putMany(s, "TopicTest", 0, 10)
		base.stop(s, stopClean)
		for n := range int64(10) { // units that are cut off
			c := base.fork()
			c.zero("consumequeue/TopicTest/0/00000000000000000000", (10-n)*20, 200)
			s := c.open()
			c.queueRange(s, "TopicTest", 0, 0, 10)
			c.verify(s)
			mustClose(t, s)
		}
	})
}

func TestRecoverQueueAheadOfLog(t *testing.T) {
	for _, logSize := range tier.Sample(2, []int64{3000, 1 << 20}) {
		for _, cqSize := range []int64{20_000, 30 * 20} {
			t.Run(fmt.Sprintf("log=%d/cq=%d", logSize, cqSize), func(t *testing.T) {
				eachVariant(t, []variant{inMemory, allVariants[1], allVariants[3]}, func(t *testing.T, base *site) {
					base.opts.CommitLogFileSize, base.opts.ConsumeQueueFileSize = logSize, cqSize
					s := base.open()
					base.putMany(s, "TopicTest", 0, 100)
					waitDispatched(t, s)
					killed := base.fork()
					base.stop(s, stopClean)
					for _, how := range allStops {
						c := base.fork()
						switch how {
						case stopKill:
							c = killed.fork()
						case stopAbort:
							c.create("abort", nil)
						}
						cut := c.acked[60].physical
						c.cutLog(cut)
						lost := slices.Clone(c.acked[60:])
						c.forget(func(e entry) bool { return e.physical >= cut })
						queueAhead(t, c, lost, how)
						if t.Failed() {
							t.Fatal(how)
						}
					}
				})
			})
		}
	}
}

func queueAhead(t *testing.T, c *site, lost []entry, how stop) {
	s := c.open()
	c.queueRange(s, "TopicTest", 0, 0, 60)
	c.verify(s)
	for _, e := range lost {
		for k := range e.props.Keys() {
			if got := c.query(s, "TopicTest", k, QueryOptions{}); got != nil {
				t.Errorf("key %s of a lost message gives %v", k, got)
			}
		}
	}
	if s.Stats().DamagedReads > 0 {
		t.Errorf("damage was met: %q", c.said(s))
	}
	res := c.put(s, testMessage("sixty", "KEYS", "sixty"))
	if res.QueueOffset != 60 || res.PhysicalOffset != lost[0].physical {
		t.Errorf("the next message has offset %d at %d, want 60 at %d", res.QueueOffset, res.PhysicalOffset, lost[0].physical)
	}
	s = c.reopen(s, how)
	c.verify(s)
	c.queueRange(s, "TopicTest", 0, 0, 61)
	mustClose(t, s)
	for i, u := range c.units("TopicTest", 0, 61, 100) {
		if u != nil && !allZero(u) {
			t.Errorf("unit %d is still % x", 61+i, u)
			break
		}
	}
}

func TestRecoverEmptiedLog(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[1], allVariants[3]}, func(t *testing.T, base *site) {
		s := base.open()
		base.putMany(s, "TopicTest", 0, 100)
		base.stop(s, stopClean)
		for _, how := range []stop{stopClean, stopAbort} {
			for _, damage := range []string{"zeroed", "removed", "directory removed"} {
				c := base.fork()
				switch damage {
				case "zeroed":
					c.cutLog(0)
				case "removed":
					for _, name := range c.names("commitlog") {
						c.remove("commitlog", name)
					}
				default:
					c.remove("commitlog")
				}
				if how == stopAbort {
					c.create("abort", nil)
				}
				if err := c.refused(); !errors.Is(err, ErrQueuesWithoutLog) {
					t.Errorf("%s, %s: %v", damage, how, err)
				}
				c.opts = c.opts.with(func(o *Options) { o.AllowEmptyLog = true })
				c.acked = nil
				s := c.open()
				c.verify(s)
				if res := c.put(s, testMessage("new", "KEYS", "key7")); res.QueueOffset != 0 || res.PhysicalOffset != 0 {
					t.Errorf("%s, %s: the first message: %+v", damage, how, res)
				}
				s = c.reopen(s, stopKill)
				c.verify(s)
				mustClose(t, s)
			}
		}
	})
}

// Upstream fault L12.
func TestRecoverAllZeroQueueFile(t *testing.T) {
	for _, how := range allStops {
		c := newSite(t, inMemory)
		c.opts.ConsumeQueueFileSize = 200
		s := c.open()
		c.putMany(s, "Full", 0, 10) // exactly one file
		c.putMany(s, "Other", 0, 5)
		waitDispatched(t, s)
		must(t, s.Sync(context.Background()))
		c.stop(s, how)
		c.create("consumequeue/Full/0/00000000000000000200", make([]byte, 200))
		// Another queue has a unit behind the end of the log.
		unit := consumequeue.AppendUnit(nil, consumequeue.Unit{Physical: 900_000, Size: 100, Tags: 1})
		c.patch("consumequeue/Other/0/00000000000000000000", 5*20, unit)
		s = c.open()
		c.queueRange(s, "Full", 0, 0, 10)
		c.queueRange(s, "Other", 0, 0, 5)
		c.verify(s)
		c.putMany(s, "Full", 0, 1)
		c.putMany(s, "Other", 0, 1)
		c.verify(s)
		mustClose(t, s)
	}
}

// Upstream fault L13.
func TestRecoverQueueOfOnlyFillUnits(t *testing.T) {
	for _, how := range allStops {
		c := newSite(t, inMemory)
		s := c.open()
		c.putMany(s, "Other", 0, 3)
		waitDispatched(t, s)
		must(t, s.Sync(context.Background()))
		c.stop(s, how)
		must(t, c.fs.MkdirAll(c.path("consumequeue/Filled/0")))
		file := make([]byte, 20_000)
		for i := range 7 {
			copy(file[i*20:], consumequeue.AppendUnit(nil, consumequeue.FillUnit))
		}
		c.create("consumequeue/Filled/0/00000000000000000000", file)
		s = c.open()
		c.verify(s)
		c.putMany(s, "Filled", 0, 2)
		c.putMany(s, "Other", 0, 1)
		c.verify(s)
		s = c.reopen(s, stopKill)
		c.verify(s)
		mustClose(t, s)
	}
}

// queueFrom1000 is a store whose log begins at 0 with messages whose queue
// offsets begin at 1000.
func queueFrom1000(t testing.TB, n int) *site {
	c := newSite(t, inMemory)
	c.opts.NoPropertyCRC = true // the records are edited
	s := c.open()
	c.putMany(s, "TopicTest", 0, n)
	c.stop(s, stopClean)
	for i := range c.acked {
		c.acked[i].offset += 1000
		c.patchLog(c.acked[i].physical+20, binary.BigEndian.AppendUint64(nil, uint64(c.acked[i].offset)))
	}
	c.remove("consumequeue")
	c.remove("checkpoint")
	return c
}

// Upstream fault L14.
func TestRecoverCountsNoFillUnits(t *testing.T) {
	c := queueFrom1000(t, 5)
	s := c.open()
	for _, how := range []stop{stopClean, stopAbort, stopKill, stopClean} {
		if lo, _ := s.Range(); lo != 0 {
			t.Fatalf("the log begins at %d", lo)
		}
		c.queueRange(s, "TopicTest", 0, 1000, 1005)
		c.verify(s)
		if res, err := s.Get("TopicTest", 0, 0, GetOptions{}); err != nil || res.Status != OffsetTooSmall || res.NextOffset != 1000 {
			t.Errorf("get at 0: %+v, %v", res, err)
		}
		s = c.reopen(s, how)
	}
	mustClose(t, s)
}

// TestRecoverQueueThatRestartedAtZero: a Java broker that deletes a topic leaves its
// records in the log; a topic made again begins at offset 0. Replaying the
// whole log gives the new queue, not a mixture.
func TestRecoverQueueThatRestartedAtZero(t *testing.T) {
	for name, lose := range map[string][]string{
		"checkpoint":            {"checkpoint"},
		"index":                 {"index"},
		"checkpoint and queues": {"checkpoint", "consumequeue"},
	} {
		t.Run(name, func(t *testing.T) {
			fs := memfs.NewCrashable(1)
			opts := smallOptions(fs, newClock())
			s := mustOpen(t, opts)
			for i := range 5 {
				mustPut(t, s, testMessage(fmt.Sprintf("old%d", i), "KEYS", "k"))
			}
			waitDispatched(t, s)
			s.dispatcher.Lock()
			if err := s.queues.RemoveTopic("TopicTest"); err != nil {
				t.Fatal(err)
			}
			s.dispatcher.Table.Retire("TopicTest")
			s.dispatcher.Table.Settle()
			s.dispatcher.Unlock()
			want := []string{"new0", "new1"}
			for _, body := range want {
				mustPut(t, s, testMessage(body, "KEYS", "k"))
			}
			mustClose(t, s)
			for _, dir := range lose {
				removeAll(t, fs, testDir+"/"+dir)
			}
			for range 2 {
				s = mustOpen(t, opts)
				if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, want) {
					t.Errorf("the queue holds %q, want %q", got, want)
				}
				mustClose(t, s)
			}
			s = mustOpen(t, opts)
			if r := s.Recovery(); r.Replayed > 0 {
				t.Errorf("a clean store is replayed again: %+v", r)
			}
			if res := mustPut(t, s, testMessage("new2")); res.QueueOffset != 2 {
				t.Errorf("the next message got offset %d", res.QueueOffset)
			}
			mustClose(t, s)
		})
	}
}

// Without a checkpoint, the log is read a second time only from the first wrong unit on.
func TestRecoverReplaysOnlyWhatDiffers(t *testing.T) {
	const n, fileSize, queue = 100, 4096, "/s/consumequeue/T/0/00000000000000000000"
	for name, tc := range map[string]struct{ flip, mostFiles int64 }{
		"nothing": {-1, 1}, "position": {70*20 + 7, 9}, "size": {70*20 + 11, 9}, "tags": {70*20 + 19, 9},
	} {
		t.Run(name, func(t *testing.T) {
			var reread int64
			fsys := memfs.New()
			opts := &Options{FS: fsys, CommitLogFileSize: fileSize, ConsumeQueueFileSize: 4000, NoIndex: true, Progress: func(p Progress) {
				if p == (Progress{"replaying", p.Done, p.Total, "bytes"}) {
					reread = p.Total
				}
			}}
			s, err := Open(t.Context(), "/s", opts)
			must(t, err)
			for range n {
				mustPut(t, s, &message.Message{Topic: "T", Body: make([]byte, 900), Properties: message.NewProperties("TAGS", "A")})
			}
			must(t, errors.Join(s.Close(), fsys.Remove("/s/checkpoint")))
			want, err := vfs.ReadFile(fsys, queue, 4000)
			must(t, err)
			if damaged := slices.Clone(want); tc.flip >= 0 {
				damaged[tc.flip] ^= 1
				must(t, vfs.WriteFileAtomic(fsys, queue, damaged))
			}
			s, err = Open(t.Context(), "/s", opts)
			must(t, err)
			must(t, s.Close())
			if got, _ := vfs.ReadFile(fsys, queue, 4000); !slices.Equal(got, want) {
				t.Error("the queue was not mended")
			}
			if got := s.Recovery().Replayed; got != n || reread == 0 || reread > tc.mostFiles*fileSize {
				t.Errorf("%d records compared, %d bytes read again", got, reread)
			}
		})
	}
}

// interruptRebuild stores n messages, removes files of the store, and ends the next
// opening when it has written the queue and not synced it.
func interruptRebuild(t *testing.T, n int, remove ...string) *memfs.FS {
	t.Helper()
	mem := memfs.NewCrashable(1)
	s := mustOpen(t, smallOptions(mem, newClock()))
	for i := range n {
		mustPut(t, s, keyed(i))
	}
	mustClose(t, s)
	for _, name := range remove {
		must(t, removeTree(mem, testDir+"/"+name))
	}
	fs := faultfs.New(mem)
	inQueue := func(c faultfs.Call) bool { return strings.Contains(c.Name, queueDir) }
	fs.Inject(faultfs.Rule{Ops: faultfs.OpSync, Match: inQueue, Hook: func(faultfs.Call) { fs.Crash() }})
	if _, err := Open(t.Context(), testDir, smallOptions(fs, newClock())); !fs.Crashed() {
		t.Fatalf("opening has synced no queue: %v", err)
	}
	return mem
}

// A queue that was being made again may have the end that the checkpoint names, and
// lack a page in front of it.
func TestPowerCutWhileQueuesAreRebuilt(t *testing.T) {
	const n, page = 900, 4096
	left := interruptRebuild(t, n, queueDir).CrashClone(memfs.KeepAll)
	f, err := left.Open(testDir+"/"+queueDir+"/TopicTest/0/00000000000000000000", vfs.ReadWrite)
	must(t, err)
	_, err = f.WriteAt(make([]byte, page), page)
	must(t, errors.Join(err, f.Close()))
	s := mustOpen(t, smallOptions(left, newClock()))
	defer mustClose(t, s)
	if got := bodies(t, s, "TopicTest", 0, 0); len(got) != n {
		t.Errorf("%d of %d messages", len(got), n)
	}
}

// Units that a killed process has left may be in the page cache only. The checkpoint of
// the next opening covers them, although its replay has nothing to write.
func TestKilledWhileQueuesAreRebuilt(t *testing.T) {
	for _, remove := range [][]string{{queueDir}, {queueDir, checkpointFileName}} {
		mem := interruptRebuild(t, 10, remove...)
		mustOpen(t, smallOptions(mem, newClock())).abandon()
		s := mustOpen(t, smallOptions(mem.CrashClone(memfs.LoseUnsynced), newClock()))
		if repaired := s.Recovery().Repaired; len(repaired) > 0 {
			t.Errorf("without %v: the checkpoint covered units that were not synced: %q", remove, repaired)
		}
		mustClose(t, s)
	}
}

// Replay makes the lost first files of a queue again. A crash at any step of that leaves
// a store that opens and has all messages.
func TestCrashWhileFirstQueueFilesAreRebuilt(t *testing.T) {
	const n, queue = 14, testDir + "/" + queueDir + "/TopicTest/0/"
	options := func(fs vfs.FS) *Options {
		o := smallOptions(fs, newClock())
		o.CommitLogFileSize, o.ConsumeQueueFileSize, o.NoIndex = 16<<10, 100, true
		return o
	}
	whole := memfs.NewCrashable(1)
	s := mustOpen(t, options(whole))
	for i := range n {
		mustPut(t, s, keyed(i))
	}
	mustClose(t, s)
	for _, name := range []string{queue + "00000000000000000000", queue + "00000000000000000100", testDir + "/" + checkpointFileName} {
		must(t, whole.Remove(name))
	}
	for step, crashed := 0, true; crashed; step++ {
		mem := whole.CrashClone(memfs.KeepAll)
		fs := faultfs.CrashAt(mem, step)
		s, err := Open(t.Context(), testDir, options(fs))
		if crashed = fs.Crashed(); err == nil {
			s.abandon()
		}
		for _, policy := range memfs.Policies() {
			s, err := Open(t.Context(), testDir, options(mem.CrashClone(policy, int64(step))))
			if err != nil {
				t.Fatalf("crash at step %d, %v: %v", step, policy, err)
			}
			if got := bodies(t, s, "TopicTest", 0, 0); len(got) != n {
				t.Errorf("crash at step %d, %v: %d of %d messages", step, policy, len(got), n)
			}
			// Java does not start with a stray file. The other policies may keep both names of a rename.
			ordered := policy == memfs.LoseUnsynced || policy == memfs.KeepAll || policy == memfs.OldestFirst
			if names, err := s.fs.List(queue); err != nil || len(names) != 3 && ordered {
				t.Errorf("crash at step %d, %v: files %v, %v", step, policy, names, err)
			}
			mustClose(t, s)
		}
	}
}

// rebuiltWithOffsets stores a message for each of the offsets, which its record then states,
// and opens the store without its queues. The body of a message is its index.
func rebuiltWithOffsets(t *testing.T, offsets []int64) (*site, *Store) {
	c := newSite(t, inMemory)
	c.opts.NoPropertyCRC = true // that CRC would find a wrong offset first
	c.unchecked = true
	s := c.open()
	for i := range offsets {
		c.put(s, testMessage(fmt.Sprint(i)))
	}
	c.stop(s, stopClean)
	for i, off := range offsets {
		c.patchLog(c.acked[i].physical+20, binary.BigEndian.AppendUint64(nil, uint64(off)))
	}
	c.remove("consumequeue")
	return c, c.open()
}

// One corrupt queue offset costs a queue that is rebuilt no other record.
func TestRecoverJudgesOffsetByNextRecord(t *testing.T) {
	const far = 1 << 40
	for name, tc := range map[string]struct {
		offsets []int64
		want    string
		damaged bool
	}{
		"first far ahead":        {[]int64{far, 1, 2, 3}, "1 2 3", true},
		"first some way on":      {[]int64{5000, 1, 2, 3}, "1 2 3", true},
		"first as the second":    {[]int64{1, 1, 2, 3}, "1 2 3", true},
		"first as a later one":   {[]int64{2, 1, 2, 3}, "1 2 3", true},
		"first far behind":       {[]int64{7, far + 8, far + 9}, "1 2", true},
		"second far ahead":       {[]int64{0, far, 2, 3}, "0 2 3", true},
		"second and last ahead":  {[]int64{0, far}, "0", true},
		"second 0":               {[]int64{0, 0, 2, 3}, "0 2 3", true},
		"later 0":                {[]int64{0, 1, 2, 0, 4}, "0 1 2 4", true},
		"later 0, front expired": {[]int64{1000, 1001, 0, 1003}, "0 1 3", true},
		"later as one to come":   {[]int64{0, 1, 4, 3, 4, 5}, "0 1 3 4 5", true},
		"front expired":          {[]int64{far, far + 1, far + 2}, "0 1 2", false},
		"gap behind the first":   {[]int64{0, 5, 6}, "0 1 2", false},
		"made again":             {[]int64{0, 0, 1, 2}, "1 2 3", false},
		"made again twice":       {[]int64{0, 1, 0, 0, 1}, "3 4", false},
		"expired and made again": {[]int64{1000, 1001, 0, 1}, "2 3", false},
		"far on and made again":  {[]int64{far, far + 1, 0, 1}, "2 3", false},
		"expired, again twice":   {[]int64{1000, 1001, 0, 0, 1}, "3 4", false},
		"expired, again at last": {[]int64{1000, 1001, 0}, "2", false},
		"made again at the end":  {[]int64{0, 1, 2, 0}, "3", false},
	} {
		t.Run(name, func(t *testing.T) {
			c, s := rebuiltWithOffsets(t, tc.offsets)
			if said := fmt.Sprint(c.said(s)); strings.Contains(said, "has no place") != tc.damaged {
				t.Errorf("damage: %v, reported: %s", tc.damaged, said)
			}
			want := strings.Fields(tc.want)
			for round := range 2 {
				if got := bodies(t, s, "TopicTest", 0, s.Queues()[0].MinOffset); !slices.Equal(got, want) {
					t.Errorf("round %d: the queue holds %q, want %q", round, got, want)
				}
				mustPut(t, s, testMessage("new"))
				want = append(want, "new")
				c.stop(s, stopClean)
				c.remove("consumequeue")
				s = c.open()
			}
			mustClose(t, s)
		})
	}
}
