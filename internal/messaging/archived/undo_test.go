package archived

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/store"
)

func TestReserveTimeThatIsSetAgainBringsMessagesBack(t *testing.T) {
	withRig(t, "+reserve.time=8760", func(r *rig) {
		r.archiveNumbers(0, 10)
		r.pass(3 * time.Minute)
		cut := r.env.Now()
		r.archiveNumbers(10, 20)
		r.update("T", "-reserve.time")
		r.pass(3 * time.Second)
		r.want()
		r.check(r.purge(Purge{Before: cut})) // these must not come back with the others
		r.send(20, 25)
		r.expireLog() // nor these, which were never archived
		r.restart()
		r.update("T", "+reserve.time=8760")
		r.archiveNumbers(25, 30)
		r.want(numbers(10, 20), numbers(25, 30))
		if s := r.Status(); s.Dropped > 0 || s.Errors > 0 {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestMessagesThatAWrongClockHasEndedComeBack(t *testing.T) {
	withRig(t, "+reserve.time=8760", func(r *rig) {
		r.archiveNumbers(0, 20)
		r.stop()
		r.ahead.Store(int64(400 * 24 * time.Hour))
		r.open()
		r.send(20, 21)
		r.restart()
		r.pass(10 * time.Minute)
		r.want(numbers(20, 21))
		r.ahead.Store(0)
		r.pass(5 * time.Second)
		r.want(numbers(0, 21))
	})
}

func TestArchivedMessagesOfAWrongClockExpireByTheirAge(t *testing.T) {
	withRig(t, "+reserve.time=1", func(r *rig) {
		r.ahead.Store(int64(400 * 24 * time.Hour))
		r.send(0, 1)
		r.ahead.Store(0)
		r.send(1, 10)
		r.expireLog() // the store learns the age of its records when it cleans
		r.pass(30 * time.Minute)
		must(r.Clean(background, store.CleanOptions{AnyHour: true}))
		r.wantLogFrom(10)
		r.want(numbers(0, 10))
		r.pass(2 * time.Hour)
		r.want()
	})
}

func TestPurgeIsUndoneWithThePartInTheLog(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.send(10, 15)
		r.check(r.purge(Purge{}))
		r.send(15, 20)
		r.restart()
		r.want(numbers(15, 20))
		if u := must(r.Undo(background, Undoing{Topic: "T", DryRun: true})); offsets(u.Back) != "0-15" || len(u.Gaps) > 0 {
			t.Errorf("the dry run says %+v", u)
		}
		r.want(numbers(15, 20))
		r.undo()
		r.want(numbers(0, 20))
		if hits := must(r.QueryArchive(background, "T", "12", store.QueryOptions{Max: 1}, 1<<20)); len(hits) != 1 {
			t.Errorf("a query finds %v", hits)
		} else if _, err := r.ArchivedRecord(hits[0].Position, ""); err != nil {
			t.Errorf("by its id: %v", err)
		}
		if _, err := r.Undo(background, Undoing{Topic: "T"}); !errors.Is(err, ErrNothingToUndo) {
			t.Errorf("a second time: %v", err)
		}
		r.pass(2 * time.Hour)
		r.restart()
		r.want(numbers(0, 20))
		r.check(r.purge(Purge{}))
		r.want()
	})
}

func TestUndoNamesWhatWasNotArchived(t *testing.T) {
	for _, slip := range []string{"purge", "delete"} {
		withRig(t, forADay, func(r *rig) {
			r.archiveNumbers(0, 10)
			r.send(10, 15)
			slow := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: objectstest.Create, Name: ".seg"})
			slips[slip](r)
			slow.Remove()
			if u := r.undo(); offsets(u.Back) != "0-10" || offsets(u.Gaps) != "10-15" {
				t.Errorf("after a %s, the result is %+v", slip, u)
			}
			r.archiveNumbers(15, 20)
			r.want(numbers(0, 10), numbers(15, 20))
		})
	}
}

func TestPurgeOfAnOldGenerationIsUndone(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		cut := r.env.Now()
		r.archiveNumbers(10, 20)
		r.check(r.purge(Purge{Before: cut}))
		r.fork()
		r.want(numbers(10, 20))
		if u := r.undo(); offsets(u.Back) != "0-10" {
			t.Errorf("the result is %+v", u)
		}
		r.want(numbers(0, 20))
	})
}

func TestDeletedTopicComesBackAndGoesOn(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.send(10, 15)
		r.env.Offsets.Commit("G", "T", 0, 7)
		first := r.generationIDs()[0]
		r.deleteTopic(false)

		r.update("T", forADay)
		r.archiveNumbers(100, 103)
		if _, err := r.Undo(background, Undoing{Topic: "T"}); !errors.Is(err, ErrNewerTopic) || !strings.Contains(err.Error(), first) {
			t.Errorf("beside a newer topic: %v", err)
		}
		r.want(numbers(100, 103))
		r.deleteTopic(false)
		r.restart()

		if u := must(r.Undo(background, Undoing{Topic: "T", ID: first})); offsets(u.Back) != "0-15" || len(u.Gaps) > 0 {
			t.Errorf("the result is %+v", u)
		}
		r.send(15, 17)
		r.want(numbers(0, 17))
		r.restart()
		r.archiveNumbers(17, 20)
		r.pass(80 * time.Minute)
		r.want(numbers(0, 20))
		if at, _ := r.env.Offsets.Query("G", "T", 0); at != 7 || len(r.objects("topic.json")) != 1 || len(r.deletions()) > 0 {
			t.Errorf("the group is at %d, the archive has %q, and the ledger %v", at, r.objects("topic.json"), r.deletions())
		}
	})
}

func TestRestoredTopicIsNoNewerOneAfterANewGeneration(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.deleteTopic(false)
		noted := r.deletions()[0]
		r.undo()
		r.fork()
		r.ledger.use(func(c *ledgerContent) { c.putDeletion(noted) }) // as a promoted slave may still have it
		if _, err := r.Undo(background, Undoing{Topic: "T"}); !errors.Is(err, ErrNothingToUndo) {
			t.Errorf("the error is %v", err)
		}
	})
}

func TestEndedSegmentsStayForTheRunningTime(t *testing.T) {
	t.Parallel()
	for name, slip := range slips {
		t.Run(name, func(t *testing.T) {
			withRig(t, forADay, func(r *rig) {
				r.archiveNumbers(0, 10)
				slip(r)
				r.pass(30 * time.Minute)
				r.stop()
				time.Sleep(100 * time.Hour)
				r.ahead.Store(int64(1000 * time.Hour))
				r.open()
				if r.pass(29 * time.Minute); len(r.objects(".seg")) == 0 {
					t.Fatal("the segment has gone within an hour of running time")
				}
				if r.pass(2 * time.Minute); len(r.objects(".seg"))+len(r.objects("notes/")) > 0 {
					t.Errorf("the archive still has %q", r.objects("/0/"))
				}
			})
		})
	}
}

func TestErasingAndAFullDiskDeleteAtOnce(t *testing.T) {
	for name, erase := range map[string]func(*rig){
		"purge":        func(r *rig) { r.check(r.purge(Purge{Erase: true})) },
		"purge, later": func(r *rig) { r.check(errors.Join(r.purge(Purge{}), r.purge(Purge{Erase: true}))) },
		"delete":       func(r *rig) { r.deleteTopic(true) },
		"delete, later": func(r *rig) {
			r.deleteTopic(false)
			r.check(r.NoteDeletion([]string{"T"}, true))
		},
		"full disk": func(r *rig) {
			r.check(r.purge(Purge{}))
			r.disk.SetUsage(&vfs.Usage{Total: 100, Used: 84, Free: 16})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, memfs.NewCrashable(1), nil)
			r.open()
			r.update("T", forADay)
			r.archiveNumbers(0, 10)
			erase(r)
			r.pass(7 * time.Second)
			if _, err := r.Undo(background, Undoing{Topic: "T"}); len(r.objects(".seg")) > 0 || !errors.Is(err, ErrNothingToUndo) {
				t.Errorf("%s: the archive has %q, and an undo ends with %v", name, r.objects(".seg"), err)
			}
		})
	}
}

func TestPurgeFreesADiskWithoutAByteLeft(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, memfs.NewCrashable(1), nil)
			r.open()
			r.update("T", forADay)
			r.archiveNumbers(0, 50)
			r.disk.SetCapacity(r.disk.Used())
			if restarts {
				r.restart()
			}
			r.check(r.purge(Purge{}))
			if r.want(); len(r.objects(".seg")) > 0 {
				t.Errorf("the archive has %q", r.objects(".seg"))
			}
		})
	}
}

// withFullShare archives 30 messages, and then lets every write to the archive fail, whatever is deleted.
func withFullShare(t *testing.T, f func(r *rig, full interface{ Remove() })) {
	synctest.Test(t, func(t *testing.T) {
		share := faultfs.New(memfs.New())
		r := newRig(t, memfs.NewCrashable(1), objects.Dir(share, "/archive"))
		r.open()
		r.update("T", forADay)
		r.archiveNumbers(0, 30)
		f(r, share.Inject(faultfs.Rule{Ops: faultfs.OpCreate | faultfs.OpWrite, Err: faultfs.ErrNoSpace}))
	})
}

func TestPurgeSucceedsOnAShareThatStaysFull(t *testing.T) {
	withFullShare(t, func(r *rig, full interface{ Remove() }) {
		r.check(r.purge(Purge{}))
		if r.want(); len(r.objects(".seg")) > 0 {
			t.Errorf("the archive has %q", r.objects(".seg"))
		}
		crashed := r.copyOfDirectory()
		r.stop()
		r = crashed
		r.open()
		r.want()
		full.Remove()
		r.archiveNumbers(30, 40)
		r.want(numbers(30, 40))
		state := must(r.generationOf("T", r.generationIDs()[0]).Queue(0).State(background))
		if s := r.Status(); state.Kept != 30 || s.Dropped > 0 || len(s.Holes) > 0 {
			t.Errorf("the mark is at %d, and the status is %+v", state.Kept, s)
		}
	})
}

func TestSegmentsStayUntilTheSlavesKnowOfAPurgeWithoutANote(t *testing.T) {
	withFullShare(t, func(r *rig, _ interface{ Remove() }) {
		r.slavesBehind.Store(true)
		r.check(r.purge(Purge{}))
		r.pass(time.Minute)
		if r.want(); len(r.objects(".seg")) != 3 {
			t.Errorf("the archive has %q", r.objects(".seg"))
		}
		r.slavesBehind.Store(false)
		if r.pass(time.Minute); len(r.objects(".seg")) > 0 {
			t.Errorf("the archive has %q", r.objects(".seg"))
		}
	})
}

func TestTenTimesTheTopicsWriteTenTimesTheBytes(t *testing.T) {
	tier.Slow(t, "it archives many topics")
	written := func(topics int) (bytes int64) {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, memfs.New(), objects.Dir(memfs.New(), "/archive"))
			counted := faultfs.New(r.disk)
			r.fs = counted
			r.open()
			for i := range topics {
				if r.change(fmt.Sprint("T", i), forADay); i%20 == 0 {
					r.TopicsChanged()
					time.Sleep(100 * time.Millisecond)
				}
			}
			r.pass(10 * time.Second)
			if n := len(r.objects("topic.json")); n != topics {
				t.Fatalf("%d of %d topics have an archive", n, topics)
			}
			bytes = counted.Count(faultfs.OpAll, "").Bytes
		})
		return bytes
	}
	few, many := written(100), written(1000)
	t.Logf("100 topics write %d KiB, 1000 topics %d KiB", few>>10, many>>10)
	if many > 10*few {
		t.Errorf("%d bytes for 100 topics, and %d for 1000", few, many)
	}
}

func TestFullDiskOfTheLogErasesNothingElsewhere(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.check(r.purge(Purge{}))
		r.pass(5 * time.Second)
		r.disk.SetCapacity(r.disk.Used())
		r.pass(11 * time.Minute)
		r.disk.SetCapacity(1 << 40)
		if len(r.objects(".seg")) == 0 {
			t.Errorf("erased after 11 of 60 minutes: %+v", r.Status().Failures)
		}
	})
}

func TestPurgeInAnOldGenerationBecomesFinal(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		cut := r.env.Now()
		r.archiveNumbers(10, 20)
		r.check(r.purge(Purge{Before: cut}))
		r.fork()
		r.pass(62 * time.Minute)
		if n := len(r.objects(".seg")); n != 2 {
			t.Errorf("%d segments are left, want that from 10 on and that of the lost log", n)
		}
		r.check(r.purge(Purge{}))
		r.undo()
		r.want(numbers(10, 20))
	})
}

func TestPurgeOfANewerTopicHidesNoRestoredMessage(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		first := r.generationIDs()[0]
		r.deleteTopic(false)
		r.update("T", forADay)
		r.send(100, 103)
		r.check(r.purge(Purge{}))
		r.deleteTopic(false)
		must(r.Undo(background, Undoing{Topic: "T", ID: first}))
		r.pass(5 * time.Second)
		r.want(numbers(0, 10))
	})
}

func TestPrematureExpiryInAnOldGenerationIsUndone(t *testing.T) {
	withRig(t, "+reserve.time=8760", func(r *rig) {
		r.archiveNumbers(0, 10)
		r.pass(3 * time.Hour)
		r.archiveNumbers(10, 20)
		r.update("T", "+reserve.time=2")
		r.pass(5 * time.Second)
		r.fork()
		r.update("T", "+reserve.time=8760")
		r.pass(time.Minute)
		r.want(numbers(0, 20))
	})
}

func TestPurgedMessagesStayEndedWithoutTheirNoteOrMark(t *testing.T) {
	for _, erases := range []bool{false, true} {
		withRig(t, forADay, func(r *rig) {
			r.archiveNumbers(0, 10)
			r.send(10, 15)
			cut := r.env.Now()
			r.archiveNumbers(15, 20)
			r.check(r.purge(Purge{Before: cut, Erase: erases}))
			if r.pass(5 * time.Second); erases {
				r.takeAway(r.objects("/first/"))
				must(r.GiveUp(background, "T", true, false))
			} else {
				r.takeAway(r.objects("/notes/"))
			}
			r.pass(5 * time.Second)
			r.want(numbers(15, 20))
			if s := r.Status(); s.Dropped > 0 || len(s.Failures) > 0 || len(r.objects("/notes/purged")) != 1 {
				t.Errorf("the status is %+v, with the notes %q", s, r.objects("/notes/"))
			}
		})
	}
}

func TestDeletionIsUndoneWithThePurgeBeforeIt(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.check(r.purge(Purge{}))
		r.deleteTopic(false)
		if u := r.undo(); offsets(u.Back) != "0-10" {
			t.Errorf("the result is %+v", u)
		}
		r.restart()
		r.want(numbers(0, 10))
	})
}

// Release 0.1.0 has noted only the name and the id of a deleted topic.
func TestDeletionWithoutAConfigIsFinal(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.deleteTopic(false)
		r.check(r.ledger.change(func(c *ledgerContent) { c.Deleted[0] = deletion{Topic: "T", ID: c.Deleted[0].ID} }))
		r.restart()
		if _, err := r.Undo(background, Undoing{Topic: "T"}); !errors.Is(err, ErrNothingToUndo) || len(r.Deleted("T")) > 0 {
			t.Fatalf("the undo returns %v, and these count as undoable: %+v", err, r.Deleted("T"))
		}
		r.check(r.ledger.change(func(c *ledgerContent) { c.RunningTime += r.undoTime().Milliseconds() }))
		r.pass(2 * time.Minute)
		if left := r.objects(".seg"); len(left) > 0 {
			t.Errorf("these segments are left: %v", left)
		}
	})
}

func TestTopicIsNotErasableWhileItsArchiveIsAway(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.check(r.CheckErasable(background, "T"))
		r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		if r.CheckErasable(background, "T") == nil {
			t.Error("it counts as erasable")
		}
	})
}

// A description of an earlier release, or of a restore, names no group.
func TestOldGenerationOfAnEarlierReleaseIsErased(t *testing.T) {
	for name, erase := range map[string]func(*rig){
		"purge":    func(r *rig) { r.check(r.purge(Purge{Erase: true})) },
		"deletion": func(r *rig) { r.deleteTopic(true) },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, forADay, func(r *rig) {
				r.archiveNumbers(0, 10)
				description := r.objects("topic.json")
				r.takeAway(slices.Concat(description, r.objects("=owner")))
				r.stop()
				r.check(r.bucket.Create(background, description[0], []byte(`{"format":1,"topic":"T","created":1}`)))
				r.check(r.disk.Remove(path.Join("/store", statefile.Archive.Rel())))
				r.open()
				r.pass(time.Minute)
				r.fork()
				r.want(numbers(0, 10))

				erase(r)
				r.pass(time.Minute)
				if left := r.objects(".seg"); len(left) > 0 {
					t.Errorf("these segments are left: %v", left)
				}
			})
		})
	}
}

// The log's part of a purge comes second, and also ends the messages that have entered the queue meanwhile.
func TestReadersPassWhatOnlyTheLogHasPurged(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 3)
		must(r.PurgeArchive(background, Purge{Topic: "T", Before: math.MaxInt64}))
		r.send(3, 5)
		must(r.Purge(background, store.Purge{Topic: "T", Before: math.MaxInt64}))
		r.send(5, 7)
		r.want(numbers(5, 7))
	})
}
