package broker

import (
	"strings"
	"testing"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

func TestSecondMasterOfOneNameDoesNotStart(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		first := g.syncMaster()
		if _, err := Start(t.Context(), g.options(nil, asSyncMaster)); err == nil || !strings.Contains(err.Error(), first.b.addr+": the group has a master already") {
			t.Error(err)
		}
	})
}

func TestReturningMasterFetchesItsLostEndAndOffsets(t *testing.T) {
	for _, loss := range []string{"nothing", "end", "disk"} {
		runWithGroup(t, loss, func(t *testing.T, g *replicaGroup) {
			g.common = unsynced
			master, slave := g.pair()
			master.Send("T", 0, "a")
			master.must(master.b.store.Sync(t.Context()))
			disks := map[string]*memfs.FS{"end": master.snapshot()}
			master.fill(2)
			master.Send("T", 0, "b")
			master.awaitBodies("a", "b")
			master.Commit("CG", "T", 0, 1)
			slave.awaitOffset(1)
			disks["nothing"] = master.stop()
			slave.awaitBodies("a", "b")
			slave.Commit("CG", "T", 0, 2)

			master = g.start(disks[loss], asSyncMaster)
			if at, err := master.Offset("CG", "T", 0); at != 2 || master.logEnd() != slave.logEnd() {
				t.Fatalf("offset %d, %v; log to %d of %d", at, err, master.logEnd(), slave.logEnd())
			}
			master.awaitSlaves(1)
			master.Send("T", 0, "c")
			master.awaitBodies("a", "b", "c")
			slave.awaitLogOf(master)
		})
	}
}

func TestCrashedMasterOnlyServesReadsWhileItsSlaveIsAway(t *testing.T) {
	for _, outcome := range []string{"slave returns", "slave is given up", "slave takes over"} {
		runWithGroup(t, outcome, func(t *testing.T, g *replicaGroup) {
			g.common = unsynced
			master, slave := g.pair()
			master.Send("T", 0, "flushed")
			master.must(master.b.store.Sync(t.Context()))
			master.b.replica.Reconfigured() // saves the confirm offset
			afterPowerCut := master.snapshot()
			master.Send("T", 0, "confirmed")
			slaveDisk := slave.stop()
			master.stop()

			master = g.start(g.start(afterPowerCut, asSyncMaster).stop(), asSyncMaster) // a clean stop changes nothing
			master.awaitBodies("flushed")
			if why := master.Refused(remoting.CodeServiceNotAvailable, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("x")); !strings.Contains(why, "inSyncReplicas=1") {
				t.Error(why)
			}
			switch outcome {
			case "slave returns":
				g.start(slaveDisk, asSlave)
				master.awaitSlaves(1)
				master.Send("T", 0, "next")
				master.awaitBodies("flushed", "confirmed", "next")
			case "slave is given up":
				master.set("inSyncReplicas", "1")
				master.awaitMastership()
				master.Send("T", 0, "next")
				master.awaitBodies("flushed", "next")
			case "slave takes over":
				g.start(slaveDisk, asSyncMaster)
				master.awaitLogged("the group has a master already")
			}
		})
	}
}

// Under SYNC_FLUSH a crash alone does not make a master wait.
func TestEmptyMasterThatCrashesWhileItReturnsWaitsAgain(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const syncFlush = asSyncMaster + " flushDiskType=SYNC_FLUSH"
		master, behind := g.pair()
		ahead := g.start(nil, "brokerRole=SLAVE brokerId=2")
		master.awaitSlaves(2)
		master.Send("T", 0, "both")
		behind.awaitLogOf(master)
		behindDisk := behind.stop()
		master.awaitSlaves(1)
		master.Send("T", 0, "confirmed")
		master.stop()
		aheadDisk := ahead.b.opts.FS.(*memfs.FS)
		ahead.must(ahead.b.server.Close()) // the name server still lists it
		g.start(behindDisk, asSlave)

		master = g.start(nil, syncFlush)
		master.awaitBodies("both")
		crashed := master.snapshot()
		master.stop()
		if master = g.start(crashed, syncFlush); !master.b.replica.Role().Returning {
			t.Fatal("the master takes messages without the slave that has confirmed one")
		}
		ahead.stop()
		g.start(aheadDisk, "brokerRole=SLAVE brokerId=2")
		master.awaitMastership()
		master.awaitBodies("both", "confirmed")
		crashed = master.snapshot()
		master.stop()
		if _, err := crashed.Stat("/store/config/mayLackMessages"); err == nil {
			t.Error("the next crash would make a complete master wait")
		}
	})
}

func TestStrangerAtTheAddressOfASlaveDoesNotEndTheWait(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		afterPowerCut := master.snapshot()
		master.Send("T", 0, "confirmed")
		slave.stop()
		master.stop()
		stranger := g.start(nil, "brokerName=other")
		members := `{"brokerAddrs":{"1":"` + stranger.b.addr + `"}}`
		master.must(vfs.WriteFileAtomic(afterPowerCut, "/store/config/replicas.json", []byte(members)))
		if !g.start(afterPowerCut, asSyncMaster).b.replica.Role().Returning {
			t.Error("the master takes messages without its slave")
		}
	})
}

func TestOfTwoWaitingMastersTheLongerLogWins(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.common = unsynced
		master, ahead := g.pair()
		master.Send("T", 0, "flushed")
		master.must(master.b.store.Sync(t.Context()))
		shortDisk := master.snapshot()
		master.Send("T", 0, "confirmed")
		ahead.must(ahead.b.store.Sync(t.Context()))
		longDisk := ahead.snapshot()
		ahead.stop()
		master.stop()
		const members = "/store/config/replicas.json"
		master.must(vfs.WriteFileAtomic(longDisk, members, []byte(`{"brokerAddrs":{"2":"127.0.0.1:0"}}`))) // a slave that is away
		long := g.start(longDisk, asSyncMaster)
		long.must(long.b.registrar.RegisterAll(t.Context()))

		master.must(vfs.WriteFileAtomic(shortDisk, members, []byte(`{"brokerAddrs":{"1":"`+long.b.addr+`"}}`)))
		short := g.start(shortDisk, asSyncMaster)
		if !short.b.replica.Role().Returning {
			t.Fatal("the master with the shorter log takes messages")
		}
		long.set("inSyncReplicas", "1")
		long.awaitMastership()
		long.awaitBodies("flushed", "confirmed")
		short.awaitLogged("the group has a master already")
	})
}

// The classic stream names no broker, so the slave has to introduce itself.
func TestCrashedMasterWithoutANameServerAsksItsSlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const noNames = " namesrvAddr="
		master, slave := g.start(nil, asSyncMaster+noNames), g.start(nil, asSlave+noNames)
		slave.b.replica.SetMaster(master.b.addr)
		master.awaitSlaves(1)
		master.Send("T", 0, "flushed")
		master.must(master.b.store.Sync(t.Context()))
		afterPowerCut := master.snapshot()
		master.Send("T", 0, "confirmed")
		master.stop()

		master = g.start(afterPowerCut, asSyncMaster+noNames)
		master.awaitSlaves(1)
		master.awaitBodies("flushed", "confirmed")
	})
}

func TestMasterRemembersASlaveThatRegistersAfterItHasConnected(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.syncMaster()
		master.rawSlave(classicReport(0))
		master.awaitSlaves(1)
		g.start(nil, asSlave+" mappedFileSizeCommitLog=128KiB") // registers, and never connects
		master.until("the list of replicas", func() bool { return replica.HadReplicas(master.b.opts.FS, master.b.opts.Dir) })
	})
}
