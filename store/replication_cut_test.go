package store

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

const ownMessages = 14

// diverge gives two stores common messages, then each its own, and returns where
// their logs part. s follows afterwards.
func diverge(t testing.TB, leader, s *Store, common int) message.PhysicalOffset {
	putNamed(t, leader, "common", common)
	copyLog(t, leader, s, 0, 3000)
	fork := leader.log.End()
	must(t, s.Replication().Lead(t.Context()))
	putNamed(t, s, "own", ownMessages)
	waitDispatched(t, s)
	must(t, s.Sync(t.Context()))
	s.Replication().Follow()
	putNamed(t, leader, "theirs", 10)
	return fork
}

// ownAreKept checks that diverged/ has each of a store's own messages.
func ownAreKept(t testing.TB, fs vfs.FS) {
	t.Helper()
	var all []byte
	dirs, _ := fs.List(filepath.Join(testDir, divergedDir))
	for _, d := range dirs {
		dir := filepath.Join(testDir, divergedDir, d.Name, "commitlog")
		files, _ := fs.List(dir)
		for _, f := range files {
			b, _ := readFile(fs, filepath.Join(dir, f.Name))
			all = append(all, b...)
		}
	}
	for i := range ownMessages {
		if !bytes.Contains(all, fmt.Appendf(nil, "own%d %s", i, bytes.Repeat([]byte("x"), 700+i))) {
			t.Fatalf("message own%d was not kept", i)
		}
	}
}

func TestCutAtEveryRecord(t *testing.T) {
	for common := range 22 {
		leader, s := openReplica(t, newClock(), false), openReplica(t, newClock(), true)
		fork := diverge(t, leader, s, common)
		for _, wrong := range []message.PhysicalOffset{fork + 9, s.log.End() + 1} {
			_, err := s.Replication().Cut(t.Context(), wrong)
			holds(t, err, "no record")
		}
		_, err := s.Replication().Cut(t.Context(), fork)
		must(t, err)
		copyLog(t, leader, s, fork, 3000)
		sameMessages(t, leader, s)
		ownAreKept(t, s.fs)
		must(t, s.Replication().Lead(t.Context()))
		if got := mustPut(t, s, keyed(0)).QueueOffset; int(got) != common+10 {
			t.Fatalf("%d common messages: the next queue offset is %d", common, got)
		}
	}
}

// The index is switched off, the log loses its end and grows again, and the index is switched on.
func TestUnusedIndexFollowsTheEndOfTheLog(t *testing.T) {
	for _, how := range []string{"cut", "lost"} {
		t.Run(how, func(t *testing.T) {
			fs, clock := memfs.NewCrashable(1), newClock()
			leader, s := openReplica(t, clock, false), mustOpen(t, replicaOptions(fs, clock, true))
			fork := diverge(t, leader, s, 3)
			files := s.log.Files()
			mustClose(t, s)
			if how == "lost" {
				for _, f := range files[1:] {
					must(t, fs.Remove(f.Path))
				}
			}
			s = mustOpen(t, replicaOptions(fs, clock, true).with(func(o *Options) { o.NoIndex = true }))
			if how == "lost" {
				mustClose(t, s)
				checkStore(t, fs)
				return
			}
			_, err := s.Replication().Cut(t.Context(), fork)
			must(t, err)
			putNamed(t, leader, "more", ownMessages)
			copyLog(t, leader, s, fork, 3000)
			mustClose(t, s)

			s = mustOpen(t, replicaOptions(fs, clock, true))
			sameMessages(t, leader, s)
			mustClose(t, s)
			checkStore(t, fs)
		})
	}
}

func TestEmptiedFollowerBeginsAtALaterFile(t *testing.T) {
	clock := newClock()
	leader, s := openReplica(t, clock, false), openReplica(t, clock, true)
	diverge(t, leader, s, 25)
	waitDispatched(t, leader)
	clock.add(1000 * time.Hour)
	if gone, err := leader.Clean(t.Context(), CleanOptions{AnyHour: true}); len(gone) == 0 {
		t.Fatalf("no file expired: %v", err)
	}
	_, err := s.Replication().Cut(t.Context(), 0)
	must(t, err)
	copyLog(t, leader, s, leader.log.Min(), 3000)
	sameMessages(t, leader, s)
}

// TestCrashOfAFollower cuts the power before every operation of a cut and of the
// appends behind it. Each image must keep what was flushed, and catch up.
func TestCrashOfAFollower(t *testing.T) {
	type image struct {
		fs      *memfs.FS
		what    string
		flushed message.PhysicalOffset // -1: the cut has not returned
	}
	for _, common := range tier.Pick([]int{3}, []int{0, 3, 12}) {
		mem := memfs.NewCrashable(1)
		fault := faultfs.New(mem)
		leader, s := openReplica(t, newClock(), false), mustOpen(t, replicaOptions(fault, newClock(), true))
		fork := diverge(t, leader, s, common)
		var mu sync.Mutex
		var images []image
		cut := false
		fault.Inject(faultfs.Rule{Ops: faultfs.OpMutating, Hook: func(c faultfs.Call) {
			mu.Lock()
			defer mu.Unlock()
			flushed := message.PhysicalOffset(-1)
			if cut {
				flushed = s.Replication().Flushed()
			}
			for _, policy := range memfs.Policies() {
				what := fmt.Sprintf("%d common, %v before %v of %s", common, policy, c.Op, filepath.Base(c.Name))
				images = append(images, image{mem.CrashClone(policy, int64(len(images))), what, flushed})
			}
		}})
		_, err := s.Replication().Cut(t.Context(), fork)
		must(t, err)
		mu.Lock()
		cut = true
		mu.Unlock()
		copyLog(t, leader, s, fork, 3000)
		mustClose(t, s)
		step := crashPick(29, 11, 1)
		for i := 0; i < len(images); i += step {
			catchUp(t, images[i].what, leader, images[i].fs, fork, images[i].flushed)
		}
		t.Logf("%d common messages: %d states", common, len(images)/step)
	}
}

func catchUp(t *testing.T, what string, leader *Store, fs vfs.FS, fork, flushed message.PhysicalOffset) {
	defer func() {
		if t.Failed() {
			t.Fatal(what)
		}
	}()
	s := mustOpen(t, replicaOptions(fs, newClock(), true))
	defer s.Close()
	if s.log.End() < max(fork, flushed) {
		t.Fatalf("the log ends at %d, want %d at least", s.log.End(), max(fork, flushed))
	}
	if flushed < 0 {
		_, err := s.Replication().Cut(t.Context(), fork)
		must(t, err)
	}
	copyLog(t, leader, s, s.log.End(), 3000)
	sameMessages(t, leader, s)
	mustClose(t, s)
	ownAreKept(t, fs)
	checkStore(t, fs)
}

// replicas 4
func TestDiscardKeepsNothingAndSurvivesEveryCrash(t *testing.T) {
	clock, disk := newClock(), memfs.NewCrashable(1)
	fs := faultfs.New(disk)
	leader, s := openForEnds(t, memfs.New(), clock, false), openForEnds(t, fs, clock, true)
	putIdle(t, leader)
	join(t, leader, s, 0)
	must(t, s.Sync(t.Context()))
	putNamed(t, leader, "later", 25)
	expireAll(t, leader, clock)
	images := crashImages(fs, disk, func() { must(t, s.Replication().Discard(t.Context())) })
	for i := 0; i < len(images); i += tier.Pick(5, 1) {
		s := openForEnds(t, images[i], clock, true)
		must(t, s.Replication().Discard(t.Context()))
		join(t, leader, s, leader.log.Min())
		sameMessages(t, leader, s)
		wantEmptyAt(t, s, idleEnds...)
		if kept, _ := images[i].List(filepath.Join(testDir, divergedDir)); len(kept) > 0 {
			t.Fatalf("kept %v", kept)
		}
	}
}

// A follower may be promoted at any moment while it empties its log.
func TestEmptiedLogGivesNoOffsetAgainAtEveryCrash(t *testing.T) {
	for name, empty := range map[string]func(*Replication) error{
		"discarded": func(r *Replication) error { return r.Discard(t.Context()) },
		"set aside": func(r *Replication) error { _, err := r.Cut(t.Context(), 0); return err },
	} {
		t.Run(name, func(t *testing.T) {
			clock, disk := newClock(), memfs.NewCrashable(1)
			fs := faultfs.New(disk)
			leader, s := openForEnds(t, memfs.New(), clock, false), openForEnds(t, fs, clock, true)
			putIdle(t, leader)
			expireAll(t, leader, clock) // these ends are in no record of the follower
			mustPut(t, leader, toTopic("Early", "m"))
			mustPut(t, leader, toTopic("Removed", "m"))
			putNamed(t, leader, "between", 25)
			mustPut(t, leader, toTopic("Early", "m"))
			must(t, leader.RemoveTopic(t.Context(), "Removed"))
			join(t, leader, s, leader.log.Min())
			_, err := s.Replication().AddRemovals(t.Context(), leader.Replication().Removals())
			must(t, err)
			must(t, s.Sync(t.Context()))
			s.Replication().Confirm(s.log.End())
			mustPut(t, leader, toTopic("Undispatched", "m"))
			copyLog(t, leader, s, s.log.End(), 3000)
			must(t, s.Replication().Flush(t.Context()))
			waitDispatched(t, leader)
			want, err := leader.Replication().QueueEnds(t.Context(), leader.log.End(), leader.log.End())
			must(t, err)

			var killed []*memfs.FS
			var mu sync.Mutex
			rule := fs.Inject(faultfs.Rule{Ops: faultfs.OpMutating, Hook: func(faultfs.Call) {
				mu.Lock()
				defer mu.Unlock()
				killed = append(killed, disk.CrashClone(memfs.KeepAll), disk.CrashClone(memfs.LoseUnsynced))
			}})
			must(t, empty(s.Replication()))
			rule.Remove()
			promote := func(what string, s *Store) {
				must(t, s.Replication().Lead(t.Context()))
				got, err := s.Replication().QueueEnds(t.Context(), s.log.End(), s.log.End())
				if err != nil || !slices.Equal(got, want) {
					t.Fatalf("%s: the queues end at %v, want %v; %v", what, got, want, err)
				}
				if res := mustPut(t, s, toTopic("Early", "next")); res.QueueOffset != 2 {
					t.Fatalf("%s: the next message has the offset %d, want 2", what, res.QueueOffset)
				}
			}
			killed = append(killed, disk.CrashClone(memfs.LoseUnsynced))
			promote("without a crash", s)
			for i := len(killed) - 1; i >= 0; i -= tier.Pick(3, 1) {
				promote(fmt.Sprint("crash ", i), openForEnds(t, killed[i], clock, true))
			}
		})
	}
}

func TestEmptiedLogTakesTheLeadersKindOfQueue(t *testing.T) {
	clock := newClock()
	leader, s := openForEnds(t, memfs.New(), clock, false), openForEnds(t, memfs.New(), clock, true)
	putIdle(t, leader)
	join(t, leader, s, 0)
	must(t, s.Replication().Discard(t.Context()))
	ends := []QueueEnd{{"%LMQ%a", 0, 7, false}, {"Idle", 0, 7, true}}
	must(t, s.Replication().SetQueueEnds(ends, true))
	wantEmptyAt(t, s, ends...)
	wantNoQueue(t, s, "Batch")
}
