package store

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// fillDiskAt lets the nth call that needs space fail, and all after it. Log and index are only overwritten.
func fillDiskAt(fs *faultfs.FS, nth int) *faultfs.Injection {
	return fs.Inject(faultfs.Rule{
		Ops: faultfs.OpCreate | faultfs.OpMkdirAll | faultfs.OpAllocate | faultfs.OpRename | faultfs.OpWrite,
		Match: func(c faultfs.Call) bool {
			dir := filepath.Dir(c.Name)
			return c.Op != faultfs.OpWrite || dir != filepath.Join(testDir, "commitlog") && !strings.HasSuffix(dir, indexDir)
		},
		Nth: nth, Err: faultfs.ErrNoSpace,
	})
}

// A followerChange prepares a change that cannot be taken back, and returns the call that makes it.
type followerChange func(t *testing.T, leader, s *Store) (change func(*Store) error)

func prepareCut(toStart bool) followerChange {
	return func(t *testing.T, leader, s *Store) func(*Store) error {
		fork := diverge(t, leader, s, 3)
		if toStart {
			fork = 0
		}
		must(t, s.Replication().Lead(t.Context()))
		other := testMessage("removed")
		other.Topic = "Other"
		mustPut(t, s, other)
		must(t, s.RemoveTopic(t.Context(), "Other"))
		s.Replication().Follow()
		for range 100 { // a removal that was not cut would hide these
			mustPut(t, leader, other)
		}
		return func(s *Store) error {
			_, err := s.Replication().Cut(t.Context(), fork)
			return err
		}
	}
}

var followerChanges = map[string]followerChange{
	"cut": prepareCut(false), "cut at the start": prepareCut(true),
	"undone removal": func(t *testing.T, leader, s *Store) func(*Store) error {
		putNamed(t, leader, "kept", 5)
		copyLog(t, leader, s, 0, 3000)
		waitDispatched(t, s)
		must(t, s.RemoveTopic(t.Context(), "TopicTest"))
		putNamed(t, leader, "later", 2)
		return func(s *Store) error {
			_, err := s.Replication().UndoRemovals(t.Context(), nil, 0)
			return err
		}
	},
}

// The disk fills up at each step of a change. When it has room again, the follower becomes equal to
// its leader: in the same process, after a stop, and after a power loss that follows the repair.
func TestFollowerGoesOnWhenAFullDiskHasRoomAgain(t *testing.T) {
	t.Parallel()
	for name, prepare := range followerChanges {
		t.Run(name, func(t *testing.T) {
			interruptions := 0
			for run, full := 0, true; full; run++ {
				nth, restarts := run/2+1, run%2 == 1
				synctest.Test(t, func(t *testing.T) {
					mem := memfs.NewCrashable(1)
					fs := faultfs.New(mem)
					leader, s := openReplica(t, newClock(), false), mustOpen(t, replicaOptions(fs, newClock(), true))
					change := prepare(t, leader, s)
					synctest.Wait()
					rule := fillDiskAt(fs, nth)
					err := change(s)
					if full = rule.Hits() > 0; err != nil && !errors.Is(err, ErrDiskFull) {
						t.Fatalf("call %d: %v", nth, err)
					}
					if s.role.CheckNotInterrupted() != nil {
						interruptions++
						time.Sleep(time.Minute) // checkpoints are due
						for _, err := range []error{s.Replication().Lead(t.Context()), s.Replication().Append(s.log.End(), nil), s.Sync(t.Context()), s.Replication().Resume(t.Context())} {
							if !errors.Is(err, ErrDiskFull) || errors.Is(err, ErrReadOnly) {
								t.Fatalf("call %d: an interrupted store responds with %v", nth, err)
							}
						}
					}
					rule.Remove()
					catchUp := func(s *Store) {
						must(t, s.Replication().Resume(t.Context()))
						must(t, change(s))
						resumed := mem.CrashClone(memfs.LoseUnsynced)
						for _, s := range []*Store{s, mustOpen(t, replicaOptions(resumed, newClock(), true))} {
							copyLog(t, leader, s, s.log.End(), 3000)
							sameMessages(t, leader, s)
							if got, want := s.TopicQueues("Other"), leader.TopicQueues("Other"); !slices.Equal(got, want) {
								t.Fatalf("call %d: the other topic has %v, want %v", nth, got, want)
							}
							mustClose(t, s)
							checkStore(t, s.fs)
							if name != "undone removal" {
								ownAreKept(t, s.fs)
							}
						}
					}
					if restarts {
						_ = s.Close() // it fails while a change is interrupted
						s = mustOpen(t, replicaOptions(fs, newClock(), true))
					}
					catchUp(s)
				})
			}
			t.Logf("%d interruptions", interruptions)
			if interruptions == 0 {
				t.Fatal("no change was interrupted")
			}
		})
	}
}

// The file of removals is in place although its save has failed. A crash while the disk is still full
// must find the queues, because nothing would tell recovery that they are missing.
func TestResumeKeepsTheQueuesThatAnUndoneRemovalHasFilled(t *testing.T) {
	mem := memfs.NewCrashable(1)
	fs := faultfs.New(mem)
	leader, s := openReplica(t, newClock(), false), mustOpen(t, replicaOptions(fs, newClock(), true))
	putNamed(t, leader, "kept", 5)
	copyLog(t, leader, s, 0, 3000)
	waitDispatched(t, s)
	must(t, s.RemoveTopic(t.Context(), "TopicTest"))
	fs.Inject(faultfs.Rule{Ops: faultfs.OpRename, Name: "removedTopics.json.tmp", Count: 1, Hook: func(faultfs.Call) {
		fs.Fail(faultfs.OpSyncDir, "config", faultfs.ErrNoSpace)
		fs.Fail(faultfs.OpMkdirAll|faultfs.OpCreate, "", faultfs.ErrNoSpace)
	}})
	_, err := s.Replication().UndoRemovals(t.Context(), nil, 0)
	for _, err := range []error{err, s.Replication().Resume(t.Context())} {
		if !errors.Is(err, ErrDiskFull) {
			t.Fatalf("the disk is full, but the error is %v", err)
		}
	}
	s.abandon()
	s = mustOpen(t, replicaOptions(mem.CrashClone(memfs.KeepAll), newClock(), true))
	defer mustClose(t, s)
	_, err = s.Replication().UndoRemovals(t.Context(), nil, 0)
	must(t, err)
	sameMessages(t, leader, s)
}
