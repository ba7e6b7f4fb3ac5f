package deadletter

import (
	"fmt"
	"testing"

	"github.com/gantrymq/gantry/internal/messaging/partstest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func (r *rig) setKeepUnread(group, value string) {
	config := remoting.NewGroupConfig(group)
	config.Attributes = map[string]string{"+keep.unread": value}
	partstest.Must(r.Groups.Update(config))
}

func (r *rig) setRetention(hours int) {
	config := partstest.Topic(dlq, 2)
	config.Attributes = map[string]string{"+reserve.time": fmt.Sprint(hours)}
	partstest.Must(r.Topics.Update(config))
}

func TestWhichDeadLettersAreCopied(t *testing.T) {
	for _, c := range []struct {
		name     string
		prepare  func(*rig)
		holds    []string
		isCopied bool
	}{
		{"a group in use", func(*rig) {}, []string{"dead-letters G a"}, true},
		{"an idle group", func(r *rig) { r.idle.Store("G", true) }, []string{"spare-dead-letters G a"}, false},
		{"keep.unread=false", func(r *rig) { r.setKeepUnread("G", "false") }, []string{"unexpired G a"}, false},
		{"a shorter retention", func(r *rig) { r.setRetention(1) }, []string{"unexpired G a"}, false},
		{"a longer retention without an archive", func(r *rig) { r.setRetention(720) }, []string{"dead-letters G a"}, true},
		{"an archive", func(r *rig) { r.setRetention(720); r.archived.Store(dlq, true) }, nil, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.bury(dlq, 0, "a")
				c.prepare(r)
				r.wantHolds(c.holds...)
				r.expire()
				r.wantBodies(dlq, "a")
				if first, _, _ := r.Store.QueueRange(dlq, 0); (first > 0) != c.isCopied {
					t.Errorf("the queue begins at %d", first)
				}
			})
		})
	}
}

// buryBeyondBudget stores the dead letters 1 to 5, the even ones for H. The budget has room for three.
func (r *rig) buryBeyondBudget() {
	var size int64
	for i := 1; i <= 5; i++ {
		size = int64(r.bury([]string{"%DLQ%H", dlq}[i%2], 0, fmt.Sprint(i), "filler", string(make([]byte, 2000))).StoreSize)
	}
	r.disk.Store(&vfs.Usage{Used: 10 * size, Free: (3*size+size/2)*budgetShare - 10*size})
}

func TestOldestDeadLettersBeyondATwentiethGiveWay(t *testing.T) {
	withRig(t, func(r *rig) {
		r.buryBeyondBudget()
		r.wantNoMove(func() { r.expire() }) // the disk may have room for all
		r.wantHolds("dead-letters G 3", "dead-letters H 4", "spare-dead-letters G 1", "spare-dead-letters H 2")
		r.wantLost()

		r.wantKeptFrom(r.expire()) // retention lets the spare ones give way
		r.wantBodies(dlq, "3", "5")
		r.wantBodies("%DLQ%H", "4")
		r.wantLost(dlq+" 0-1, 1 of the owner", "%DLQ%H 0-1, 1 of the owner")
	})
}

func TestResendMakesRoomInTheBudget(t *testing.T) {
	withRig(t, func(r *rig) {
		r.buryBeyondBudget()
		r.expire()
		r.resend("3")
		r.resend("5")
		r.pass(2 * reviewInterval)
		r.wantHolds("dead-letters G 1", "dead-letters H 2")
	})
}

func TestDeadLettersOfAGroupWithKeepUnreadNeverGiveWay(t *testing.T) {
	withRig(t, func(r *rig) {
		r.buryBeyondBudget()
		r.setKeepUnread("G", "true")
		r.expire()
		r.wantKeptFrom(r.expire())
		r.wantBodies(dlq, "1", "3", "5")
	})
}

func TestOwnerLosesOnlyWhatItNeeded(t *testing.T) {
	withRig(t, func(r *rig) {
		r.Offsets.Commit("reader", dlq, 0, 3)
		r.noteExpired([]store.Expiry{{Topic: dlq, From: 1, To: 5}, {Topic: dlq, From: 5, To: 6, Purged: true}, {Topic: "T", To: 1}})
		r.wantLost(dlq+" 1-5, 2 of the owner", dlq+" 5-6, 0 of the owner", "T 0-1, 0 of the owner")
	})
}

func TestEachQueueHoldsItsOwnFirstUnconsumedDeadLetter(t *testing.T) {
	withRig(t, func(r *rig) {
		for _, body := range []string{"a", "b", "c"} {
			r.bury(dlq, 1, body+"1")
			r.bury(dlq, 0, body+"0")
		}
		r.wantHolds("dead-letters G a0", "dead-letters G a1")
		r.Groups.Find("reader", true)
		r.Offsets.Commit("reader", dlq, 0, 1)
		r.Offsets.Commit("reader", dlq, 1, 2)
		r.wantHolds("dead-letters G b0", "dead-letters G c1")
		r.Offsets.Commit("reader", dlq, 0, 3)
		r.wantHolds("dead-letters G c1")
	})
}
