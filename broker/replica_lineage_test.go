package broker

import (
	"bytes"
	"regexp"
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

const keepsItsState = "keeps its log and tables"

func TestMasterFromABackUpImposesNothing(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const asMaster = "brokerRole=ASYNC_MASTER" + withInnerUser
		master := g.startAsInner(asMaster)
		master.newUser("dismissed", "Topic:T Get")
		master.Send("T", 0, "a")
		slave := g.startAsInner(asSlave)
		master.awaitSlaves(1)
		backUp := master.stop().CrashClone(memfs.KeepAll)
		master = g.start(master.stop(), asSyncMaster+withInnerUser)
		master.Peer = master.as("inner")
		master.awaitSlaves(1)
		master.Send("T", 0, "b")
		master.Answered(0, access.ReqDeleteUser, "", "username", "dismissed")
		master.CreateTopic("Later", 1)
		slaveDisk := slave.stop()
		master.stop()

		master = g.start(backUp, asMaster)
		slave = g.start(slaveDisk, asSlave+withInnerUser)
		slave.awaitLogged(keepsItsState)
		slave.wantUser("dismissed", denied)

		master = g.start(master.stop(), asMaster)
		master.Peer = master.as("inner")
		master.awaitSlaves(1)
		master.wantUser("dismissed", denied)
		master.wantBodies("T", 0, "a", "b")
		if _, ok := master.b.topics.Get("Later"); !ok {
			t.Error("the topic is lost")
		}
	})
}

func TestReplacedMasterDoesNotUndoWhatItsSuccessorConfirmed(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const asSecondSlave = "brokerRole=SLAVE brokerId=2"
		a, b := g.pair()
		c := g.start(nil, asSecondSlave)
		a.awaitSlaves(2)
		a.CreateTopic("Both", 1)
		a.Send("T", 0, "a")
		b.awaitLogOf(a)
		bDisk, cDisk := b.stop(), c.stop()
		a.awaitSlaves(0)
		a.sendCode("unconfirmed")
		aDisk := a.stop()
		b = g.start(bDisk, asSyncMaster)
		c = g.start(cDisk, asSecondSlave)
		b.awaitSlaves(1)
		b.Send("T", 0, "confirmed")
		c.until("the version of the tables", func() bool { return bytes.Equal(versionIn(c.b.opts.FS), versionIn(bDisk)) })
		before := c.logBytes()
		b.stop()

		g.start(aDisk, asSyncMaster)
		c.awaitLogged(keepsItsState)
		if !bytes.Equal(c.logBytes(), before) {
			t.Error("the log has changed")
		}
	})
}

const versionFile = "/store/config/tablesVersion.json"

var versionField = regexp.MustCompile(`"version":\d+`)

func versionIn(disk vfs.FS) []byte {
	data, _ := vfs.ReadFile(disk, versionFile, 1<<20)
	return versionField.Find(data)
}

func TestNewerTablesWinWhateverTheClocksSay(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.pair()
		a.CreateTopic("Common", 1)
		aDisk, bDisk := a.stop(), b.stop()
		// a has been restarted since, with a clock that is far ahead.
		data, err := vfs.ReadFile(aDisk, versionFile, 1<<20)
		a.must(err)
		a.must(vfs.WriteFileAtomic(aDisk, versionFile, bytes.Replace(data, versionIn(aDisk), []byte(`"version":99999999999999`), 1)))
		b = g.start(bDisk, "brokerRole=ASYNC_MASTER")
		b.CreateTopic("Later", 1)
		b.stop()

		g.start(aDisk, asSlave)
		b = g.start(bDisk, "brokerRole=ASYNC_MASTER")
		if _, ok := b.b.topics.Get("Later"); !ok {
			t.Error("the older tables have replaced the newer ones")
		}
	})
}

func TestSlaveKeepsItsLogFromASyncMasterThatHasLostItsDisk(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		master.Send("T", 0, "confirmed")
		disk := slave.stop()
		master.stop()
		master = g.syncMaster()
		master.sendCode("unconfirmed")
		slave = g.start(disk, asSlave)
		slave.awaitLogged(keepsItsState)
		slave.wantBodies("T", 0, "confirmed")
		master.set("inSyncReplicas", "1")
		slave.awaitLogOf(master)
	})
}
