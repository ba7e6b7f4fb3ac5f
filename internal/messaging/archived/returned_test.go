package archived

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
)

func (r *rig) giveUpAll() { must(r.GiveUp(background, "T", true, false)) }

func TestCompactedSegmentThatIsListedLateIsServedAgain(t *testing.T) {
	withSuddenLag(t, compaction, []string{".seg"}, func(r *rig, beLate func()) {
		r.putValues("a1 b1")
		putBack := r.takeAway(r.objects(".seg"))
		r.putValues("a2 c2")
		r.restart()
		r.set("compactionScheduleInternal", "900000") // the default
		beLate()
		putBack()
		r.giveUpAll()
		r.want(strings.Fields("a2 c2"))
		r.pass(3 * r.lag) // the compaction that follows waits for a listing too
		r.want(strings.Fields("b1 a2 c2"))
	})
}

func TestSegmentThatHasMissedACompactionIsOnlyReported(t *testing.T) {
	withLateRig(t, compaction, func(r *rig) {
		r.putValues("a1 b1")
		putBack := r.takeAway(r.objects(".seg"))
		r.put("T", "a", "")
		r.putValues("c2")
		r.giveUpAll()
		r.pass(2 * time.Minute)
		r.want([]string{"c2"})
		putBack()
		r.passLags(2)
		listed := must(r.GiveUp(background, "T", false, false)).Ranges
		if len(listed) != 1 || !strings.Contains(listed[0].Why, "from 0 to 1 exist") {
			r.t.Errorf("the list is %+v", listed)
		}
		r.want([]string{"c2"})
	})
}

func TestEarlierCompactionDoesNotKeepASegmentOut(t *testing.T) {
	withRig(t, compaction, func(r *rig) {
		r.putValues("a1")
		r.takeAway(r.objects(".seg"))
		r.putValues("b1")
		hole := archive.Gap{From: 0, To: 1}
		place := r.queueOf("T", 0).archive
		r.check(place.AddNote(background, archive.Note{Kind: archive.CompactedTo, To: 2}))
		duringRun := must(place.NewGivenUp(background, hole))
		r.giveUpAll()
		r.pass(time.Minute)
		afterRun, state := must(place.NewGivenUp(background, hole)), must(place.State(background))
		if !state.HasCompactedWithout(duringRun) || state.HasCompactedWithout(afterRun) {
			r.t.Errorf("the notes are %+v and %+v, in %+v", duringRun, afterRun, state)
		}
	})
}

func TestSegmentsReturnOneByOneDespiteFailures(t *testing.T) {
	for _, op := range []objectstest.Op{objectstest.Create, objectstest.Delete} {
		withRig(t, forADay, func(r *rig) {
			var log bytes.Buffer
			r.log = slog.New(slog.NewTextHandler(&log, nil))
			r.archiveNumbers(0, 50)
			segments := r.objects(".seg") // the newest first
			putLast, putMiddle := r.takeAway(segments[:1]), r.takeAway(segments[2:3])
			r.takeAway([]string{segments[1], segments[3]})
			r.giveUpAll()
			slave := r.slave()
			fault := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: op, Name: "_50_"})
			putMiddle()
			r.pass(time.Minute)
			r.restart()
			r.want(numbers(0, 10))
			slave.startUnder(r)
			slave.want(numbers(0, 10))
			fault.Remove()
			r.pass(time.Minute)
			r.want(numbers(0, 10), numbers(20, 30))
			slave.want(numbers(0, 10), numbers(20, 30))
			putLast()
			r.check(r.bucket.Create(background, segments[3], []byte("damaged")))
			must(r.GiveUp(background, "T", false, false))
			r.want(numbers(0, 10), numbers(20, 30), numbers(40, 50))
			r.stop()
			if !strings.Contains(log.String(), `after a seek" topic=T queueID=0 queueOffset=20 lastOffset=29`) {
				r.t.Error(log.String())
			}
		})
	}
}

func TestSegmentsOfAnOldGenerationReturn(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 30)
		putSegment := r.takeAway(r.objects(".seg")[1:2])
		r.giveUpAll()
		r.pass(2 * time.Hour) // the note loses its claim
		r.fork()
		r.archiveNumbers(30, 40)
		putSegment()
		r.pass(time.Minute)
		r.want(numbers(0, 40))
		putGeneration := r.takeAway(r.objects(r.generationIDs()[1] + "/"))
		r.giveUpAll()
		r.pass(time.Minute)
		r.want(numbers(30, 40))
		putGeneration()
		r.pass(time.Minute)
		r.want(numbers(0, 40))
	})
}

func TestOtherLostNotesAndPurgesAreFinal(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 20)
		putBack := r.takeAway(r.objects(".seg")[:1])
		r.giveUpAll()
		r.check(r.purge(Purge{}))
		r.archiveNumbers(20, 40)
		r.check(r.queueOf("T", 0).archive.AddNote(background, archive.Note{Kind: archive.Lost, From: 20, To: 30}))
		putBack()
		r.restart()
		r.pass(time.Minute)
		r.want(numbers(30, 40))
	})
}

func TestGivenUpMessagesDoNotExpireWithEarlierOnes(t *testing.T) {
	withRig(t, "+reserve.time=2", func(r *rig) {
		r.archiveNumbers(0, 10)
		r.pass(100 * time.Minute)
		r.archiveNumbers(10, 30)
		putBack := r.takeAway(r.objects(".seg")[1:2])
		r.giveUpAll()
		r.pass(85 * time.Minute)
		r.want(numbers(20, 30))
		putBack()
		r.pass(25 * time.Minute)
		r.want(numbers(10, 30))
	})
}

func TestMarkThatIsWrittenAgainErasesNoUnlistedSegment(t *testing.T) {
	withSuddenLag(t, forADay, []string{".seg"}, func(r *rig, beLate func()) {
		r.archiveNumbers(0, 30)
		putBack := r.takeAway(r.objects(".seg")[2:]) // the oldest
		r.takeAway(r.objects("/0/first/"))
		r.restart()
		beLate()
		putBack()
		r.giveUpAll()
		r.pass(3 * r.lag)
		r.want(numbers(0, 30))
	})
}

func TestPurgeByTimeEndsNoYoungMessageThatWasGivenUp(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		cut := r.env.Now()
		r.archiveNumbers(10, 30)
		putBack := r.takeAway(r.objects(".seg")[1:2])
		r.giveUpAll()
		r.check(r.purge(Purge{Before: cut}))
		putBack()
		r.pass(time.Minute)
		r.want(numbers(10, 30))
	})
}
