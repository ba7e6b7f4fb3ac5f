package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/retention"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// usageFS reports a chosen disk usage.
type usageFS struct {
	vfs.FS
	used float64
	err  error
}

func (f *usageFS) DiskUsage(string) (vfs.Usage, error) {
	return vfs.Usage{Total: 10_000, Used: int64(f.used * 100), Free: 10_000 - int64(f.used*100)}, f.err
}

// hourlyStore holds one message an hour, one in each log file, beginning at a
// midnight in UTC.
func hourlyStore(t *testing.T, hours int, change func(*Options)) (*Store, *testClock, *usageFS) {
	t.Helper()
	clock := newClock()
	clock.set(time.Date(2024, 1, 1, 0, 0, 0, 0, time.Local).UnixMilli())
	disk := &usageFS{FS: memfs.New(), used: 10}
	opts := tinyOptions(disk, clock).with(change)
	s := mustOpen(t, opts)
	t.Cleanup(func() {
		mustClose(t, s)
		checkStore(t, disk)
	})
	for i := range hours {
		mustPut(t, s, &message.Message{
			Topic: "TopicTest", QueueID: int32(i % 2), Body: make([]byte, 3000),
			Properties: message.NewProperties("KEYS", fmt.Sprintf("k%d", i)),
		})
		clock.add(time.Hour)
	}
	waitDispatched(t, s)
	if err := s.Sync(context.Background()); err != nil {
		t.Fatal(err)
	}
	return s, clock, disk
}

func TestCleanByAge(t *testing.T) {
	s, clock, disk := hourlyStore(t, 30, func(o *Options) { o.Reserved = 22 * time.Hour })
	clean := func(o CleanOptions) []Removal {
		t.Helper()
		r, err := s.Clean(context.Background(), o)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	// 30 hours have passed, it is six in the morning: not the hour.
	if r := clean(CleanOptions{}); len(r) != 0 {
		t.Fatalf("removed outside the hour: %+v", r)
	}
	dry := clean(CleanOptions{DryRun: true, AnyHour: true})
	if first, _ := s.Range(); first != 0 || len(dry) != 8 {
		t.Fatalf("a dry run removed up to %d, and names %d files", first, len(dry))
	}
	r := clean(CleanOptions{AnyHour: true})
	if fmt.Sprint(r) != fmt.Sprint(dry) {
		t.Errorf("removed %+v\nthe dry run said %+v", r, dry)
	}
	if !strings.Contains(r[0].Reason, "old") {
		t.Errorf("reason %q", r[0].Reason)
	}
	first, _ := s.Range()
	if want := message.PhysicalOffset(8 * 4096); first != want {
		t.Errorf("the log begins at %d, want %d", first, want)
	}
	for id := range int32(2) {
		min, max, err := s.QueueRange("TopicTest", id)
		if err != nil || min != 4 || max != 15 {
			t.Errorf("queue %d: %d to %d, %v", id, min, max, err)
		}
	}
	for i := range 30 {
		want := 1
		if i < 8 {
			want = 0
		}
		if got := len(queryBodies(t, s, "TopicTest", fmt.Sprintf("k%d", i), QueryOptions{})); got != want {
			t.Errorf("key k%d is found %d times, want %d", i, got, want)
		}
	}
	// Two days on, at four in the morning, all but the newest file is due; ten
	// go in one pass.
	clock.set(time.Date(2024, 1, 4, 4, 30, 0, 0, time.Local).UnixMilli())
	if r := clean(CleanOptions{}); len(r) != 10 {
		t.Errorf("a pass removed %d files, want 10", len(r))
	}
	disk.used = 76 // beyond DiskMaxUsedPercent age counts at any hour
	clock.add(5 * time.Hour)
	if r := clean(CleanOptions{}); len(r) != 10 {
		t.Errorf("a pass removed %d files, want 10", len(r))
	}
	if r := clean(CleanOptions{}); len(r) != 1 {
		t.Errorf("a pass removed %d files, want the last but one", len(r))
	}
	if r := clean(CleanOptions{}); len(r) != 0 {
		t.Errorf("the newest file was removed: %+v", r)
	}
}

func TestFullDiskTakesNoUnexpiredMessageByDefault(t *testing.T) {
	s, _, disk := hourlyStore(t, 20, func(o *Options) { o.Reserved = 15*time.Hour + time.Minute })
	disk.used = 95
	if r, err := s.Clean(t.Context(), CleanOptions{}); err != nil || len(r) != 4 {
		t.Errorf("removed %d files, want the 4 that have expired: %v", len(r), err)
	}
	if _, err := s.Put(t.Context(), testMessage("x")); !errors.Is(err, ErrDiskFull) {
		t.Errorf("a put gives %v", err)
	}
}

func TestCleanByDisk(t *testing.T) {
	s, _, disk := hourlyStore(t, 20, func(o *Options) { o.CleanForcibly, o.KeepBytes = true, 5*4096 })
	put := func() error {
		_, err := s.Put(context.Background(), testMessage("x"))
		return err
	}
	disk.used = 84.99
	if r, err := s.Clean(context.Background(), CleanOptions{}); err != nil || len(r) != 0 {
		t.Errorf("below the limit: %+v, %v", r, err)
	}
	disk.used = 85.01
	r, err := s.Clean(context.Background(), CleanOptions{})
	if err != nil || len(r) != 10 || !strings.Contains(r[0].Reason, "85.01") {
		t.Errorf("above the limit: %d files, %v", len(r), err)
	}
	if err := put(); err != nil {
		t.Errorf("put at 85 %%: %v", err)
	}
	disk.used = 95
	r, err = s.Clean(context.Background(), CleanOptions{})
	if err != nil || len(r) != 4 {
		t.Errorf("%d files removed, the floor of five allows 4; %v", len(r), err)
	}
	if err := put(); PutStatusOf(err) != CreateMappedFileFailed {
		t.Errorf("put with a full disk: %v", err)
	}
	if got := bodies(t, s, "TopicTest", 0, 9); len(got) == 0 {
		t.Error("reading does not go on when the disk is full")
	}
	disk.used = 50
	if _, err := s.Clean(context.Background(), CleanOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := put(); err != nil {
		t.Errorf("put with space again: %v", err)
	}
	disk.used, disk.err = 99, fmt.Errorf("no such device")
	if r, err := s.Clean(context.Background(), CleanOptions{AnyHour: true}); err == nil || len(r) != 0 {
		t.Errorf("with unknown disk use: %+v, %v", r, err)
	}
}

// TestCleanKeepsDelayed: a file with messages that wait for their time does
// not go for its age.
func TestCleanKeepsDelayed(t *testing.T) {
	s, clock, _ := hourlyStore(t, 0, func(o *Options) {
		o.Reserved = time.Hour
		o.DelayLevels = "1s 10d"
	})
	mustPut(t, s, testMessage("later", "DELAY", "2"))
	for range 5 {
		mustPut(t, s, testMessage(strings.Repeat("x", 3000)))
	}
	waitDispatched(t, s)
	if err := s.Sync(context.Background()); err != nil {
		t.Fatal(err)
	}
	clock.add(5 * time.Hour)
	if r, err := s.Clean(context.Background(), CleanOptions{AnyHour: true}); err != nil || len(r) != 0 {
		t.Errorf("removed %+v, %v", r, err)
	}
}

// Each delay level has its own queue.
func TestDelayedHoldIsTheOldestOfAllLevels(t *testing.T) {
	for _, waiting := range [][]string{{"1", "2"}, {"2", "1"}} {
		s, _, _ := hourlyStore(t, 0, func(o *Options) { o.DelayLevels = "10d 20d" })
		oldest := mustPut(t, s, testMessage("older", "DELAY", waiting[0]))
		mustPut(t, s, testMessage("newer", "DELAY", waiting[1]))
		waitDispatched(t, s)
		if needs, err := s.Needs(); err != nil || needs.Delayed != oldest.PhysicalOffset {
			t.Errorf("with the levels %v, the log is needed from %d, want %d: %v", waiting, needs.Delayed, oldest.PhysicalOffset, err)
		}
	}
}

// Upstream fault C1.
func TestRetentionUsesAgeOfRecords(t *testing.T) {
	c := newSite(t, variant{os: true})
	c.opts.CommitLogFileSize, c.opts.Reserved = 4096, 72*time.Hour
	now := time.Now()
	c.clock.set(now.Add(-80 * time.Hour).UnixMilli())
	s := c.open()
	c.putMany(s, "TopicTest", 0, 40) // the first file, 80 h old
	c.clock.set(now.Add(-time.Hour).UnixMilli())
	c.putMany(s, "TopicTest", 0, 60)
	c.stop(s, stopClean)
	names := c.names("commitlog")
	// The old file looks new, the others look old.
	must(t, os.Chtimes(c.path("commitlog", names[0]), now, now))
	for _, name := range names[1:] {
		must(t, os.Chtimes(c.path("commitlog", name), now.Add(-100*time.Hour), now.Add(-100*time.Hour)))
	}
	s = c.open()
	c.clock.set(now.UnixMilli())
	gone := c.clean(s, CleanOptions{AnyHour: true})
	if len(gone) != 1 || gone[0].File != c.path("commitlog", names[0]) {
		t.Errorf("removed %+v, want the first of %q", gone, names)
	}
	mustClose(t, s)
}

// TestRetentionIsNotBlockedByReaders: results are copies, so files are deleted at
// once while readers are active.
//
// Upstream faults C2, C3.
func TestRetentionIsNotBlockedByReaders(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:2]) {
		c := newSite(t, v)
		c.opts.CommitLogFileSize, c.opts.DeleteBatch = 4096, 1
		s := c.open()
		c.putMany(s, "TopicTest", 0, 300)
		c.clock.add(1000 * time.Hour)
		c.putMany(s, "TopicTest", 0, 30)
		waitDispatched(t, s)
		must(t, s.Sync(context.Background()))
		held, err := s.Get("TopicTest", 0, 0, GetOptions{})
		must(t, err)
		var readers sync.WaitGroup
		done := make(chan struct{})
		for range 3 {
			readers.Go(func() {
				for {
					select {
					case <-done:
						return
					default:
					}
					lo, _, err := s.QueueRange("TopicTest", 0)
					if err != nil {
						t.Error(err)
						return
					}
					res, err := s.Get("TopicTest", 0, lo, GetOptions{})
					if err != nil || len(res.Damaged) > 0 {
						t.Errorf("get: %v, %v", err, res.Damaged)
						return
					}
				}
			})
		}
		files := len(c.names("commitlog"))
		removed := 0
		for {
			gone := c.clean(s, CleanOptions{AnyHour: true})
			if len(gone) == 0 {
				break
			}
			removed += len(gone)
			if first, _ := s.Range(); int64(first) != int64(removed)*4096 {
				t.Errorf("after %d removals the log begins at %d", removed, first)
			}
			for _, r := range gone {
				if _, err := c.fs.Stat(r.File); err == nil {
					t.Errorf("%s is there", r.File)
				}
			}
		}
		close(done)
		readers.Wait()
		if removed < files-3 {
			t.Errorf("%d of %d files went", removed, files)
		}
		if msgs, err := held.Messages(); err != nil || len(msgs) == 0 || string(msgs[0].Body) != "body-0" {
			t.Errorf("what was read before: %d messages, %v", len(msgs), err)
		}
		mustClose(t, s)
	}
}

// Upstream fault C6.
func TestRetentionHonoursThresholds(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.DiskWarningPercent, c.opts.DiskCleanForciblyPercent = 95, 97
	mem := c.fs.(*memfs.FS)
	s := c.open()
	for _, w := range []struct {
		used int64
		full bool
	}{{93, false}, {95, false}, {96, true}, {94, false}} {
		mem.SetUsage(&vfs.Usage{Total: 100, Used: w.used, Free: 100 - w.used})
		c.clean(s, CleanOptions{})
		if _, err := s.Put(context.Background(), keyed(1)); errors.Is(err, ErrDiskFull) != w.full {
			t.Errorf("at %d %%: %v", w.used, err)
		}
	}
	mustClose(t, s)
	c.opts.DiskWarningPercent = 101
	if _, err := Open(context.Background(), c.dir, c.options()); err == nil {
		t.Error("a threshold of 101 % was taken")
	} else {
		holds(t, err, "DiskWarningPercent", "101")
	}
}

// TestRetentionKeepsLogStartValid: while several files go in one pass, the start
// of the log is never inside of one that is gone.
//
// Upstream fault C8.
func TestRetentionKeepsLogStartValid(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize, c.opts.DeleteBatch = 4096, 100
	c.fault = faultfs.New(c.fs)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 300)
	c.clock.add(1000 * time.Hour)
	c.putMany(s, "TopicTest", 0, 30)
	waitDispatched(t, s)
	must(t, s.Sync(context.Background()))
	seen := 0
	c.fault.Inject(faultfs.Rule{Ops: faultfs.OpRemove | faultfs.OpSyncDir, Hook: func(faultfs.Call) {
		first, _ := s.Range()
		name, _ := c.logPlace(first)
		if _, err := c.fs.Stat(c.path(name)); err != nil {
			t.Errorf("the log begins at %d: %v", first, err)
		}
		if _, err := s.MessageAt(first); err != nil && !errors.Is(err, ErrNotFound) {
			t.Errorf("the message at %d: %v", first, err)
		}
		seen++
	}})
	gone := c.clean(s, CleanOptions{AnyHour: true})
	if len(gone) < 5 || seen < len(gone) {
		t.Errorf("%d files went, looked %d times", len(gone), seen)
	}
	c.fault.Clear()
	mustClose(t, s)
}

// Upstream fault D9.
func TestRetentionWaitsForDispatch(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize, c.opts.DeleteBatch = 4096, 100
	s := c.open()
	c.putMany(s, "TopicTest", 0, 40)
	waitDispatched(t, s)
	s.dispatcher.Confirm(s.log.End())
	c.putMany(s, "TopicTest", 0, 100)
	c.clock.add(1000 * time.Hour)
	gone, err := s.Clean(context.Background(), CleanOptions{AnyHour: true})
	s.dispatcher.Confirm(math.MaxInt64)
	must(t, err)
	first, _ := s.Range()
	if first > c.acked[39].physical || len(gone) == 0 {
		t.Errorf("%d files went, the log begins at %d; dispatched was up to %d", len(gone), first, c.acked[39].physical)
	}
	c.forget(func(e entry) bool { return e.physical < first })
	c.verify(s)
	mustClose(t, s)
}

// TestRetentionByAgeWaitsForDispatch: a file with records that are not dispatched
// yet does not expire.
//
// Upstream fault C12.
func TestRetentionByAgeWaitsForDispatch(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize = 4096
	s := c.open()
	s.dispatcher.Lock()
	c.putMany(s, "TopicTest", 0, 100)
	c.clock.add(1000 * time.Hour)
	gone, err := s.Clean(context.Background(), CleanOptions{AnyHour: true})
	s.dispatcher.Unlock()
	if err != nil || len(gone) > 0 {
		t.Errorf("removed %+v, %v", gone, err)
	}
	c.verify(s)
	mustClose(t, s)
}

// Upstream fault C14.
func TestRetentionHours(t *testing.T) {
	if hours, err := retention.ParseHours("04;16; "); err != nil || hours != [24]bool{4: true, 16: true} {
		t.Errorf("a list that ends with its separator: %v, %v", hours, err)
	}
	c := newSite(t, inMemory)
	for _, bad := range []string{"4am", "24", "-1", "04;;16", ";", "04,16", "04:30", " "} {
		c.opts.DeleteWhen = bad
		s, err := Open(context.Background(), c.dir, c.options())
		if err == nil {
			s.abandon()
			t.Errorf("DeleteWhen %q was taken", bad)
			continue
		}
		holds(t, err, "DeleteWhen", fmt.Sprintf("%q", bad))
		if files := c.tree(); len(files) > 0 {
			t.Errorf("DeleteWhen %q left %+v", bad, files)
		}
	}
	for _, good := range []string{"", "04", "4", "00;23", "04; 16"} {
		c.opts.DeleteWhen = good
		mustClose(t, c.open())
	}
}

// TestRetentionCompactsNothing: a topic whose configuration asks for
// compaction keeps every record of a key, through retention and reopening.
//
// Upstream fault T9.
func TestRetentionCompactsNothing(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize = 4096
	must(t, c.fs.MkdirAll(c.path("config")))
	c.create("config/topics.json", []byte(`{"topicConfigTable":{"TopicTest":{"attributes":{"cleanup.policy":"COMPACTION"},"topicName":"TopicTest"}}}`))
	s := c.open()
	for i := range 30 {
		c.put(s, testMessage(fmt.Sprintf("%d-%0200d", i, i), "KEYS", "one"))
	}
	waitDispatched(t, s)
	must(t, s.Sync(context.Background()))
	c.clean(s, CleanOptions{AnyHour: true})
	c.verify(s)
	s = c.reopen(s, stopClean)
	c.verify(s)
	mustClose(t, s)
}

// TestRetentionDoubtsDamagedStoreTime: the age of a file is taken from the first
// record of the next, and no checksum covers that record's store time.
func TestRetentionDoubtsDamagedStoreTime(t *testing.T) {
	for name, high := range map[string]byte{"35 years early": 0, "70 years late": 3} {
		t.Run(name, func(t *testing.T) {
			c := newSite(t, inMemory)
			c.opts.CommitLogFileSize, c.opts.Reserved, c.unchecked = 4096, 72*time.Hour, true
			s := c.open()
			c.putMany(s, "TopicTest", 0, 100)
			c.stop(s, stopClean)
			c.patchLog(4096+recStoreTime+2, []byte{high})
			s = c.open()
			defer mustClose(t, s)
			if gone := c.clean(s, CleanOptions{AnyHour: true}); len(gone) != 0 {
				t.Errorf("removed new messages: %+v", gone)
			}
			c.clock.add(73 * time.Hour)
			c.clean(s, CleanOptions{AnyHour: true})
			if left := c.names("commitlog"); len(s.log.Files()) != 1 {
				t.Errorf("expired files stay: %q", left)
			}
		})
	}
}
