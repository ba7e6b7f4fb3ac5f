package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestEveryCopyRestoresItsMoment(t *testing.T) {
	t.Parallel()
	_, b, want := history(t)
	b.wantValid()
	for number, lines := range want {
		b.wantPoint(number, lines)
	}
	if list, err := b.List(t.Context()); err != nil || len(list) != 1 || list[0].First.Number != 1 || list[0].Last.Number != 6 {
		t.Errorf("series: %v, %v", list, err)
	}
}

func TestEmptyStoreIsCopied(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	must(t, s.disk.MkdirAll("/store/commitlog"))
	first := s.take(b).Point
	b.wantPoint(1, nil)
	s.put("T", 40)
	if c := s.take(b).Point; c.Since != 1 {
		t.Errorf("a break after the empty store: %+v", c)
	}
	by := first.Time + 300
	wantLines(t, contentsOn(t, b.restore(RestoreOptions{Time: by}), by), contents(t, s.Store, by))
}

func TestOnlyWhatIsNewIsCopied(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 100)
	s.writeTable("topics.json", `{"topicConfigTable":{}}`)
	s.take(b)
	before := s.disk.Fingerprint()
	if again := s.take(b); again.Objects != 1 || again.LogFrom != again.Point.LogEnd {
		t.Errorf("without a change: %+v, want only a manifest", again.Added)
	}
	if s.disk.Fingerprint() != before {
		t.Error("the store has changed")
	}
	s.put("T", 1)
	if one := s.take(b); one.Objects > 3 || one.Point.table("topics.json").Object != b.points()[0].packName() {
		t.Errorf("after one message: %+v, want a manifest, a pack and at most a block", one.Added)
	}
}

func TestTailHasFewPieces(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	b.blockSize = testFileSize
	for size := 150; size > 120; size-- { // falling sizes are the worst case
		_, err := s.Put(t.Context(), &message.Message{Topic: "T", Body: make([]byte, size)})
		must(t, err)
		if c := s.take(b).Point; len(c.Tail) > 5 {
			t.Fatalf("%d pieces for %d bytes", len(c.Tail), c.LogEnd)
		}
	}
	must(t, s.WaitDispatched(t.Context()))
	b.wantPoint(0, s.contents())
}

func TestOffsetsOfExpiredQueuesGoOn(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("Idle", 6)
	s.put("Gone", 4)
	s.put("T", 80)
	s.expire()
	must(t, s.RemoveTopic(t.Context(), "Gone"))
	s.put("Purged", 4)
	_, err := s.Purge(t.Context(), store.Purge{Topic: "Purged", Before: s.clock.Load()})
	must(t, err)
	s.take(b)
	restored := openSource(t, b.restore(RestoreOptions{}), s.clock.Load())
	wantLines(t, restored.contents(), s.contents())
	if !slices.Contains(restored.contents(), "Idle/0 ends at 3") {
		t.Errorf("got %q", restored.contents())
	}
}

func TestLogThatExpiredBetweenCopiesIsAGap(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 10)
	first, want := s.take(b).Point, s.contents()
	s.put("T", 100)
	s.expire()
	second := s.take(b).Point
	if second.Break != Gap || second.Since != 2 {
		t.Errorf("got %+v, want a gap", second)
	}
	b.wantValid()
	b.wantPoint(1, want)
	b.wantPoint(2, s.contents())
	b.restore(RestoreOptions{Time: first.Time})
	_, _, err := b.tryRestore(RestoreOptions{Time: first.Time + 100})
	wantError(t, err, "expired before they were copied")
	if list, err := b.List(t.Context()); err != nil || len(list) != 2 {
		t.Errorf("series: %v, %v", list, err)
	}
}

func TestAnotherLogIsRefused(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 10)
	s.take(b)
	twin := s.twin()
	s.put("T", 10)
	s.take(b)
	twin.put("T", 30)
	other, empty, older := openSource(t, memfs.New(), testStart+1), openSource(t, memfs.New(), testStart+1), openSource(t, memfs.New(), testStart-10_000)
	other.put("T", 50)
	must(t, empty.disk.MkdirAll("/store/commitlog"))
	older.put("T", 100)
	older.expire()
	restored := openSource(t, b.restore(RestoreOptions{}), s.clock.Load())
	before := b.disk.Fingerprint()
	for src, says := range map[*source]string{twin: "that this store is missing", other: "another commit log", empty: "another commit log", older: "another commit log", restored: "was restored"} {
		_, err := src.try(b)
		wantError(t, err, says)
	}
	if b.disk.Fingerprint() != before {
		t.Error("the back-up has changed")
	}

	fresh := newTarget(t)
	restored.take(fresh)
	restored.put("T", 1)
	restored.take(fresh)
	_, err := openSource(t, fresh.restore(RestoreOptions{}), s.clock.Load()).try(fresh)
	wantError(t, err, "was restored")
}

// afterInterruptedCopy checks that a backup has the restore points it had, and takes the next.
func afterInterruptedCopy(s *source, b *target, old, now []string) {
	s.t.Helper()
	b.wantValid()
	if points := b.points(); len(points) == 1 {
		b.wantPoint(0, old)
	} else {
		b.wantPoint(0, now)
	}
	s.take(b)
	_, err := b.keepNewest(1)
	must(s.t, err)
	b.wantNoGarbage()
	b.wantPoint(0, now)
}

func TestCopyIsInterruptedAtEveryStep(t *testing.T) {
	t.Parallel()
	s, start := newSource(t), newTarget(t)
	s.put("T", 10)
	s.take(start)
	old := s.contents()
	s.put("T", 14)
	s.writeTable("users.json", "{}")
	now := s.contents()
	for name, rule := range map[string]objectstest.Rule{"killed": {}, "response lost": {Fault: objectstest.LoseResponse, Count: 1}} {
		for rule.Nth = 1; ; rule.Nth++ {
			b := start.clone()
			fault := b.faults.Inject(rule)
			if _, err := s.try(b); fault.Hits() == 0 {
				must(t, err)
				break
			} else if err != nil && !errors.Is(err, objectstest.ErrInjected) {
				t.Fatalf("%s at call %d: %v", name, rule.Nth, err)
			}
			afterInterruptedCopy(s, b.clone(), old, now)
		}
	}
	for k := 0; ; k += tier.Pick(7, 1) {
		disk := start.clone().disk
		fsys := faultfs.CrashAt(disk, k)
		_, err := s.try(targetOn(t, disk, fsys))
		cut := disk.CrashClone(memfs.Policies()[k%len(memfs.Policies())], int64(k))
		b := targetOn(t, cut, cut)
		if err == nil && len(b.points()) != 2 {
			t.Fatalf("power cut at change %d: the copy that was reported is lost", k)
		}
		if afterInterruptedCopy(s, b, old, now); !fsys.Crashed() {
			break
		}
	}
}

// hookFS calls a func before a file is opened.
type hookFS struct {
	vfs.FS
	opening func(name string)
}

func (h hookFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	h.opening(name)
	return h.FS.Open(name, mode)
}

// The broker stores a message and saves an offset after it, whenever the command opens its n-th file.
func TestTablesAndLogAreOfOneMoment(t *testing.T) {
	t.Parallel()
	for n := 0; ; n++ {
		s, b := newSource(t), newTarget(t)
		s.put("T", 1)
		s.writeTable("a.json", "1")
		s.writeTable("b.json", "1")
		b.workers = 1
		opened := 0
		_, err := b.Take(t.Context(), "/store", store.Options{FS: hookFS{s.disk, func(name string) {
			if !strings.Contains(name, "/config/") && !strings.Contains(name, "/commitlog/") {
				return
			}
			if opened++; opened == n {
				s.put("T", 1)
				s.writeTable("a.json", "2")
				s.writeTable("b.json", "2")
			}
		}}})
		must(t, err)
		disk := b.restore(RestoreOptions{})
		if got := fmt.Sprint(len(contentsOn(t, disk, s.clock.Load())), " ", tableOn(t, disk, "a.json"), tableOn(t, disk, "b.json")); got != "1 11" && got != "2 22" {
			t.Fatalf("change at file %d: messages and tables are %s", n, got)
		}
		if opened < n {
			return
		}
	}
}

func TestTablesThatNeverStandStillAreCopied(t *testing.T) {
	t.Parallel()
	s, changes := newSource(t), 0
	s.writeTable("topics.json", "0")
	change := func(name string) func() error {
		return func() error {
			changes++
			s.writeTable(name, fmt.Sprint(changes))
			return nil
		}
	}
	if tables, err := snapshotTables(s.disk, "/store", nil, change("topics.json")); err != nil || string(tables[len(tables)-1].content) != fmt.Sprint(changes-1) {
		t.Errorf("got %v, %v; want the table from before the moment", tables, err)
	}
	_, err := snapshotTables(s.disk, "/store", nil, change(statefile.Removals.Name))
	wantError(t, err, "change all the time")
}

func TestWhichTablesAreCopied(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 1)
	for name, content := range map[string]string{
		"good.json": "{1:2}", "good.json.bak": "{}", "good.json.tmp": "{", "good.json.damaged": "{", "torn.json": "{", "torn.json.bak": "{}", "renamed.json.bak": "{}",
		"timercheck": "x", "tablesVersion.json": "{}", "tablesVersion.json.bak": "{}", "mayLackMessages": "", "archive.json": "{}",
	} {
		s.writeTable(name, content)
	}
	for _, dir := range []string{"/store/archive/T", "/store/config/topics/x"} {
		must(t, s.disk.MkdirAll(dir))
	}
	for range 2 { // the second restore point takes them over
		taken := s.take(b)
		var got []string
		for _, table := range taken.Point.Tables {
			got = append(got, table.Name)
		}
		wantLines(t, got, []string{"format.json", "good.json", "renamed.json.bak", "torn.json", "torn.json.bak", "queueEnds.json"})
		if len(taken.Notes) != 1 || !strings.Contains(taken.Notes[0], "topics is not copied") {
			t.Errorf("notes: %q", taken.Notes)
		}
	}
}

func TestRetentionOvertakesACopy(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 100)
	b.workers = 1
	b.Progress = func(p store.Progress) {
		if first, _ := s.Range(); first == 0 {
			s.expire()
		}
	}
	s.take(b)
	b.Progress = nil
	b.wantPoint(0, s.contents())
}

func TestDamagedRecordIsCopiedAndReported(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 100)
	must(t, s.Sync(t.Context()))
	s.flip(90)
	if taken := s.take(b); len(taken.Damage) != 1 {
		t.Errorf("damage: %q", taken.Damage)
	}
	if c, err := b.Check(t.Context()); err != nil || len(c.Findings) != 1 {
		t.Errorf("check: %v, %v", c.Findings, err)
	}
	disk, r, err := b.tryRestore(RestoreOptions{})
	if entries, _ := disk.List("/store/commitlog"); err != nil || len(r.Damage) != 1 || len(entries) < 3 {
		t.Errorf("restore: %q, %v, %d files; want the log for a repair", r.Damage, err, len(entries))
	}
}

func TestSecretsStayPrivate(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("no permission bits")
	}
	t.Run("by the file", func(t *testing.T) { testSecretsStayPrivate(t, 0o755, 0o640) })
	t.Run("by the directory", func(t *testing.T) { testSecretsStayPrivate(t, 0o700, 0o644) })
}

func testSecretsStayPrivate(t *testing.T, ofStore, ofFile os.FileMode) {
	root := t.TempDir()
	dir, out, location := filepath.Join(root, "store"), filepath.Join(root, "out"), filepath.Join(root, "backup")
	must(t, outdir.WithStore(t.Context(), dir, store.Options{CommitLogFileSize: testFileSize, NoIndex: true, ConsumeQueueFileSize: 400}, func(s *store.Store) error {
		_, err := s.Put(t.Context(), &message.Message{Topic: "T", Body: []byte("x")})
		return errors.Join(err, os.MkdirAll(filepath.Join(dir, "config"), 0o755), os.WriteFile(filepath.Join(dir, "config", "users.json"), []byte("{}"), ofFile), os.Chmod(dir, ofStore))
	}))
	b := New(objects.Dir(vfs.OS(), location), 0)
	_, err := b.Take(t.Context(), dir, store.Options{NoIndex: true})
	must(t, err)
	_, err = b.Restore(t.Context(), RestoreOptions{Out: out})
	must(t, err)
	packs, _ := filepath.Glob(filepath.Join(location, "packs", "*", "*"))
	for _, name := range []string{packs[0], filepath.Join(out, "config", "users.json")} {
		if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info.Mode(), err)
		}
	}
}

func TestLogInSeveralDirectories(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 100)
	want := s.contents()
	must(t, errors.Join(s.Close(), s.disk.MkdirAll("/old"), s.disk.Rename("/store/commitlog/00000000000000008192", "/old/00000000000000008192")))
	_, err := b.Take(t.Context(), "/store", store.Options{FS: s.disk})
	wantError(t, err, "00000000000000008192")
	_, err = b.Take(t.Context(), "/store", store.Options{FS: s.disk, ReadOnlyCommitLogDirs: []string{"/old"}})
	must(t, err)
	b.wantPoint(0, want)
}

func TestCommandDoesNotBuildOnLostObjects(t *testing.T) {
	t.Parallel()
	s, start := newSource(t), newTarget(t)
	s.put("T", 20)
	s.writeTable("users.json", "{}")
	s.take(start)
	for _, name := range append(start.names(blocksDir), start.names(packsDir)...) {
		b := start.clone()
		b.spoil(name, "deleted")
		if notes := s.take(b).Notes; len(notes) != 1 {
			t.Errorf("without %s: the notes are %q", name, notes)
		}
		b.wantPoint(1, s.contents())
		for p := range b.points()[1].piecesNotIn(b.points()[0]) {
			spoilt := b.clone()
			spoilt.spoil(p.Object, "deleted")
			if c, _ := spoilt.Check(t.Context()); !strings.Contains(fmt.Sprint(c.Findings), p.Object) {
				t.Errorf("check does not miss %s: %v", p.Object, c.Findings)
			}
		}
		_, err := b.keepNewest(1)
		must(t, err)
		b.wantValid()
		b.wantNoGarbage()
	}
}
