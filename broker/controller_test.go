package broker

import (
	"strings"
	"syscall"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/remoting"
)

// startController returns a new controller's address and the settings of a broker under it.
func (g *replicaGroup) startController() (addr, settings string) {
	addr = servertest.Controller(g.t, g.host)
	return addr, asControlled + " minInSyncReplicas=2 controllerHeartBeatTimeoutMills=600000 haMaxTimeSlaveNotCatchup=600000 controllerAddr=" + addr
}

func (m *groupMember) awaitMastership() {
	m.t.Helper()
	m.until("the master's role", func() bool { return m.b.replica.Role().Master })
}

func (m *groupMember) sendTwoCopies(text string) {
	m.t.Helper()
	m.until("two brokers in sync", func() bool { _, err := m.b.replica.Admit(); return err == nil })
	m.Send("T", 0, text)
}

// startPairUnderController returns a master and its slave, which both have the message "one" in T.
func (g *replicaGroup) startPairUnderController() (a, b *groupMember, settings string) {
	_, settings = g.startController()
	a = g.start(nil, settings)
	a.awaitMastership()
	a.CreateTopic("T", 1)
	b = g.start(nil, settings)
	a.sendTwoCopies("one")
	return a, b, settings
}

func TestFailOverUnderController(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b, settings := g.startPairUnderController()

		twin := g.start(a.snapshot(), settings)
		twin.awaitLogged("remove its file brokerIdentity")
		twin.stop() // it would take the id as soon as a stops
		g.start(nil, settings+" brokerClusterName=Other").awaitLogged("belongs to cluster " + a.b.config().ClusterName)
		if _, err := g.try(g.options(a.snapshot(), settings+" brokerName=other")); err == nil || !strings.Contains(err.Error(), "brokerIdentity") {
			t.Errorf("the store of another group: %v", err)
		}

		disk := a.stop()
		b.awaitMastership()
		b.until("the refusal of sends with one copy", func() bool { _, err := b.b.replica.Admit(); return err == replica.ErrTooFewInSync })
		a = g.start(disk, settings)
		b.sendTwoCopies("two")
		b.awaitBodies("one", "two")
		a.awaitLogOf(b)
	})
}

func TestMasterWhoseDiskHangsIsReplaced(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		_, settings := g.startController()
		settings += " brokerHeartbeatInterval=20" + unsynced // or no send would return from the hanging disk
		o := g.options(nil, settings)
		disk := faultfs.New(o.FS)
		o.FS = disk
		a := g.startWith(o)
		a.awaitMastership()
		b := g.start(nil, settings)
		a.sendTwoCopies("one")

		disk.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Hook: func(faultfs.Call) { <-t.Context().Done() }})
		a.Send("T", 0, "two")
		impatient := *a.b.config()
		impatient.HAMaxLag = 20 * time.Millisecond
		a.b.setConfig(&impatient) // UpdateSettings would wait for the disk
		b.awaitMastership()
		if b.logEnd() != a.logEnd() {
			t.Errorf("the new master has %d of %d bytes", b.logEnd(), a.logEnd())
		}
	})
}

func TestBrokersMoveToANewController(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b, _ := g.startPairUnderController()
		diskB, diskA := b.stop(), a.stop()

		addr, settings := g.startController()
		b, a = g.start(diskB, settings), g.start(diskA, settings)
		b.awaitLogged("name the master with electMaster")
		elect := &remoting.ElectMasterRequest{ReplicaGroup: groupOf(a.b), BrokerID: 1, DesignateElect: true}
		a.until("the election", func() bool {
			resp, err := a.b.peers.Invoke(t.Context(), addr, remoting.NewRequest(remoting.ReqElectMaster, elect))
			return err == nil && (resp.Code == remoting.CodeSuccess || resp.Code == remoting.CodeMasterStillExist)
		})
		a.sendTwoCopies("two")
		a.awaitBodies("one", "two")
	})
}

func TestRunningSlaveClaimsItsRemovedIDAgain(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		addr, settings := g.startController()
		a := g.start(nil, settings)
		a.awaitMastership()
		b := g.start(nil, settings)
		a.sendTwoCopies("one")
		succeeds := func(code int32, h remoting.Header) bool {
			resp, err := a.b.peers.Invoke(t.Context(), addr, remoting.NewRequest(code, h))
			return err == nil && resp.Code == remoting.CodeSuccess
		}
		group := groupOf(a.b)
		clean := &remoting.CleanBrokerDataRequest{BrokerIDs: "2", CleanLivingBroker: true}
		clean.BrokerName = group.BrokerName
		if !succeeds(remoting.ReqCleanBrokerData, clean) {
			t.Fatal("the id was not removed")
		}
		a.until("the slave's return to the in-sync set", func() bool {
			b.b.agent.Wake()
			return succeeds(remoting.ReqElectMaster, &remoting.ElectMasterRequest{ReplicaGroup: group, BrokerID: 2, DesignateElect: true})
		})
	})
}

func TestControllerSettingsAreChecked(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		for setting, want := range map[string]string{"controllerAddr=": "needs the addresses", "brokerHeartbeatInterval=4000": "must be longer"} {
			if _, err := g.try(g.options(nil, asControlled+" "+setting)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", setting, err)
			}
		}
	})
}

// The log of the first winner is flushed and gets no new bytes, so it shows no fault.
func TestElectedBrokerThatCannotTakeOverIsReplaced(t *testing.T) {
	for _, fault := range []string{"fails", "hangs"} {
		runWithGroup(t, fault, func(t *testing.T, g *replicaGroup) {
			addr, settings := g.startController()
			settings += " brokerHeartbeatInterval=20"
			a := g.start(nil, settings)
			a.awaitMastership()
			o := g.options(nil, settings+" brokerElectionPriority=1")
			disk := faultfs.New(o.FS)
			o.FS = disk
			b := g.startWith(o)
			c := g.start(nil, settings+" brokerElectionPriority=2")
			a.until("three brokers in sync", func() bool {
				req := remoting.NewRequest(remoting.ReqGetReplicaInfo, &remoting.BrokerNameRequest{BrokerName: a.b.config().BrokerName})
				resp, err := a.b.peers.Invoke(t.Context(), addr, req)
				return err == nil && len(Body(t, resp, new(remoting.SyncStateSet)).Members) == 3 && len(b.b.replica.Epochs()) > 0
			})

			if fault == "fails" {
				defer disk.Fail(faultfs.OpCreate, "epochFileCheckpoint*", syscall.ENOSPC).Remove()
			} else {
				disk.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Hook: func(faultfs.Call) { <-t.Context().Done() }})
				impatient := *b.b.config()
				impatient.HAMaxLag = 20 * time.Millisecond
				b.b.setConfig(&impatient) // UpdateSettings would wait for the disk
			}
			a.stop()
			c.awaitMastership()
		})
	}
}

func groupOf(b *Broker) remoting.ReplicaGroup {
	return remoting.ReplicaGroup{ClusterName: b.config().ClusterName, BrokerName: b.config().BrokerName}
}
