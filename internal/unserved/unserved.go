// Package unserved finds what a RocketMQ 5 broker left in a store and Gantry does
// not serve: timers, static and compacted topics, and the data
// of other engines. The broker, "store verify" and "store info" all tell its
// [Report]. It changes nothing in the directory.
package unserved

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// Setting is the broker's setting that accepts such state.
const Setting = "acceptUnservedState"

// Advice says what an operator can do about it.
const Advice = "let the Java broker run until nothing waits, or set " + Setting + "=true to start without serving it"

// Kind is a kind of state. The values appear in JSON output.
type Kind string

// The kinds.
const (
	Timers     Kind = "timer"
	Static     Kind = "staticTopic"
	Compacted  Kind = "compaction"
	Tiered     Kind = "tieredStore"
	RocksDB    Kind = "rocksDB"
	Unreadable Kind = "unreadable"
)

// Item is the state of one kind for one topic and group.
type Item struct {
	Kind     Kind   `json:"kind"`
	Topic    string `json:"topic,omitempty"`
	Group    string `json:"group,omitempty"`
	Messages int64  `json:"messages,omitempty"` // 0 where they cannot be counted
	File     string `json:"file"`               // where the state is kept, below the store
	What     string `json:"detail"`
}

// String describes the item: "pending timers: 3 messages of topic Orders".
func (it Item) String() string {
	text := it.What + ": "
	if it.Messages > 0 {
		text += messages(it.Messages) + " of "
	}
	if it.Topic == "" {
		return text + it.File
	}
	text += "topic " + it.Topic
	if it.Group != "" {
		text += ", group " + it.Group
	}
	return text
}

func messages(n int64) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprintf("%d messages", n)
}

// Report is the state that a store holds. Without items there is none.
type Report struct {
	Items []Item // sorted by kind, topic and group
	// KeepFrom is the first position of the commit log that a Java broker needs
	// to serve the state.
	KeepFrom message.PhysicalOffset
}

// Nowhere is Report.KeepFrom when nothing in the commit log is needed.
const Nowhere message.PhysicalOffset = math.MaxInt64

// Summary sums the items up in one line.
func (r Report) Summary() string {
	const text = "state of a RocketMQ 5 broker that Gantry does not serve"
	total := int64(0)
	for _, it := range r.Items {
		total += it.Messages
	}
	if total == 0 {
		return text
	}
	return messages(total) + " waiting in " + text
}

// Find looks at the store in dir. It opens the store, read-only with the layout
// that o describes, only if the names in the directory show traces of such state.
func Find(ctx context.Context, dir string, o gantry.Options) (Report, error) {
	f := newFinder(o.FS, dir)
	if f.needsStore() {
		o.ReadOnly, o.NoIndex, o.NoDelay = true, true, true
		o.Events, o.Logger = gantry.Events{}, nil
		o.WarmUpFiles, o.LockMemory = false, false
		s, err := gantry.Open(ctx, dir, &o)
		if err == nil {
			err = errors.Join(f.readStore(ctx, s), s.Close())
		} else if errors.Is(err, fs.ErrNotExist) {
			err = nil // no commit log, so no messages
		}
		if err != nil {
			return Report{}, err
		}
	}
	return f.report(), nil
}

// FindIn is Find for a store that is open.
func FindIn(ctx context.Context, fsys vfs.FS, s *gantry.Store) (Report, error) {
	f := newFinder(fsys, s.Dir())
	if f.needsStore() {
		if err := f.readStore(ctx, s); err != nil {
			return Report{}, err
		}
	}
	return f.report(), nil
}

// finder collects a report.
type finder struct {
	fs  vfs.FS
	dir string

	counts   map[Item]int64 // the keys have no Messages
	static   map[string]Item
	keepFrom message.PhysicalOffset
}

// newFinder finds the state that shows without opening the store.
func newFinder(fsys vfs.FS, dir string) *finder {
	f := &finder{
		fs: cmp.Or(fsys, vfs.OS()), dir: dir,
		counts: make(map[Item]int64), static: make(map[string]Item), keepFrom: Nowhere,
	}
	f.findRocksDB()
	f.findTiered()
	f.findCompacted()
	f.findStatic()
	return f
}

func (f *finder) add(it Item, messages int64) { f.counts[it] += messages }

// unreadable notes a file that may hold state.
func (f *finder) unreadable(file string, err error) {
	f.add(Item{Kind: Unreadable, File: file, What: fmt.Sprintf("cannot be read (%v)", err)}, 0)
}

func (f *finder) path(name string) string { return filepath.Join(f.dir, name) }

func (f *finder) exists(name string) bool {
	_, err := f.fs.Stat(f.path(name))
	return err == nil
}

// list returns the entries of a folder, if there is one of that name.
func (f *finder) list(name string) []vfs.Entry {
	if e, err := f.fs.Stat(f.path(name)); err != nil || e.IsRegular() {
		return nil
	}
	entries, err := f.fs.List(f.path(name))
	if err != nil {
		f.unreadable(name, err)
	}
	return entries
}

func (f *finder) report() Report {
	items := slices.SortedFunc(maps.Keys(f.counts), func(a, b Item) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), strings.Compare(a.Topic, b.Topic), strings.Compare(a.Group, b.Group), strings.Compare(a.File, b.File))
	})
	for i, it := range items {
		items[i].Messages = f.counts[it]
	}
	return Report{Items: items, KeepFrom: f.keepFrom}
}
