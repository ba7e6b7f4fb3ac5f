package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/storage/archive"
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

var testLimits = archive.Limits{Block: 1 << 10, Size: 1 << 20, RawSize: 1 << 20, Records: 2}

// A keptTopic is the topic K with one queue, whose archive the test keeps as a broker would.
type keptTopic struct {
	*source
	generation archive.Generation
	queue      archive.Queue
}

func keep(s *source, policy string) *keptTopic {
	g := archive.Generation{Objects: objects.Dir(s.disk, "/store/archive"), Broker: "a", Topic: "K", ID: archive.NewID()}
	must(s.t, errors.Join(g.Create(s.t.Context(), 1), g.Queue(0).SetMark(s.t.Context(), archive.Mark{})))
	k := &keptTopic{s, g, g.Queue(0)}
	k.setAttributes(policy, g.ID)
	return k
}

func (k *keptTopic) setAttributes(policy, ids string) {
	k.writeTable(statefile.Topics.Name, fmt.Sprintf(`{"topicConfigTable":{"K":{"topicName":"K","attributes":{"cleanup.policy":%q,"archive.id":%q}}}}`, policy, ids))
}

func (k *keptTopic) state() archive.State {
	state, err := k.queue.State(k.t.Context())
	must(k.t, err)
	return state
}

// send stores and archives a message for each KEY=BODY.
func (k *keptTopic) send(pairs string) {
	ctx := k.t.Context()
	for pair := range strings.FieldsSeq(pairs) {
		key, body, _ := strings.Cut(pair, "=")
		k.clock.Add(10)
		_, err := k.Put(ctx, &message.Message{Topic: "K", Body: []byte(body), Properties: message.NewProperties(message.PropKeys, key)})
		must(k.t, errors.Join(err, k.WaitDispatched(ctx)))
	}
	w := k.queue.NewWriter(k.state(), testLimits)
	got, err := k.Get("K", 0, w.State().End, store.GetOptions{Max: 100})
	must(k.t, err)
	for _, r := range got.Records {
		must(k.t, w.Append(ctx, archive.Record{Offset: r.QueueOffset, Count: 1, Bytes: r.Bytes}))
	}
	must(k.t, w.Flush(ctx, got.NextOffset))
}

// leaveLog lets all messages of the topic expire from the log.
func (k *keptTopic) leaveLog() {
	k.put("T", 40)
	k.expire()
}

func (k *keptTopic) compact() {
	for range 2 { // the second run drops empty messages
		_, err := k.queue.Compact(k.t.Context(), k.state(), archive.Compaction{Limits: testLimits, MaxKeys: 100, EmptyBefore: math.MaxInt64, KeepEmptyFrom: math.MaxInt64})
		must(k.t, err)
	}
}

// holdings is Env.Archived. Only the messages are read through location.
func (s *source) holdings(location objects.Store) []archive.Holding {
	w := taker{writer: writer{Backup: new(Backup)}}
	all := w.readHoldings(context.Background(), s.Store)
	for i, h := range all {
		all[i].Grows = true
		for j := range h.Queues {
			h.Queues[j].First = max(h.Queues[j].First, message.QueueOffset(s.first.Load()))
		}
		for j := range h.Lineage {
			h.Lineage[j].Objects = location
		}
	}
	return all
}

// keptOn returns what a reader of K gets from a store: its archive, and then its log.
func keptOn(t testing.TB, disk vfs.FS) string {
	t.Helper()
	var pairs []string
	take := func(r archive.Record) error {
		v, err := r.View()
		must(t, err)
		key, _ := v.GetProp(message.PropKeys)
		pairs = append(pairs, fmt.Sprintf("%s=%s", key, v.Body()))
		return nil
	}
	topics, err := archivedTopics(disk, "/store")
	must(t, err)
	var lineage archive.Lineage
	for _, h := range topics {
		lineage, err = findLineage(t.Context(), objects.Dir(disk, "/store/archive"), "K", h.IDs)
		must(t, err)
	}
	src, err := lineage.Open(t.Context(), 0)
	must(t, errors.Join(err, src.Read(t.Context(), src.First, src.End, take, func(g archive.Gap) error { return g.Err })))
	must(t, outdir.WithStore(t.Context(), "/store", store.Options{FS: disk, ReadOnly: true}, func(s *store.Store) error {
		got, err := s.Get("K", 0, src.End, store.GetOptions{Max: 100})
		for _, r := range got.Records {
			must(t, take(archive.Record{Bytes: r.Bytes}))
		}
		return err
	}))
	return strings.Join(pairs, " ")
}

func (b *target) wantKept(number int64, want string) {
	b.t.Helper()
	if got := keptOn(b.t, b.restore(RestoreOptions{Number: number})); got != want {
		b.t.Fatalf("copy %d has %q, want %q", number, got, want)
	}
}

func TestArchivedMessagesAreUploadedOnceAndEndAsAtHome(t *testing.T) {
	t.Parallel()
	k, b := keep(newSource(t), "DELETE"), newTarget(t)
	k.send("a=1 b=2 c=3")
	k.take(b)
	k.leaveLog()
	k.take(b)
	k.send("d=4")
	k.leaveLog()
	k.take(b)
	if again, extents := k.take(b), b.names(extentsDir); again.Objects != 1 || len(extents) != 2 {
		t.Errorf("%d objects without a change, and the stretches %v", again.Objects, extents)
	}
	for _, first := range []message.QueueOffset{1, 3} {
		must(t, errors.Join(k.queue.SetMark(t.Context(), archive.Mark{First: first}), k.queue.Sweep(t.Context(), first)))
		k.take(b)
	}
	must(t, k.RemoveTopic(t.Context(), "K"))
	k = keep(k.source, "DELETE")
	k.send("a=new")
	k.leaveLog()
	k.take(b)
	for i, want := range []string{"a=1 b=2 c=3", "a=1 b=2 c=3", "a=1 b=2 c=3 d=4", "a=1 b=2 c=3 d=4", "b=2 c=3 d=4", "d=4", "a=new"} {
		_, err := b.keepNewest(int64(7 - i))
		must(t, err)
		b.wantNoGarbage()
		b.wantValid()
		b.wantKept(int64(i+1), want)
	}
}

// hookedLocation calls a func before each read.
type hookedLocation struct {
	objects.Store
	reading func()
}

func (h hookedLocation) Read(ctx context.Context, name string, off, n int64) ([]byte, error) {
	h.reading()
	return h.Store.Read(ctx, name, off, n)
}

func TestCompactionAtEveryStepOfUploading(t *testing.T) {
	t.Parallel()
	for n, reads := 1, 1; reads >= n-1; n++ {
		k, b := keep(newSource(t), "COMPACTION"), newTarget(t)
		k.send("gone=1 a=1 b=1 c=1 gone= a=2")
		k.leaveLog()
		reads = 0
		want := "map[a:2 b:1 c:1]"
		b.Archive = hookedLocation{k.generation.Objects, func() {
			if reads++; reads == n {
				k.send("c=2")
				k.compact()
				want = "map[a:2 b:1 c:2]"
			}
		}}
		k.take(b)
		b.Archive = nil
		values := make(map[string]string)
		for pair := range strings.FieldsSeq(keptOn(t, b.restore(RestoreOptions{}))) {
			if key, value, _ := strings.Cut(pair, "="); value == "" {
				delete(values, key)
			} else {
				values[key] = value
			}
		}
		if got := fmt.Sprint(values); got != want {
			t.Fatalf("compacted at read %d: %s, want %s", n, got, want)
		}
	}
}

func TestDeletedKeyDoesNotStayInAnOldExtent(t *testing.T) {
	t.Parallel()
	k, b := keep(newSource(t), "COMPACTION"), newTarget(t)
	for _, pairs := range []string{"a=1 b=1", "a= c=1"} {
		k.send(pairs)
		k.compact()
		k.leaveLog()
		k.take(b)
	}
	b.wantKept(1, "a=1 b=1")
	b.wantKept(2, "b=1 c=1")
}

func TestExtentEndsWhereANewGenerationMayDiffer(t *testing.T) {
	t.Parallel()
	k, b := keep(newSource(t), "DELETE"), newTarget(t)
	k.send("a=1")
	k.leaveLog()
	twin := &keptTopic{k.twin(), k.generation, k.queue}
	twin.send("b=stranger")
	g := k.generation
	g.ID = archive.NewID()
	k.queue = g.Queue(0)
	must(t, errors.Join(g.Create(t.Context(), 2), k.queue.SetMark(t.Context(), archive.Mark{Began: 1})))
	k.send("b=own")
	k.take(b)
	k.setAttributes("DELETE", g.ID+":"+k.generation.ID)
	k.take(b)
	b.wantKept(2, "a=1 b=own")
}

func TestForkKeepsNothingOfTheLostLog(t *testing.T) {
	for _, policy := range []string{"DELETE", "COMPACTION"} {
		t.Run(policy, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				k := keep(s, policy)
				old := startMember(s, b, "C/a", 1)
				k.send("a=1")
				k.leaveLog()
				k.put("T", 40)
				intervals(3)
				snapshot := &keptTopic{k.twin(), k.generation, k.queue}
				snapshot.generation.Objects = objects.Dir(snapshot.disk, "/store/archive")
				snapshot.queue = snapshot.generation.Queue(0)

				k.send("a=lost")
				if policy == "COMPACTION" {
					k.compact()
				}
				k.leaveLog()
				intervals(3)
				old.stop()
				snapshot.send("b=own")
				snapshot.put("T", 80)
				startMember(snapshot.source, b, "C/a", 2)
				intervals(3)
				b.wantKept(0, "a=1 b=own")
				b.wantPoint(0, snapshot.contents())
				b.wantValid()
			})
		})
	}
}

func TestWhatACopyLacksIsNamed(t *testing.T) {
	t.Parallel()
	loseSegment := func(k *keptTopic, _ *target) {
		s, err := k.queue.Locate(t.Context(), 2)
		must(t, errors.Join(err, k.generation.Objects.Delete(t.Context(), s.Name())))
	}
	for name, c := range map[string]struct {
		policy             string
		spoil              func(*keptTopic, *target)
		lacks, note, still string
	}{
		"lost segment":           {"DELETE", loseSegment, "2 to 3", "no segment with offset 2", "a=1 b=1 e=1"},
		"lost compacted segment": {"COMPACTION", loseSegment, "0 to 4", "no segment with offset 2", ""},
		"other location":         {"DELETE", func(k *keptTopic, b *target) { b.Archive = objects.Dir(k.disk, "/other") }, "0 to 4", "archiveLocation", ""},
		"archive is ahead": {"COMPACTION", func(k *keptTopic, _ *target) {
			master := &keptTopic{k.twin(), k.generation, k.queue}
			master.send("a=2")
			master.compact()
		}, "0 to 4", "back up the master", ""},
		"Java's compaction log": {"COMPACTION", func(k *keptTopic, _ *target) {
			k.setAttributes("COMPACTION", "")
			must(t, k.disk.MkdirAll("/store/compaction/compactionLog/K/0/compacting"))
		}, "0 to 4", "", ""},
	} {
		k, b := keep(newSource(t), c.policy), newTarget(t)
		k.send("a=1 b=1 c=1 d=1 e=1")
		k.leaveLog()
		c.spoil(k, b)
		taken := k.take(b)
		disk, r, err := b.tryRestore(RestoreOptions{})
		must(t, err)
		checked, err := b.Check(t.Context())
		must(t, err)
		for _, said := range []any{taken.Lacks, r.Lacks, checked.Findings} {
			if !strings.Contains(fmt.Sprint(said), "topic K, queue 0: the restore point is missing the offsets "+c.lacks+",") {
				t.Errorf("%s: %v", name, said)
			}
		}
		if !strings.Contains(fmt.Sprint(taken.Notes), c.note) || c.still != "" && keptOn(t, disk) != c.still {
			t.Errorf("%s: the notes are %q, or messages are missing", name, taken.Notes)
		}
		if c.still == "" && c.note != "" && !strings.Contains(tableOn(t, disk, statefile.Topics.Name), `":`+k.generation.ID) {
			t.Errorf("%s: the topic does not just read the original's archive: %s", name, tableOn(t, disk, statefile.Topics.Name))
		}
	}
}

func TestTopicFromALaterCopyNeedsNoArchive(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 1)
	s.take(b)
	k := keep(s, "COMPACTION")
	k.send("a=1 a=2")
	by := s.clock.Load() - 5
	k.compact()
	s.take(b)
	if got := keptOn(t, b.restore(RestoreOptions{Time: by})); got != "a=1" {
		t.Errorf("got %q", got)
	}
}

func TestDamagedExtentIsNoticed(t *testing.T) {
	t.Parallel()
	k, b := keep(newSource(t), "DELETE"), newTarget(t)
	k.send("a=1")
	k.leaveLog()
	k.take(b)
	name := b.names(extentsDir)[0]
	for _, spoil := range []func(){
		func() {
			b.faults.Inject(objectstest.Rule{Ops: objectstest.Read, Name: name, Fault: objectstest.Damage})
		},
		func() { must(t, b.objects.Delete(t.Context(), name)) },
	} {
		spoil()
		if c, err := b.Check(t.Context()); err != nil || len(c.Findings) != 1 {
			t.Errorf("check: %v, %v", c.Findings, err)
		}
		if _, r, err := b.tryRestore(RestoreOptions{}); err != nil || len(r.Holes) != 1 || !strings.Contains(r.Holes[0], "topic K, queue 0: the archived offsets 0 to 0 are lost") {
			t.Errorf("restore: %q, %v", r.Holes, err)
		}
	}
	if _, r, err := b.tryRestore(RestoreOptions{ShareArchive: true}); err != nil || !slices.Equal(r.Shared, []string{"K"}) {
		t.Errorf("with the original's archive: %+v, %v", r, err)
	}
}

func TestPointsGoOnWhileTheArchiveIsUploaded(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 1)
		m.keep.Store(int64(testInterval))
		m.target.extentSize = 1
		k := keep(s, "COMPACTION")
		s.put("T", 1)
		_, first := s.Range()
		k.send("a=1 b=1 c=1")
		s.put("T", 40)
		slow := m.archive.Inject(objectstest.Rule{Fault: objectstest.Hang})
		intervals(5)
		slave := startMember(s.twin(), b, "C/a", -1)
		if m.Status() != (Status{}) || m.KeepFrom() != first || slave.KeepFrom() != first {
			t.Errorf("status %+v; the log is kept from %d and %d, want %d", m.Status(), m.KeepFrom(), slave.KeepFrom(), first)
		}
		b.wantKept(0, "a=1 b=1 c=1")

		// Two extents wait for the third, through many prunings.
		m.target.faults.Inject(objectstest.Rule{Ops: objectstest.Create, Name: extentsDir, Nth: 3, Fault: objectstest.Hang})
		slow.Remove()
		s.expire() // as for a full disk
		intervals(20)
		if age := m.Status().Age; age != 20*testInterval {
			t.Errorf("the last whole copy is %v old", age)
		}
		m.wantLogged("topic K, queue 0")
		m.target.faults.Clear()
		intervals(3)
		if m.Status() != (Status{}) || m.KeepFrom() < testFileSize {
			t.Errorf("status %+v; the log is kept from %d", m.Status(), m.KeepFrom())
		}
		b.wantKept(0, "a=1 b=1 c=1")
		b.wantNoGarbage()
	})
}

func TestExtentsAreForgottenAfterAnotherWritersCopy(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m, k := startMember(s, b, "C/a", 0), keep(s, "DELETE")
		m.target.extentSize = 1
		slow := m.target.faults.Inject(objectstest.Rule{Ops: objectstest.Create, Name: extentsDir, Nth: 2, Fault: objectstest.Hang})
		k.send("a=1 b=1")
		s.put("T", 40)
		intervals(1)
		s.take(b)
		_, err := b.keepNewest(1) // it takes the extent that the broker has not named yet
		must(t, err)
		intervals(2)
		slow.Remove()
		intervals(2)
		m.wantLogged("another writer")
		b.wantKept(0, "a=1 b=1")
	})
}

func TestRestoredStoreCarriesNothingToTheOldBackup(t *testing.T) {
	t.Parallel()
	k, b := keep(newSource(t), "DELETE"), newTarget(t)
	k.send("a=1")
	k.leaveLog()
	k.take(b)
	before := b.disk.Fingerprint()
	_, err := openSource(t, b.restore(RestoreOptions{}), k.clock.Load()).try(b)
	wantError(t, err, "was restored")
	if b.disk.Fingerprint() != before {
		t.Error("the back-up has changed")
	}
}

// From the n-th request to the backup or the archive on, all fail until the broker is restarted; or just that one does.
func TestUploadingIsInterruptedAtEveryStep(t *testing.T) {
	t.Parallel()
	for _, rule := range []objectstest.Rule{{}, {Fault: objectstest.LoseResponse, Count: 1}, {Ops: objectstest.Read, Fault: objectstest.Damage, Count: 1}} {
		for _, ofArchive := range []bool{false, true} {
			rule.Nth = 0
			for hit := true; hit; {
				rule.Nth += tier.Pick(11, 1)
				synctest.Test(t, func(t *testing.T) { hit = interruptUploading(t, rule, ofArchive) })
			}
		}
	}
}

func interruptUploading(t *testing.T, rule objectstest.Rule, ofArchive bool) (hit bool) {
	k, b := keep(newSource(t), "COMPACTION"), newTarget(t)
	k.send("a=1 b=1 c=1")
	m := startMember(k.source, b, "C/a", 0)
	m.target.extentSize = 1
	k.put("T", 40)
	location := m.target.faults
	if ofArchive {
		location = m.archive
	}
	fault := location.Inject(rule)
	intervals(2)
	hit = fault.Hits() > 0
	b.wantKept(0, "a=1 b=1 c=1")
	if rule.Count == 0 {
		m.stop()
		m = startMember(k.source, b, "C/a", 0)
	}
	fault.Remove()
	m.keep.Store(int64(testInterval))
	k.expire()
	intervals(int(uploadRetryDelay/testInterval) + 5)
	b.wantKept(0, "a=1 b=1 c=1")
	b.wantValid()
	b.wantNoGarbage()
	return hit
}

func TestRestoreOfAnArchiveIsInterruptedAtEveryStep(t *testing.T) {
	t.Parallel()
	k, b := keep(newSource(t), "DELETE"), newTarget(t)
	k.send("a=1 b=1")
	k.leaveLog()
	k.take(b)
	for step, crashed := 0, true; crashed; step += tier.Pick(11, 1) {
		disk := memfs.NewCrashable(1)
		fsys := faultfs.CrashAt(disk, step)
		_, err := b.Restore(t.Context(), RestoreOptions{Out: "/store", Store: store.Options{FS: fsys}})
		disk, crashed = disk.CrashClone(memfs.LoseUnsynced), fsys.Crashed()
		if _, missing := disk.Stat("/store"); missing != nil && err != nil {
			_, err := b.Restore(t.Context(), RestoreOptions{Out: "/store", Store: store.Options{FS: disk}})
			must(t, err)
		}
		if got := keptOn(t, disk); got != "a=1 b=1" {
			t.Fatalf("power cut at change %d: %q", step, got)
		}
	}
}

// An undone purge lets First fall, and a lost segment of the archive may be put back.
func TestMessagesThatComeBackToTheArchiveAreUploaded(t *testing.T) {
	for name, takeAway := range map[string]func(*keptTopic) (bringBack func()){
		"undone purge": func(k *keptTopic) func() {
			k.first.Store(2)
			return func() { k.first.Store(0) }
		},
		"undone deletion": func(k *keptTopic) func() {
			k.writeTable(statefile.Topics.Name, `{"topicConfigTable":{}}`)
			return func() { k.setAttributes("DELETE", k.generation.ID) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				k := keep(s, "DELETE")
				k.send("a=1 b=1 c=1 d=1 e=1")
				k.leaveLog()
				m := startMember(s, b, "C/a", 0)
				m.keep.Store(int64(testInterval))
				intervals(2)
				bringBack := takeAway(k)
				intervals(5)

				segment, err := k.queue.Locate(t.Context(), 0)
				must(t, err)
				putBack := removeObject(t, k.generation.Objects, segment.Name())
				bringBack()
				intervals(5)
				_, r, err := b.tryRestore(RestoreOptions{})
				if err != nil || !strings.Contains(fmt.Sprint(r.Lacks), "offsets 0 to 1,") || m.Status().Age < 5*testInterval {
					t.Errorf("the restore lacks %q: %v; the status is %+v", r.Lacks, err, m.Status())
				}
				putBack()
				intervals(int(uploadRetryDelay/testInterval) + 3)
				b.wantKept(0, "a=1 b=1 c=1 d=1 e=1")
				if age := m.Status().Age; age > 0 {
					t.Errorf("the back-up is %v old", age)
				}
			})
		})
	}
}

func TestRestoredArchiveEndsBeforeAGapThatIsInTheLog(t *testing.T) {
	t.Parallel()
	extents := []extent{{"a", offsets{From: 2, To: 4}}, {"b", offsets{From: 6, To: 8}}}
	for want, lacks := range [][]offsets{{{To: 1}}, {{To: 2}, {From: 4, To: 5}}, {{To: 2}, {From: 4, To: 6}}} {
		if got := (catalogQueue{Extents: extents, Lacks: lacks}).archivedExtents(); len(got) != want {
			t.Errorf("if %v are not in the log: %v", lacks, got)
		}
	}
}

func TestPurgeOfACopyInAnOldGenerationDoesNotCount(t *testing.T) {
	k := keep(newSource(t), "DELETE")
	k.send("a=1 b=2")
	k.leaveLog()
	must(t, k.queue.AddNote(t.Context(), archive.Note{Kind: archive.Purged, From: 2, To: 2, Claim: archive.NewID()}))
	k.writeTable("archive.json", fmt.Sprintf(`{"claims":[%q]}`, archive.NewID()))
	next := k.generation
	next.ID = archive.NewID()
	must(t, next.Create(t.Context(), 2)) // its queue has not begun
	k.setAttributes("DELETE", next.ID+":"+k.generation.ID)
	if held := k.holdings(nil)[0].Queues[0]; !held.Known || held.First != 0 || held.End != 2 {
		t.Errorf("the archive has %+v, want the offsets 0 to 2", held)
	}
}

func TestRestoredBrokerKnowsWhatHadLeftTheLogUnarchived(t *testing.T) {
	t.Parallel()
	k, b := keep(newSource(t), "DELETE"), newTarget(t)
	k.send("a=1 b=2")
	k.leaveLog()
	want := []archive.Departed{{From: 2, To: 5, Settled: true}}
	must(t, archived.NoteDeparted(k.disk, "/store", map[string]map[int32][]archive.Departed{"K": {0: want}}))
	k.take(b)
	restored := []archive.Holding{{Topic: "K", Queues: []archive.HeldQueue{{ID: 0}}}}
	archived.AddDeparted(b.restore(RestoreOptions{}), "/store", restored)
	if got := restored[0].Queues[0].Departed; !slices.Equal(got, want) {
		t.Errorf("the restored store knows of %v, want %v", got, want)
	}
}
