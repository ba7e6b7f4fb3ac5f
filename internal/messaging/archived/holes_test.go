package archived

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Each absence is tried on an archive whose old generation has the offsets up to 20, and whose new one those up to 50.
var absences = map[string]struct {
	objects  func(r *rig, old, own string) []string
	from, to int // the offsets that are gone with them
	readable int // the messages that a consumer gets before its error
}{
	"the directory of a queue":     {func(r *rig, _, own string) []string { return r.objects(own + "/0/") }, 20, 50, 0},
	"an old generation":            {func(r *rig, old, _ string) []string { return r.objects(old + "/") }, 0, 20, 0},
	"a queue of an old generation": {func(r *rig, old, _ string) []string { return r.objects(old + "/0/") }, 0, 20, 0},
	"the end of an old generation": {func(r *rig, old, _ string) []string {
		return slices.Concat(r.objects(old + "/0/9")[:2], r.objects(old+"/0/end/"))
	}, 10, 20, 10},
	"the generation":  {func(r *rig, _, own string) []string { return r.objects(own + "/") }, 0, 50, 0},
	"its description": {func(r *rig, _, own string) []string { return r.objects(own + "/topic.json") }, 0, 0, 0},
	"a segment":       {func(r *rig, _, own string) []string { return r.objects(own + "/0/9")[1:2] }, 30, 40, 30},
	"the newest segment and its end note": {func(r *rig, _, own string) []string {
		return slices.Concat(r.objects(own + "/0/9")[:1], r.objects(own+"/0/end/"))
	}, 40, 50, 40},
	"a mark": {func(r *rig, _, own string) []string { return r.objects(own + "/0/first/") }, 0, 0, 0},
}

func TestAbsenceIsAnErrorUntilItIsPutBackOrGivenUp(t *testing.T) {
	t.Parallel()
	for name, absence := range absences {
		for _, givesUp := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				withRig(t, forADay, func(r *rig) {
					r.archiveNumbers(0, 20)
					r.fork()
					r.archiveNumbers(20, 50)
					ids := r.generationIDs()
					putBack := r.takeAway(absence.objects(r, ids[1], ids[0]))
					r.send(50, 55)
					r.expireLog()
					if s := r.Status(); len(s.Holes) == 0 && s.Errors == 0 || s.Dropped > 0 {
						t.Errorf("before a reader has come, the status is %+v", s)
					}
					r.restart()
					r.pass(2 * time.Minute)
					r.wantError(numbers(0, absence.readable), "giveUpArchive -t T")
					if _, err := r.QueryArchive(background, "T", "none", store.QueryOptions{Max: 1}, 1<<20); err == nil {
						t.Error("a query has succeeded")
					}
					listed := must(r.GiveUp(background, "T", false, false))
					if len(listed.Ranges) == 0 || !listed.Complete {
						t.Errorf("the list is %+v", listed)
					}
					r.wantError(numbers(0, absence.readable), "giveUpArchive -t T")
					if !givesUp {
						putBack()
						r.pass(20 * time.Second)
						r.expireLog()
						r.want(numbers(0, 55))
					} else {
						must(r.GiveUp(background, "T", true, false))
						r.expireLog()
						r.want(numbers(0, absence.from), numbers(absence.to, 55))
						if lost := r.Status().Dropped; lost != int64(absence.to-absence.from) {
							t.Errorf("%d messages count as lost", lost)
						}
					}
					r.wantLogFrom(55)
					if s := r.Status(); len(s.Holes) > 0 {
						t.Errorf("afterwards the holes are %+v", s.Holes)
					}
				})
			})
		}
	}
}

// Segments that were copied again could take the names of those that arrive, with other ends.
func TestAbsentQueueIsNotBegunAgainAlthoughTheLogHasAll(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.send(0, 10)
		r.closeLogFile()
		r.pass(logTime)
		putBack := r.takeAway(r.objects("/0/"))
		r.send(10, 20)
		r.expireLog()
		r.want(numbers(0, 20))
		if r.wantLogFrom(0); len(r.objects("/0/")) > 0 {
			t.Errorf("the broker has written %q", r.objects("/0/"))
		}
		putBack()
		r.archiveNumbers(20, 25)
		r.want(numbers(0, 25))
	})
}

func TestLostLogIsNotServedWhereAFullDiskHasTakenThisOne(t *testing.T) {
	for _, sent := range []int{3, 30} { // the queue ends before or after the archive
		withRig(t, forADay, func(r *rig) {
			r.archiveNumbers(0, 5)
			snapshot := r.copyOfDirectory()
			r.archiveNumbers(5, 20)
			r.stop()
			away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
			snapshot.open()
			snapshot.send(100, 100+sent)
			snapshot.restart()
			snapshot.cleanByForce()
			snapshot.restart()
			away.Remove()
			snapshot.archiveNumbers(200, 202)
			snapshot.want(numbers(0, 5), numbers(200, 202))
		})
	}
}

func TestCopyDuringForcedCleaningHidesNoLoss(t *testing.T) {
	for _, later := range []int{0, 5} { // messages in the next file
		withRig(t, forADay, func(r *rig) {
			r.archiveNumbers(0, 5)
			away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
			r.send(5, 15)
			r.closeLogFile()
			r.send(15, 15+later)
			r.afterRemoval = func() {
				if start, _ := r.Range(); start > must(r.Store.Store.PhysicalOffsetOf("T", 0, 14)) {
					r.afterRemoval = nil
					away.Remove()
					r.pass(time.Minute)
				}
			}
			r.cleanByForce()
			r.archiveNumbers(15+later, 25)
			got, err := r.drain()
			if dropped := r.Status().Dropped; err != nil || dropped < 10 || int(dropped)+len(got) != 25 {
				t.Errorf("of 25 messages, %d are counted as lost, and a consumer gets %v and %v", dropped, got, err)
			}
		})
	}
}

func TestOnlyALastCopyPassesDamageWhileAReplicaIsAway(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		var unanswered atomic.Uint64
		r.Replication().AwaitUnanswered(func() (uint64, string) { return unanswered.Load(), "b:1" })
		r.Replication().RestoreFrom(func(context.Context) []store.RecordSource {
			return []store.RecordSource{func(context.Context, message.PhysicalOffset) []byte {
				unanswered.Add(1)
				return nil
			}}
		})
		r.send(0, 10)
		at := must(r.Store.Store.PhysicalOffsetOf("T", 0, 5))
		body := bytes.Index(must(r.RecordAt(at)), []byte("\x00\x00\x00\x015\x01T")) + 4
		file := must(r.disk.Open("/store/commitlog/00000000000000000000", vfs.ReadWrite))
		must(file.WriteAt([]byte("x"), int64(at)+int64(body)))
		r.check(file.Close())
		r.expireLog()
		r.wantLogFrom(0)
		if failures := fmt.Sprint(r.Status().Failures); !strings.Contains(failures, "start the replica at b:1") {
			t.Errorf("the failures are %s", failures)
		}

		r.CopyBeforeDeletion(r.t.Context(), []string{"T"})
		r.expireLog()
		r.wantLogFrom(10)
		r.want(slices.Concat(numbers(0, 5), numbers(6, 10)))
	})
}

func TestSurveyFindsAnAbsentQueue(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.takeAway(r.objects("/0/"))
		if queues := must(archive.Survey(background, r.bucket, archive.Selection{}))[0].Queues; len(queues) != 1 || queues[0].Damage == nil {
			t.Errorf("the survey has found %+v", queues)
		}
	})
}

// An earlier release has written no begin note, and no group into topic.json.
func TestAbsentQueueOfAnEarlierReleaseIsAnError(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		description := r.objects("topic.json")
		r.takeAway(slices.Concat(description, r.objects(".begun"), r.objects("=owner")))
		r.check(r.bucket.Create(background, description[0], []byte(`{"format":1,"topic":"T","created":1}`)))
		putBack := r.takeAway(r.objects("/0/"))
		r.pass(time.Minute)
		r.wantError(nil, "is not there")
		putBack()
		r.pass(10 * time.Second)
		r.want(numbers(0, 10))
	})
}

func TestMissingMessagesExpireOnlyBeforeAnOlderOne(t *testing.T) {
	withRig(t, "+reserve.time=1", func(r *rig) {
		r.archiveNumbers(0, 30)
		r.pass(90 * time.Minute)
		r.archiveNumbers(30, 50)
		segments := r.objects(".seg")
		putBack := r.takeAway([]string{segments[1], segments[3]}) // 30 to 39 are young, and 10 to 19 old
		r.pass(time.Minute)
		r.wantError(nil, "no segment with offset 30")
		putBack()
		r.pass(10 * time.Second)
		r.want(numbers(30, 50))
	})
}

func TestHoleIsCopiedAgainFromTheLog(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		for from := 0; from < 30; from += 10 {
			r.send(from, from+10)
			r.closeLogFile()
			r.pass(logTime)
		}
		r.takeAway(r.objects(".seg")[1:2])
		r.expireLog()
		r.wantLogFrom(30)
		r.want(numbers(0, 30))
	})
}

func TestForcedCleaningIsCountedAlsoBeforeAQueueHasBegun(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		r.send(0, 5)
		r.cleanByForce()
		r.restart()
		r.send(5, 10)
		r.wantError(nil, "")
		away.Remove()
		r.expireLog()
		r.want(numbers(5, 10))
		if s := r.Status(); s.Dropped != 5 || len(s.Holes) > 0 {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestMasterReportsNoLossThatASlaveMayMend(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.hasReplicas = true
		r.archiveNumbers(0, 10)
		away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		r.send(10, 15)
		r.cleanByForce()
		away.Remove()
		r.archiveNumbers(15, 20)
		r.NoteSlaveLog("slave", "", 0, nil)
		r.pass(10 * time.Second)
		r.wantError(numbers(0, 10), "offset 10")
		if r.Status().Dropped != 0 || len(r.objects("wanted_10_15")) != 1 {
			t.Errorf("the status is %+v, with the notes %q", r.Status(), r.objects("notes/"))
		}
		start, _ := r.Range()
		r.NoteSlaveLog("slave", "", start, nil)
		r.pass(10 * time.Second)
		r.want(numbers(0, 10), numbers(15, 20))
		if r.Status().Dropped != 5 || len(r.objects("wanted")) > 0 {
			t.Errorf("the status is %+v, with the notes %q", r.Status(), r.objects("notes/"))
		}
	})
}

// startSlave starts a slave on a copy of r's disk. It follows only by follow.
func (r *rig) startSlave() *rig {
	slave := r.copyOfDirectory()
	slave.isSlave, slave.hasReplicas = true, true
	slave.open()
	return slave
}

// follow exchanges what a slave and its master tell each other.
func (r *rig) follow(master *rig) {
	ledger, _ := master.Ledger()
	r.check(r.TakeLedger(ledger))
	r.pass(10 * time.Second)
	start, _ := r.Range()
	master.NoteSlaveLog("slave", "", start, r.FirstOffsets())
	r.pass(10 * time.Second)
}

func TestLossIsClosedWhereASlaveHasOnlySomeOfTheMessages(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.hasReplicas = true
		r.archiveNumbers(0, 10)
		away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		r.send(10, 15)
		r.cleanByForce()
		r.send(15, 20)
		slave := r.startSlave()
		r.cleanByForce()
		away.Remove()
		r.archiveNumbers(20, 25)
		slave.follow(r)
		r.want(numbers(0, 10), numbers(15, 25))
		if s := r.Status(); s.Dropped != 5 || len(s.Holes) > 0 {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestSuccessorClosesTheLossThatOnlyItsMasterHasSeen(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.hasReplicas = true
		r.archiveNumbers(0, 10)
		away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		r.send(10, 15)
		r.cleanByForce()
		r.send(15, 20)
		joined := r.startSlave()
		r.check(joined.ledger.change(func(c *ledgerContent) { *c = ledgerContent{} }))
		joined.follow(r)
		r.stop() // and its disk is replaced
		away.Remove()
		joined.stop()
		joined.isSlave = false
		joined.open()
		joined.pass(10 * time.Second)
		joined.wantError(numbers(0, 10), "offset 10") // a third member may have them
		start, _ := joined.Range()
		joined.NoteSlaveLog("slave", "", start, nil)
		joined.pass(10 * time.Second)
		joined.want(numbers(0, 10), numbers(15, 20))
		if s := joined.Status(); s.Dropped != 5 || len(joined.objects("wanted")) > 0 {
			t.Errorf("the status is %+v, with the notes %q", s, joined.objects("notes/"))
		}
	})
}

func (r *rig) sendToOtherQueue() {
	must(r.Put(background, &message.Message{Topic: "T", QueueID: 1, Body: []byte("m")}))
}

// Slaves look only for the notes of the newest generation.
func TestMasterAsksItsSlavesInTheGenerationThatAnotherQueueBegins(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.sendToOtherQueue()
		r.archiveNumbers(0, 10)
		earlier := r.copyOfDirectory()
		earlier.hasReplicas = true
		r.sendToOtherQueue()
		r.expireLog()
		r.stop()

		bucket := r.bucket.(*objectstest.Faulty)
		away := bucket.Inject(objectstest.Rule{})
		earlier.open()
		earlier.send(10, 15)
		earlier.cleanByForce()
		earlier.stop()
		away.Remove()
		late := bucket.Inject(objectstest.Rule{Name: "/1/"}) // the other queue is compared last
		earlier.open()
		earlier.send(15, 20)
		earlier.expireLog()
		earlier.wantLogFrom(15)
		late.Remove()
		earlier.pass(time.Minute)
		ids, notes := earlier.generationIDs(), earlier.objects("wanted_10_15")
		if len(ids) != 2 || len(notes) != 1 || !strings.Contains(notes[0], ids[0]) {
			t.Errorf("the generations are %v, and the notes %q", ids, notes)
		}
	})
}

// withInheritedHole runs f for a master whose full disk has taken the offsets 10 to 14, and whose
// topic has then got two more generations. A slave that has been away has those offsets.
func withInheritedHole(t *testing.T, f func(master *rig, startSlave func() *rig)) {
	withRig(t, forADay, func(r *rig) {
		r.hasReplicas = true
		r.archiveNumbers(0, 10)
		away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		r.send(10, 15)
		r.closeLogFile()
		slave := r.copyOfDirectory()
		r.cleanByForce()
		away.Remove()
		r.archiveNumbers(15, 17) // so few that a search meets the hole
		r.fork()
		r.fork()
		r.pass(time.Minute)
		r.wantError(numbers(0, 10), "offset 10")
		f(r, func() *rig {
			r.stop()
			for _, name := range []string{"/store/config/topics.json", path.Join("/store", statefile.Archive.Rel())} {
				r.check(vfs.WriteFileAtomic(slave.disk, name, must(vfs.ReadFile(r.disk, name, 1<<20))))
			}
			r.open()
			slave.isSlave, slave.hasReplicas = true, true
			slave.open()
			slave.send(15, 17) // as its master has
			slave.restart()
			return slave
		})
	})
}

func TestSlaveFillsAHoleOfAnOldGeneration(t *testing.T) {
	withInheritedHole(t, func(r *rig, startSlave func() *rig) {
		slave := startSlave()
		slave.expireLog()
		r.want(numbers(0, 17))
		if s := r.Status(); s.Dropped > 0 || len(s.Holes) > 0 || len(r.objects(r.generationIDs()[0]+"/0/notes/wanted")) > 0 {
			t.Errorf("the status is %+v, with the notes %q", s, r.objects("notes/"))
		}
		slave.wantLogFrom(17)
	})
}

func TestSlaveKeepsWhatAnAbsentOldGenerationLacks(t *testing.T) {
	withInheritedHole(t, func(r *rig, startSlave func() *rig) {
		oldest := r.generationIDs()[2]
		putBack := r.takeAway(r.objects(oldest + "/"))
		slave := startSlave()
		slave.expireLog()
		if slave.wantLogFrom(10); len(r.objects(oldest+"/")) > 0 {
			t.Errorf("the slave has written %q", r.objects(oldest+"/"))
		}
		putBack()
		slave.expireLog()
		r.want(numbers(0, 17))
	})
}

func TestPromotedSlaveKeepsWhatAnAbsentOldGenerationLacks(t *testing.T) {
	withInheritedHole(t, func(r *rig, startSlave func() *rig) {
		putBack := r.takeAway(r.objects(r.generationIDs()[2] + "/"))
		promoted := startSlave()
		r.stop()
		promoted.stop()
		promoted.isSlave = false
		promoted.open()
		must(promoted.Own(background))
		promoted.expireLog()
		for range 100 { // before, during and after a repair
			promoted.pass(holeInterval / 20)
			must(promoted.Clean(background, store.CleanOptions{AnyHour: true}))
			promoted.wantLogFrom(10)
		}
		putBack()
		promoted.expireLog()
		promoted.want(numbers(0, 17))
	})
}

// A master has a hole from 10 to 14. Its successor has a log of its own from 12 on, and a full disk too.
// A slave of the first master may fill the hole at any time, with messages that the successor never had.
func TestHoleWhereTheLogsPartIsNotInherited(t *testing.T) {
	for _, archivedTo := range []int{15, 17} {
		withRig(t, forADay, func(r *rig) {
			r.hasReplicas = true
			r.sendToOtherQueue()
			r.archiveNumbers(0, 10)
			bucket := r.bucket.(*objectstest.Faulty)
			away := bucket.Inject(objectstest.Rule{})
			r.send(10, 12)
			successor := r.copyOfDirectory()
			r.send(12, 15)
			r.cleanByForce()
			away.Remove()
			r.sendToOtherQueue() // so the successor needs a generation in both cases
			r.expireLog()
			r.archiveNumbers(15, archivedTo)
			r.stop()

			away = bucket.Inject(objectstest.Rule{})
			successor.hasReplicas = true
			successor.open()
			successor.send(112, 120)
			successor.cleanByForce()
			away.Remove()
			successor.pass(time.Minute)
			if ids := successor.generationIDs(); len(ids) != 2 || len(r.objects(ids[0]+"/0/notes/wanted_10_20")) != 1 {
				t.Errorf("the generations are %v, and the notes %q", ids, r.objects("notes/"))
			}
			successor.wantError(numbers(0, 10), successor.generationIDs()[0]+"/0/ has no segment with offset 10")
		})
	}
}

func TestGiveUpNamesAHoleThatWaitsForOtherQueues(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.hasReplicas = true
		r.sendToOtherQueue()
		r.archiveNumbers(0, 10)
		away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		r.send(10, 15)
		r.cleanByForce()
		away.Remove()
		r.takeAway(r.objects("/1/first/"))
		r.pass(10 * time.Second)
		listed := must(r.GiveUp(background, "T", false, false))
		if !slices.ContainsFunc(listed.Ranges, func(l archivewire.Part) bool { return l.QueueID == 0 }) {
			t.Errorf("the list is %+v", listed)
		}
	})
}

func TestHoleOfAnOldGenerationIsLostWhenNoSlaveHasIt(t *testing.T) {
	withInheritedHole(t, func(r *rig, _ func() *rig) {
		if n := r.unreadableOffsets(); n != 5 {
			t.Errorf("the verifier misses %d offsets", n)
		}
		start, _ := r.Range()
		r.NoteSlaveLog("slave", "", start, nil)
		r.pass(10 * time.Second)
		r.want(numbers(0, 10), numbers(15, 17))
		if lost, missed := r.Status().Dropped, r.unreadableOffsets(); lost != 5 || missed > 0 {
			t.Errorf("%d messages count as lost, and the verifier still misses %d", lost, missed)
		}
	})
}

// unreadableOffsets counts what gantry archive verify reports as such.
func (r *rig) unreadableOffsets() (n int64) {
	for _, g := range must(archive.Survey(background, r.env.Objects, archive.Selection{})) {
		for _, q := range g.Queues {
			r.check(q.Verify(background, archive.Verification{Progress: func(_, _ int64) {}, Report: func(p archive.Problem) {
				if p.Rule == archive.RuleUnreadable {
					n += p.Offsets
				}
			}}))
		}
	}
	return n
}

func TestMasterAsksItsSlavesAlsoBeforeATopicHasAnArchive(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.hasReplicas = true
		away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		r.update("T", forADay)
		r.send(0, 5)
		r.cleanByForce()
		r.send(5, 10)
		r.wantError(nil, "")
		if first, _, _ := r.QueueRange("T", 0); first != 0 {
			t.Errorf("the queue begins at %d, so a pop would skip what a slave has", first)
		}
		away.Remove()
		r.NoteSlaveLog("slave", "", 0, nil)
		r.pass(10 * time.Second)
		r.passLags(1) // until the wanted note is listed
		r.wantError(nil, "offset 0")
		if r.Status().Dropped != 0 || len(r.objects("wanted_0_5")) != 1 {
			t.Errorf("the status is %+v, with the notes %q", r.Status(), r.objects("notes/"))
		}
		start, _ := r.Range()
		r.NoteSlaveLog("slave", "", start, nil)
		r.pass(10 * time.Second)
		r.want(numbers(5, 10))
		if r.Status().Dropped != 5 {
			t.Errorf("the status is %+v", r.Status())
		}
	})
}

func TestCompactionGoesOnAfterAHoleIsGivenUp(t *testing.T) {
	withRig(t, compaction, func(r *rig) {
		r.archiveNumbers(0, 5)
		away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		r.send(5, 8)
		r.cleanByForce()
		away.Remove()
		r.put("T", "0", "new")
		r.expireLog()
		r.want(numbers(1, 5), strings.Fields("new"))
	})
}

func TestHoleDoesNotMultiplyTheNotesOfExpiry(t *testing.T) {
	withRig(t, "+reserve.time=1", func(r *rig) {
		for i := range 60 {
			r.send(i, i+1)
			r.pass(7 * time.Second)
		}
		r.expireLog()
		r.archiveNumbers(60, 80)
		r.takeAway(r.objects(".seg")[1:2])
		r.pass(62 * time.Minute)
		if n := len(r.objects("notes/expired")); n > 2 {
			t.Errorf("%d notes of expiry for seven minutes of messages", n)
		}
	})
}

func TestDeletedGenerationIsErasedWhenItArrives(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		putBack := r.takeAway(r.objects(r.generationIDs()[0]))
		r.deleteTopic(true)
		r.pass(time.Minute)
		putBack()
		r.pass(time.Minute)
		if n := len(r.objects(".seg")); n > 0 {
			t.Errorf("%d segments stay, ledger %v", n, r.deletions())
		}
	})
}

func TestGenerationThatGoesWhileTheBrokerRunsIsNotBegunAgain(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		id := r.generationIDs()[0]
		for _, name := range r.objects(id) {
			r.check(r.bucket.Delete(background, name))
		}
		r.send(10, 20)
		r.expireLog()
		r.expireLog()
		r.wantLogFrom(10)
	})
}
