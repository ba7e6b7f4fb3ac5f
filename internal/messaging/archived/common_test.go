package archived

import (
	"errors"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// takeTablesOf gives a stopped broker the topics and the ledger of another, as a slave copies them.
func (r *rig) takeTablesOf(other *rig) {
	for _, name := range []string{"/store/config/topics.json", "/store/" + statefile.Archive.Rel()} {
		r.check(vfs.WriteFileAtomic(r.disk, name, must(vfs.ReadFile(other.disk, name, 1<<20))))
	}
}

// withUncopiedGeneration runs f after a master with the offsets 0 to 9 has begun a second generation,
// and has gone before it has copied them. The first generation has them, and a message that was lost.
// short has let them go from its log, and lagging has only the first five, which are from before middle.
func withUncopiedGeneration(t *testing.T, attributes string, f func(short, lagging *rig, middle int64)) {
	withRig(t, attributes, func(r *rig) {
		r.send(0, 5)
		r.closeLogFile()
		r.pass(logTime)
		r.stop()
		lagging := r.copyOfDirectory()
		r.open()
		middle := time.Now().UnixMilli()
		r.send(5, 10)
		r.stop()
		long := r.copyOfDirectory()
		r.open()
		r.expireLog()
		r.stop()
		short := r.copyOfDirectory()
		uncompacted := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: objectstest.Create, Name: "compacted_"})
		r.open()
		r.put("T", "lost", "lost")
		r.expireLog()
		r.stop()
		uncompacted.Remove()

		long.takeTablesOf(r)
		refused := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: objectstest.Create, Name: ".seg"})
		long.open()
		long.send(100, 102)
		if long.pass(5 * time.Second); len(long.generationIDs()) != 2 {
			t.Fatalf("the generations are %v: %+v", long.generationIDs(), long.Status())
		}
		if notes := long.objects("notes/common_0_10_"); len(notes) != 1 {
			t.Fatalf("the notes are %q", long.objects("notes/"))
		}
		long.stop()
		refused.Remove()
		short.takeTablesOf(long)
		lagging.takeTablesOf(long)
		f(short, lagging, middle)
	})
}

func TestMasterWithAShortLogCopiesFromTheOldGeneration(t *testing.T) {
	withUncopiedGeneration(t, forADay, func(short, _ *rig, _ int64) {
		short.open()
		short.archiveNumbers(10, 15)
		short.want(numbers(0, 15))
		if s := short.Status(); s.Dropped > 0 || len(s.Holes) > 0 || len(short.generationIDs()) != 2 {
			t.Errorf("the status is %+v, with the generations %v", s, short.generationIDs())
		}
	})
}

func TestPurgeByTimeMissesNoMessageThatIsStillToBeCopied(t *testing.T) {
	for name, attributes := range map[string]string{"with room": forADay, "full": forADay, "full and compacted": compaction} {
		t.Run(name, func(t *testing.T) {
			withUncopiedGeneration(t, attributes, func(short, _ *rig, middle int64) {
				isFull := name != "with room"
				refused := short.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: objectstest.Create, Name: ".seg"})
				short.open()
				short.pass(20 * time.Second)
				if isFull {
					short.noteIfFull(base.ErrDiskFull)
					if n := must(short.PurgeArchive(background, Purge{Topic: "T", Before: middle, DryRun: true})); n != 5 {
						short.t.Errorf("a dry run counts %d messages", n)
					}
					short.check(short.purge(Purge{Before: middle}))
				} else if err := short.purge(Purge{Before: middle}); !errors.Is(err, errNotCopied) {
					short.t.Errorf("a purge that could not be undone ends with %v", err)
				}
				refused.Remove()
				if short.pass(2 * time.Minute); !isFull {
					short.check(short.purge(Purge{Before: middle}))
				}
				short.want(numbers(5, 10))
				short.restart()
				short.archiveNumbers(10, 15)
				short.want(numbers(5, 15))
			})
		})
	}
}

func TestPurgeOfAFullArchiveWithAHoleInTheOldGeneration(t *testing.T) {
	// The hole has the offsets 0 to 4, whose age is unknown. The others are 10 ms apart.
	for name, test := range map[string]struct{ afterMiddle, want int64 }{"before the rest": {-1, 0}, "within the rest": {25, 8}, "after the rest": {1 << 40, 10}} {
		t.Run(name, func(t *testing.T) {
			withUncopiedGeneration(t, forADay, func(short, _ *rig, middle int64) {
				// The note that asks the slaves is rejected, so the copy stays unfinished.
				short.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: objectstest.Create, Name: "wanted"})
				short.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: objectstest.Create, Name: ".seg"})
				short.open()
				short.takeAway(short.objects(short.generationIDs()[1] + "/0/9999999999999999999.seg"))
				short.pass(20 * time.Second)
				short.noteIfFull(base.ErrDiskFull)
				if n, err := short.PurgeArchive(background, Purge{Topic: "T", Before: middle + test.afterMiddle}); n != test.want || err != nil {
					t.Errorf("purged %d messages with %v, want %d", n, err, test.want)
				}
			})
		})
	}
}

func TestMasterWhoseLogHasPartedEarlierBeginsAnotherGeneration(t *testing.T) {
	withUncopiedGeneration(t, forADay, func(_, lagging *rig, _ int64) {
		lagging.open()
		lagging.archiveNumbers(200, 210)
		lagging.want(numbers(0, 5), numbers(200, 210))
		if ids := lagging.generationIDs(); len(ids) != 3 {
			t.Errorf("the generations are %v", ids)
		}
	})
}

func TestOldGenerationIsSweptOnlyUpToTheMarkUntilItIsCopiedAgain(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.pass(time.Minute)
		between := time.Now().UnixMilli()
		r.send(10, 20)
		r.stop()
		long := r.copyOfDirectory()
		r.open()
		r.expireLog()
		r.put("T", "lost", "lost")
		r.expireLog()
		r.stop()
		long.takeTablesOf(r)
		long.open() // its log file is open, so it copies nothing yet
		long.pass(time.Minute)
		old := long.generationIDs()[1] + "/0/99"
		before := len(long.objects(old))
		long.check(long.purge(Purge{Before: between, Erase: true}))
		long.pass(2 * time.Minute)
		if left := long.objects(old); len(left) != before-1 || before != 3 {
			t.Errorf("of %d segments, the old generation keeps %q", before, left)
		}
		long.expireLog()
		long.pass(2 * time.Minute)
		if left := long.objects(old); len(left) > 0 {
			t.Errorf("after the copy, the old generation keeps %q", left)
		}
		long.want(numbers(10, 20))
	})
}
