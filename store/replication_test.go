package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// replicaOptions give files of a few messages each.
func replicaOptions(fs vfs.FS, clock *testClock, follower bool) *Options {
	return smallOptions(fs, clock).with(func(o *Options) {
		o.CommitLogFileSize, o.ConsumeQueueFileSize, o.IndexSlots, o.IndexEntries = 8192, 100, 7, 12
		o.Follower = follower
	})
}

func openReplica(t testing.TB, clock *testClock, follower bool) *Store {
	fs := memfs.NewCrashable(1)
	s := mustOpen(t, replicaOptions(fs, clock, follower))
	t.Cleanup(func() {
		mustClose(t, s)
		checkStore(t, fs)
	})
	return s
}

// putNamed stores n messages whose keys are name0, name1 and so on.
func putNamed(t testing.TB, s *Store, name string, n int) {
	for i := range n {
		key := fmt.Sprint(name, i)
		mustPut(t, s, testMessage(key+" "+strings.Repeat("x", 700+i), "KEYS", key))
	}
}

// copyLog appends the leader's log from a position on, in pieces of a length.
func copyLog(t testing.TB, leader, follower *Store, at message.PhysicalOffset, piece int) {
	t.Helper()
	for {
		p, err := leader.Replication().Read(at, make([]byte, 3000))
		if must(t, err); len(p) == 0 {
			return
		}
		for part := range slices.Chunk(p, piece) {
			must(t, follower.Replication().Append(at, part))
			at += message.PhysicalOffset(len(part))
		}
	}
}

// sameMessages compares two stores by queue and by key.
func sameMessages(t testing.TB, leader, follower *Store) {
	t.Helper()
	waitDispatched(t, leader)
	waitDispatched(t, follower)
	first, _, _ := leader.QueueRange("TopicTest", 0)
	want := bodies(t, leader, "TopicTest", 0, first)
	if got := bodies(t, follower, "TopicTest", 0, first); !slices.Equal(got, want) {
		t.Fatalf("the follower has %.8q, the leader %.8q", got, want)
	}
	for _, body := range want {
		key, _, _ := strings.Cut(body, " ")
		if got := queryBodies(t, follower, "TopicTest", key, QueryOptions{}); len(got) != 1 {
			t.Fatalf("key %s finds %d messages", key, len(got))
		}
	}
}

func TestFollowerCopiesAndLeads(t *testing.T) {
	for _, piece := range []int{1, 37, 1000, 3000} {
		leader, follower := openReplica(t, newClock(), false), openReplica(t, newClock(), true)
		putNamed(t, leader, "a", 25)
		mustPut(t, leader, testMessage("large "+strings.Repeat("x", 7000), "KEYS", "large"))
		copyLog(t, leader, follower, 0, piece)
		sameMessages(t, leader, follower)
		if _, err := follower.Put(t.Context(), keyed(0)); !errors.Is(err, ErrFollower) {
			t.Fatalf("put to a follower: %v", err)
		}
		r := follower.Replication()
		must(t, r.Append(r.Received(), []byte{0, 0, 1}))
		must(t, r.Lead(t.Context()))
		if got := mustPut(t, follower, keyed(0)); got.QueueOffset != 26 || got.PhysicalOffset != leader.log.End() {
			t.Fatalf("first put of the new leader: %+v", got)
		}
		holds(t, r.Append(r.Received(), []byte{0}), "Follow")
	}
}

func TestFollowerRefusesWrongBytes(t *testing.T) {
	leader, follower := openReplica(t, newClock(), false), openReplica(t, newClock(), true)
	putNamed(t, leader, "a", 3)
	r := follower.Replication()
	p, err := leader.Replication().Read(0, make([]byte, 8192))
	must(t, err)
	holds(t, r.Append(5, p), "cannot begin at 5")
	p[len(p)/2] ^= 1 // in the second body
	if err := r.Append(0, p); !errors.Is(err, ErrCorrupt) || int(r.Received()) != int(message.Size(p)) {
		t.Fatalf("received %d: %v", r.Received(), err)
	}
	holds(t, r.Append(8192, p), "not at 8192")
	copyLog(t, leader, follower, r.Received(), 500)
	sameMessages(t, leader, follower)
}

func TestFollowerDispatchesNothingOfAFailedAppend(t *testing.T) {
	former, leader := openReplica(t, newClock(), false), openReplica(t, newClock(), false)
	putNamed(t, former, "former", 2)
	putNamed(t, leader, "a", 3)
	fs := faultfs.New(memfs.New())
	full := fs.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Err: syscall.ENOSPC, Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog") }})
	follower := mustOpen(t, replicaOptions(fs, newClock(), true))
	defer mustClose(t, follower)
	p, err := former.Replication().Read(0, make([]byte, 8192))
	must(t, err)
	holds(t, follower.Replication().Append(0, p), "append a copy")
	full.Remove()
	copyLog(t, leader, follower, 0, 3000)
	sameMessages(t, leader, follower)
}

func FuzzFollowerAppend(f *testing.F) {
	leader := openReplica(f, newClock(), false)
	mustPut(f, leader, keyed(1))
	_, rec, _ := leader.Replication().RecordAt(0)
	f.Add(rec)
	f.Fuzz(func(t *testing.T, p []byte) {
		s := mustOpen(t, replicaOptions(memfs.New(), newClock(), true))
		defer s.abandon()
		if err := s.Replication().Append(0, p); err == nil && int(s.Replication().Received()) != len(p) {
			t.Fatalf("received %d of %d bytes", s.Replication().Received(), len(p))
		}
	})
}

func TestRecordAtAnyPosition(t *testing.T) {
	s := openReplica(t, newClock(), false)
	from := message.PhysicalOffset(0)
	for range 12 {
		want := mustPut(t, s, testMessage(strings.Repeat("x", 1400))).PhysicalOffset
		for ; from <= want; from += 7 {
			if got, _, err := s.Replication().RecordAt(from); got != want || err != nil {
				t.Fatalf("RecordAt(%d) = %d, %v, want %d", from, got, err, want)
			}
		}
		if got, err := s.Replication().Last(); got != want || err != nil {
			t.Fatalf("Last() = %d, %v, want %d", got, err, want)
		}
	}
	if _, _, err := s.Replication().RecordAt(from); !errors.Is(err, ErrNotFound) {
		t.Fatalf("behind the last record: %v", err)
	}
}

func TestConfirmHidesMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openReplica(t, newClock(), false)
		s.Replication().Confirm(0)
		putNamed(t, s, "a", 2)
		last, _ := s.Replication().Last()
		for want, to := range []message.PhysicalOffset{last - 1, last, math.MaxInt64} {
			s.Replication().Confirm(to)
			synctest.Wait()
			if _, end, _ := s.QueueRange("TopicTest", 0); int(end) != want {
				t.Fatalf("confirmed to %d: %d messages, want %d", to, end, want)
			}
		}
	})
}

func TestFollowerOfARemovedTopic(t *testing.T) {
	leader, follower := openReplica(t, newClock(), false), openReplica(t, newClock(), true)
	putNamed(t, leader, "old", 12)
	must(t, leader.RemoveTopic(t.Context(), "TopicTest"))
	removedAt := leader.log.End()
	putNamed(t, leader, "new", 3)
	copyLog(t, leader, follower, 0, 1000)
	must(t, follower.Replication().RemoveTopic(t.Context(), "TopicTest", removedAt))
	sameMessages(t, leader, follower)
	must(t, follower.Replication().RemoveTopic(t.Context(), "TopicTest", follower.log.End()))
	if _, _, err := follower.QueueRange("TopicTest", 0); !errors.Is(err, ErrNotFound) {
		t.Fatalf("the queue of a removed topic: %v", err)
	}
}

// Records that arrive while a follower removes their topic go into the new queues.
func TestFollowerAppendsWhileTheTopicIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(memfs.New())
		leader, follower := openReplica(t, newClock(), false), mustOpen(t, replicaOptions(fs, newClock(), true))
		defer follower.abandon()
		putNamed(t, leader, "before", 1)
		copyLog(t, leader, follower, 0, 3000)
		waitDispatched(t, follower)

		fs.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Name: "removedTopics*", Count: 1, Hook: func(faultfs.Call) { time.Sleep(time.Second) }})
		removed := make(chan error)
		go func() { removed <- follower.RemoveTopic(t.Context(), "TopicTest") }()
		synctest.Wait()
		putNamed(t, leader, "during", 1)
		copyLog(t, leader, follower, follower.log.End(), 3000)
		must(t, <-removed)
		putNamed(t, leader, "after", 1)
		copyLog(t, leader, follower, follower.log.End(), 3000)

		waitDispatched(t, leader)
		waitDispatched(t, follower)
		if got, want := bodies(t, follower, "TopicTest", 0, 1), bodies(t, leader, "TopicTest", 0, 1); !slices.Equal(got, want) {
			t.Errorf("the follower has %.8q, the leader %.8q", got, want)
		}
	})
}

// The leader's offsets may count a delivery that the follower never got.
func TestNewLeaderDeliversWhatItsLogLacks(t *testing.T) {
	clock := newClock()
	leader, follower := openReplica(t, newClock(), false), openReplica(t, clock, true)
	mustPut(t, leader, testMessage("later", "DELAY", "1"))
	clock.add(time.Minute)
	copyLog(t, leader, follower, 0, 1000)
	r := follower.Replication()
	r.SetDelayOffsets(map[int]message.QueueOffset{1: 1})
	must(t, r.Lead(t.Context()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, r.Wait(ctx, leader.log.End()))
	waitDispatched(t, follower)
	if got := bodies(t, follower, "TopicTest", 0, 0); !slices.Equal(got, []string{"later"}) {
		t.Fatalf("delivered %q", got)
	}
}

func TestFollowerGivesInnerBatchesABatchQueue(t *testing.T) {
	leader := mustOpen(t, replicaOptions(memfs.New(), newClock(), false).with(func(o *Options) { o.IsBatchTopic = func(string) bool { return true } }))
	defer leader.abandon()
	m := testMessage("three", message.PropInnerNum, "3")
	m.SysFlag = message.InnerBatch
	mustPut(t, leader, m)
	follower := mustOpen(t, replicaOptions(memfs.New(), newClock(), true))
	defer follower.abandon()
	copyLog(t, leader, follower, 0, 1000)
	waitDispatched(t, follower)
	if _, end, err := follower.QueueRange("TopicTest", 0); end != 3 {
		t.Fatalf("the queue ends at %d, want 3: %v", end, err)
	}
}
