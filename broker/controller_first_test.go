package broker

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

// loneStore returns the disk of a broker that has run alone on disk and has stored a message.
func (g *replicaGroup) loneStore(disk *memfs.FS, text string) *memfs.FS {
	m := g.start(disk, "")
	m.CreateTopic("T", 1)
	m.Send("T", 0, text)
	return m.stop()
}

func (m *groupMember) wantNothingSetAside() {
	m.t.Helper()
	if n := m.b.replica.Status().SetAside; n != 0 {
		m.t.Fatalf("%d bytes were set aside", n)
	}
}

// replicas 3
func TestLoneBrokerThatStartsLastBecomesTheMaster(t *testing.T) {
	for _, name := range []string{"others are empty", "it has crashed", "master has an older copy"} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			_, settings := g.startController()
			disk := g.loneStore(nil, "one")
			var first *memfs.FS
			if name == "master has an older copy" {
				first = disk.CrashClone(memfs.LoseUnsynced)
			}
			disk = g.loneStore(disk, "two")
			if name == "it has crashed" {
				m := g.start(disk, "")
				disk = m.snapshot()
				m.stop()
			}
			a := g.start(first, settings)
			a.awaitMastership()
			b := g.start(nil, settings)
			a.until("two brokers in sync", func() bool { _, err := a.b.replica.Admit(); return err == nil })

			lone := g.start(disk, settings)
			lone.until("a decision", func() bool { return lone.b.replica.Role().Master || lone.b.replica.Status().SetAside > 0 })
			lone.wantNothingSetAside()
			lone.sendTwoCopies("three")
			lone.awaitBodies("one", "two", "three")
			a.awaitLogOf(lone)
			b.awaitLogOf(lone)
		})
	}
}

// replicas 3
func TestMasterConfirmsNothingWhileItsRoleIsClaimed(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		lone, a := g.start(g.loneStore(nil, "one"), asControlled), g.start(nil, asControlled+" slaveTimeout=50 haMaxTimeSlaveNotCatchup=600000")
		a.lead(1, 1)
		a.CreateTopic("T", 1)
		lone.follow(2, a)
		a.agree(1, 2)
		if code := a.sendCode("unconfirmed"); code != remoting.CodeServiceNotAvailable {
			t.Errorf("the send got %d", code)
		}
		lone.wantNothingSetAside()
		lone.lead(2, 2)
		a.follow(1, lone)
		a.awaitLogOf(lone)
		lone.awaitBodies("one")
	})
}

// replicas 3
func TestOperatorChoosesBetweenALoneBrokersLogAndTheMasters(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		addr, settings := g.startController()
		disk := g.loneStore(nil, "one")
		a := g.start(nil, settings+" minInSyncReplicas=1")
		a.awaitMastership()
		a.CreateTopic("T", 1)
		a.Send("T", 0, "other")

		lone := g.start(disk, settings)
		lone.until("a decision", func() bool {
			return strings.Contains(lone.logText(), "cleanBrokerMetadata") || lone.b.replica.Status().SetAside > 0
		})
		lone.wantNothingSetAside()
		a.awaitBodies("other")

		disk = a.stop()
		group := groupOf(lone.b)
		command := func(code int32, h remoting.Header) {
			lone.until(remoting.RequestName(code), func() bool {
				resp, err := lone.b.peers.Invoke(t.Context(), addr, remoting.NewRequest(code, h))
				return err == nil && resp.Code == remoting.CodeSuccess
			})
		}
		command(remoting.ReqCleanBrokerData, &remoting.CleanBrokerDataRequest{ReplicaGroup: group, BrokerIDs: "1"})
		command(remoting.ReqElectMaster, &remoting.ElectMasterRequest{ReplicaGroup: group, BrokerID: 2, DesignateElect: true})
		lone.awaitMastership()
		g.start(disk, settings)
		lone.sendTwoCopies("two")
		lone.awaitBodies("one", "two")
	})
}
