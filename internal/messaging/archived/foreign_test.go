package archived

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
)

// eraseAtCopy stops a broker, and lets a copy of its directory erase all of T. The copy sends up to a number first.
func (r *rig) eraseAtCopy(from, to int) {
	r.stop()
	twin := r.copyOfDirectory()
	twin.open()
	twin.send(from, to)
	twin.eraseAll()
	twin.stop()
}

func (r *rig) eraseAll() {
	r.pass(2 * gracePeriod)
	r.check(r.purge(Purge{Erase: true}))
	r.pass(2 * gracePeriod)
}

func (r *rig) wantLost(want int64) {
	r.t.Helper()
	status := r.Status()
	if status.Dropped != want || len(status.Losses) > 0 || want > 0 && (len(status.Erased) != 1 || status.Erased[0].Topic != "T") {
		r.t.Fatalf("want %d lost messages of T: %+v", want, status)
	}
}

func TestOriginalReportsWhatACopyHasErasedAndKeepsWhatItsLogHas(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before        func(*rig) // has the numbers up to 20 archived
		sentAtCopy    int
		lost          int64
		unreadAtFirst bool
	}{
		"the copy only erases":       {before: func(r *rig) { r.archiveNumbers(0, 20) }, lost: 20},
		"the copy takes messages":    {before: func(r *rig) { r.archiveNumbers(0, 20) }, sentAtCopy: 3, lost: 20},
		"nobody reads at first":      {before: func(r *rig) { r.archiveNumbers(0, 20) }, lost: 20, unreadAtFirst: true},
		"after a purge of its own":   {before: func(r *rig) { r.archiveNumbers(0, 12); r.eraseAll(); r.archiveNumbers(12, 20) }, lost: 8},
		"it has an older generation": {before: func(r *rig) { r.archiveNumbers(0, 10); r.fork(); r.archiveNumbers(10, 20) }, lost: 20},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, forADay, func(r *rig) {
				c.before(r)
				r.send(20, 25)
				r.eraseAtCopy(100, 100+c.sentAtCopy)
				r.open()
				if !c.unreadAtFirst {
					r.want(numbers(20, 25))
					r.wantLost(c.lost)
				}
				must(r.Own(background))
				r.archiveNumbers(25, 30)
				r.want(numbers(20, 30))
				r.wantLost(c.lost)
				r.restart()
				r.want(numbers(20, 30))
				r.wantLost(0)
			})
		})
	}
}

func TestOriginalReportsWhatACopyHasErasedWhileItsLogHasNothing(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 20)
		r.eraseAtCopy(0, 0)
		r.open()
		must(r.Own(background))
		r.archiveNumbers(20, 25)
		r.want(numbers(20, 25))
		if r.wantLost(20); len(r.generationIDs()) != 1 {
			t.Errorf("the generations are %v", r.generationIDs())
		}
	})
}

func TestOriginalReportsWhatLeavesItsLogBeforeAnOperatorActs(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 20)
		r.send(20, 25)
		r.eraseAtCopy(0, 0)
		r.open()
		r.want(numbers(20, 25))
		r.cleanByForce()
		must(r.Own(background))
		r.archiveNumbers(25, 30)
		r.want(numbers(25, 30))
		r.wantLost(25)
	})
}

// eraseAsFirstRelease does to the archive of a stopped broker what a purge of 0.1.0 does.
func (r *rig) eraseAsFirstRelease(to message.QueueOffset) {
	q := r.generationOf("T", r.generationIDs()[0]).Queue(0)
	r.check(q.SetMark(background, archive.Mark{First: to}))
	r.check(q.Sweep(background, to))
}

func TestOriginalReportsWhatACopyWithTheFirstReleaseHasErased(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 20)
		r.send(20, 25)
		r.stop()
		r.eraseAsFirstRelease(25)
		r.open()
		r.want(numbers(20, 25))
		r.wantLost(20)
		r.archiveNumbers(25, 30)
		r.want(numbers(20, 30))
		r.restart()
		r.want(numbers(20, 30))
		r.wantLost(0)
	})
}

func TestMarkFromBeforeAnUpgradeIsNoLoss(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.archiveNumbers(10, 20)
		r.stop()
		r.eraseAsFirstRelease(10)
		r.check(r.ledger.change(func(c *ledgerContent) { c.Marks = nil }))
		r.open()
		r.want(numbers(10, 20))
		r.wantLost(0)
		r.pass(time.Minute)
		r.stop()
		r.eraseAsFirstRelease(20)
		r.open()
		r.want()
		r.wantLost(10)
	})
}

func TestReplacedMasterDoesNotReportTheMarksOfItsSuccessor(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 20)
		r.stop()
		successor := r.copyOfDirectory()
		successor.set("enableControllerMode", "true")
		successor.open()
		successor.eraseAll()
		r.open()
		r.want()
		r.wantLost(0)
		must(r.Own(background))
		r.want()
		r.wantLost(20)
	})
}

func TestSnapshotDoesNotBlameACopyForWhatItsBrokerHasErasedLater(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 20)
		snapshot := r.copyOfDirectory()
		snapshot.address = r.address
		r.restart()
		r.eraseAll()
		r.restart() // the claim of the mark is withdrawn
		r.stop()
		snapshot.open()
		must(snapshot.Own(background))
		snapshot.archiveNumbers(20, 25)
		snapshot.want(numbers(20, 25))
		snapshot.wantLost(0)
	})
}

func TestPromotedSlaveKnowsTheMarksOfItsMasterFromThoseOfACopy(t *testing.T) {
	for byCopy, lost := range map[bool]int64{false: 0, true: 20} {
		withRig(t, forADay, func(r *rig) {
			r.archiveNumbers(0, 20)
			slave := r.copyOfDirectory()
			slave.address, slave.isSlave = "slave", true
			slave.open()
			ledger, _ := r.Ledger()
			r.check(slave.TakeLedger(ledger))
			slave.stop()
			if byCopy {
				r.eraseAtCopy(0, 0)
			} else {
				r.restart()
				r.eraseAll()
				r.stop()
			}
			slave.isSlave = false
			slave.open()
			slave.pass(time.Minute)
			slave.want()
			slave.wantLost(lost)
		})
	}
}

func TestOwnMarksAreNoLoss(t *testing.T) {
	for name, forget := range map[string]func(*ledgerContent){
		"a crash has lost the mark":    func(c *ledgerContent) { c.Marks = nil },
		"the claim is too old to keep": func(c *ledgerContent) { c.Claims = c.Claims[1:] },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, forADay, func(r *rig) {
				r.archiveNumbers(0, 10)
				r.eraseAll()
				r.restart()
				r.pass(time.Minute)
				r.stop()
				r.check(r.ledger.change(forget))
				r.open()
				r.archiveNumbers(10, 20)
				r.want(numbers(10, 20))
				r.wantLost(0)
				r.deleteTopic(true)
				r.pass(time.Minute)
				r.ledger.use(func(c *ledgerContent) {
					if len(c.Marks) > 0 {
						t.Errorf("the ledger keeps %v of a deleted topic", c.Marks)
					}
				})
			})
		})
	}
}
