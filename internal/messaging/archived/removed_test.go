package archived

import (
	"testing"
	"time"
)

// interruptDeletion leaves what a crash does after a deletion has removed T's queues: the table of
// topics still has T and its generation. The broker continues such a topic when it starts.
func (r *rig) interruptDeletion() {
	r.stop()
	r.isSlave = true // so that no pass copies the messages
	r.open()
	r.check(r.NoteDeletion([]string{"T"}, false))
	r.check(r.Replication().RemoveKeepingEnds(background, []string{"T"}, nil))
	r.check(r.Replication().ContinueTopics(background, map[string]bool{"T": false}))
}

func (r *rig) restartAsMaster() {
	r.stop()
	r.isSlave = false
	r.open()
	r.pass(10 * time.Second)
}

func TestInterruptedDeletionLeavesNoHole(t *testing.T) {
	for name, meanwhile := range map[string]func(*rig){
		"at once":                            func(*rig) {},
		"after the removal has left the log": func(r *rig) { r.closeLogFile(); r.expireLog() },
		"without the former ends": func(r *rig) {
			r.send(15, 16)
			r.check(r.Replication().ForgetFormerEnds("T"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, forADay, func(r *rig) {
				r.archiveNumbers(0, 10)
				r.send(10, 15)
				r.interruptDeletion()
				meanwhile(r)
				r.restartAsMaster()
				_, end, _ := r.QueueRange("T", 0)
				r.want(numbers(15, int(end)))
				r.archiveNumbers(int(end), 25)
				r.restart()
				r.want(numbers(15, 25))
				if s := r.Status(); s.Dropped > 0 || s.Errors > 0 {
					t.Errorf("the status is %+v", s)
				}
			})
		})
	}
}

func TestInterruptedDeletionCanBeUndone(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.send(10, 15)
		r.interruptDeletion()
		r.restartAsMaster()
		r.send(15, 20)
		if u := r.undo(); offsets(u.Back) != "0-10" || offsets(u.Gaps) != "10-15" {
			t.Errorf("the undo has brought %+v", u)
		}
		r.want(numbers(0, 10), numbers(15, 20))
	})
}

func TestInterruptedDeletionExcusesNoLaterMessage(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.send(0, 5)
		r.interruptDeletion()
		r.send(5, 10)
		r.cleanByForce()
		r.wantLogFrom(10)
		r.check(r.NoteDeletion([]string{"T"}, false)) // this drops the eviction, which would close the hole
		r.restartAsMaster()
		r.wantError(nil, "offset 5")
	})
}
