package store

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

const (
	taggedMessages = 2500 // in three blocks and three queue files
	rareEvery      = 500
)

var sumsPath = filepath.Join(testDir, "consumequeue.sums")

// A taggedSite has a backlog with the tag TagA, in which every rareEvery-th message has TagB.
type taggedSite struct {
	*Store
	t    *testing.T
	disk *faultfs.FS
	opts *Options
}

func withRareTag(t *testing.T, test func(*taggedSite), changes ...func(*Options)) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		c := &taggedSite{t: t, disk: faultfs.New(fs), opts: bubbleOptions(fs)}
		c.opts.FS, c.opts.Flush, c.opts.AwaitRebuild, c.opts.ConsumeQueueFileSize = c.disk, FlushAsync, true, 20_000
		for _, change := range changes {
			change(c.opts)
		}
		c.Store = mustOpen(t, c.opts)
		defer func() { mustClose(t, c.Store) }()
		for i := range taggedMessages {
			tag := "TagA"
			if i%rareEvery == rareEvery-1 {
				tag = "TagB"
			}
			mustPut(t, c.Store, testMessage(fmt.Sprint(i), "TAGS", tag))
		}
		time.Sleep(20 * time.Second) // the units leave memory
		test(c)
	})
}

// restart calls change while the store is closed.
func (c *taggedSite) restart(change func(*taggedSite)) {
	mustClose(c.t, c.Store)
	change(c)
	c.Store = mustOpen(c.t, c.opts)
}

func keepSums(*taggedSite) {}

func removeSums(c *taggedSite) { _ = c.disk.Remove(sumsPath) }

// changeSums returns a change that replaces the content of the file.
func changeSums(change func([]byte) []byte) func(*taggedSite) {
	return func(c *taggedSite) {
		data, _ := readFile(c.disk, sumsPath)
		removeSums(c)
		must(c.t, writeNew(c.disk, sumsPath, change(data)))
	}
}

// countRare pulls the backlog with a filter for TagB.
func (c *taggedSite) countRare() (n int, err error) {
	for next := message.QueueOffset(0); next < taggedMessages && err == nil; {
		var res GetResult
		res, err = c.Get("TopicTest", 0, next, GetOptions{Filter: Tags("TagB")})
		n, next = n+len(res.Records), res.NextOffset
	}
	return n, err
}

// timeCold returns how many reads of the log a pull of the backlog makes on a slow disk, and how long it takes.
func (c *taggedSite) timeCold() (reads int, took time.Duration) {
	disk, began := c.disk.SlowReadsIn("commitlog", coldRead), time.Now()
	defer c.disk.Clear()
	if n, err := c.countRare(); n != taggedMessages/rareEvery || err != nil {
		c.t.Fatalf("%d messages: %v", n, err)
	}
	requests, _ := disk.Requested()
	return int(requests), time.Since(began)
}

var sumsAtRestart = map[string]func(*taggedSite){
	"kept":    keepSums,
	"removed": removeSums,
	"torn":    changeSums(func(b []byte) []byte { return b[:len(b)/2] }),
	"garbage": changeSums(func(b []byte) []byte { return append(b[:max(len(b)-20, 0)], strings.Repeat("\x03", 20)...) }),
}

func TestFilterSkipsNoUnitWithTheCodeOfAnotherTag(t *testing.T) {
	check := func(c *taggedSite) {
		if n, err := c.countRare(); !errors.Is(err, consumequeue.ErrIncomplete) {
			c.t.Fatalf("%d messages: %v", n, err)
		}
		c.restart(keepSums) // it rebuilds the queue
		if n, err := c.countRare(); n != taggedMessages/rareEvery || err != nil {
			c.t.Errorf("%d messages after the rebuild: %v", n, err)
		}
	}
	corrupt := func(c *taggedSite) { overwriteUnit(c.t, c.disk, rareEvery-1, 12, int64(message.HashTags("TagA"))) }
	t.Run("while the store runs", func(t *testing.T) {
		withRareTag(t, func(c *taggedSite) {
			corrupt(c)
			check(c)
		})
	})
	t.Run("records without a property CRC, as Java writes them", func(t *testing.T) {
		withRareTag(t, func(c *taggedSite) {
			c.restart(func(c *taggedSite) { corrupt(c); removeSums(c) })
			check(c)
		}, func(o *Options) { o.NoPropertyCRC = true })
	})
	for name, change := range sumsAtRestart {
		t.Run("checksums are "+name, func(t *testing.T) {
			withRareTag(t, func(c *taggedSite) {
				c.restart(func(c *taggedSite) { corrupt(c); change(c) })
				check(c)
			})
		})
	}
}

func TestFilterReadsASkippedRecordAtMostOnce(t *testing.T) {
	const rare = taggedMessages / rareEvery
	for name, change := range sumsAtRestart {
		t.Run(name, func(t *testing.T) {
			withRareTag(t, func(c *taggedSite) {
				wantFewReads := func(when string) {
					reads, took := c.timeCold()
					c.t.Logf("%s: %d reads in %v", when, reads, took)
					if reads > rare {
						c.t.Errorf("%s: %d reads for %d messages", when, reads, rare)
					}
				}
				wantFewReads("before the restart")
				if c.restart(change); name != "kept" {
					reads, took := c.timeCold()
					c.t.Logf("without checksums: %d reads in %v", reads, took)
				}
				wantFewReads("after the restart")
				c.restart(keepSums)
				wantFewReads("after another restart")
			})
		})
	}
}

func BenchmarkFilteredGet(b *testing.B) {
	opts := &Options{Flush: FlushAsync, CommitLogFileSize: 256 << 20, NoIndex: true}
	s, err := Open(b.Context(), b.TempDir(), opts)
	must(b, err)
	defer mustClose(b, s)
	const backlog = 200_000
	messages := []*message.Message{testMessage("x", "TAGS", "TagA"), testMessage("x", "TAGS", "TagB")}
	put := func(n int) {
		for i := range n {
			mustPut(b, s, messages[i%2])
		}
		waitDispatched(b, s)
	}
	put(backlog)
	must(b, s.Sync(b.Context()))
	for _, tags := range []string{"*", "TagB", "TagC"} {
		b.Run("backlog/tags="+tags, func(b *testing.B) {
			for next, filter := message.QueueOffset(0), Tags(tags); b.Loop(); {
				res, err := s.Get("TopicTest", 0, next%backlog, GetOptions{Filter: filter})
				must(b, err)
				next = res.NextOffset
			}
		})
	}
	for _, tags := range []string{"*", "TagB"} {
		b.Run("tail/tags="+tags, func(b *testing.B) {
			for filter := Tags(tags); b.Loop(); {
				next := s.QueueEnd("TopicTest", 0)
				put(32)
				_, err := s.Get("TopicTest", 0, next, GetOptions{Filter: filter})
				must(b, err)
			}
		})
	}
}
