package broker

import (
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

// replicas 17
func TestMemberIsReadyOnceItHasCaughtUp(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const settings = asControlled + " minInSyncReplicas=2"
		a, b := g.start(nil, settings), g.start(nil, settings)
		if a.b.Ready() == nil {
			t.Error("ready without a role")
		}
		a.lead(1, 1)
		a.must(a.b.Ready())
		b.must(b.b.replica.BecomeSlave(t.Context(), 2, 1, ""))
		if b.b.Ready() == nil {
			t.Error("ready without a stream")
		}
		b.follow(2, a)
		b.until("a ready slave", func() bool { return b.b.Ready() == nil })
		a.stop()
		b.must(b.b.replica.BecomeSlave(t.Context(), 2, 2, ""))
		b.must(b.b.Ready())
	})
}

// replicas 18
func TestMasterMissesASlaveUntilItIsRetired(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		addr, settings := g.startController()
		settings += " minInSyncReplicas=1 syncBrokerMetadataPeriod=10"
		master := g.start(nil, settings)
		master.awaitMastership()
		slave := g.start(nil, settings)
		master.awaitSlaves(1)
		master.until("an ack", func() bool {
			master.Send("T", 0, "a")
			return master.b.replica.Status().InSyncSlaveNums == 1
		})
		master.Send("T", 0, "b")
		slave.stop()
		master.awaitSlaves(0)
		master.Send("T", 0, "c") // waits for a round with the controller
		if !master.b.replica.Status().Stopped {
			t.Error("a slave that is down is not missed")
		}
		clean := &remoting.CleanBrokerDataRequest{BrokerIDs: "2", CleanLivingBroker: true}
		clean.BrokerName = master.b.config().BrokerName
		resp, err := master.b.peers.Invoke(t.Context(), addr, remoting.NewRequest(remoting.ReqCleanBrokerData, clean))
		master.must(err)
		master.must(resp.Err())
		master.until("the end of the alarm", func() bool { return !master.b.replica.Status().Stopped })
	})
}
