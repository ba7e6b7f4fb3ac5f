package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// threeFiles is a store whose log and queue have three files each and whose
// index has two.
func threeFiles(t testing.TB, v variant) *site {
	c := newSite(t, v)
	c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize, c.opts.IndexEntries = 3000, 20*20, 60
	s := c.open()
	c.putMany(s, "TopicTest", 0, 50)
	waitDispatched(t, s)
	c.stop(s, stopClean)
	if n := len(c.names("commitlog")); n != 3 {
		t.Fatalf("log files %q", c.names("commitlog"))
	}
	if n := len(c.names("consumequeue", "TopicTest", "0")); n != 3 {
		t.Fatalf("queue files %q", c.names("consumequeue", "TopicTest", "0"))
	}
	if n := len(c.names("index")); n != 2 {
		t.Fatalf("index files %q", c.names("index"))
	}
	return c
}

func TestOpenFilesOfWrongLength(t *testing.T) {
	type outcome int
	const (
		opens outcome = iota
		warns         // opens, and says which file is odd
		refuses
	)
	const logs, queue = "commitlog", "consumequeue/TopicTest/0"
	size := map[string]int64{logs: 3000, queue: 400}
	for _, tt := range []struct {
		name   string
		dir    string
		file   int // -1: the last
		change int64
		want   outcome
	}{
		{"log, middle file short", logs, 1, -1, refuses},
		{"log, first file short", logs, 0, -1, refuses},
		{"log, middle file half", logs, 1, -1500, refuses},
		{"log, middle file empty", logs, 1, -3000, refuses},
		{"log, middle file long", logs, 1, 1, refuses},
		{"log, last file short", logs, -1, -1, warns},
		{"log, last file half", logs, -1, -1500, warns},
		{"log, last file longer", logs, -1, 4096, warns},
		{"queue, middle file short", queue, 1, -1, refuses},
		{"queue, middle file short by a unit", queue, 1, -20, refuses},
		{"queue, last file short", queue, -1, -1, warns},
		{"queue, last file empty", queue, -1, -400, warns},
		{"queue, last file longer", queue, -1, 4096, warns},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, v := range tierVariants(t, []variant{inMemory, allVariants[1], allVariants[3]}) {
				base := threeFiles(t, v)
				for _, how := range []stop{stopClean, stopAbort} {
					c := base.fork()
					names := c.names(tt.dir)
					i := tt.file
					if i < 0 {
						i = len(names) - 1
					}
					file := filepath.Join(tt.dir, names[i])
					if tt.dir == logs && i == len(names)-1 {
						// Nothing of value is cut off.
						name, off := c.logPlace(c.acked[49].physical)
						if name != file || off+int64(c.acked[49].size) > 1500 {
							t.Fatalf("the last message is in %s at %d", name, off)
						}
					}
					c.resize(file, size[tt.dir]+tt.change)
					if how == stopAbort {
						c.create("abort", nil)
					}
					if tt.want == refuses {
						err := c.refused()
						if !errors.Is(err, ErrCorrupt) {
							t.Errorf("error %v", err)
						}
						holds(t, err, c.path(file), fmt.Sprint(size[tt.dir]+tt.change), fmt.Sprint(size[tt.dir]))
						continue
					}
					s := c.open()
					c.verify(s)
					if n := mentions(s.Recovery().Warnings, file); tt.want == warns && n != 1 {
						t.Errorf("%d warnings name %s: %q", n, file, s.Recovery().Warnings)
					}
					c.putMany(s, "TopicTest", 0, 20)
					s = c.reopen(s, stopKill)
					c.verify(s)
					// (The kill may fall between making the next file and giving
					// it its length.)
					if got := s.Recovery().Warnings; mentions(got, file) > 0 {
						t.Errorf("warnings again: %q", got)
					}
					mustClose(t, s)
					for _, name := range c.names(tt.dir) {
						if n := int64(len(c.bytes(tt.dir, name))); n != size[tt.dir] {
							t.Errorf("%s has %d bytes", name, n)
						}
					}
				}
			}
		})
	}
}

func TestOpenIgnoresForeignFiles(t *testing.T) {
	for _, v := range tierVariants(t, allVariants) {
		t.Run(v.name, func(t *testing.T) {
			base := threeFiles(t, v)
			for _, how := range []stop{stopClean, stopAbort} {
				c := base.fork()
				var foreign []string
				add := func(name string, content []byte) {
					c.create(name, content)
					foreign = append(foreign, name)
				}
				for _, dir := range []string{"commitlog", "consumequeue/TopicTest/0"} {
					add(filepath.Join(dir, ".DS_Store"), []byte("finder"))
					add(filepath.Join(dir, "00000000000000000000.bak"), make([]byte, 4096))
					add(filepath.Join(dir, "1048576"), make([]byte, 4096)) // not padded: ignored
					must(t, c.fs.MkdirAll(c.path(dir, "lost+found")))
					foreign = append(foreign, filepath.Join(dir, "lost+found"))
					if v.os {
						platform.SkipUnderWine(t, "symbolic links")
						first := c.names(dir)[slices.Index(c.names(dir), "00000000000000000000")]
						link := filepath.Join(dir, "00000000000000999999")
						if err := os.Symlink(c.path(dir, first), c.path(link)); err != nil {
							t.Skip("symbolic links cannot be made here: ", err)
						}
						foreign = append(foreign, link)
					}
				}
				add("index/readme.txt", []byte("please keep"))
				add("index/20231114221320", make([]byte, 40)) // not 17 digits
				must(t, c.fs.MkdirAll(c.path("index", "lost+found")))
				foreign = append(foreign, "index/lost+found")
				add("consumequeue/notes.txt", nil)
				add("consumequeue/TopicTest/notes.txt", nil)
				must(t, c.fs.MkdirAll(c.path("consumequeue/TopicTest/007")))
				foreign = append(foreign, "consumequeue/TopicTest/007")
				if how == stopAbort {
					c.create("abort", nil)
				}
				s := c.open()
				c.verify(s)
				for _, name := range foreign {
					if n := countNamed(s.Recovery().Warnings, c.path(name)); n != 1 {
						t.Errorf("%d warnings name %s", n, name)
					}
				}
				if n := len(s.Recovery().Warnings); n != len(foreign) {
					t.Errorf("%d warnings for %d foreign names: %q", n, len(foreign), s.Recovery().Warnings)
				}
				c.putMany(s, "TopicTest", 0, 100)
				c.verify(s)
				s = c.reopen(s, stopKill)
				c.verify(s)
				mustClose(t, s)
				for _, name := range foreign {
					if _, err := c.fs.Stat(c.path(name)); err != nil && !v.os { // links are not copied by kill
						t.Errorf("foreign %s: %v", name, err)
					}
				}
			}
		})
	}
}

// countNamed counts the warnings that name exactly this path.
func countNamed(lines []string, path string) int {
	n := 0
	for _, l := range lines {
		if slices.Contains(strings.Fields(l), path) {
			n++
		}
	}
	return n
}

// Upstream fault L19.
func TestOpenIgnoresStrayFile(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	c.putMany(s, "TopicTest", 0, 10)
	c.stop(s, stopClean)
	c.create("commitlog/foo.txt", []byte("what is this?"))
	s = c.open()
	c.verify(s)
	if w := s.Recovery().Warnings; len(w) != 1 || !strings.Contains(w[0], "foo.txt") {
		t.Errorf("warnings %q", w)
	}
	mustClose(t, s)
	if got := string(c.bytes("commitlog", "foo.txt")); got != "what is this?" {
		t.Errorf("the file holds %q", got)
	}
}

func TestOpenWithOtherConfiguredSize(t *testing.T) {
	for _, v := range tierVariants(t, []variant{inMemory, allVariants[3]}) {
		t.Run("log/"+v.name, func(t *testing.T) {
			c := threeFiles(t, v)
			c.opts = c.opts.with(func(o *Options) { o.CommitLogFileSize = 300_000 })
			err := c.refused()
			holds(t, err, "3000", "300000")
			if !errors.Is(err, ErrCorrupt) {
				t.Errorf("error %v", err)
			}
			c.opts = c.opts.with(func(o *Options) { o.CommitLogFileSize = 0 }) // that of the files
			s := c.open()
			c.verify(s)
			mustClose(t, s)
		})
		t.Run("queue/"+v.name, func(t *testing.T) {
			// The files are right and the setting is wrong: their size is used, and a
			// warning holds both numbers (upstream fault CF1).
			c := threeFiles(t, v)
			c.opts = c.opts.with(func(o *Options) { o.ConsumeQueueFileSize = 6_000_000 })
			s := c.open()
			c.verify(s)
			if w := s.Recovery().Warnings; len(w) != 1 || !strings.Contains(w[0], "400") || !strings.Contains(w[0], "6000000") {
				t.Errorf("warnings %q", w)
			}
			c.putMany(s, "TopicTest", 0, 30)
			c.putMany(s, "Other", 0, 3)
			s = c.reopen(s, stopKill)
			c.verify(s)
			mustClose(t, s)
			for _, dir := range []string{"consumequeue/TopicTest/0", "consumequeue/Other/0"} {
				for _, name := range c.names(dir) {
					if n := len(c.bytes(dir, name)); n != 400 {
						t.Errorf("%s/%s has %d bytes", dir, name, n)
					}
				}
			}
		})
	}
}

// Upstream fault CF1.
func TestOpenReadsSizesFromFiles(t *testing.T) {
	for _, to := range [][2]int32{{200, 800}, {50, 20}, {0, 0}} {
		c := newSite(t, inMemory)
		c.opts.IndexSlots, c.opts.IndexEntries = 100, 400
		s := c.open()
		c.putMany(s, "TopicTest", 0, 150)
		waitDispatched(t, s)
		c.stop(s, stopClean)
		before := c.tree()
		c.opts.IndexSlots, c.opts.IndexEntries = to[0], to[1]
		c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize = 0, 0 // those of the files
		for _, how := range allStops {
			s = c.open()
			c.verify(s)
			if how == stopClean && to[0] > 0 && mentions(c.said(s), "100") == 0 {
				t.Errorf("geometry %v: no warning: %q", to, c.said(s))
			}
			c.stop(s, how)
		}
		for i, f := range c.tree() {
			if strings.HasPrefix(f.Path, "index/") && f.Size != before[slices.IndexFunc(before, func(b golden.File) bool { return b.Path == f.Path })].Size {
				t.Errorf("file %d, %s, has %d bytes", i, f.Path, f.Size)
			}
		}
		// New messages go into the old file until it is full.
		c.opts.CommitLogFileSize = 1 << 20
		s = c.open()
		c.putMany(s, "TopicTest", 0, 20)
		c.verify(s)
		s = c.reopen(s, stopKill)
		c.verify(s)
		mustClose(t, s)
	}
}

// TestOpenKeepsIndexGeometry: a store that is opened without saying how its index
// files are made continues as it was.
func TestOpenKeepsIndexGeometry(t *testing.T) {
	for _, tc := range []struct {
		name           string
		slots, entries int32 // configured the second time
		want           IndexFileInfo
	}{
		{"nothing", 0, 0, IndexFileInfo{Slots: 50, Capacity: 20}},
		{"slots", 60, 0, IndexFileInfo{Slots: 60, Capacity: 20}},
		{"entries", 0, 30, IndexFileInfo{Slots: 50, Capacity: 30}},
		{"both", 60, 30, IndexFileInfo{Slots: 60, Capacity: 30}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			fsys, clock := memfs.New(), newClock()
			opts := smallOptions(fsys, clock)
			opts.IndexSlots, opts.IndexEntries = 50, 20
			put := func() {
				s := mustOpen(t, opts)
				for i := range 30 {
					clock.add(1000)
					mustPut(t, s, testMessage("x", "KEYS", "k"+string(rune('a'+i))))
				}
				mustClose(t, s)
			}
			put()
			opts.IndexSlots, opts.IndexEntries = tc.slots, tc.entries
			put()
			s := mustOpen(t, opts)
			defer mustClose(t, s)
			info, err := s.Info()
			if err != nil {
				t.Fatal(err)
			}
			newest := info.IndexFiles[len(info.IndexFiles)-1]
			if len(info.IndexFiles) < 3 || newest.Slots != tc.want.Slots || newest.Capacity != tc.want.Capacity {
				t.Errorf("%d files, the newest has %d slots and %d entries", len(info.IndexFiles), newest.Slots, newest.Capacity)
			}
			if got := queryBodies(t, s, "TopicTest", "ka", QueryOptions{}); len(got) != 2 {
				t.Errorf("the key of the first message is found %d times", len(got))
			}
		})
	}
}

// Upstream fault L20.
func TestOpenWithMissingMiddleFile(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[1], allVariants[3]}, func(t *testing.T, base *site) {
		base.opts.CommitLogFileSize = 4096
		s := base.open()
		base.putMany(s, "TopicTest", 0, 95) // four files
		base.stop(s, stopClean)
		if n := len(base.names("commitlog")); n != 4 {
			t.Fatalf("%d files", n)
		}
		for i := 1; i <= 2; i++ {
			for _, how := range []stop{stopClean, stopAbort} {
				c := base.fork()
				hole := fmt.Sprintf("%020d", i*4096)
				c.remove("commitlog", hole)
				if how == stopAbort {
					c.create("abort", nil)
				}
				s, err := Open(context.Background(), c.dir, c.options())
				if err != nil {
					holds(t, err, fmt.Sprint(i*4096))
					continue
				}
				// Then the hole is reported, what is there is served, and what
				// is not is said to be missing.
				if mentions(s.Recovery().Warnings, fmt.Sprint(i*4096)) == 0 {
					t.Errorf("file %d, %s: warnings %q", i, how, s.Recovery().Warnings)
				}
				waitDispatched(t, s)
				got := 0
				for off := c.acked[0].offset; off < 95; {
					res, err := s.Get("TopicTest", 0, off, GetOptions{})
					if err != nil || res.NextOffset <= off {
						t.Fatalf("get at %d: %+v, %v", off, res, err)
					}
					got += len(res.Records)
					off = res.NextOffset
				}
				want := 0
				for _, e := range c.acked {
					if name, _ := c.logPlace(e.physical); filepath.Base(name) != hole {
						want++
					}
				}
				if got != want {
					t.Errorf("file %d, %s: %d messages are served, %d are there", i, how, got, want)
				}
				if _, err := s.Put(context.Background(), fiveHundred(1)); err != nil {
					t.Errorf("put: %v", err)
				}
				waitDispatched(t, s)
				mustClose(t, s)
			}
		}
	})
}
