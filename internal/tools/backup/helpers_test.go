package backup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	testFileSize  = 8192
	testBlockSize = 1500 // it does not divide a file
	testStart     = 1_800_000_000_000
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A target is a backup in a directory of its own file system.
type target struct {
	*Backup
	t      testing.TB
	disk   *memfs.FS
	faults *objectstest.Faulty
}

func newTarget(t testing.TB) *target {
	disk := memfs.NewCrashable(1)
	return targetOn(t, disk, disk)
}

// targetOn returns the backup on disk, as a new process sees it through fsys.
func targetOn(t testing.TB, disk *memfs.FS, fsys vfs.FS) *target {
	faults := objectstest.Wrap(objects.Dir(fsys, "/backup"))
	b := New(faults, 0)
	b.blockSize, b.workers = testBlockSize, 2
	return &target{b, t, disk, faults}
}

func (b *target) clone() *target {
	disk := b.disk.CrashClone(memfs.LoseUnsynced)
	return targetOn(b.t, disk, disk)
}

// names lists the objects below a directory.
func (b *target) names(dir string) (all []string) {
	for info, err := range b.objects.List(b.t.Context(), dir, "") {
		must(b.t, err)
		if strings.HasSuffix(info.Name, "/") {
			all = append(all, b.names(dir+info.Name)...)
		} else {
			all = append(all, dir+info.Name)
		}
	}
	return all
}

func (b *target) points() (all []*Point) {
	for c, err := range b.Points(b.t.Context()) {
		must(b.t, err)
		all = append(all, c)
	}
	return all
}

func (b *target) wantValid() {
	b.t.Helper()
	c, err := b.Check(b.t.Context())
	if err != nil || len(c.Findings) > 0 {
		b.t.Fatalf("check: %v, %v", c.Findings, err)
	}
}

// wantNoGarbage fails if there is an object that no restore point names.
func (b *target) wantNoGarbage() {
	b.t.Helper()
	named := make(map[string]bool)
	for _, c := range b.points() {
		named[manifestName(c.Number)] = true
		for _, p := range c.pieces(c.LogStart, c.LogEnd) {
			named[p.Object] = true
		}
		for _, t := range c.Tables {
			named[t.Object] = true
		}
		cat, err := b.catalogOf(b.t.Context(), c)
		must(b.t, err)
		for dir := range cat.extents() {
			for _, name := range b.names(dir) {
				named[name] = true
			}
		}
	}
	if left := slices.DeleteFunc(b.names(""), func(name string) bool { return named[strings.TrimSuffix(name, spareSuffix)] }); len(left) > 0 {
		b.t.Fatalf("no copy names %v", left)
	}
}

// removeObject deletes an object, and returns a func that puts it back.
func removeObject(t testing.TB, from objects.Store, name string) (putBack func()) {
	data, err := from.Read(t.Context(), name, 0, -1)
	must(t, err)
	must(t, from.Delete(t.Context(), name))
	return func() { must(t, from.Create(t.Context(), name, data)) }
}

var spoilers = []string{"deleted", "cut short", "flipped"}

// spoil corrupts an object in one of the ways in spoilers.
func (b *target) spoil(name, how string) {
	data, err := b.objects.Read(b.t.Context(), name, 0, -1)
	must(b.t, err)
	must(b.t, b.objects.Delete(b.t.Context(), name))
	if how == "cut short" {
		data = data[:len(data)/2]
	} else {
		data[len(data)*2/3] ^= 0xff
	}
	if how != "deleted" {
		must(b.t, b.objects.Create(b.t.Context(), name, data))
	}
}

func (b *target) keepNewest(n int64) (Pruned, error) {
	newest, err := b.Newest(b.t.Context())
	if err != nil {
		return Pruned{}, err
	}
	return b.Prune(b.t.Context(), func(c *Point) bool { return c.Number > newest.Number-n+1 }, false)
}

// A source is an open store with a clock of its own.
type source struct {
	*store.Store
	t     testing.TB
	disk  *memfs.FS
	clock atomic.Int64
	first atomic.Int64 // the broker says that archived messages before this offset have ended
	rand  *rand.Rand
}

func (s *source) options() store.Options {
	return store.Options{
		Reserved: 72 * time.Hour,
		FS:       s.disk, Now: s.clock.Load, CommitLogFileSize: testFileSize, ConsumeQueueFileSize: 400, BatchConsumeQueueFileSize: 460,
		IndexSlots: 16, IndexEntries: 256, CleanInterval: -1, DeleteBatch: 100, LightQueues: true, NoDelivery: true,
	}
}

func newSource(t testing.TB) *source { return openSource(t, memfs.NewCrashable(1), testStart) }

func openSource(t testing.TB, disk *memfs.FS, now int64) *source {
	t.Helper()
	s := &source{t: t, disk: disk, rand: rand.New(rand.NewPCG(uint64(now), 1))}
	s.clock.Store(now)
	var err error
	s.Store, err = store.Open(t.Context(), "/store", new(s.options()))
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

// twin opens a copy of the store, whose next records will differ.
func (s *source) twin() *source {
	must(s.t, s.Sync(s.t.Context()))
	return openSource(s.t, s.disk.CrashClone(memfs.LoseUnsynced), s.clock.Load()+1)
}

// put stores n messages in the two queues of a topic, 10 ms apart.
func (s *source) put(topic string, n int) {
	s.t.Helper()
	for i := range n {
		body := fmt.Sprintf("%d %s", s.clock.Add(10), strings.Repeat("x", s.rand.IntN(400)))
		_, err := s.Put(s.t.Context(), &message.Message{Topic: topic, QueueID: int32(i % 2), Body: []byte(body)})
		must(s.t, err)
	}
	must(s.t, s.WaitDispatched(s.t.Context()))
}

// expire removes all log files but the last.
func (s *source) expire() {
	s.t.Helper()
	s.clock.Add(100 * 3600_000)
	must(s.t, s.Sync(s.t.Context()))
	removed, err := s.Clean(s.t.Context(), store.CleanOptions{AnyHour: true})
	if err != nil || len(removed) == 0 {
		s.t.Fatalf("%d files removed: %v", len(removed), err)
	}
}

func (s *source) writeTable(name, content string) {
	must(s.t, s.disk.MkdirAll("/store/config"))
	must(s.t, vfs.WriteFileAtomic(s.disk, "/store/config/"+name, []byte(content)))
}

// flip inverts a byte of the log.
func (s *source) flip(pos int64) {
	f, err := s.disk.Open("/store/commitlog/"+mappedfile.FileName(pos-pos%testFileSize), vfs.ReadWrite)
	must(s.t, err)
	defer f.Close()
	b := []byte{0}
	_, err = f.ReadAt(b, pos%testFileSize)
	must(s.t, err)
	_, err = f.WriteAt([]byte{^b[0]}, pos%testFileSize)
	must(s.t, err)
}

func (s *source) try(b *target) (Taken, error) {
	s.clock.Add(5)
	return b.Take(s.t.Context(), "/store", store.Options{FS: s.disk, Now: s.clock.Load})
}

func (s *source) take(b *target) Taken {
	s.t.Helper()
	taken, err := s.try(b)
	must(s.t, err)
	return taken
}

// contents describes the queues of a store: each message that was stored by a time, and the end if that is 0.
func contents(t testing.TB, s *store.Store, by int64) (lines []string) {
	t.Helper()
	for _, q := range s.Queues() {
		for off := q.MinOffset; off < q.MaxOffset; off++ {
			at, err := s.PhysicalOffsetOf(q.Topic, q.QueueID, off)
			if errors.Is(err, store.ErrNotFound) { // a repair has left a gap
				continue
			}
			must(t, err)
			m, err := s.MessageAt(at)
			must(t, err)
			if by == 0 || m.StoreTimestamp <= by {
				lines = append(lines, fmt.Sprintf("%s/%d/%d at %d: %s", q.Topic, q.QueueID, off, at, m.Body))
			}
		}
		if by == 0 && q.MaxOffset > 0 {
			lines = append(lines, fmt.Sprintf("%s/%d ends at %d", q.Topic, q.QueueID, q.MaxOffset))
		}
	}
	return lines
}

func (s *source) contents() []string { return contents(s.t, s.Store, 0) }

func (b *target) tryRestore(o RestoreOptions) (*memfs.FS, Restored, error) {
	disk := memfs.NewCrashable(1)
	o.Out, o.Store.FS = "/store", disk
	r, err := b.Restore(b.t.Context(), o)
	return disk.CrashClone(memfs.LoseUnsynced), r, err
}

func (b *target) restore(o RestoreOptions) *memfs.FS {
	b.t.Helper()
	disk, r, err := b.tryRestore(o)
	if err != nil || len(r.Damage)+len(r.Lacks)+len(r.Holes) > 0 {
		b.t.Fatalf("restore: %v, %v, %v, %v", r.Damage, r.Lacks, r.Holes, err)
	}
	return disk
}

func contentsOn(t testing.TB, disk vfs.FS, by int64) (lines []string) {
	t.Helper()
	must(t, outdir.WithStore(context.Background(), "/store", store.Options{FS: disk, ReadOnly: true, LightQueues: true}, func(s *store.Store) error {
		lines = contents(t, s, by)
		return nil
	}))
	return lines
}

func wantLines(t testing.TB, got, want []string) {
	t.Helper()
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			t.Fatalf("%d lines, want %d; from line %d on:\ngot  %.60q\nwant %.60q", len(got), len(want), i, got[i:min(i+2, len(got))], want[i:min(i+2, len(want))])
		}
	}
}

func (b *target) wantPoint(number int64, want []string) {
	b.t.Helper()
	wantLines(b.t, contentsOn(b.t, b.restore(RestoreOptions{Number: number}), 0), want)
}

func wantError(t testing.TB, err error, says string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), says) {
		t.Fatalf("got %v, want an error with %q", err, says)
	}
}

func tableOn(t testing.TB, disk vfs.FS, name string) string {
	t.Helper()
	data, err := vfs.ReadFile(disk, "/store/config/"+name, 1<<20)
	if err != nil {
		return "missing"
	}
	return string(data)
}

// history is a store with copies from before and after an expiry, and what each has.
func history(t testing.TB) (s *source, b *target, want map[int64][]string) {
	s, b, want = newSource(t), newTarget(t), make(map[int64][]string)
	for i, n := range []int{3, 30, 1, 25, 0, 2} {
		if s.put("T", n); i == 4 {
			s.expire()
		}
		if i%2 == 0 {
			s.writeTable("users.json", fmt.Sprint(i))
		}
		want[s.take(b).Point.Number] = s.contents()
	}
	return s, b, want
}
