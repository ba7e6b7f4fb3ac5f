package broker

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

const withSyncs = " flushDiskType=SYNC_FLUSH syncFlushTimeout=60000"

// A slowMaster is a master whose log waits for its sync until the test releases it.
type slowMaster struct {
	*groupMember
	files *memfs.FS
	disk  *faultfs.FS
}

func (g *replicaGroup) startSlowMaster(settings string) *slowMaster {
	m := &slowMaster{files: memfs.NewCrashable(1)}
	o := g.options(m.files, settings+withSyncs)
	m.disk = faultfs.New(m.files)
	o.FS = m.disk
	m.groupMember = g.startWith(o)
	return m
}

// sendUnsynced stores a message whose sync ends with release. The channel gets the code of the response.
func (m *slowMaster) sendUnsynced(text string) (code <-chan int32, release func()) {
	released, codes := make(chan struct{}), make(chan int32, 1)
	release = sync.OnceFunc(func() { close(released) })
	m.t.Cleanup(release)
	isOfLog := func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog") }
	m.disk.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Match: isOfLog, Hook: func(faultfs.Call) { <-released }})
	before := m.logEnd()
	req := remoting.NewRequest(remoting.ReqSendMessageV2, SendHeader("T", 0))
	req.Body = []byte(text)
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	go func() {
		defer cancel()
		if resp, err := m.b.peers.Invoke(ctx, m.b.addr, req); err == nil {
			codes <- resp.Code
		}
		close(codes)
	}()
	m.until("the record", func() bool { return m.logEnd() > before })
	time.Sleep(time.Second) // for the slave's copy, its sync and the next confirm offset
	return codes, release
}

// startSlowPair returns a master and its slave, which both have the message "one". The test plays the controller.
func (g *replicaGroup) startSlowPair(restartBeginsEpoch bool) (*slowMaster, *groupMember) {
	master, slave := g.startSlowMaster(asControlled), g.start(nil, asControlled+withSyncs+" slaveReadEnable=true")
	master.b.replica.SetRestartBeginsEpoch(restartBeginsEpoch)
	master.lead(1, 1)
	master.CreateTopic("T", 1)
	slave.follow(2, master.groupMember)
	master.agree(1, 2)
	master.Send("T", 0, "one")
	return master, slave
}

func TestSlaveSyncsWhileItsMasterDoes(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		_, settings := g.startController()
		master := g.startSlowMaster(settings)
		master.awaitMastership()
		master.CreateTopic("T", 1)
		slave := g.start(nil, settings+withSyncs+" slaveReadEnable=true")
		master.sendTwoCopies("one")

		code, release := master.sendUnsynced("two")
		if synced := int64(slave.b.store.Replication().Flushed()); synced != master.logEnd() {
			t.Errorf("the slave has synced %d of %d bytes", synced, master.logEnd())
		}
		if len(code) > 0 {
			t.Fatalf("the send ends with code %d before the master's sync", <-code)
		}
		if got := slave.Bodies("T", 0, 0); len(got) != 1 {
			t.Errorf("before the master's sync, the slave serves %q", got)
		}
		release()
		if got, ok := <-code; !ok || got != remoting.CodeSuccess {
			t.Errorf("the send ends with code %d; it has a response: %t", got, ok)
		}
		slave.awaitBodies("one", "two")
	})
}

func TestSlaveGetsOnlyWhatIsSyncedUnlessARestartBeginsAnEpoch(t *testing.T) {
	check := func(t *testing.T, master *slowMaster, slave *groupMember) {
		before := master.logEnd()
		_, release := master.sendUnsynced("two")
		if slave.logEnd() != before {
			t.Errorf("the slave's log ends at %d, and the master has synced %d bytes", slave.logEnd(), before)
		}
		release()
		slave.awaitLogOf(master.groupMember)
	}
	runWithGroup(t, "under a Java controller", func(t *testing.T, g *replicaGroup) {
		master, slave := g.startSlowPair(false)
		check(t, master, slave)
	})
	runWithGroup(t, "without a controller", func(t *testing.T, g *replicaGroup) {
		master := g.startSlowMaster("brokerRole=ASYNC_MASTER")
		slave := g.start(nil, asSlave+withSyncs)
		master.Send("T", 0, "one")
		slave.awaitLogOf(master.groupMember)
		check(t, master, slave)
	})
}

// The master still counts the slave's ack, so the slave must not take the record for a diverged one.
func TestSlaveThatConnectsAgainKeepsWhatItsMasterHasNotSynced(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.startSlowPair(true)
		_, release := master.sendUnsynced("two")
		slave.must(slave.b.replica.BecomeSlave(t.Context(), 2, 1, ""))
		slave.follow(2, master.groupMember)
		time.Sleep(15 * time.Second)
		if log := slave.logText(); slave.logEnd() != master.logEnd() || strings.Contains(log, "corrupt") {
			t.Errorf("the slave has %d of %d bytes, or takes the master's log for corrupt", slave.logEnd(), master.logEnd())
		}
		release()
		slave.awaitBodies("one", "two")
	})
}

func TestSlaveCutsWhatItsMasterHasLostWithItsPower(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.startSlowPair(true)
		_, release := master.sendUnsynced("lost")
		disk, slavesDisk := master.files.CrashClone(memfs.LoseUnsynced), slave.stop()
		release()
		stopBroker(t, master.b)

		again := g.start(disk, asControlled+withSyncs)
		again.lead(1, 3)
		again.Send("T", 0, "two")
		slave = g.start(slavesDisk, asControlled+withSyncs+" slaveReadEnable=true")
		slave.follow(2, again)
		slave.awaitLogged("quarantined")
		slave.awaitBodies("one", "two")
	})
}
