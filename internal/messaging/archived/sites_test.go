package archived

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/sitewire"
)

// leadAt restarts the rig as the master of a group whose other site is away.
func (r *rig) leadAt(home string, epoch int32) {
	r.stop()
	r.hasReplicas, r.epoch = true, epoch
	r.layout = sitewire.Layout{Home: home, Sites: map[int64]string{1: "east", 2: "east", 3: "west"}}
	r.open()
}

func TestStandbyCountsForAnEvictionOnlyWhileItIsHeard(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.leadAt("east", 1)
		r.archiveNumbers(0, 10)
		q, evicted := r.queueOf("T", 0), eviction{LogStart: 1000}
		evicted.From, evicted.To = 10, 15
		wantLost := func(when string, want bool) {
			if got := q.lostTo(background, evicted) == evicted.To; got != want {
				t.Errorf("%s, the messages count as lost: %v", when, got)
			}
		}
		r.NoteSlaveLog("standby", "west", 1000, nil)
		wantLost("while the slave at home is away", false)
		r.NoteSlaveLog("slave", "east", 1000, nil)
		r.NoteSlaveLog("standby", "west", 0, nil)
		wantLost("while the standby has them", false)
		r.pass(2 * slaveLogAge)
		r.NoteSlaveLog("slave", "east", 1000, nil)
		wantLost("while the standby is away", true)
	})
}

// The former home purges before it has noticed the promotion, and after its successor has found that the
// archive continues its own log.
func TestLatePurgeOfAFormerHomeHidesNoNewMessage(t *testing.T) {
	withRig(t, forADay, func(east *rig) {
		east.leadAt("east", 1)
		east.archiveNumbers(0, 10)
		east.leadAt("east", 2)
		west := east.copyOfDirectory()
		east.send(100, 105)
		west.leadAt("west", 3)
		all := Purge{Topic: "T", Before: math.MaxInt64, Erase: true}
		if err := east.purge(all); !errors.Is(err, errMayBeReplaced) {
			t.Errorf("a purge without the controllers: %v", err)
		}
		east.isConfirmed.Store(true) // as for a note that was on its way when the link broke
		east.check(east.purge(all))
		east.isConfirmed.Store(false)
		west.pass(time.Second)
		west.archiveNumbers(10, 20)
		west.restart()
		west.want(numbers(10, 20))
		west.wantLogFrom(20)
		if east.Status().Dispute == "" || west.Status().Dispute != "" {
			t.Errorf("the east says %q, and the west %q", east.Status().Dispute, west.Status().Dispute)
		}
	})
}

func TestRehearsalWithACopyOfTheStandbyIsDisputed(t *testing.T) {
	withRig(t, forADay, func(east *rig) {
		east.isConfirmed.Store(true)
		east.leadAt("east", 1)
		east.archiveNumbers(0, 10)
		copied := east.copyOfDirectory()
		copied.leadAt("west", 2)
		copied.pass(3 * gracePeriod)
		if copied.Status().Dispute == "" || copied.mayErase() {
			t.Error("the copy owns the archive")
		}
	})
}
