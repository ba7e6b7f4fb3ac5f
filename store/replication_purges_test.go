package store

import (
	"errors"
	"math"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func TestFollowerRepeatsAPurgeWheneverItLearnsOfIt(t *testing.T) {
	for _, when := range []string{"before the log", "before dispatching", "after dispatching"} {
		t.Run(when, func(t *testing.T) {
			leader, follower := openReplica(t, newClock(), false), openReplica(t, newClock(), true)
			putInQueue(t, leader, 0, "old0")
			putInQueue(t, leader, 1, "old1")
			mustPurge(t, leader, wholeTopic, 2)
			putInQueue(t, leader, 0, "new")
			r := follower.Replication()
			add := func() { must(t, r.AddPurges(t.Context(), leader.Replication().Purges())) }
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
			if _, err := follower.Purge(t.Context(), wholeTopic); !errors.Is(err, ErrFollower) {
				t.Errorf("a follower purges: %v", err)
			}
		})
	}
}

func TestPurgeThatTheLeaderLacksHidesNoMessage(t *testing.T) {
	s := openReplica(t, newClock(), false)
	r := s.Replication()
	putInQueue(t, s, 0, "shared")
	_, shared := s.Range()
	putInQueue(t, s, 0, "diverged")
	putInQueue(t, s, 0, "diverged")
	mustPurge(t, s, wholeTopic, 3)
	putInQueue(t, s, 0, "diverged")
	wantQueues(t, s, []string{"diverged"})

	r.Follow()
	_, err := r.Cut(t.Context(), shared)
	must(t, errors.Join(err, r.Lead(t.Context())))
	putInQueue(t, s, 0, "new")
	wantQueues(t, s, []string{"new"})

	r.Follow()
	must(t, r.UndoPurges(t.Context(), nil, 0))
	wantQueues(t, s, []string{"shared", "new"})
}

func TestPurgeReachesWhatOnlyAFollowerStillHas(t *testing.T) {
	clock, disk := newClock(), memfs.New()
	leader, s := openForEnds(t, memfs.New(), clock, true), openForEnds(t, disk, clock, true)
	must(t, leader.Replication().Lead(t.Context()))
	mustPut(t, leader, toTopic("Idle", "m"))
	putNamed(t, leader, "busy", 20)
	join(t, leader, s, 0)
	sent := leader.log.LastStoreTime()
	expireAll(t, leader, clock)
	for _, c := range []struct {
		before int64
		first  message.QueueOffset
	}{{sent, 0}, {sent + 1, 1}} {
		mustPurge(t, leader, Purge{Topic: "Idle", Before: c.before}, 0)
		must(t, s.Replication().AddPurges(t.Context(), leader.Replication().Purges()))
		wantRange(t, s, "Idle", c.first, 1)
	}
	must(t, s.Close())
	wantRange(t, openForEnds(t, disk, clock, false), "Idle", 1, 1)
}
