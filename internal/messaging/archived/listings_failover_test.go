package archived

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

// withSuddenLag runs f in buckets that list at once until f calls beLate. From then on they are 30 s or 10 minutes
// late for the names with one of some parts. The part "" is in every name.
func withSuddenLag(t *testing.T, attributes string, parts []string, f func(r *rig, beLate func())) {
	for _, lag := range []time.Duration{30 * time.Second, 10 * time.Minute} {
		for _, part := range parts {
			t.Run(fmt.Sprintf("%v,%s", lag, part), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var isLate atomic.Bool
					contents := objects.Dir(memfs.New(), "/archive")
					r := newRig(t, memfs.NewCrashable(1), objectstest.Wrap(objectstest.Late(contents, func(name string) time.Duration {
						if isLate.Load() && strings.Contains(name, part) {
							return lag
						}
						return 0
					})))
					r.contents, r.lag = contents, lag
					r.open()
					r.update("T", attributes)
					f(r, func() { isLate.Store(true) })
				})
			})
		}
	}
}

// slave returns a slave with the log and the ledger that r has now. It is not started yet.
func (r *rig) slave() *rig {
	r.restart() // the copy has only what is synced
	slave := r.copyOfDirectory()
	slave.isSlave, slave.hasReplicas, slave.lag = true, true, r.lag
	return slave
}

// startUnder starts a slave with the ledger of its master.
func (r *rig) startUnder(master *rig) {
	r.open()
	ledger, _ := master.Ledger()
	r.check(r.TakeLedger(ledger))
}

// replace makes a slave that has followed the master.
func (r *rig) replace(master *rig) {
	master.stop()
	r.stop()
	r.isSlave = false
	r.open()
}

func (r *rig) refuseSegments() (allow func()) {
	return r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: objectstest.Create, Name: ".seg"}).Remove
}

func TestUndoHoldsAtAFailOverHoweverLateTheListings(t *testing.T) {
	withSuddenLag(t, forADay, []string{"", "restored_", "purged_"}, func(r *rig, beLate func()) {
		r.archiveNumbers(0, 10)
		r.send(10, 20)
		r.check(r.purge(Purge{}))
		r.pass(time.Minute)
		slave := r.slave()
		beLate()
		r.undo()
		slave.startUnder(r)
		slave.want(numbers(0, 20))
		slave.replace(r)
		slave.want(numbers(0, 20))
		slave.archiveNumbers(20, 30)
		slave.set("archiveUndoTime", "0") // the purge would be erased
		slave.pass(r.lag + time.Minute)
		slave.want(numbers(0, 30))
		slave.wantNoComplaint()
	})
}

// The new master gives the purged offsets to other messages, which a note that is listed later must not end.
func TestUnlistedPurgeHidesNoMessageOfASuccessorWithAShorterLog(t *testing.T) {
	withSuddenLag(t, forADay, []string{"", "purged_"}, func(r *rig, beLate func()) {
		r.archiveNumbers(0, 10)
		slave := r.slave()
		slave.startUnder(r)
		beLate()
		allow := r.refuseSegments()
		r.send(100, 110)
		r.check(r.purge(Purge{}))
		slave.replace(r)
		allow()
		slave.pass(15 * time.Second)
		slave.archiveNumbers(10, 30)
		slave.pass(r.lag)
		slave.restart()
		slave.want(numbers(10, 30))
	})
}

func TestSuccessorReadsWhatASweepHasLeftOfUnlistedSegments(t *testing.T) {
	withSuddenLag(t, forADay, []string{"", ".seg", "/first/"}, func(r *rig, beLate func()) {
		r.archiveNumbers(0, 10)
		beLate()
		r.copyNow(10, 20)
		r.send(20, 25)
		before := r.env.Now()
		r.copyNow(25, 30)
		r.copyNow(30, 40)
		r.check(r.purge(Purge{Before: before, Erase: true}))
		r.pass(5 * time.Second)
		r.restart()
		r.want(numbers(25, 40))
		r.pass(r.lag + time.Minute)
		r.want(numbers(25, 40))
		if segments := r.objects(".seg"); len(segments) != 2 {
			r.t.Errorf("the segments are %q", segments)
		}
		r.wantNoComplaint()
	})
}

func TestSlaveKeepsWhatIsWantedHoweverLateTheListings(t *testing.T) {
	test := func(r *rig, beLate func()) {
		r.archiveNumbers(0, 10)
		allow := r.refuseSegments()
		r.send(10, 15)
		r.closeLogFile()
		r.send(15, 20)
		r.closeLogFile()
		slave := r.slave()
		beLate()
		// The master has lost the first five, and has copied the others.
		q, claim := r.topicOf("T").queue(0), r.ownership().claim
		records := must(r.Store.Store.Get("T", 0, 15, store.GetOptions{})).Records
		r.stop()
		allow()
		g := q.generation
		r.check(g.Queue(0).AddNote(background, archive.Note{Kind: archive.Wanted, From: 10, To: 15, Claim: claim}))
		w := g.Queue(0).NewWriter(archive.State{End: 15}, archive.DefaultLimits)
		for _, rec := range records {
			must(w.Add(archive.Record{Offset: rec.QueueOffset, Count: 1, Bytes: rec.Bytes}))
		}
		r.check(errors.Join(w.Flush(background, 20), g.Queue(0).AddEndNote(background, 20)))

		slave.ahead.Store(int64(time.Hour))
		slave.startUnder(r)
		slave.pass(10 * time.Second)
		must(slave.Clean(background, store.CleanOptions{AnyHour: true}))
		slave.replace(r)
		slave.pass(10 * time.Second)
		must(slave.Clean(background, store.CleanOptions{AnyHour: true}))
		slave.pass(r.lag + time.Minute)
		slave.want(numbers(0, 20))
		must(slave.Clean(background, store.CleanOptions{AnyHour: true}))
		slave.wantLogFrom(20)
	}
	withSuddenLag(t, forADay, []string{"", "wanted_"}, test)
}

// The slave has only the later messages of a hole, so its segment follows no other one.
func TestSegmentOfASlaveIsNotGivenUpWhileItIsUnlisted(t *testing.T) {
	withSuddenLag(t, forADay, []string{".seg", "refilled_"}, func(r *rig, beLate func()) {
		r.hasReplicas = true
		r.archiveNumbers(0, 10)
		away := r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{})
		r.send(10, 15)
		r.cleanByForce()
		r.send(15, 20)
		slave := r.startSlave()
		r.cleanByForce()
		beLate()
		away.Remove()
		r.pass(15 * time.Second)
		ledger, _ := r.Ledger()
		r.check(slave.TakeLedger(ledger))
		slave.pass(3 * time.Second)
		start, _ := r.Range()
		r.NoteSlaveLog("slave", "", start, nil) // the slave has released what it has copied
		r.pass(8 * time.Second)
		r.want(numbers(0, 10), numbers(15, 20))
		if dropped := r.Status().Dropped; dropped != 5 {
			r.t.Errorf("%d messages count as lost", dropped)
		}
	})
}

func TestWhatWasPutBackIsNotGivenUpHoweverLateTheListings(t *testing.T) {
	withSuddenLag(t, forADay, []string{""}, func(r *rig, beLate func()) {
		r.archiveNumbers(0, 40)
		segments := r.objects(".seg") // the newest first
		r.takeAway(segments[2:3])
		putBack := r.takeAway(segments[1:2])
		r.restart()
		beLate()
		putBack()
		r.restart()
		must(r.GiveUp(background, "T", true, false))
		r.want(numbers(0, 10), numbers(20, 40))
		if left := r.objects("witness"); len(left) > 0 {
			r.t.Errorf("the archive has %q", left)
		}
	})
}

func TestCopyErasesNothingOfItsOriginalHoweverLateTheListings(t *testing.T) {
	withSuddenLag(t, forADay, []string{"", "=owner"}, func(r *rig, beLate func()) {
		r.archiveNumbers(0, 10)
		twin := r.copyOfDirectory()
		beLate()
		twin.open()
		_ = twin.purge(Purge{Erase: true}) // it may be rejected
		r.pass(r.lag + time.Minute)
		r.want(numbers(0, 10))
		if twin.Status().Dispute == "" {
			r.t.Errorf("the copy has the status %+v", twin.Status())
		}
	})
}

// The index and a late listing still name an expiry that was taken back, and its time for an undo is over.
func TestExpiryThatWasTakenBackErasesNothing(t *testing.T) {
	withSuddenLag(t, "+reserve.time=8760", []string{"no name", "expired_"}, func(r *rig, beLate func()) {
		expireAllBut := func(hours int) {
			r.update("T", fmt.Sprint("+reserve.time=", hours))
			r.pass(5 * time.Second)
		}
		r.set("archiveUndoTime", "10")
		r.archiveNumbers(0, 10)
		r.pass(50 * time.Minute)
		r.archiveNumbers(10, 20)
		r.pass(40 * time.Minute)
		expireAllBut(1)
		r.want(numbers(10, 20))
		r.pass(70 * time.Minute)
		beLate()
		expireAllBut(8760)
		r.want(numbers(0, 20))
		expireAllBut(1)
		r.want()
		r.restart()
		r.set("archiveUndoTime", "1")
		r.pass(time.Minute)
		expireAllBut(8760)
		r.want(numbers(0, 20))
	})
}
