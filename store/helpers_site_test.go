package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/internal/storage/check/checktest"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// variant is a combination of file system, write path and flush mode.
type variant struct {
	name   string
	os     bool // on the operating system instead of in memory
	noMmap bool
	async  bool
}

var (
	inMemory    = variant{name: "mem"}
	allVariants = []variant{
		inMemory,
		{name: "mem-nommap", noMmap: true},
		{name: "mem-async", async: true},
		{name: "os", os: true},
		{name: "os-nommap-async", os: true, noMmap: true, async: true},
	}
	// oppositeVariants differ in every respect. They are enough for behaviour that
	// a lower package tests in full.
	oppositeVariants = []variant{inMemory, allVariants[4]}
)

// tierVariants returns the variants that a test runs in: all of them with the slow
// cases, or else one that is in memory. Which one depends on the test's name, so that
// the tests together have every write path and flush mode.
func tierVariants(t testing.TB, variants []variant) []variant {
	quick := slices.DeleteFunc(slices.Clone(variants), func(v variant) bool { return v.os })
	if tier.RunsSlow() || len(quick) == 0 {
		return variants
	}
	return quick[len(t.Name())%len(quick):][:1]
}

// stop is how a store comes to an end before it is opened again.
type stop string

const (
	stopClean stop = "clean" // closed
	stopAbort stop = "abort" // closed, and the abort file is there all the same
	stopKill  stop = "kill"  // the process ended
)

var allStops = []stop{stopClean, stopAbort, stopKill}

// nthStop rotates through allStops, for tables that try one stop per row.
func nthStop(n int) stop { return allStops[n%len(allStops)] }

// entry is a message that a put acknowledged.
type entry struct {
	topic    string
	queue    int32
	offset   message.QueueOffset
	physical message.PhysicalOffset
	size     int
	time     int64
	body     string
	props    message.Properties
}

// site is a test's store directory, which can be copied and corrupt, and the list
// of its acknowledged messages.
type site struct {
	t     testing.TB
	fs    vfs.FS
	dir   string
	clock *testClock
	opts  *Options // FS and Events are set by open
	acked []entry
	// fault, when set, makes open go through it.
	fault *faultfs.FS
	// keyStep above 1 makes verify look for one of so many keys.
	keyStep int32
	// unchecked: the test leaves corruption that the checker would report.
	unchecked bool

	notes *notes
}

// notes is what a store reported through its events.
type notes struct {
	mu          sync.Mutex
	damage      []error
	writeErrors []string
	removed     []Removal
}

func (n *notes) damaged() []error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.damage)
}

func (n *notes) failedWrites() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.writeErrors)
}

// newSite returns an empty directory with smallOptions. If the test closes its
// store, the checker verifies it at the end.
func newSite(t testing.TB, v variant) *site {
	c := &site{t: t, dir: testDir, clock: newClock(), notes: new(notes)}
	t.Cleanup(c.check)
	if v.os {
		c.fs, c.dir = vfs.OS(), filepath.Join(t.TempDir(), "store")
	} else {
		c.fs = memfs.NewCrashable(1)
	}
	c.opts = smallOptions(nil, c.clock)
	c.opts.WriteWithoutMmap = v.noMmap
	if v.os {
		// The machine's disk may be busy, or nearly full.
		c.opts.SyncFlushTimeout = time.Hour
		c.opts.DiskMaxUsedPercent, c.opts.DiskCleanForciblyPercent, c.opts.DiskWarningPercent = 100, 100, 100
	}
	if v.async {
		c.opts.Flush = FlushAsync
	}
	return c
}

// check runs the consistency checker over a store that was closed.
func (c *site) check() {
	c.t.Helper()
	if names := c.names(); c.unchecked || len(names) == 0 || slices.Contains(names, "abort") || c.t.Failed() {
		return
	}
	checktest.Dir(c.t, c.fs, c.dir, checktest.Configure(func(o *check.Options) { o.CommitLogDirs = c.opts.CommitLogDirs }))
}

// eachVariant runs f as a subtest in each of tierVariants.
func eachVariant(t *testing.T, variants []variant, f func(t *testing.T, c *site)) {
	t.Helper()
	for _, v := range tierVariants(t, variants) {
		t.Run(v.name, func(t *testing.T) { f(t, newSite(t, v)) })
	}
}

// options are those that open uses.
func (c *site) options() *Options {
	return c.opts.with(func(o *Options) {
		o.FS = c.fs
		if c.fault != nil {
			o.FS = c.fault
		}
		n := c.notes
		o.Events.Damage = func(err error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.damage = append(n.damage, err)
		}
		o.Events.WriteError = func(what string, err error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.writeErrors = append(n.writeErrors, fmt.Sprintf("%s: %v", what, err))
		}
		o.Events.Removed = func(r Removal) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.removed = append(n.removed, r)
		}
	})
}

// maxOpenAlloc bounds the bytes that opening a test store allocates: about 6 MiB
// in any case, and at most 8 MiB more whatever the files contain.
const maxOpenAlloc = 14 << 20

// open opens the store and fails the test when that does not work.
func (c *site) open() *Store {
	c.t.Helper()
	var s *Store
	var err error
	if n := allocated(func() { s, err = Open(context.Background(), c.dir, c.options()) }); n > maxOpenAlloc {
		c.t.Errorf("opening allocated %d bytes", n)
	}
	if err != nil {
		c.t.Fatalf("open: %v", err)
	}
	return s
}

// refused opens the store, which must fail and change nothing, and returns
// the error.
func (c *site) refused() error {
	c.t.Helper()
	before := c.tree()
	var s *Store
	var err error
	if n := allocated(func() { s, err = Open(context.Background(), c.dir, c.options()) }); n > maxOpenAlloc {
		c.t.Errorf("the refused opening allocated %d bytes", n)
	}
	if err == nil {
		s.abandon()
		c.t.Fatal("the store was opened")
	}
	if d := golden.DiffTrees(before, c.tree()); len(d) > 0 {
		c.t.Errorf("the refused opening changed files: %s", strings.Join(d, "; "))
	}
	if held, lerr := c.fs.Locked(c.path("lock")); lerr != nil || held {
		c.t.Errorf("the lock after a refused opening: held %v, %v", held, lerr)
	}
	return err
}

// stop ends the store in the given way; afterwards c is what that left.
func (c *site) stop(s *Store, how stop) {
	c.t.Helper()
	switch how {
	case stopKill:
		left := c.fork()
		s.abandon()
		c.fs, c.dir, c.fault = left.fs, left.dir, nil
		return
	case stopAbort:
		defer c.create("abort", []byte("4711"))
	}
	if err := s.Close(); err != nil {
		c.t.Fatalf("close: %v", err)
	}
}

// everyStop closes the store, and returns a function that makes a copy of the
// site, for a subtest, as any kind of stop would have left it.
func (c *site) everyStop(s *Store) func(testing.TB, stop) *site {
	c.t.Helper()
	killed := c.fork()
	c.stop(s, stopClean)
	return func(t testing.TB, how stop) *site {
		from := c
		if how == stopKill {
			from = killed
		}
		left := from.fork()
		left.t = t
		if how == stopAbort {
			left.create("abort", nil)
		}
		return left
	}
}

// reopen is stop and open.
func (c *site) reopen(s *Store, how stop) *Store {
	c.t.Helper()
	c.stop(s, how)
	return c.open()
}

// fork copies the directory as it is now.
func (c *site) fork() *site {
	c.t.Helper()
	left := *c
	left.acked, left.notes, left.fault = slices.Clone(c.acked), new(notes), nil
	if mem, ok := c.fs.(*memfs.FS); ok {
		left.fs = mem.CrashClone(memfs.KeepAll)
		return &left
	}
	left.dir = filepath.Join(c.t.TempDir(), "store")
	must(c.t, copyTree(c.fs, c.dir, left.dir))
	return &left
}

func (c *site) path(elem ...string) string {
	return filepath.Join(append([]string{c.dir}, elem...)...)
}

func (c *site) tree() []golden.File {
	c.t.Helper()
	if _, err := c.fs.Stat(c.dir); err != nil {
		return nil
	}
	files, err := golden.Tree(c.fs, c.dir)
	must(c.t, err)
	return files
}

// names lists a directory below the store; a missing one is empty.
func (c *site) names(elem ...string) []string {
	c.t.Helper()
	entries, err := c.fs.List(c.path(elem...))
	if err != nil {
		return nil
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

// logPlace is the commit log file, relative to the store, and the offset in it
// of a position.
func (c *site) logPlace(at message.PhysicalOffset) (name string, off int64) {
	size := c.opts.CommitLogFileSize
	start := int64(at) / size * size
	return filepath.Join("commitlog", fmt.Sprintf("%020d", start)), int64(at) - start
}

// patchLog overwrites bytes of the log.
func (c *site) patchLog(at message.PhysicalOffset, b []byte) {
	c.t.Helper()
	name, off := c.logPlace(at)
	c.patch(name, off, b)
}

// put stores m and adds it to c.acked.
func (c *site) put(s *Store, m *message.Message) PutResult {
	c.t.Helper()
	res := mustPut(c.t, s, m)
	c.note(res, m)
	return res
}

// putBatch stores a batch and adds it to c.acked.
func (c *site) putBatch(s *Store, msgs ...*message.Message) PutResult {
	c.t.Helper()
	res, err := s.PutBatch(context.Background(), msgs)
	if err != nil {
		c.t.Fatalf("put batch: %v", err)
	}
	c.note(res, msgs...)
	return res
}

func (c *site) note(res PutResult, msgs ...*message.Message) {
	at := res.PhysicalOffset
	for i, m := range msgs {
		size := res.Size
		if len(res.sizes) > 0 {
			size = int(res.sizes[i])
		}
		c.acked = append(c.acked, entry{res.Topic, res.QueueID, res.QueueOffset + message.QueueOffset(i), at, size, res.StoreTimestamp, string(m.Body), m.Properties})
		at += message.PhysicalOffset(size)
	}
}

// noteIfStored adds a message with a key of its own to c.acked if the store has it. A put
// that a crash has failed may have reached the log before.
func (c *site) noteIfStored(s *Store, m *message.Message) {
	c.t.Helper()
	waitDispatched(c.t, s)
	found, err := s.Query(context.Background(), m.Topic, slices.Collect(m.Properties.Keys())[0], QueryOptions{})
	must(c.t, err)
	if len(found) == 0 {
		return
	}
	f := found[0]
	c.acked = append(c.acked, entry{m.Topic, m.QueueID, f.QueueOffset, f.PhysicalOffset, int(f.StoreSize), f.StoreTimestamp, string(m.Body), m.Properties})
	slices.SortFunc(c.acked, func(a, b entry) int { return int(a.physical - b.physical) })
}

// forget removes the entries from c.acked for which gone is true.
func (c *site) forget(gone func(entry) bool) {
	c.acked = slices.DeleteFunc(c.acked, gone)
}

// verify checks that every message of c.acked is returned exactly once, by its
// queue offset and by each of its keys, and nothing else is.
func (c *site) verify(s *Store) {
	c.t.Helper()
	waitDispatched(c.t, s)
	type queue struct {
		topic string
		id    int32
	}
	want, got := make(map[queue][]entry), make(map[queue][]entry)
	for _, e := range c.acked {
		q := queue{e.topic, e.queue}
		want[q] = append(want[q], e)
	}
	for _, q := range s.Queues() {
		for off := q.MinOffset; off < q.MaxOffset; {
			res, err := s.Get(q.Topic, q.QueueID, off, GetOptions{Max: 1000, MaxBytes: 8 << 20})
			if err != nil || len(res.Damaged) > 0 || res.NextOffset <= off {
				c.t.Fatalf("get %s/%d at %d: %v, %+v", q.Topic, q.QueueID, off, err, res)
			}
			msgs, err := res.Messages()
			must(c.t, err)
			for i, m := range msgs {
				if m.QueueOffset != res.Records[i].QueueOffset {
					c.t.Errorf("%s/%d: the message with offset %d is in slot %d", q.Topic, q.QueueID, m.QueueOffset, res.Records[i].QueueOffset)
				}
				k := queue{q.Topic, q.QueueID}
				got[k] = append(got[k], entry{m.Topic, m.QueueID, m.QueueOffset, m.PhysicalOffset, int(m.StoreSize), m.StoreTimestamp, string(m.Body), m.Properties.Delete(message.PropCRC32)})
			}
			off = res.NextOffset
		}
	}
	if !maps.EqualFunc(want, got, slices.Equal) { // cmp is too slow to ask first
		d := cmp.Diff(want, got, cmp.AllowUnexported(queue{}, entry{}))
		c.t.Errorf("messages (-acknowledged +returned)\n%s", clip(d))
	}
	c.verifyKeys(s)
}

// verifyKeys is the part of verify that asks for keys.
func (c *site) verifyKeys(s *Store) {
	c.t.Helper()
	type key struct{ topic, text string }
	want := make(map[key][]message.PhysicalOffset)
	for _, e := range c.acked {
		keys := make(map[string]bool)
		for k := range e.props.Keys() {
			keys[k] = true
		}
		if u := e.props.UniqKey(); u != "" {
			keys[u] = true
		}
		for text := range keys {
			k := key{e.topic, text}
			want[k] = append(want[k], e.physical)
		}
	}
	for k, at := range want {
		if c.keyStep > 1 && message.IndexKeyHash(k.topic, k.text)%c.keyStep != 0 {
			continue
		}
		slices.Sort(at)
		slices.Reverse(at)
		if got := c.query(s, k.topic, k.text, QueryOptions{}); !slices.Equal(got, at) {
			c.t.Errorf("key %q of %s is found at %v, want %v", k.text, k.topic, got, at)
		}
	}
}

// query returns the positions of the messages with a key.
func (c *site) query(s *Store, topic, key string, o QueryOptions) []message.PhysicalOffset {
	c.t.Helper()
	found, err := s.Query(context.Background(), topic, key, o)
	if err != nil {
		c.t.Fatalf("query %s %s: %v", topic, key, err)
	}
	var at []message.PhysicalOffset
	for _, m := range found {
		at = append(at, m.PhysicalOffset)
	}
	return at
}

// queueRange compares the limits of a queue.
func (c *site) queueRange(s *Store, topic string, id int32, wantMin, wantMax message.QueueOffset) {
	c.t.Helper()
	lo, hi, err := s.QueueRange(topic, id)
	if err != nil || lo != wantMin || hi != wantMax {
		c.t.Errorf("%s/%d: offsets %d to %d (%v), want %d to %d", topic, id, lo, hi, err, wantMin, wantMax)
	}
}

// putMany puts n messages into one queue, 1 ms apart.
func (c *site) putMany(s *Store, topic string, id int32, n int) {
	c.t.Helper()
	for range n {
		i := len(c.acked)
		c.clock.add(time.Millisecond)
		c.put(s, &message.Message{
			Topic: topic, QueueID: id, Body: fmt.Appendf(nil, "body-%d", i),
			Properties: message.NewProperties("KEYS", fmt.Sprintf("key%d", i), "TAGS", fmt.Sprintf("tag%d", i%7)),
		})
	}
}

// indexReaders opens every index file, by name.
func (c *site) indexReaders() []*indexfile.Reader {
	c.t.Helper()
	var out []*indexfile.Reader
	for _, name := range c.names("index") {
		r, err := indexfile.OpenReader(c.fs, c.path("index", name), indexfile.Geometry{Slots: c.opts.IndexSlots, Entries: c.opts.IndexEntries})
		must(c.t, err)
		c.t.Cleanup(func() { _ = r.Close() })
		out = append(out, r)
	}
	return out
}

// said returns what opening reported and reading found, as text.
func (c *site) said(s *Store) []string {
	r := s.Recovery()
	out := slices.Concat(r.Warnings, r.Repaired)
	for _, err := range c.notes.damaged() {
		out = append(out, err.Error())
	}
	return out
}

// mentions counts the lines that hold text.
func mentions(lines []string, text string) int {
	n := 0
	for _, l := range lines {
		if platform.Contains(l, text) {
			n++
		}
	}
	return n
}

// holds checks that the error's text has all parts.
func holds(t testing.TB, err error, parts ...string) {
	t.Helper()
	for _, p := range parts {
		if err == nil || !platform.Contains(err.Error(), p) {
			t.Errorf("error %q does not say %q", fmt.Sprint(err), p)
		}
	}
}

// corruptAt checks that err is a CorruptError at an offset of a file.
func corruptAt(t testing.TB, err error, file string, off int64) {
	t.Helper()
	ce, ok := errors.AsType[*base.CorruptError](err)
	if !ok || ce.File != file || ce.Offset != off {
		t.Errorf("error %v, want corruption of %s at %d", err, file, off)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// clip shortens a long difference.
func clip(s string) string {
	const most = 4000
	if len(s) > most {
		return s[:most] + "…"
	}
	return s
}

// allocated returns the bytes that are allocated while f runs.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Positions in a record with two IPv4 hosts.
const (
	recSize      = 0
	recMagic     = 4
	recBodyCRC   = 8
	recPhysical  = 28
	recSysFlag   = 36
	recStoreTime = 56
	recBodyLen   = 84
	recBody      = 88
)

// powerCut takes what a power loss leaves of the site's files.
func (c *site) powerCut(s *Store, policy memfs.Policy) {
	c.t.Helper()
	clone := c.fs.(*memfs.FS).CrashClone(policy)
	s.abandon()
	c.fs, c.fault = clone, nil
}

// units returns the bytes of the units [from, to) of a queue, as they stand in
// its files; what has no file is nil.
func (c *site) units(topic string, id int32, from, to message.QueueOffset) [][]byte {
	c.t.Helper()
	files := make(map[string][]byte)
	var out [][]byte
	for off := from; off < to; off++ {
		start := int64(off) * 20 / c.opts.ConsumeQueueFileSize * c.opts.ConsumeQueueFileSize
		name := filepath.Join("consumequeue", topic, fmt.Sprint(id), fmt.Sprintf("%020d", start))
		if _, ok := files[name]; !ok {
			files[name], _ = readFile(c.fs, c.path(name)) // missing: nil
		}
		pos := int64(off)*20 - start
		if int64(len(files[name])) < pos+20 {
			out = append(out, nil)
			continue
		}
		out = append(out, files[name][pos:pos+20])
	}
	return out
}

// retain removes the log files whose records are older than 72 hours.
func (c *site) retain(s *Store) {
	c.t.Helper()
	waitDispatched(c.t, s)
	must(c.t, s.Sync(context.Background()))
	gone, err := s.Clean(context.Background(), CleanOptions{AnyHour: true})
	must(c.t, err)
	if len(gone) == 0 {
		c.t.Fatal("retention removed nothing")
	}
	first, _ := s.Range()
	c.forget(func(e entry) bool { return e.physical < first })
}

func (c *site) clean(s *Store, o CleanOptions) []Removal {
	c.t.Helper()
	gone, err := s.Clean(context.Background(), o)
	if err != nil {
		c.t.Fatalf("clean: %v", err)
	}
	return gone
}

// inodes identifies the files of a store on the operating system.
func (c *site) inodes() []string {
	c.t.Helper()
	var out []string
	if _, ok := c.fs.(*memfs.FS); ok {
		return nil
	}
	must(c.t, filepath.Walk(c.dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			out = append(out, fmt.Sprintf("%s %d", path, inode(info)))
		}
		return err
	}))
	return out
}

// cutLog zeroes the log from a position on.
func (c *site) cutLog(at message.PhysicalOffset) {
	c.t.Helper()
	size := c.opts.CommitLogFileSize
	for _, name := range c.names("commitlog") {
		var start int64
		_, err := fmt.Sscanf(name, "%d", &start)
		must(c.t, err)
		if from := max(int64(at)-start, 0); from < size {
			c.zero(filepath.Join("commitlog", name), from, size)
		}
	}
}

// usedSlots returns the slots of an index file that are not zero.
func (c *site) usedSlots(name string, r *indexfile.Reader) map[int32]int32 {
	b := c.bytes(name)
	slots := make(map[int32]int32)
	for slot := range r.Geometry().Slots {
		if v := indexfile.DecodeSlot(b[r.SlotPos(slot):]); v != 0 {
			slots[slot] = v
		}
	}
	return slots
}
