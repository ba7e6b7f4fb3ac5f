package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestEveryTimeHasItsMessagesAndTheLastTables(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	for i, n := range []int{2, 20, 0, 0, 15, 1} {
		s.put("T", n)
		s.writeTable("users.json", string(rune('1'+i)))
		s.take(b)
	}
	points := b.points()
	for by := points[0].Time; by <= points[5].Time; by += 5 {
		disk, tables := b.restore(RestoreOptions{Time: by}), '0'
		wantLines(t, contentsOn(t, disk, testStart*2), contents(t, s.Store, by))
		for _, c := range points {
			if c.Time <= by {
				tables++
			}
		}
		if got := tableOn(t, disk, "users.json"); got != string(tables) {
			t.Fatalf("at %d: the tables of copy %s, want %c", by, got, tables)
		}
	}
	for o, says := range map[*RestoreOptions]string{
		{Time: points[0].Time - 1}: "it begins with restore point 1", {Time: points[5].Time + 1}: "it ends 1ms earlier", {Number: 7}: "no restore point 7",
	} {
		disk, _, err := b.tryRestore(*o)
		if entries, _ := disk.List("/"); !errors.Is(err, ErrNotCovered) || len(entries) > 0 {
			t.Errorf("%v, and %v are left", err, entries)
		}
		wantError(t, err, says)
	}
}

func TestTimesAcrossAClockThatJumps(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	var times []int64
	for _, jump := range []int64{0, 60_000, -30_000, -50_000, 3600_000, -3600_000, 7200_000} {
		s.put("T", 3)
		times = append(times, s.clock.Load()-5)
		s.clock.Add(jump)
		s.take(b)
	}
	points := b.points()
	for _, by := range times {
		// Each of these times is before the first copy, or the clock has jumped over it.
		if _, _, err := b.tryRestore(RestoreOptions{Time: by}); !errors.Is(err, ErrNotCovered) {
			t.Errorf("a restore to %d: %v", by, err)
		}
	}
	wantLines(t, contentsOn(t, b.restore(RestoreOptions{Time: points[len(points)-1].Moment()}), 0), s.contents())
}

func TestTimeThatAClockHasSpentBehindIsRefusedAfterPruning(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 3)
	s.take(b)
	by := s.clock.Load() + 10_000
	s.clock.Add(-7200_000)
	s.put("T", 3)
	s.take(b)
	s.clock.Add(3600_000)
	s.put("T", 3) // an hour after by, with a store time before it
	s.clock.Add(7200_000)
	s.take(b)
	_, err := b.Prune(t.Context(), func(c *Point) bool { return c.Number > 2 }, false)
	must(t, err)
	if first := b.points()[0]; first.Number != 2 {
		t.Fatalf("the oldest copy is %d", first.Number)
	}
	if _, _, err := b.tryRestore(RestoreOptions{Time: by}); !errors.Is(err, ErrNotCovered) || !strings.Contains(err.Error(), "may have jumped") {
		t.Errorf("the restore: %v", err)
	}
}

func TestTopicThatIsCreatedAgainBetweenCopies(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 6)
	s.put("Twice", 6)
	s.put("Other", 2)
	s.writeTable("topics.json", `{"topicConfigTable":{"T":{"topicName":"old"}},"dataVersion":{"counter":7}}`)
	s.writeTable("lmqConsumerOffset.json", `{"offsetTable":{"T@G":{0:3},"Twice@G":{0:3},"Other@G":{0:1}}}`)
	s.take(b)
	s.put("T", 1)
	beforeRemoval, old := s.clock.Load(), s.contents()
	must(t, s.RemoveTopics(t.Context(), []string{"T", "Twice"}, nil))
	for _, topic := range []string{"T", "Twice", "New"} {
		s.put(topic, 1)
	}
	afterRemoval := s.clock.Load()
	must(t, s.RemoveTopic(t.Context(), "Twice"))
	s.put("Later", 1)
	s.writeTable("topics.json", `{"topicConfigTable":{"T":{"topicName":"T"},"New":{"topicName":"New"},"Later":{"topicName":"Later"}}}`)
	s.take(b)

	disk := b.restore(RestoreOptions{Time: beforeRemoval})
	wantLines(t, contentsOn(t, disk, 0), old)
	if got := tableOn(t, disk, "lmqConsumerOffset.json") + tableOn(t, disk, "topics.json"); !strings.Contains(got, "T@G") || !strings.Contains(got, `"old"`) {
		t.Errorf("before the removal: %s", got)
	}

	disk = b.restore(RestoreOptions{Time: afterRemoval})
	ofT := func(lines []string) (own []string) {
		for _, l := range lines {
			if strings.HasPrefix(l, "T/") {
				own = append(own, l)
			}
		}
		return own
	}
	wantLines(t, ofT(contentsOn(t, disk, 0)), ofT(s.contents()))
	if got := tableOn(t, disk, "lmqConsumerOffset.json"); strings.Contains(got, "T@G") || strings.Contains(got, "Twice@G") || !strings.Contains(got, "Other@G") {
		t.Errorf("offsets after the removal: %s", got)
	}
	if got, want := tableOn(t, disk, "topics.json"), `{"dataVersion":{"counter":7},"topicConfigTable":{"New":{"topicName":"New"},"T":{"topicName":"T"}}}`; got != string(javajson.AddChecksum([]byte(want))) {
		t.Errorf("topics after the removal: %s, want %s", got, want)
	}
}

func TestTopicThatIsDeletedTwiceBetweenCopies(t *testing.T) {
	t.Parallel()
	for _, expired := range []bool{false, true} {
		for later := range 3 {
			s, b := newSource(t), newTarget(t)
			s.put("T", 6)
			if s.put("Other", 60); expired {
				s.expire()
			}
			s.writeTable("topics.json", `{"topicConfigTable":{"T":{"topicName":"T"}}}`)
			s.take(b)
			s.put("T", later)
			must(t, s.RemoveTopic(t.Context(), "T"))
			s.put("T", 1)
			by, want := s.clock.Load(), s.contents()
			must(t, s.RemoveTopic(t.Context(), "T"))
			s.put("Other", 1)
			s.writeTable("topics.json", `{"topicConfigTable":{}}`)
			s.take(b)

			disk, r, err := b.tryRestore(RestoreOptions{Time: by})
			must(t, err)
			wantLines(t, contentsOn(t, disk, 0), want)
			wantLines(t, r.Unconfigured, []string{"T"})
		}
	}
}

func TestTopicThatIsContinuedAndDeletedAgainBetweenCopies(t *testing.T) {
	t.Parallel()
	for _, last := range []string{"keeps the ends", "forgets them later", "keeps none"} {
		t.Run(last, func(t *testing.T) {
			s, b := newSource(t), newTarget(t)
			remove := func() { must(t, s.Replication().RemoveKeepingEnds(t.Context(), []string{"T"}, nil)) }
			s.put("T", 6)
			s.writeTable("topics.json", `{"topicConfigTable":{"T":{"topicName":"first"}}}`)
			s.writeTable("lmqConsumerOffset.json", `{"offsetTable":{"T@G":{0:1}}}`)
			s.take(b)
			s.put("T", 2)
			first := s.clock.Load()
			moments := map[int64][]string{first: s.contents()}
			for range 3 {
				remove()
				must(t, s.Replication().ContinueTopics(t.Context(), map[string]bool{"T": false}))
				s.put("T", 4)
				moments[s.clock.Load()] = s.contents()
			}
			if last == "keeps none" {
				must(t, s.RemoveTopic(t.Context(), "T"))
			} else {
				remove()
			}
			if last == "forgets them later" {
				must(t, s.Replication().ForgetFormerEnds("T"))
			}
			s.put("Other", 1)
			s.writeTable("topics.json", `{"topicConfigTable":{}}`)
			s.take(b)

			for by, want := range moments {
				disk := b.restore(RestoreOptions{Time: by})
				wantLines(t, contentsOn(t, disk, 0), want)
				for table, old := range map[string]string{"topics.json": "first", "lmqConsumerOffset.json": "T@G"} {
					if got := tableOn(t, disk, table); strings.Contains(got, old) != (by == first) {
						t.Errorf("%d ms after the first topic's last message, %s is %s", by-first, table, got)
					}
				}
			}
		})
	}
}

func TestRestoreIsInterruptedAtEveryStep(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 20)
	s.take(b)
	s.put("T", 14)
	o, want := RestoreOptions{Out: "/store", Time: s.clock.Load()}, s.contents()
	s.put("T", 1)
	s.take(b)
	finish := func(disk vfs.FS, interrupted error) {
		t.Helper()
		if _, err := disk.Stat("/store"); errors.Is(err, fs.ErrNotExist) && interrupted != nil {
			o.Store.FS = disk
			_, err := b.Restore(t.Context(), o)
			must(t, err)
		}
		wantLines(t, contentsOn(t, disk, 0), want)
		if !strings.Contains(tableOn(t, disk, statefile.Restored.Name), "restoredAt") {
			t.Fatal("the store is not marked")
		}
	}
	for k := 0; ; k += tier.Pick(7, 1) {
		disk := memfs.NewCrashable(1)
		fsys := faultfs.CrashAt(disk, k)
		o.Store.FS = fsys
		_, err := b.Restore(t.Context(), o)
		if finish(disk.CrashClone(memfs.Policies()[k%len(memfs.Policies())], int64(k)), err); !fsys.Crashed() {
			break
		}
	}
	for _, fault := range []objectstest.Fault{objectstest.Fail, objectstest.Damage} {
		for n, hit := 1, true; hit; n++ {
			disk, rule := memfs.New(), b.faults.Inject(objectstest.Rule{Nth: n, Count: 1, Fault: fault})
			o.Store.FS = disk
			_, err := b.Restore(t.Context(), o)
			hit = rule.Hits() > 0
			rule.Remove()
			if fault == objectstest.Damage {
				must(t, err) // it is read again
			}
			finish(disk, err)
		}
	}
}

func TestEveryDamagedOrMissingObjectIsNoticed(t *testing.T) {
	t.Parallel()
	_, start, want := history(t)
	names := start.names("")
	for i, name := range names {
		for _, how := range []string{"deleted", "truncated", "swapped"} {
			if how == "deleted" && (name == manifestName(1) || name == manifestName(6)) {
				continue // as if it was pruned, or never written
			}
			b := start.clone()
			data, err := b.objects.Read(t.Context(), names[(i+1)%len(names)], 0, -1)
			if how == "truncated" {
				data, err = b.objects.Read(t.Context(), name, 0, -1)
				data = data[:len(data)-1]
			}
			must(t, errors.Join(err, b.objects.Delete(t.Context(), name)))
			if how != "deleted" {
				must(t, b.objects.Create(t.Context(), name, data))
			}
			c, err := b.Check(t.Context())
			if err != nil || len(c.Findings) == 0 || !strings.Contains(c.Findings[0].Detail, name) {
				t.Fatalf("%s %s: %v, %v", name, how, c.Findings, err)
			}
			disk, r, err := b.tryRestore(RestoreOptions{Number: 4})
			if name == manifestName(4) && err != nil {
				continue
			}
			if err != nil || len(r.Damage) > 0 || len(r.Holes) > 0 && !strings.Contains(r.Holes[0], name) {
				t.Fatalf("%s %s: %v, %q, %q", name, how, err, r.Damage, r.Holes)
			}
			if len(r.Holes) == 0 {
				wantLines(t, contentsOn(t, disk, 0), want[4])
			}
		}
	}
}

func TestRestoreOffersWhatIsLeft(t *testing.T) {
	t.Parallel()
	s, start := newSource(t), newTarget(t)
	s.put("Gone", 8)
	must(t, s.RemoveTopic(t.Context(), "Gone"))
	s.put("T", 50)
	c := s.take(start).Point
	for _, p := range c.pieces(0, c.LogEnd) {
		b := start.clone()
		if b.spoil(p.Object, "deleted"); strings.HasPrefix(p.Object, packsDir) {
			continue // it has the removal too
		}
		disk, r, err := b.tryRestore(RestoreOptions{})
		if err != nil || len(r.Damage) > 0 || !strings.Contains(fmt.Sprint(r.Holes), fmt.Sprintf("from position %d to %d are lost", p.From, p.To)) {
			t.Fatalf("without %s: %v, %q, %q", p.Object, err, r.Damage, r.Holes)
		}
		restored, lost := openSource(t, disk, s.clock.Load()), 0
		got := restored.contents()
		for _, line := range s.contents() {
			var queue, offset, at int64
			if n, _ := fmt.Sscanf(line, "T/%d/%d at %d:", &queue, &offset, &at); n < 3 {
				continue
			}
			m, err := s.MessageAt(message.PhysicalOffset(at))
			must(t, err)
			if inHole := at < p.To && at+int64(m.StoreSize) > p.From; inHole {
				lost++
			} else if !slices.Contains(got, line) {
				t.Fatalf("without %s the store lacks %.40s", p.Object, line)
			}
		}
		if strings.Contains(fmt.Sprint(got), "Gone/") || lost > 1 && p.From > 4*testBlockSize && p.To < c.tailStart() && !strings.Contains(fmt.Sprint(r.Holes), "topic T, queue") {
			t.Errorf("without %s the holes are %q, and the store has %.20q", p.Object, r.Holes, got)
		}
	}
}

func TestRestoreRejectsALaterFormat(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 5)
	before := s.take(b).Point.Number
	s.put("T", 5)
	s.clock.Add(5)
	// Take rejects such a store, so the number changes after that check.
	upgrade := func(store.Recovery) { s.writeTable(statefile.Format.Name, `{"format":1000}`) }
	_, err := b.Take(t.Context(), "/store", store.Options{FS: s.disk, Now: s.clock.Load, Events: store.Events{Recovered: upgrade}})
	must(t, err)
	if disk, _, err := b.tryRestore(RestoreOptions{}); !errors.Is(err, store.ErrUnsupported) || disk.Used() > 0 {
		t.Errorf("got %v after writing %d bytes", err, disk.Used())
	}
	b.restore(RestoreOptions{Number: before})
}

func TestRestoreWithoutAnyLogHasTheTables(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 40)
	s.expire()
	s.writeTable("users.json", "{}")
	s.take(b)
	s.put("T", 10)
	b.spoil(s.take(b).Point.packName(), "deleted")
	for _, name := range b.names(blocksDir) {
		b.spoil(name, "deleted")
	}
	disk, r, err := b.tryRestore(RestoreOptions{})
	if err != nil || len(r.Holes) == 0 || len(r.Damage) > 0 || tableOn(t, disk, "users.json") != "{}" {
		t.Fatalf("%v, %+v", err, r)
	}
	openSource(t, disk, s.clock.Load()).put("T", 1)
}

func TestRestoreFindsLostPartsInOtherPoints(t *testing.T) {
	t.Parallel()
	s, start := newSource(t), newTarget(t)
	var want [][]string
	for i, n := range []int{1, 1, 30} {
		s.put("T", n)
		s.writeTable("offsets.json", fmt.Sprint(i+1))
		s.take(start)
		want = append(want, s.contents())
	}
	points := start.points()
	for _, c := range []struct {
		object         string
		options        RestoreOptions
		log            int
		offsets, holes string
	}{
		{points[1].packName(), RestoreOptions{Number: 2}, 2, "1", "offsets.json of restore point 2 is lost, and that of restore point 1"},
		{points[0].packName(), RestoreOptions{Number: 1}, 1, "missing", "offsets.json of restore point 1 is lost: "},
		{manifestName(3), RestoreOptions{}, 2, "2", "restore point 3 is lost"},
		{manifestName(2), RestoreOptions{Time: points[1].Time}, 2, "1", "restore point 2 is lost"},
	} {
		b := start.clone()
		b.spoil(c.object, map[bool]string{true: "deleted", false: "flipped"}[strings.HasPrefix(c.object, packsDir)])
		disk, r, err := b.tryRestore(c.options)
		if c.object == points[0].packName() { // it also has the number of the format, which the restore saves again
			isOfNumber := func(hole string) bool { return strings.HasPrefix(hole, statefile.Format.Name) }
			if r.Holes = slices.DeleteFunc(r.Holes, isOfNumber); tableOn(t, disk, statefile.Format.Name) == "missing" {
				t.Error("the restored store has no number")
			}
		}
		if got := tableOn(t, disk, "offsets.json"); err != nil || got != c.offsets || len(r.Holes) != 1 || !strings.Contains(r.Holes[0], c.holes) {
			t.Fatalf("without %s: %v, the table %s, the holes %q", c.object, err, got, r.Holes)
		}
		wantLines(t, contentsOn(t, disk, 0), want[c.log-1])
	}

	// The first block has the first record after the time, and what came before is in the second pack.
	start.spoil(points[2].pieces(0, 1)[0].Object, "deleted")
	disk, r, err := start.tryRestore(RestoreOptions{Time: points[1].Time + 20})
	if err != nil || !strings.Contains(fmt.Sprint(r.Holes), fmt.Sprint("from position ", points[1].LogEnd)) {
		t.Fatalf("%v, the holes %q", err, r.Holes)
	}
	wantLines(t, contentsOn(t, disk, 0), want[1])
}

func TestInterruptedRestoreGoesOn(t *testing.T) {
	t.Parallel()
	k, b := keep(newSource(t), "DELETE"), newTarget(t)
	k.send("a=1 b=1")
	k.leaveLog()
	k.put("T", 100)
	early := k.take(b).Point
	before := k.contents()
	k.put("T", 20)
	k.take(b)
	b.workers = 1
	for _, c := range []struct {
		name      string
		failAt    objectstest.Rule
		meanwhile func(*memfs.FS, *RestoreOptions)
		blocks    int // that are read again
	}{
		{"in the log", objectstest.Rule{Name: blocksDir, Nth: len(early.pieces(early.LogStart, early.LogEnd))}, func(*memfs.FS, *RestoreOptions) {}, 10},
		{"in the archive", objectstest.Rule{Name: extentsDir}, func(*memfs.FS, *RestoreOptions) {}, 0},
		{"for an earlier moment", objectstest.Rule{Name: extentsDir}, func(_ *memfs.FS, o *RestoreOptions) { o.Number = 1 }, 0},
		{"after damage", objectstest.Rule{Name: extentsDir}, func(disk *memfs.FS, _ *RestoreOptions) {
			must(t, vfs.WriteFileAtomic(disk, "/store.partial/unfinished/commitlog/"+mappedfile.FileName(early.LogStart), []byte("rot")))
		}, 6},
	} {
		disk, rule := memfs.NewCrashable(1), b.faults.Inject(c.failAt)
		o := RestoreOptions{Out: "/store", Store: store.Options{FS: disk}}
		if r, err := b.Restore(t.Context(), o); err == nil || !r.CanContinue {
			t.Fatalf("%s: %v", c.name, err)
		}
		rule.Remove()
		c.meanwhile(disk, &o)
		reads := b.faults.Inject(objectstest.Rule{Name: blocksDir, Nth: c.blocks + 1})
		_, err := b.Restore(t.Context(), o)
		if entries, _ := disk.List("/"); err != nil || len(entries) != 1 || has(disk, "/store", journalFile) {
			t.Fatalf("%s: %v, and %v are left", c.name, err, entries)
		}
		reads.Remove()
		want := k.contents()
		if o.Number == 1 {
			want = before
		}
		wantLines(t, contentsOn(t, disk, 0), want)
		if generations, _ := disk.List("/store/archive/a/" + objects.Escape("K")); keptOn(t, disk) != "a=1 b=1" || len(generations) != 1 {
			t.Errorf("%s: the archive has %q in %v", c.name, keptOn(t, disk), generations)
		}
	}
}

func TestInterruptedRestoreKeepsWhatItHasArchived(t *testing.T) {
	t.Parallel()
	k, b := keep(newSource(t), "DELETE"), newTarget(t)
	k.send("a=1 b=1")
	k.leaveLog()
	k.take(b)
	disk := memfs.New()
	bucket := objectstest.Wrap(objects.Dir(disk, "/store/archive"))
	o := RestoreOptions{Out: "/restored", Store: store.Options{FS: disk}}
	b.Archive = bucket
	for n := 1; ; n++ { // each run gets one request further
		rule := bucket.Inject(objectstest.Rule{Nth: n})
		r, err := b.Restore(t.Context(), o)
		if rule.Remove(); err == nil {
			if generations, _ := disk.List("/store/archive/a/" + objects.Escape("K")); r.Archived != 2 || len(generations) != 1 {
				t.Errorf("%d messages in %v", r.Archived, generations)
			}
			return
		}
		if n > 100 {
			t.Fatal(err)
		}
		if found, _ := archive.Survey(t.Context(), bucket, archive.Selection{}); len(found) > 0 && len(found[0].Queues) > 0 && found[0].Queues[0].End == 2 {
			b.faults.Inject(objectstest.Rule{Name: extentsDir})
		}
	}
}

// A broker tells its own generations of the archive from the original's by the time of its restore.
func TestRestoreOfALaterMomentIsNotDatedByAnInterruptedOne(t *testing.T) {
	t.Parallel()
	s, b, disk := newSource(t), newTarget(t), memfs.New()
	s.put("T", 100)
	s.take(b)
	o := RestoreOptions{Out: "/store", Store: store.Options{FS: disk, Now: s.clock.Load}}
	rule := b.faults.Inject(objectstest.Rule{Name: blocksDir})
	if r, _ := b.Restore(t.Context(), o); !r.CanContinue {
		t.Fatal("the restore was not interrupted")
	}
	rule.Remove()
	s.put("T", 100)
	s.take(b)
	r, err := b.Restore(t.Context(), o)
	must(t, err)
	if mark, err := readRestoredMark(disk, "/store"); err != nil || mark.RestoredAt <= r.Time {
		t.Errorf("the moment %d is restored at %d: %v", r.Time, mark.RestoredAt, err)
	}
}

func FuzzJournal(f *testing.F) {
	f.Add("a 1\nb \n\na 2\nc 3")
	f.Fuzz(func(t *testing.T, text string) {
		_, end := parseJournal(text)
		if values, again := parseJournal(text[:end] + "key value\n"); values["key"] != "value" || again != end+10 {
			t.Fatalf("a line after %d bytes gives %q, %d", end, values, again)
		}
	})
}

func TestRestoreRefuses(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	if _, _, err := b.tryRestore(RestoreOptions{}); !errors.Is(err, ErrEmpty) {
		t.Errorf("from nothing: %v", err)
	}
	s.put("T", 100)
	s.take(b)
	small := memfs.New()
	small.SetCapacity(testFileSize)
	for says, o := range map[string]store.Options{
		"is not empty": {FS: s.disk}, "are free": {FS: small}, "mappedFileSizeCommitLog": {FS: memfs.New(), CommitLogFileSize: 4096},
	} {
		_, err := b.Restore(t.Context(), RestoreOptions{Out: "/store", Store: o})
		wantError(t, err, says)
	}
}
