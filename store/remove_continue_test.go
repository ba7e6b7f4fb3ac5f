package store

import (
	"math"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// removeAfterTwoEach removes the test topic when its queues 0 and 1 end at 2, and keeps those ends.
func removeAfterTwoEach(t testing.TB, s *Store) {
	for _, id := range []int32{0, 1, 0, 1} {
		putInQueue(t, s, id, "old")
	}
	must(t, s.Replication().RemoveKeepingEnds(t.Context(), []string{"TopicTest"}, nil))
}

func continueTestTopic(t testing.TB, s *Store) {
	must(t, s.Replication().ContinueTopics(t.Context(), map[string]bool{"TopicTest": false}))
}

func wantQueueFrom(t testing.TB, s *Store, id int32, first message.QueueOffset, want ...string) {
	t.Helper()
	waitDispatched(t, s)
	from, end, _ := s.QueueRange("TopicTest", id)
	if from != first || end != first+message.QueueOffset(len(want)) {
		t.Fatalf("queue %d has the offsets %d to %d, want %d from %d on", id, from, end, len(want), first)
	}
	if len(want) > 0 && !slices.Equal(bodies(t, s, "TopicTest", id, first), want) {
		t.Fatalf("queue %d lacks some of %q", id, want)
	}
}

func TestQueuesContinueAfterARemoval(t *testing.T) {
	for _, upset := range []string{"stop", "power cut", "queues lost"} {
		t.Run(upset, func(t *testing.T) {
			fs, clock := memfs.NewCrashable(1), newClock()
			s := mustOpen(t, smallOptions(fs, clock))
			again := func() {
				must(t, s.Replication().Flush(t.Context()))
				if upset == "power cut" {
					fs = fs.CrashClone(memfs.LoseUnsynced)
				}
				mustClose(t, s)
				if _, err := fs.List("/store/consumequeue"); err == nil && upset == "queues lost" {
					removeAll(t, fs, "/store/consumequeue")
				}
				s = mustOpen(t, smallOptions(fs, clock))
			}
			removeAfterTwoEach(t, s)
			again()
			putInQueue(t, s, 0, "stray") // such as a timer
			continueTestTopic(t, s)
			again()
			wantQueueFrom(t, s, 1, 2)
			putInQueue(t, s, 0, "new")
			again()
			wantQueueFrom(t, s, 0, 2, "stray", "new")
			wantQueueFrom(t, s, 1, 2)
			mustClose(t, s)
			checkStore(t, fs)
		})
	}
}

func TestForgottenEndsLetQueuesBeginAtZero(t *testing.T) {
	for _, continued := range []bool{false, true} {
		s := openReplica(t, newClock(), false)
		removeAfterTwoEach(t, s)
		s.dispatcher.Table.Get("TopicTest", 0) // as a put does that fails
		if continued {
			continueTestTopic(t, s)
		}
		must(t, s.Replication().ForgetFormerEnds("TopicTest"))
		putInQueue(t, s, 0, "new")
		wantQueueFrom(t, s, 0, 0, "new")
		wantQueueFrom(t, s, 1, 0)
	}
}

func TestFollowerContinuesQueuesWheneverItLearnsOfTheRemoval(t *testing.T) {
	for _, when := range []string{"before the log", "before dispatching", "after dispatching"} {
		t.Run(when, func(t *testing.T) {
			leader, follower := openReplica(t, newClock(), false), openReplica(t, newClock(), true)
			removeAfterTwoEach(t, leader)
			continueTestTopic(t, leader)
			putInQueue(t, leader, 0, "new")
			r := follower.Replication()
			copyTables := func() { // but for the purges, which would hide old units
				_, err := r.AddRemovals(t.Context(), leader.Replication().Removals())
				must(t, err)
				formers, _ := leader.Replication().FormerEnds()
				must(t, r.SetFormerEnds(formers))
			}
			switch when {
			case "before the log":
				copyTables()
			case "before dispatching":
				r.Confirm(0)
			}
			copyLog(t, leader, follower, 0, 3000)
			if when != "before dispatching" {
				waitDispatched(t, follower)
			}
			copyTables()
			r.Confirm(math.MaxInt64)
			wantQueueFrom(t, follower, 0, 2, "new")
			wantQueueFrom(t, follower, 1, 2)

			must(t, r.Lead(t.Context()))
			putInQueue(t, follower, 1, "first")
			wantQueueFrom(t, follower, 1, 2, "first")
		})
	}
}

// No record lies between the two removals, so the second has the position of the first.
func TestFollowerForgetsEndsThatItHasContinued(t *testing.T) {
	leader, follower := openReplica(t, newClock(), false), openReplica(t, newClock(), true)
	copyTables := func() {
		_, err := follower.Replication().AddRemovals(t.Context(), leader.Replication().Removals())
		must(t, err)
		formers, _ := leader.Replication().FormerEnds()
		must(t, follower.Replication().SetFormerEnds(formers))
	}
	removeAfterTwoEach(t, leader)
	continueTestTopic(t, leader)
	copyLog(t, leader, follower, 0, 3000)
	copyTables()
	wantQueueFrom(t, follower, 0, 2)
	must(t, leader.Replication().RemoveKeepingEnds(t.Context(), []string{"TopicTest"}, nil))
	must(t, leader.Replication().ForgetFormerEnds("TopicTest"))
	copyTables()
	wantQueueFrom(t, follower, 0, 0)
}
