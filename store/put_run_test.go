package store

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// runOf makes an item of each message.
func runOf(msgs ...*message.Message) []PutItem {
	items := make([]PutItem, len(msgs))
	for i, m := range msgs {
		items[i].Message = m
	}
	return items
}

// flushed waits for the answer of NotifyFlushed.
func flushed(s *Store, end message.PhysicalOffset) error {
	done := make(chan error, 1)
	s.NotifyFlushed(end, func(err error) { done <- err })
	return <-done
}

// putRun stores a run, adds what was stored to c.acked, and returns the indexes of the
// items that failed.
func (c *site) putRun(s *Store, items []PutItem) (failed []int) {
	c.t.Helper()
	must(c.t, flushed(s, s.PutRun(items)))
	for i, it := range items {
		switch {
		case it.Err != nil:
			failed = append(failed, i)
			if it.Result.Count > 0 || it.AwaitsFlush {
				c.t.Errorf("item %d failed and has a result: %+v", i, it)
			}
		case it.Message != nil:
			c.note(it.Result, it.Message)
		default:
			c.note(it.Result, it.Batch...)
		}
	}
	return failed
}

// everyKind returns items of every kind, some of them illegal, with bodies of about size bytes.
func everyKind(size int) (items []PutItem) {
	for round := range 12 {
		to := func(topic string, props ...string) *message.Message {
			m := toTopic(topic, fmt.Sprint(len(items), strings.Repeat("x", size+round)), append(props, "KEYS", fmt.Sprint("k", len(items)))...)
			m.QueueID = int32(round % 2)
			return m
		}
		inner, half := to("Bulk", message.PropInnerNum, "3"), to("A")
		inner.SysFlag, half.SysFlag = message.InnerBatch, message.TxPrepared
		items = append(items, runOf(to("A"), to("a/b"), to("B"), to("A", "DELAY", "2"), half, &message.Message{Topic: "B", Body: []byte{}})...)
		items = append(items, PutItem{Batch: []*message.Message{to("B"), to("B")}}, PutItem{Batch: []*message.Message{to("B"), to("A")}}, PutItem{})
		if round%4 == 0 {
			light := to("A", message.PropInnerMultiDispatch, "%LMQ%a")
			items = append(items, runOf(inner, inner, light, to("A"), light, to("Bulk", message.PropInnerNum, "1"))...)
		}
	}
	return items
}

// A run gives the same results and writes the same log as a Put for each of its items.
func TestRunEqualsSinglePuts(t *testing.T) {
	for name, test := range map[string]struct {
		body   int
		change func(*Options)
	}{
		"several appends": {3000, func(*Options) {}},
		"many files":      {200, func(o *Options) { o.CommitLogFileSize = 2000 }},
		"no property CRC": {200, func(o *Options) { o.NoPropertyCRC, o.CommitLogFileSize = true, 8000 }},
		"without mmap":    {200, func(o *Options) { o.WriteWithoutMmap = true }},
		"transient pool":  {200, func(o *Options) { o.Flush, o.TransientStorePool = FlushAsync, true }},
	} {
		t.Run(name, func(t *testing.T) {
			fill := func(put func(*Store, []PutItem)) (results []string, log []byte) {
				c := newSite(t, inMemory)
				c.unchecked = true // the bodies of the inner batches are none
				c.opts.LightQueues, c.opts.IsBatchTopic = true, func(topic string) bool { return topic == "Bulk" }
				test.change(c.opts)
				s, items := c.open(), everyKind(test.body)
				put(s, items)
				for _, it := range items {
					results = append(results, fmt.Sprintf("%+v %v", it.Result, it.Err))
				}
				waitDispatched(t, s)
				results = append(results, fmt.Sprintf("%+v, %d puts of %d bytes", s.Queues(), s.Stats().Puts, s.Stats().PutBytes))
				_, end := s.Range()
				mustClose(t, s)
				for _, file := range c.names("commitlog") {
					log = append(log, c.bytes("commitlog/"+file)...)
				}
				return results, log[:end]
			}
			got, gotLog := fill(func(s *Store, items []PutItem) { s.PutRun(items) })
			want, wantLog := fill(func(s *Store, items []PutItem) {
				for i := range items {
					if it := &items[i]; it.Message != nil {
						it.Result, it.Err = s.Put(t.Context(), it.Message)
					} else {
						it.Result, it.Err = s.PutBatch(t.Context(), it.Batch)
					}
				}
			})
			for i := range want {
				if got[i] != want[i] {
					t.Fatalf("result %d is\n%s, want\n%s", i, got[i], want[i])
				}
			}
			if !bytes.Equal(gotLog, wantLog) {
				t.Error("the logs differ")
			}
		})
	}
}

// A run is one write and one reading of the clock, and leaves its bodies to the caller.
func TestRunIsOneAppend(t *testing.T) {
	eachVariant(t, allVariants, func(t *testing.T, c *site) {
		c.fault, c.keyStep = faultfs.New(c.fs), 10
		c.opts.Now = func() int64 { return c.clock.ms.Add(1) }
		s := c.open()
		c.put(s, keyed(0))
		writes := c.fault.Inject(faultfs.Rule{Ops: faultfs.OpWrite | faultfs.OpMapWrite, Name: c.path("commitlog/*"), Hook: func(faultfs.Call) {}})
		items := make([]PutItem, 100)
		for i := range items {
			items[i].Message = toTopic(fmt.Sprint("T", i%3), strings.Repeat("x", 200+i))
		}
		items[50].Message.Body = nil
		if failed := c.putRun(s, items); !slices.Equal(failed, []int{50}) {
			t.Errorf("items %v failed", failed)
		}
		if first, last := items[0].Result.StoreTimestamp, items[99].Result.StoreTimestamp; writes.Hits() != 1 || first != last {
			t.Errorf("%d writes, from time %d to %d", writes.Hits(), first, last)
		}
		for _, it := range items {
			clear(it.Message.Body)
		}
		c.verify(s)
		mustClose(t, s)
	})
}

// Neither a run nor a single put allocates, and the pooled state keeps no body.
func TestRunAllocatesAndKeepsNothing(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux maps files; elsewhere a write allocates")
	}
	c := newSite(t, variant{os: true, async: true})
	c.opts.CommitLogFileSize, c.opts.NoIndex, c.opts.ConsumeQueueFileSize = 16<<20, true, 1<<20
	s := c.open()
	defer s.abandon()
	s.dispatcher.Confirm(0) // the allocations of the dispatcher would count too
	items := make([]PutItem, 50)
	for i := range items {
		items[i].Message = keyed(i)
	}
	// The race detector makes a pool drop a quarter of its values, so the least counts.
	least := func(put func()) (n float64) {
		for n = 1; n > 0 && s.Stats().Puts < 20_000; {
			n = testing.AllocsPerRun(1, put)
		}
		return n
	}
	if n := least(func() { mustPut(t, s, items[0].Message) }); n > 0 {
		t.Errorf("%v allocations in a put", n)
	}
	if n := least(func() { s.PutRun(items) }); n > 0 {
		t.Errorf("%v allocations in a run", n)
	}
	p := s.newPending(sent)
	s.putSome(p, items)
	p.reset()
	if slices.ContainsFunc(p.parts[:cap(p.parts)], func(part []byte) bool { return part != nil }) {
		t.Error("a part is still referred to")
	}
}

// When the write of a run fails, only the item that cannot be written is rejected, and
// nothing of the failed write comes back after a kill.
func TestRunWithFailingWrite(t *testing.T) {
	for name, tt := range map[string]struct {
		cause error
		flush FlushMode
		write faultfs.Op
	}{
		"I/O error, mapped":     {faultfs.ErrIO, FlushAsync, faultfs.OpMapWrite},
		"no space, mapped":      {ErrDiskFull, FlushAsync, faultfs.OpMapWrite},
		"I/O error, positional": {faultfs.ErrIO, FlushSync, faultfs.OpWrite},
		"no space, positional":  {ErrDiskFull, FlushSync, faultfs.OpWrite},
	} {
		t.Run(name, func(t *testing.T) {
			c := newSite(t, inMemory)
			c.opts.Flush = tt.flush
			c.fault = faultfs.New(c.fs)
			s := c.open()
			c.put(s, keyed(0))
			// The first of these writes is the run, the second the large message alone. A write
			// at the same place as the one before it erases that one, and succeeds.
			last := int64(-1)
			c.fault.Inject(faultfs.Rule{
				Ops: tt.write, Name: c.path("commitlog/*"), Err: tt.cause, Short: 1000, Count: 2,
				Match: func(call faultfs.Call) bool {
					erases := call.Off == last
					last = call.Off
					return call.N > 20_000 && !erases
				},
			})
			items := runOf(keyed(1), keyed(2), sized(30_000), keyed(3))
			if failed := c.putRun(s, items); !slices.Equal(failed, []int{2}) || !errors.Is(items[2].Err, tt.cause) {
				t.Errorf("items %v failed, the large one with %v", failed, items[2].Err)
			}
			c.verify(s)
			s = c.reopen(s, stopKill)
			c.verify(s)
			mustClose(t, s)
		})
	}
}

// On a nearly full disk the items that fit are stored.
func TestRunOnFullDisk(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.DiskWarningPercent, c.opts.CommitLogFileSize = 100, 4096
	s := c.open()
	mem := c.fs.(*memfs.FS)
	c.put(s, keyed(0))
	c.put(s, sized(120))
	waitDispatched(t, s) // queues and index have their files
	must(t, s.Sync(t.Context()))
	mem.SetCapacity(mem.Used())
	var items []PutItem
	for i := range 5 { // each large one needs a file; one may have been created ahead
		items = append(items, runOf(sized(3900), testMessage(fmt.Sprint(i)))...)
	}
	failed := c.putRun(s, items)
	mem.SetCapacity(0)
	if !slices.Contains(failed, 8) || !errors.Is(items[8].Err, ErrDiskFull) || slices.Contains(failed, 1) {
		t.Errorf("items %v failed, the last large one with %v", failed, items[8].Err)
	}
	c.verify(s)
	mustClose(t, s)
}

// A run that cannot begin a file while the disk hangs waits for it once, not for each item.
func TestRunWaitsOnceForSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSite(t, variant{async: true})
		c.fault, c.opts.CommitLogFileSize, c.opts.SyncFlushTimeout = faultfs.New(c.fs), 4096, time.Second
		s := c.open()
		release := make(chan struct{})
		c.fault.Inject(faultfs.Rule{Ops: faultfs.OpMapFlush, Name: c.path("commitlog/*"), Hook: func(faultfs.Call) { <-release }})
		start := time.Now()
		items := runOf(sized(3000), sized(3000), sized(3000), sized(3000), sized(3000))
		if failed := c.putRun(s, items); !slices.Equal(failed, []int{2, 3, 4}) || !errors.Is(items[4].Err, commitlog.ErrBehind) || time.Since(start) != time.Second {
			t.Errorf("items %v failed after %v, the last with %v", failed, time.Since(start), items[4].Err)
		}
		close(release)
		c.verify(s)
		mustClose(t, s)
	})
}

// A topic that is removed while a run is encoded begins again at offset 0.
func TestRunAcrossRemovalOfTopic(t *testing.T) {
	c := newSite(t, inMemory)
	var s *Store
	removed := false
	c.opts.IsBatchTopic = func(topic string) bool {
		if topic == "Trigger" && !removed {
			removed = true
			mustRemove(t, s, "TopicTest")
		}
		return false
	}
	s = c.open()
	mustPut(t, s, keyed(0))
	waitDispatched(t, s)
	items := runOf(testMessage("kept"), toTopic("Trigger", "x"))
	if failed := c.putRun(s, items); failed != nil || items[0].Result.QueueOffset != 0 {
		t.Errorf("items %v failed; the first got offset %d", failed, items[0].Result.QueueOffset)
	}
	c.verify(s)
	mustClose(t, s)
}

// A run does not wait for the disk, and NotifyFlushed reports what Put would have returned.
func TestNotifyFlushed(t *testing.T) {
	for name, test := range map[string]struct {
		takes time.Duration
		fails error
		want  error
	}{
		"in time":     {takes: time.Second},
		"too late":    {takes: time.Minute, want: ErrFlushTimeout},
		"failed sync": {fails: faultfs.ErrIO, want: ErrReadOnly},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSite(t, inMemory)
				c.fault = faultfs.New(c.fs)
				s := c.open()
				defer s.abandon()
				c.put(s, keyed(0))
				synctest.Wait() // making the next file takes a sync too
				c.fault.Inject(faultfs.Rule{
					Ops: faultfs.OpSync | faultfs.OpMapFlush, Name: c.path("commitlog/*"), Count: 1,
					Err: test.fails, Hook: func(faultfs.Call) { time.Sleep(test.takes) },
				})
				start := time.Now()
				items := runOf(keyed(1), keyed(2), testMessage("lax", message.PropWait, "false"))
				end := s.PutRun(items)
				if time.Since(start) > 0 {
					t.Error("PutRun has waited")
				}
				if !items[0].AwaitsFlush || !items[1].AwaitsFlush || !items[2].AwaitsFlush || end != s.log.End() {
					t.Errorf("flush to %d: %+v", end, items)
				}
				err := flushed(s, end)
				if !errors.Is(err, test.want) || (err == nil) != (s.Stats().FlushedOffset >= end) {
					t.Errorf("got %v with %d of %d flushed, want %v", err, s.Stats().FlushedOffset, end, test.want)
				}
			})
		})
	}
}
