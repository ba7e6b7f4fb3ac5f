package broker

import (
	"bytes"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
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
		a.sendOneway("unconfirmed")
		aDisk := a.stop()
		b = g.start(bDisk, asSyncMaster)
		c = g.start(cDisk, asSecondSlave)
		b.awaitSlaves(1)
		b.Send("T", 0, "confirmed")
		c.until("the version of the tables", func() bool { return bytes.Equal(versionIn(c.b.opts.FS), versionIn(bDisk)) })
		before := c.logBytes()
		b.stop()

		g.wantLaterHistory(aDisk, asSyncMaster)
		cDisk = c.stop()
		g.start(aDisk, asSyncMaster)
		c = g.start(cDisk, asSecondSlave)
		c.awaitLogged(keepsItsState)
		if !bytes.Equal(c.logBytes(), before) {
			t.Error("the log has changed")
		}
	})
}

func TestFormerMasterFollowsASlaveThatWasPromotedWithAFullDisk(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.pair()
		a.Send("T", 0, "a")
		a.CreateTopic("Both", 1)
		bDisk, aDisk := b.stop(), a.stop()
		a = g.start(aDisk, asAsyncMaster)
		a.Send("T", 0, "lost")
		a.CreateTopic("Lost", 1)
		a.stop()

		o, disk := g.options(bDisk, asAsyncMaster), faultfs.New(bDisk)
		full := disk.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Err: syscall.ENOSPC, Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "tablesVersion") }})
		o.FS = disk
		b = g.startWith(o)
		b.awaitLogged("cannot save the version of the tables")
		b.Send("T", 0, "later")
		full.Remove()
		g.start(aDisk, asSlave).awaitBodies("a", "later")
	})
}

const asAsyncMaster = "brokerRole=ASYNC_MASTER"

// wantLaterHistory checks that a master refuses to start beside its slave, and does so at once.
func (g *replicaGroup) wantLaterHistory(disk *memfs.FS, settings string) {
	g.t.Helper()
	began := time.Now()
	if _, err := g.try(g.options(disk, settings)); err == nil || !strings.Contains(err.Error(), "has a later history") || time.Since(began) > time.Second {
		g.t.Fatalf("after %v the start has ended with %v", time.Since(began), err)
	}
}

// forkedPair returns the disks of a stopped pair that has the message "a". The master's also has "lost",
// and the one before is a snapshot of it without that message.
func (g *replicaGroup) forkedPair() (before, masterDisk, slaveDisk *memfs.FS) {
	master, slave := g.pair()
	master.Send("T", 0, "a")
	master.CreateTopic("Both", 1)
	slaveDisk, masterDisk = slave.stop(), master.stop()
	before = masterDisk.CrashClone(memfs.KeepAll)
	master = g.start(masterDisk, asAsyncMaster)
	master.Send("T", 0, "lost")
	time.Sleep(time.Second) // what follows has later store times
	return before, master.stop(), slaveDisk
}

func TestMasterDoesNotGoOnFromAnEndThatTheGroupHasLost(t *testing.T) {
	// Each loss returns the disks of the next master and of its slave.
	losses := map[string]func(before, master, slave *memfs.FS) (*memfs.FS, *memfs.FS){
		"takeover":  func(_, master, slave *memfs.FS) (*memfs.FS, *memfs.FS) { return slave, master },
		"power cut": func(before, _, slave *memfs.FS) (*memfs.FS, *memfs.FS) { return before, slave },
	}
	remedies := map[string]func(g *replicaGroup, snapshot *memfs.FS, slave *groupMember){
		"exchange the roles": func(g *replicaGroup, snapshot *memfs.FS, slave *groupMember) {
			g.start(slave.stop(), asAsyncMaster)
			g.start(snapshot, asSlave).awaitBodies("a", "later")
		},
		"move the store away": func(g *replicaGroup, _ *memfs.FS, _ *groupMember) {
			g.start(nil, asAsyncMaster).awaitBodies("a", "later")
		},
		"give the slave's state up": func(g *replicaGroup, snapshot *memfs.FS, slave *groupMember) {
			disk := slave.stop()
			slave.must(disk.Remove(versionFile))
			slave = g.start(disk, asSlave)
			master := g.start(snapshot, asAsyncMaster)
			slave.awaitLogged("was quarantined")
			slave.awaitLogOf(master)
			slave.awaitBodies("a", "lost")
		},
	}
	for loss, lose := range losses {
		for remedy, apply := range remedies {
			runWithGroup(t, loss+"/"+remedy, func(t *testing.T, g *replicaGroup) {
				before, masterDisk, slaveDisk := g.forkedPair()
				snapshot := masterDisk.CrashClone(memfs.KeepAll)
				masterDisk, slaveDisk = lose(before, masterDisk, slaveDisk)
				master, slave := g.start(masterDisk, asAsyncMaster), g.start(slaveDisk, asSlave)
				master.Send("T", 0, "later")
				master.awaitSlaves(1)
				slave.awaitBodies("a", "later")
				slave.until("the version of the tables", func() bool { return bytes.Equal(versionIn(slaveDisk), versionIn(masterDisk)) })
				master.stop()

				g.wantLaterHistory(snapshot, asAsyncMaster)
				apply(g, snapshot, slave)
			})
		}
	}
}

func TestMasterStartsBesideASlaveWithAnEarlierHistory(t *testing.T) {
	for _, loss := range []string{"takeover", "power cut"} {
		runWithGroup(t, loss, func(t *testing.T, g *replicaGroup) {
			before, ahead, behind := g.forkedPair()
			if loss == "power cut" {
				master, slave := g.start(ahead, asAsyncMaster), g.start(behind, asSlave)
				slave.awaitBodies("a", "lost")
				ahead, behind = slave.stop(), before
				master.stop()
			}
			master := g.start(behind, asAsyncMaster)
			master.Send("T", 0, "later")
			master.stop()

			slave := g.start(ahead, asSlave)
			master = g.start(behind, asAsyncMaster)
			master.awaitLogged("another history")
			slave.awaitLogged("was quarantined")
			slave.awaitBodies("a", "later")
		})
	}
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
		master.sendOneway("unconfirmed")
		slave = g.start(disk, asSlave)
		slave.awaitLogged(keepsItsState)
		slave.wantBodies("T", 0, "confirmed")
		master.set("inSyncReplicas", "1")
		slave.awaitLogOf(master)
	})
}
