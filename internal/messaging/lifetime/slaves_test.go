package lifetime

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestSlaveKeepsWhatItsMasterKeeps(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 6)
		r.reads("Old", "T", 1)
		r.wait(reserved)
		r.reads("G", "T", 6)
		r.inFlight, r.recovering = map[string]message.QueueOffset{"G": 4}, true
		if kept := r.KeepForSlave(false); kept.Needed != Unknown {
			t.Errorf("before the pops are known the slaves keep %+v", kept)
		}
		r.recovering = false
		outOfSync, inSync := r.KeepForSlave(false), r.KeepForSlave(true)

		r.slave, r.inFlight = true, nil
		r.clean()
		r.wantFirst("T", 0) // it has not reached its master
		r.KeepForMaster(&inSync, nil)
		r.useDisk(84)
		r.clean()
		r.wantFirst("T", 1) // the master has not given way yet
		inSync.Deleted = new(message.PhysicalOffset(2 * fileSize))
		r.clean()
		r.wantFirst("T", 2)
		r.KeepForMaster(&outOfSync, nil)
		r.clean()
		r.wantFirst("T", 4)
		r.wantHolds("idle overdue, master overdue")
	})
}

// The pause after a search follows the time that the search took, and a hang is such a time.
func TestHangDuringASearchDoesNotStopTheNextOnes(t *testing.T) {
	withRig(t, func(r *rig) {
		var hangs atomic.Bool
		r.env.KnowsInFlight = func() bool {
			if hangs.Swap(false) {
				time.Sleep(time.Hour)
			}
			return true
		}
		r.fill("T", 2)
		r.reads("G", "T", 1)
		before := r.KeepForSlave(false)
		hangs.Store(true)
		go r.renewKeptForSlaves(r.t.Context())
		time.Sleep(time.Hour + time.Minute/2)
		r.reads("G", "T", 2)
		r.KeepForSlave(false)
		time.Sleep(time.Minute)
		if kept := r.KeepForSlave(false); kept.Needed <= before.Needed {
			t.Errorf("the slaves still keep %+v", kept)
		}
	})
}

func TestSlaveOfAMasterThatDoesNotTellJudgesByTheOffsets(t *testing.T) {
	withRig(t, func(r *rig) {
		r.slave = true
		r.KeepForMaster(nil, nil)
		r.fill("T", 4)
		r.reads("Old", "T", 0)
		r.reads("G", "T", 1)
		r.wait(reserved)
		r.env.Offsets.Commit("G", "T", 0, 2)
		r.wantHolds("idle Old T/0 overdue, unread G T/0 overdue")
	})
}

func TestFullSlaveThatIsFarBehindIgnoresItsOldOffsets(t *testing.T) {
	withRig(t, func(r *rig) {
		r.put("T", 10, "DELAY", "18")
		r.fill("T", 4)
		r.slave, r.others = true, []Hold{{Kind: Transactions, From: 0}}
		r.KeepForMaster(&Kept{Wanted: 2 * fileSize, Needed: 2 * fileSize, Unexpired: 2 * fileSize}, nil)
		r.useDisk(89)
		r.clean()
		r.wantFirst("T", 0)
		r.useDisk(95)
		r.clean()
		r.wantFirst("T", 2)
	})
}

func TestFullestDiskOfTheInSyncSetDecides(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 6)
		r.reads("G", "T", 6)
		short := SlaveDisk{store.Shortage{ExpiredTo: 5 * fileSize, UnexpiredTo: 2 * fileSize}, true}
		r.NoteSlaveDisk("away", short, false)
		r.clean()
		r.wantFirst("T", 0)
		r.NoteSlaveDisk("small", short, true)
		r.NoteSlaveDisk("large", SlaveDisk{}, true)
		r.clean()
		r.wantFirst("T", 2)
		if got := r.FullSlave(); got != "small" {
			t.Errorf("the full slave is %q", got)
		}
		time.Sleep(slaveDiskValidity)
		if got := r.FullSlave(); got != "" {
			t.Errorf("%s has stopped, and is still full", got)
		}
	})
}
