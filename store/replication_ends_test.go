package store

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/queueends"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

func endsOptions(fs vfs.FS, clock *testClock, follower bool) *Options {
	return replicaOptions(fs, clock, follower).with(func(o *Options) {
		o.LightQueues, o.IsBatchTopic = true, func(topic string) bool { return topic == "Batch" && !follower }
	})
}

func openForEnds(t *testing.T, fs vfs.FS, clock *testClock, follower bool) *Store {
	s := mustOpen(t, endsOptions(fs, clock, follower))
	t.Cleanup(s.abandon)
	return s
}

// idleEnds are the ends that putIdle leaves.
var idleEnds = []QueueEnd{{"%LMQ%a", 0, 7, false}, {"Batch", 0, 3, true}, {"Idle", 0, 7, false}}

// putIdle writes to a queue of each kind, and then more than a file to another queue.
func putIdle(t *testing.T, s *Store) {
	for range 7 {
		mustPut(t, s, toTopic("Idle", "m", message.PropInnerMultiDispatch, "%LMQ%a"))
	}
	batch := toTopic("Batch", "three", message.PropInnerNum, "3")
	batch.SysFlag = message.InnerBatch
	mustPut(t, s, batch)
	putNamed(t, s, "busy", 12)
}

func expireAll(t *testing.T, s *Store, clock *testClock) {
	t.Helper()
	waitDispatched(t, s)
	clock.add(1000 * time.Hour)
	if gone, err := s.Clean(t.Context(), CleanOptions{AnyHour: true}); len(gone) == 0 || err != nil {
		t.Fatalf("%d files expired: %v", len(gone), err)
	}
}

// join gives an empty follower the ends and the log of a leader from first on.
func join(t *testing.T, leader, follower *Store, first message.PhysicalOffset) {
	t.Helper()
	ends, err := leader.Replication().QueueEnds(t.Context(), first, first)
	must(t, err)
	must(t, follower.Replication().SetQueueEnds(ends, true))
	copyLog(t, leader, follower, first, 3000)
	waitDispatched(t, follower)
}

// wantEmptyAt checks that the queues have no message and the given ends.
func wantEmptyAt(t *testing.T, s *Store, ends ...QueueEnd) {
	t.Helper()
	for _, e := range ends {
		if got, want := s.TopicQueues(e.Topic), (QueueInfo{e.Topic, e.QueueID, e.Offset, e.Offset, e.Batch}); !slices.Contains(got, want) {
			t.Errorf("the queues are %v, want %v", got, want)
		}
	}
}

func wantNoQueue(t *testing.T, s *Store, topic string) {
	t.Helper()
	if got := s.TopicQueues(topic); len(got) > 0 {
		t.Errorf("the queues are %v, want none", got)
	}
}

// replicas 1
func TestEndsOfExpiredQueuesAreKeptAndPassedOn(t *testing.T) {
	clock := newClock()
	leader := openForEnds(t, memfs.New(), clock, false)
	putIdle(t, leader)
	expireAll(t, leader, clock)
	disk := memfs.NewCrashable(1)
	join(t, leader, openForEnds(t, disk, clock, true), leader.log.Min())

	disk = disk.CrashClone(memfs.LoseUnsynced)
	second := openForEnds(t, disk, clock, true)
	wantEmptyAt(t, second, idleEnds...)
	copyLog(t, leader, second, max(second.log.End(), leader.log.Min()), 3000)
	mustClose(t, second)
	checkStore(t, disk)
	removeAll(t, disk, filepath.Join(testDir, derive.QueueDir))
	second = openForEnds(t, disk, clock, true)

	third := openForEnds(t, memfs.New(), clock, true)
	join(t, second, third, second.log.Min())
	wantEmptyAt(t, third, idleEnds...)
	sameMessages(t, leader, third)
	must(t, third.Replication().Lead(t.Context()))
	mustPut(t, third, toTopic("Idle", "next", message.PropInnerMultiDispatch, "%LMQ%a"))
	waitDispatched(t, third)
	for _, topic := range []string{"Idle", "%LMQ%a"} {
		if got := bodies(t, third, topic, 0, 7); !slices.Equal(got, []string{"next"}) {
			t.Errorf("%s has %q from offset 7 on", topic, got)
		}
	}
}

func TestQueueEndsBelongToAPosition(t *testing.T) {
	for name, confirmed := range map[string]message.PhysicalOffset{"dispatched": math.MaxInt64, "not dispatched": 0} {
		t.Run(name, func(t *testing.T) {
			s := openForEnds(t, memfs.New(), newClock(), false)
			s.Replication().Confirm(confirmed)
			putIdle(t, s)
			at := s.log.End()
			putIdle(t, s)
			if confirmed > 0 {
				waitDispatched(t, s)
			}
			got, err := s.Replication().QueueEnds(t.Context(), at, at)
			if want := append(slices.Clone(idleEnds), QueueEnd{"TopicTest", 0, 12, false}); err != nil || !slices.Equal(got, want) {
				t.Errorf("got %v, %v, want %v", got, err, want)
			}
			if got, err := s.Replication().QueueEnds(t.Context(), 0, s.log.End()); len(got) > 0 || err != nil {
				t.Errorf("for a whole log: %v, %v", got, err)
			}
		})
	}
}

func TestRecordsOverruleAnEnd(t *testing.T) {
	clock, disk := newClock(), memfs.NewCrashable(1)
	leader, s := openForEnds(t, memfs.New(), clock, false), openForEnds(t, disk, clock, true)
	putNamed(t, leader, "a", 3)
	for range 2 { // before the records and after them
		must(t, s.Replication().SetQueueEnds([]QueueEnd{{"TopicTest", 0, 30, false}}, true))
		copyLog(t, leader, s, s.log.End(), 3000)
		sameMessages(t, leader, s)
	}
	must(t, s.Replication().Flush(t.Context()))
	sameMessages(t, leader, openForEnds(t, disk.CrashClone(memfs.LoseUnsynced), clock, true))
}

func TestSavedEndFollowsCutsAndRetention(t *testing.T) {
	clock, disk := newClock(), memfs.NewCrashable(1)
	rebuilt := func() *Store {
		image := disk.CrashClone(memfs.LoseUnsynced)
		removeAll(t, image, filepath.Join(testDir, derive.QueueDir))
		return openForEnds(t, image, clock, true)
	}
	leader, s := openForEnds(t, memfs.New(), clock, false), openForEnds(t, disk, clock, true)
	putIdle(t, leader)
	expireAll(t, leader, clock)
	fork := leader.log.End()
	putIdle(t, leader)
	join(t, leader, s, leader.log.Min())
	_, err := s.Clean(t.Context(), CleanOptions{})
	must(t, err)

	_, err = s.Replication().Cut(t.Context(), fork)
	must(t, err)
	wantEmptyAt(t, rebuilt(), idleEnds...)

	copyLog(t, leader, s, fork, 3000)
	expireAll(t, s, clock)
	wantEmptyAt(t, rebuilt(), QueueEnd{"Idle", 0, 14, false})
}

func TestEndOfATopicThatTheLeaderLacksIsDropped(t *testing.T) {
	disk := memfs.NewCrashable(1)
	s := openForEnds(t, disk, newClock(), true)
	must(t, s.Replication().SetQueueEnds(idleEnds, true))
	must(t, s.Replication().SetQueueEnds([]QueueEnd{{"../x", 0, 1, false}, {"T", 0, -1, false}}, false))
	wantEmptyAt(t, s, idleEnds...)
	must(t, s.Replication().SetQueueEnds(idleEnds[:1], true))
	for _, s := range []*Store{s, openForEnds(t, disk.CrashClone(memfs.LoseUnsynced), newClock(), true)} {
		wantEmptyAt(t, s, idleEnds[0])
		wantNoQueue(t, s, "Batch")
		wantNoQueue(t, s, "T")
	}
}

func TestEndsThatCouldNotBeSavedAreSavedNextTime(t *testing.T) {
	disk := memfs.NewCrashable(1)
	fs := faultfs.New(disk)
	s := openForEnds(t, fs, newClock(), true)
	fs.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Name: "queueEnds*", Count: 1, Err: syscall.ENOSPC})
	holds(t, s.Replication().SetQueueEnds(idleEnds, true), "save the ends")
	must(t, s.Replication().SetQueueEnds(idleEnds, true))
	wantEmptyAt(t, openForEnds(t, disk.CrashClone(memfs.LoseUnsynced), newClock(), true), idleEnds...)
}

// crashImages returns the disk as a power loss before each change of f, and after f, leaves it.
func crashImages(fs *faultfs.FS, disk *memfs.FS, f func()) (images []*memfs.FS) {
	var mu sync.Mutex
	take := func(faultfs.Call) {
		mu.Lock()
		defer mu.Unlock()
		images = append(images, disk.CrashClone(memfs.LoseUnsynced))
	}
	rule := fs.Inject(faultfs.Rule{Ops: faultfs.OpMutating, Hook: take})
	f()
	rule.Remove()
	take(faultfs.Call{})
	return images
}

func TestEndGoesWithItsTopicAtEveryCrash(t *testing.T) {
	clock, disk := newClock(), memfs.NewCrashable(1)
	fs := faultfs.New(disk)
	leader, s := openForEnds(t, memfs.New(), clock, false), openForEnds(t, fs, clock, true)
	putIdle(t, leader)
	expireAll(t, leader, clock)
	join(t, leader, s, leader.log.Min())
	must(t, s.Replication().Lead(t.Context()))
	images := crashImages(fs, disk, func() { must(t, s.RemoveTopic(t.Context(), "Idle")) })
	for i, image := range images {
		s := openForEnds(t, image, clock, false)
		if _, removed := s.removed["Idle"]; removed || i == len(images)-1 {
			wantNoQueue(t, s, "Idle")
		} else {
			wantEmptyAt(t, s, idleEnds[2])
		}
		wantEmptyAt(t, s, idleEnds[:2]...)
	}
}

func TestEndOutlastsARemovalThatCouldNotBeSaved(t *testing.T) {
	clock, disk := newClock(), memfs.NewCrashable(1)
	fs := faultfs.New(disk)
	leader, s := openForEnds(t, memfs.New(), clock, false), openForEnds(t, fs, clock, true)
	putIdle(t, leader)
	expireAll(t, leader, clock)
	join(t, leader, s, leader.log.Min())
	must(t, s.Replication().Lead(t.Context()))
	fs.Fail(faultfs.OpWrite, "removedTopics.json*", faultfs.ErrNoSpace)
	if err := s.RemoveTopic(t.Context(), "Idle"); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("the removal: %v", err)
	}
	wantEmptyAt(t, openForEnds(t, disk.CrashClone(memfs.LoseUnsynced), clock, false), idleEnds...)
}

func TestEndOutlastsAnUndoneRemovalInALogThatBeginsEarlier(t *testing.T) {
	clock, disk := newClock(), memfs.New()
	leader, s := openForEnds(t, memfs.New(), clock, false), openForEnds(t, disk, clock, true)
	putIdle(t, leader)
	join(t, leader, s, 0)
	must(t, s.Replication().Lead(t.Context()))
	mustPut(t, s, toTopic("Later", "m"))
	must(t, errors.Join(s.RemoveTopic(t.Context(), "Idle"), s.RemoveTopic(t.Context(), "Later")))
	s.Replication().Follow()
	expireAll(t, leader, clock)
	_, err := s.Replication().UndoRemovals(t.Context(), nil, leader.log.Min())
	if left := s.Replication().Removals(); err != nil || !maps.Equal(left, map[string]message.PhysicalOffset{"Idle": leader.log.Min()}) {
		t.Errorf("other members would repeat the removals %v: %v", left, err)
	}
	ends, err := leader.Replication().QueueEnds(t.Context(), leader.log.Min(), s.log.End())
	must(t, errors.Join(err, s.Replication().SetQueueEnds(ends, true), s.Close()))
	wantEmptyAt(t, openForEnds(t, disk, clock, false), idleEnds[2])
}

func BenchmarkQueueEnds(b *testing.B) {
	var ends []QueueEnd
	for i := range 50_000 {
		ends = append(ends, QueueEnd{fmt.Sprint("Topic", i/4), int32(i % 4), 1000, false})
	}
	for b.Loop() {
		s := mustOpen(b, replicaOptions(memfs.New(), newClock(), true))
		must(b, s.Replication().SetQueueEnds(ends, true))
		if got, err := s.Replication().QueueEnds(b.Context(), 0, 0); len(got) != len(ends) {
			b.Fatal(len(got), err)
		}
		s.abandon()
	}
}

func TestEndGoesWithATopicThatTheLeaderCreatesAgain(t *testing.T) {
	clock := newClock()
	leader, s := openForEnds(t, memfs.New(), clock, false), openForEnds(t, memfs.New(), clock, true)
	putIdle(t, leader)
	expireAll(t, leader, clock)
	join(t, leader, s, leader.log.Min())
	must(t, leader.RemoveTopic(t.Context(), "Idle"))
	mustPut(t, leader, &message.Message{Topic: "Idle", QueueID: 1, Body: []byte("new")})
	copyLog(t, leader, s, s.log.End(), 3000)
	waitDispatched(t, s)
	_, err := s.Replication().AddRemovals(t.Context(), leader.Replication().Removals())
	must(t, err)
	wantEmptyAt(t, s, QueueEnd{"Idle", 0, 0, false})
	saved, err := queueends.Load(statefile.QueueEnds.In(s.fs, testDir))
	must(t, err)
	if slices.ContainsFunc(saved, func(e queueends.End) bool { return e.Topic == "Idle" }) {
		t.Errorf("the file has %v", saved)
	}
}
