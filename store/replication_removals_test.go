package store

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func putInQueue(t testing.TB, s *Store, queue int32, body string) {
	m := testMessage(body)
	m.QueueID = queue
	mustPut(t, s, m)
}

// wantQueues compares the queues 0 and 1 of the test topic.
func wantQueues(t testing.TB, s *Store, want ...[]string) {
	t.Helper()
	waitDispatched(t, s)
	for id, want := range want {
		var got []string
		if _, end, _ := s.QueueRange("TopicTest", int32(id)); end > 0 {
			got = bodies(t, s, "TopicTest", int32(id), 0)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("queue %d has %q, want %q", id, got, want)
		}
	}
}

// recreatingLeader has had a message in the queues 0 and 1, and after a removal has one in queue 0.
func recreatingLeader(t testing.TB) *Store {
	leader := openReplica(t, newClock(), false)
	putInQueue(t, leader, 0, "old0")
	putInQueue(t, leader, 1, "old1")
	must(t, leader.RemoveTopic(t.Context(), "TopicTest"))
	putInQueue(t, leader, 0, "new")
	return leader
}

func TestFollowerLearnsOfARemovalWhoseRecordsHaveExpiredAtItsLeader(t *testing.T) {
	clock := newClock()
	leader, follower := openReplica(t, clock, false), openReplica(t, newClock(), true)
	putInQueue(t, leader, 1, "old")
	must(t, leader.RemoveTopic(t.Context(), "TopicTest"))
	putNamed(t, leader, "new", 12)
	mustPut(t, leader, toTopic("Other", "m"))
	copyLog(t, leader, follower, 0, 3000)
	waitDispatched(t, follower)
	expireAll(t, leader, clock)
	must(t, leader.RemoveTopic(t.Context(), "Other"))

	_, err := follower.Replication().AddRemovals(t.Context(), leader.Replication().Removals())
	must(t, err)
	if _, end, _ := follower.QueueRange("TopicTest", 1); end != 0 {
		t.Errorf("the queue of the removed topic ends at %d", end)
	}
}

func TestFollowerDropsAnExpiredRemovalThatItsLeaderNeverHad(t *testing.T) {
	clock := newClock()
	s := openReplica(t, clock, false)
	putInQueue(t, s, 0, "old")
	must(t, s.RemoveTopic(t.Context(), "TopicTest"))
	putNamed(t, s, "new", 12)
	expireAll(t, s, clock)
	r := s.Replication()
	r.Follow()
	if _, err := r.UndoRemovals(t.Context(), nil, s.log.Min()); err != nil || len(r.Removals()) != 1 {
		t.Fatalf("a leader whose log has expired too leaves the removals %v: %v", r.Removals(), err)
	}
	if _, err := r.UndoRemovals(t.Context(), nil, 0); err != nil || len(r.Removals()) != 0 {
		t.Errorf("a leader with the whole log leaves the removals %v: %v", r.Removals(), err)
	}
}

// replicas 5
func TestFollowerRepeatsARemovalWheneverItLearnsOfIt(t *testing.T) {
	for _, when := range []string{"before the log", "before dispatching", "after dispatching"} {
		t.Run(when, func(t *testing.T) {
			leader, follower := recreatingLeader(t), openReplica(t, newClock(), true)
			r := follower.Replication()
			add := func() {
				_, err := r.AddRemovals(t.Context(), leader.Replication().Removals())
				must(t, err)
			}
			switch when {
			case "before the log":
				add()
			case "before dispatching":
				r.Confirm(0)
			}
			copyLog(t, leader, follower, 0, 3000)
			if when != "before dispatching" {
				waitDispatched(t, follower)
			}
			add()
			r.Confirm(math.MaxInt64)
			wantQueues(t, follower, []string{"new"}, nil)

			must(t, r.Lead(t.Context()))
			putInQueue(t, follower, 1, "first")
			wantQueues(t, follower, []string{"new"}, []string{"first"})
			if _, err := r.AddRemovals(t.Context(), map[string]message.PhysicalOffset{"TopicTest": math.MaxInt64}); !errors.Is(err, errLeading) {
				t.Errorf("a leader takes a removal: %v", err)
			}
		})
	}
}

// After a crash at any step, repeating the call gives the leader's queues.
func TestCrashWhileAFollowerMovesARemoval(t *testing.T) {
	tier.Full(t, "it crashes at every operation")
	t.Parallel()
	unaware := openReplica(t, newClock(), false)
	putInQueue(t, unaware, 0, "old0")
	putInQueue(t, unaware, 1, "old1")
	for name, c := range map[string]struct {
		leader *Store
		want   [][]string
	}{
		"add":  {recreatingLeader(t), [][]string{{"new"}, nil}},
		"undo": {unaware, [][]string{{"old0"}, {"old1"}}},
	} {
		move := func(s *Store) error {
			_, added := s.Replication().AddRemovals(t.Context(), c.leader.Replication().Removals())
			_, undone := s.Replication().UndoRemovals(t.Context(), c.leader.Replication().Removals(), 0)
			return errors.Join(added, undone)
		}
		disk := memfs.NewCrashable(1)
		s := mustOpen(t, replicaOptions(disk, newClock(), true))
		copyLog(t, c.leader, s, 0, 3000)
		waitDispatched(t, s)
		if name == "undo" {
			must(t, s.RemoveTopic(t.Context(), "TopicTest"))
		}
		mustClose(t, s)
		for k, crashed := 0, true; crashed; k++ {
			mem := disk.CrashClone(memfs.LoseUnsynced)
			fault := faultfs.CrashAt(mem, k)
			if s, err := Open(t.Context(), testDir, replicaOptions(fault, newClock(), true)); err == nil {
				_ = move(s) // it fails from the crash on
				s.abandon()
			}
			crashed = fault.Crashed()
			for _, after := range []*memfs.FS{mem.CrashClone(memfs.LoseUnsynced), mem.CrashClone(memfs.LoseRandomPages)} {
				s := mustOpen(t, replicaOptions(after, newClock(), true))
				must(t, move(s))
				wantQueues(t, s, c.want...)
				mustClose(t, s)
				checkStore(t, after)
			}
		}
	}
}
