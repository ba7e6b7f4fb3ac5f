package store

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/check/checktest"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func tryRestore(t testing.TB, s *Store, r TopicRestore) (*RestorePlan, error) {
	r.Topic = "TopicTest"
	p, err := s.Replication().PlanRestore(t.Context(), r)
	if err == nil {
		err = p.Prepare(t.Context())
	}
	if err == nil {
		err = p.Finish(t.Context())
	}
	return p, err
}

// mustRestore checks the plan's offsets, and its rejection.
func mustRestore(t testing.TB, s *Store, r TopicRestore, back string, refusal error) {
	t.Helper()
	waitDispatched(t, s)
	p, err := tryRestore(t, s, r)
	if must(t, err); fmt.Sprint(p.Back) != back || p.Refusal != refusal {
		t.Fatalf("the plan has %v and %v, want %s and %v", p.Back, p.Refusal, back, refusal)
	}
}

func TestRestoreTakesBackPurgesAndRemovals(t *testing.T) {
	old, both := []string{"old", "old"}, []string{"old", "old", "new"}
	ends := map[int32]message.QueueOffset{0: 2, 1: 2}
	forget := func(t *testing.T, s *Store) { must(t, s.Replication().ForgetFormerEnds("TopicTest")) }
	for name, c := range map[string]struct {
		after   func(t *testing.T, s *Store) // the removal
		ends    map[int32]message.QueueOffset
		back    string
		refusal error
		want    [][]string
	}{
		"no newer topic": {func(*testing.T, *Store) {}, ends, "map[0:{0 2} 1:{0 2}]", nil, [][]string{old, old}},
		"a newer topic that is purged": {func(t *testing.T, s *Store) {
			continueTestTopic(t, s)
			putInQueue(t, s, 0, "new")
			mustPurge(t, s, wholeTopic, 1)
		}, ends, "map[0:{0 3} 1:{0 2}]", nil, [][]string{both, old}},
		"a second removal": {func(t *testing.T, s *Store) {
			putInQueue(t, s, 0, "new")
			must(t, s.Replication().RemoveKeepingEnds(t.Context(), []string{"TopicTest"}, nil))
		}, nil, "map[0:{0 3} 1:{0 2}]", nil, [][]string{both, old}},
		"an empty topic at 0": {forget, nil, "map[0:{0 2} 1:{0 2}]", nil, [][]string{old, old}},
		"a used topic at 0": {func(t *testing.T, s *Store) {
			forget(t, s)
			putInQueue(t, s, 0, "new")
		}, ends, "map[0:{0 0}]", ErrOffsetsTaken, [][]string{{"new"}, nil}},
		"a used topic at 0, and unknown ends": {func(t *testing.T, s *Store) {
			forget(t, s)
			putInQueue(t, s, 0, "new")
			mustPurge(t, s, wholeTopic, 1)
		}, nil, "map[0:{0 1}]", ErrOffsetsTaken, [][]string{{"new"}, nil}},
		"the later of two topics at 0": {func(t *testing.T, s *Store) {
			forget(t, s)
			putInQueue(t, s, 0, "new")
			mustRemove(t, s, "TopicTest")
		}, nil, "map[0:{0 1}]", nil, [][]string{{"new"}, nil}},
		"the later of two topics at 0, in other queues": {func(t *testing.T, s *Store) {
			forget(t, s)
			putInQueue(t, s, 2, "new")
			must(t, s.Replication().RemoveKeepingEnds(t.Context(), []string{"TopicTest"}, nil))
		}, nil, "map[2:{0 1}]", nil, [][]string{nil, nil, {"new"}}},
	} {
		t.Run(name, func(t *testing.T) {
			fs, clock := memfs.NewCrashable(1), newClock()
			s := mustOpen(t, smallOptions(fs, clock))
			removeAfterTwoEach(t, s)
			c.after(t, s)
			mustRestore(t, s, TopicRestore{Ends: c.ends}, c.back, c.refusal)
			wantQueues(t, s, c.want...)
			putInQueue(t, s, 1, "next")
			want := slices.Clone(c.want)
			want[1] = append(slices.Clip(want[1]), "next")
			for _, losesQueues := range []bool{false, true} {
				wantQueues(t, s, want...)
				if fs = kill(s, fs); losesQueues {
					removeAll(t, fs, "/store/consumequeue")
				}
				s = mustOpen(t, smallOptions(fs, clock))
				continueTestTopic(t, s) // as a broker may at its start
			}
			wantQueues(t, s, want...)
			mustClose(t, s)
			checkStore(t, fs)
		})
	}
}

func TestRestoreLeavesWhatIsToStayEnded(t *testing.T) {
	for _, removes := range []bool{false, true} {
		clock := newClock()
		s := openReplica(t, clock, false)
		var times []int64
		var ends []message.PhysicalOffset
		for _, body := range []string{"a", "b", "c"} {
			clock.add(time.Second)
			putInQueue(t, s, 0, body)
			times, ends = append(times, clock.now()), append(ends, s.log.End())
		}
		if mustPurge(t, s, wholeTopic, 3); removes {
			must(t, s.Replication().RemoveKeepingEnds(t.Context(), []string{"TopicTest"}, nil))
		}
		mustRestore(t, s, TopicRestore{Stays: []Purge{{Before: times[2], ByAge: true}}}, "map[0:{2 3}]", nil)
		wantQueueFrom(t, s, 0, 2, "c")
		mustRestore(t, s, TopicRestore{From: ends[0]}, "map[0:{1 2}]", nil)
		wantQueueFrom(t, s, 0, 1, "b", "c")
	}
}

func TestPutAtZeroAfterThePlanRefusesTheRestore(t *testing.T) {
	s := openReplica(t, newClock(), false)
	removeAfterTwoEach(t, s)
	must(t, s.Replication().ForgetFormerEnds("TopicTest"))
	p, err := s.Replication().PlanRestore(t.Context(), TopicRestore{Topic: "TopicTest"})
	must(t, err)
	putInQueue(t, s, 0, "new")
	if err := p.Prepare(t.Context()); !errors.Is(err, ErrOffsetsTaken) {
		t.Errorf("the error is %v", err)
	}
	wantQueues(t, s, []string{"new"}, nil)
}

func TestRestoreAmongPutsAndReads(t *testing.T) {
	s := openReplica(t, newClock(), false)
	const n = 300
	var want []string
	for i := range 2 * n {
		want = append(want, fmt.Sprint(i))
	}
	for _, body := range want[:n] {
		putInQueue(t, s, 0, body)
		putInQueue(t, s, 1, body)
	}
	must(t, s.Replication().RemoveKeepingEnds(t.Context(), []string{"TopicTest"}, nil))
	continueTestTopic(t, s)
	var producer sync.WaitGroup
	producer.Go(func() {
		for _, body := range want[n:] {
			_, err := s.Put(t.Context(), testMessage(body))
			if first, end, _ := s.QueueRange("TopicTest", 1); err != nil || end != n || first != 0 && first != n {
				t.Errorf("a put ends with %v, and the idle queue has %d to %d", err, first, end)
			}
		}
	})
	_, err := tryRestore(t, s, TopicRestore{})
	producer.Wait()
	must(t, err)
	wantQueues(t, s, want, want[:n])
}

func TestCrashDuringARestore(t *testing.T) {
	options := smallOptions(nil, newClock()).with(func(o *Options) {
		o.CommitLogFileSize, o.ConsumeQueueFileSize, o.NoIndex, o.CheckpointInterval = 64<<10, 6000, true, time.Hour
	})
	before := memfs.NewCrashable(1)
	s := mustOpen(t, options.with(func(o *Options) { o.FS = before }))
	old := strings.Split(strings.Repeat("o", 520), "") // more than a page, and more than a file
	for _, body := range old {
		putInQueue(t, s, 0, body)
	}
	putInQueue(t, s, 1, "idle")
	must(t, s.Replication().RemoveKeepingEnds(t.Context(), []string{"TopicTest"}, nil))
	continueTestTopic(t, s)
	putInQueue(t, s, 0, "new")
	mustClose(t, s)

	for k, crashed := 0, true; crashed; k++ {
		mem := before.CrashClone(memfs.KeepAll)
		fault := faultfs.CrashAt(mem, k)
		s, err := Open(t.Context(), testDir, options.with(func(o *Options) { o.FS = fault }))
		if err != nil {
			continue
		}
		_, err = tryRestore(t, s, TopicRestore{})
		crashed = fault.Crashed()
		if s.abandon(); !crashed {
			must(t, err)
		}
		for _, policy := range []memfs.Policy{memfs.LoseUnsynced, memfs.LoseRandomPages} {
			after := mem.CrashClone(policy)
			s := mustOpen(t, options.with(func(o *Options) { o.FS = after }))
			continueTestTopic(t, s)
			if first, _, _ := s.QueueRange("TopicTest", 0); first > 0 && crashed {
				wantQueueFrom(t, s, 0, 520, "new")
				wantQueueFrom(t, s, 1, 1)
				mustRestore(t, s, TopicRestore{}, "map[0:{0 520} 1:{0 1}]", nil)
			}
			wantQueues(t, s, append(slices.Clip(old), "new"), []string{"idle"})
			mustClose(t, s)
			// A crash between the two renames of a file in config/ leaves only its .bak, which the checker notes.
			checktest.Dir(t, after, testDir, checktest.Allow("config.json"))
		}
	}
}

func TestFollowerRepeatsARestore(t *testing.T) {
	for _, knows := range []string{"nothing", "the removal", "the newer topic"} {
		t.Run(knows, func(t *testing.T) {
			leader, follower := openReplica(t, newClock(), false), openReplica(t, newClock(), true)
			l, r := leader.Replication(), follower.Replication()
			copyAll := func() {
				copyLog(t, leader, follower, follower.log.End(), 3000)
				waitDispatched(t, follower)
				_, err := r.AddRemovals(t.Context(), l.Removals())
				formers, _ := l.FormerEnds()
				must(t, errors.Join(err, r.SetFormerEnds(formers), r.AddPurges(t.Context(), l.Purges())))
			}
			if removeAfterTwoEach(t, leader); knows == "the removal" {
				copyAll()
			}
			continueTestTopic(t, leader)
			if putInQueue(t, leader, 0, "new"); knows == "the newer topic" {
				copyAll()
			}
			mustRestore(t, leader, TopicRestore{}, "map[0:{0 2} 1:{0 2}]", nil)
			copyAll()
			removed, purged := l.Ended("TopicTest")
			must(t, r.RepeatRestore(t.Context(), "TopicTest", removed, purged))
			r.Confirm(math.MaxInt64)
			must(t, r.Lead(t.Context()))
			putInQueue(t, follower, 1, "next")
			wantQueues(t, follower, []string{"old", "old", "new"}, []string{"old", "old", "next"})
		})
	}
}
