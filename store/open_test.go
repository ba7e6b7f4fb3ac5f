package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// Upstream fault L1.
func TestOpenLocksFirst(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[3]}, func(t *testing.T, c *site) {
		c.opts.CommitLogFileSize = 4096
		s := c.open()
		c.putMany(s, "TopicTest", 0, 60)
		waitDispatched(t, s)
		before, inodes := c.tree(), c.inodes()
		if _, err := Open(context.Background(), c.dir, c.options()); !errors.Is(err, ErrLocked) {
			t.Errorf("the second opening: %v", err)
		}
		if _, err := Open(context.Background(), c.dir, c.options().with(func(o *Options) { o.ReadOnly = true })); !errors.Is(err, ErrLocked) {
			t.Errorf("a look at the open store: %v", err)
		}
		for _, d := range golden.DiffTrees(before, c.tree()) {
			if !strings.HasPrefix(d, "commitlog/") || !strings.HasSuffix(d, "unexpected") { // a file made ahead by the first
				t.Errorf("the refused openings changed %q", d)
			}
		}
		now := c.inodes()
		for _, file := range inodes {
			if !slices.Contains(now, file) {
				t.Errorf("%s was replaced", file)
			}
		}
		live, err := Open(context.Background(), c.dir, c.options().with(func(o *Options) { o.ReadOnly, o.Live = true, true }))
		must(t, err)
		c.verify(live)
		mustClose(t, live)
		c.putMany(s, "TopicTest", 0, 60)
		c.verify(s)
		s = c.reopen(s, stopClean)
		c.verify(s)
		mustClose(t, s)
	})
}

// TestOpenWritesAbortFirst crashes opening and closing at each change: when
// anything but lock and abort has changed, abort must be there.
//
// Upstream fault L17.
func TestOpenWritesAbortFirst(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize = 4096
	s := c.open()
	c.putMany(s, "TopicTest", 0, 50)
	_, end := s.Range()
	c.stop(s, stopClean)
	before := c.tree()
	for k := 0; ; k++ {
		left := c.fork()
		mem := left.fs.(*memfs.FS)
		left.fault = faultfs.CrashAt(mem, k)
		if s, err := Open(context.Background(), left.dir, left.options()); err == nil {
			_, _ = s.Put(context.Background(), fiveHundred(1))
			_ = s.Close() // it crashes
		}
		for _, policy := range memfs.Policies() {
			after := mem.CrashClone(policy, int64(k))
			files, err := golden.Tree(after, c.dir)
			must(t, err)
			has, changed := false, []string{}
			for _, d := range golden.DiffTrees(before, files) {
				name, _, _ := strings.Cut(d, ":")
				switch {
				case name == "abort":
					has = true
				case name != "lock":
					changed = append(changed, d)
				}
			}
			if len(changed) > 0 && !has && left.fault.Crashed() && !finished(t, after, c.dir, end) {
				t.Fatalf("crash at change %d, %v: no abort file, but %q", k, policy, changed)
			}
		}
		if !left.fault.Crashed() {
			return
		}
	}
}

// finished reports whether Close completed: the checkpoint is clean and beyond
// before.
func finished(t testing.TB, fsys vfs.FS, dir string, before message.PhysicalOffset) bool {
	t.Helper()
	f, err := checkpoint.Open(fsys, filepath.Join(dir, "checkpoint"), newClock().now)
	must(t, err)
	_, ext := f.Load()
	must(t, f.Close())
	return ext != nil && ext.Clean && ext.DispatchedTo > before
}

// Upstream fault L5.
func TestOpenRefusesMissingLog(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[3]}, func(t *testing.T, c *site) {
		s := c.open()
		c.putMany(s, "TopicTest", 0, 10)
		c.stop(s, stopClean)
		elsewhere := c.fork()
		for _, name := range c.names("commitlog") {
			c.remove("commitlog", name)
		}
		for _, abort := range []bool{false, true} {
			if abort {
				c.create("abort", nil)
			}
			err := c.refused()
			if !errors.Is(err, ErrQueuesWithoutLog) {
				t.Errorf("error %v", err)
			}
			holds(t, err, c.path("commitlog"), "AllowEmptyLog")
		}
		// The volume is there again.
		for _, name := range elsewhere.names("commitlog") {
			c.create(filepath.Join("commitlog", name), elsewhere.bytes("commitlog", name))
		}
		s = c.open()
		c.verify(s)
		mustClose(t, s)
	})
}

// Upstream fault L16.
func TestOpenRefusesUnreadableQueue(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	for i := range 20 {
		c.putMany(s, fmt.Sprintf("T%d", i), 0, 3)
	}
	c.stop(s, stopClean)
	for _, how := range []stop{stopClean, stopAbort} {
		left := c.fork()
		if how == stopAbort {
			left.create("abort", nil)
		}
		left.fault = faultfs.New(left.fs)
		left.fault.Fail(faultfs.OpRead|faultfs.OpOpen, left.path("consumequeue/T7/0/*"), faultfs.ErrIO)
		err := left.refused()
		if !errors.Is(err, faultfs.ErrIO) {
			t.Errorf("error %v", err)
		}
		holds(t, err, "T7")
		left.fault = nil
		s := left.open()
		left.verify(s)
		mustClose(t, s)
	}
}

// TestOpenRefusedAtBatchQueues: an opening that fails at the batch queues leaves
// the simple ones as they are, although they would have been cut.
func TestOpenRefusedAtBatchQueues(t *testing.T) {
	fs := memfs.NewCrashable(1)
	opts := smallOptions(fs, newClock())
	s := mustOpen(t, opts)
	var last PutResult
	for i := range 20 {
		last = mustPut(t, s, keyed(i))
	}
	mustClose(t, s)
	f, err := fs.Open(testDir+"/commitlog/00000000000000000000", vfs.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(make([]byte, last.Size), int64(last.PhysicalOffset)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if err := fs.MkdirAll(testDir + "/batchconsumequeue"); err != nil {
		t.Fatal(err)
	}
	foreign, err := fs.Create(testDir + "/batchconsumequeue/CURRENT")
	if err != nil {
		t.Fatal(err)
	}
	if err := foreign.Close(); err != nil {
		t.Fatal(err)
	}
	before := tree(t, fs)
	if _, err := Open(context.Background(), testDir, opts); !errors.Is(err, consumequeue.ErrRocksDB) {
		t.Fatalf("open: %v", err)
	}
	unchanged(t, fs, before, "a refused opening")
}

// TestOpenRefusesWhatIsNoStore: a directory that holds no store is rejected and
// left unchanged.
func TestOpenRefusesWhatIsNoStore(t *testing.T) {
	for _, tc := range []struct {
		name  string
		dirs  []string
		want  error
		texts string
	}{
		{"no directory", nil, fs.ErrNotExist, "no such directory"},
		{"an empty one", []string{testDir}, fs.ErrNotExist, "not a store"},
		{"another program's", []string{path.Join(testDir, "src")}, fs.ErrNotExist, "not a store"},
		{"DLedger's", []string{path.Join(testDir, "dledger-n0")}, ErrUnsupported, "DLedger"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, o := range []Options{{ReadOnly: true}, {ReadOnly: true, Live: true}, {NoCreate: true}} {
				fsys := memfs.New()
				for _, d := range tc.dirs {
					if err := fsys.MkdirAll(d); err != nil {
						t.Fatal(err)
					}
				}
				o.FS = fsys
				_, err := Open(context.Background(), testDir, &o)
				if !errors.Is(err, tc.want) || !strings.Contains(err.Error(), tc.texts) {
					t.Errorf("%+v: %v", o, err)
				}
				if _, err := fsys.Stat(path.Join(testDir, "lock")); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("%+v: a lock file was left: %v", o, err)
				}
			}
		})
	}
	// The log may lie elsewhere.
	fsys, clock := memfs.New(), newClock()
	opts := smallOptions(fsys, clock).with(func(o *Options) { o.CommitLogDirs = []string{"/elsewhere/log"} })
	s := mustOpen(t, opts)
	mustPut(t, s, keyed(1))
	mustClose(t, s)
	s = mustOpen(t, opts.with(func(o *Options) { o.ReadOnly = true }))
	if got := bodies(t, s, "TopicTest", 0, 0); len(got) != 1 {
		t.Errorf("read %q", got)
	}
	mustClose(t, s)
}

// TestOpenBesideWriter opens a store again and again beside a writer that makes new
// files all the time: each time it opens at once, and holds every message that
// was put before.
func TestOpenBesideWriter(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(t.Context(), dir, &Options{
		CommitLogFileSize: 1 << 16, ConsumeQueueFileSize: 400, IndexSlots: 16, IndexEntries: 200, DiskWarningPercent: 100, DiskCleanForciblyPercent: 100,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	put := func(i int) error {
		_, err := s.Put(context.Background(), &message.Message{
			Topic: fmt.Sprintf("T%d", i%3), QueueID: int32(i / 3 % 2), Body: []byte(strings.Repeat("x", i%200)),
			Properties: message.NewProperties("KEYS", fmt.Sprintf("k%d", i)),
		})
		return err
	}
	const before = 600
	for i := range before {
		if err := put(i); err != nil {
			t.Fatal(err)
		}
	}
	rounds := make(chan int)
	var writer sync.WaitGroup
	writer.Go(func() {
		for from := range rounds {
			for i := range 100 {
				if err := put(from + i); err != nil {
					t.Error(err)
				}
			}
		}
	})
	defer writer.Wait()
	defer close(rounds)
	for i := range tier.Pick(4, 40) {
		rounds <- before + 100*i
		r, err := Open(t.Context(), dir, &Options{ReadOnly: true, Live: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range r.Recovery().Warnings {
			t.Error(w)
		}
		for q := range 6 {
			topic, id := fmt.Sprintf("T%d", q%3), int32(q/3)
			got := 0
			for off := message.QueueOffset(0); got < before/6; {
				res, err := r.Get(topic, id, off, GetOptions{Max: 200})
				if err != nil || len(res.Records) == 0 {
					t.Fatalf("%s/%d offset %d: %v, %v", topic, id, off, res.Status, err)
				}
				got, off = got+len(res.Records), res.NextOffset
			}
		}
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}
}
