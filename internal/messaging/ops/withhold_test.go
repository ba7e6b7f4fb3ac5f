package ops

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/message"
)

// A follower is a slave that has a stream from its master, or has lost it.
type follower struct {
	fixedRole
	hasMaster bool
}

func (f *follower) Status() replica.Status { return replica.Status{Stopped: !f.hasMaster} }

func TestSlaveWithoutAMasterRejectsAPullOfAWithheldRetry(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPulled("T", "denied", 1)
		r.pass(2 * time.Second)
		r.commit("G", pullRetries, 0, 0)
		slave := &follower{fixedRole{role: replica.Role{Slave: true}}, true}
		r.restart(with("slaveReadEnable", "true"), func(o *options) { o.master, o.replicas = false, slave })
		req := pullAt(pullRetries, 0, 0)
		req.Withholds = func(*message.Message) bool { return true }
		// After an error a Java consumer would stay at the slave.
		if res := r.pull(req); res.Status != PullNoMatch || res.Next != 0 || res.SuggestedBroker != 0 {
			t.Errorf("with a master: %+v", res)
		}
		slave.hasMaster = false
		wantRefusal(t, errOf(r.beginPull(req)()), ErrNotSentBack, WithheldReason)
	})
}
