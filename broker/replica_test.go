package broker

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func TestEmptySlaveGetsEveryFileAndCatchesUpAfterRestarts(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.start(nil, "")
		master.fill(3)
		slave := g.start(nil, asSlave)
		slave.awaitLogOf(master)
		disk := slave.stop()
		master.fill(2)
		slave = g.start(disk, asSlave)
		slave.awaitLogOf(master)
		master = g.start(master.stop(), "")
		master.Send("T", 0, "later")
		slave.awaitBodies("later")
		slave.awaitLogOf(master)
		if n := slave.b.replica.Status().SetAside; n != 0 {
			t.Errorf("%d bytes were set aside", n)
		}
	})
}

func TestSyncMasterWaitsForASlaveByDefault(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		for range 20 {
			if master.Peer.Send("T", 0, "x"); slave.logEnd() != master.logEnd() {
				t.Fatal("confirmed before the slave had it")
			}
		}
		slave.stop()
		master.awaitSlaves(0)
		master.Refused(remoting.CodeServiceNotAvailable, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("x"))
		master.set("inSyncReplicas", "1")
		master.Send("T", 0, "x")
	})
}

func TestSyncMasterShowsAMessageWhenItsSlaveHasIt(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.syncMaster()
		slave := master.rawSlave(classicReport(0))
		master.awaitSlaves(1)
		master.sendOneway("a")
		first := master.logEnd()
		master.sendOneway("b")
		for sent := int64(0); sent < master.logEnd(); {
			at, data := master.readFrame(slave)
			sent = at + int64(len(data))
		}
		_, err := slave.Write(classicReport(first + 50)) // a Java slave may report the middle of a record
		master.must(err)
		master.awaitBodies("a")
		master.must(slave.Close())
		master.awaitSlaves(0)
		if got := master.b.ops.Lookup().QueueEnd(t.Context(), "T", 0); got != 1 {
			t.Errorf("without the slave consumers see %d messages", got)
		}
		master.set("inSyncReplicas", "1")
		master.awaitBodies("a", "b")
	})
}

// replicas 15
func TestRestartedSyncMasterShowsOnlyWhatItsSlaveHad(t *testing.T) {
	for _, outcome := range []string{"slave returns", "slave is given up", "slave takes over"} {
		runWithGroup(t, outcome, func(t *testing.T, g *replicaGroup) {
			master, slave := g.pair()
			master.Send("T", 0, "confirmed")
			slaveDisk := slave.stop()
			master.awaitSlaves(0)
			master.sendOneway("alone")
			hides := func(m *groupMember) {
				t.Helper()
				if got, end := m.Bodies("T", 0, 0), m.b.ops.Lookup().QueueEnd(t.Context(), "T", 0); !slices.Equal(got, []string{"confirmed"}) || end != 1 {
					t.Fatalf("consumers see %q, and the end %d", got, end)
				}
			}
			master = g.start(g.start(master.stop(), asSyncMaster).stop(), asSyncMaster)
			hides(master)
			if _, err := master.b.ops.Pop(t.Context(), pop.Request{Group: "CG", Topic: "T", QueueID: -1, MaxMessages: 2, Invisible: time.Hour}); !errors.Is(err, ops.ErrCatchingUp) {
				t.Errorf("pop: %v", err)
			}
			switch outcome {
			case "slave returns":
				g.start(slaveDisk, asSlave)
				master.awaitBodies("confirmed", "alone")
			case "slave is given up":
				master.set("inSyncReplicas", "1")
				master.awaitBodies("confirmed", "alone")
			case "slave takes over":
				former := g.start(master.stop(), asSlave)
				hides(former)
				formerDisk := former.stop()
				master = g.start(slaveDisk, asSyncMaster)
				former = g.start(formerDisk, asSlave)
				master.awaitSlaves(1)
				master.Send("T", 0, "next")
				former.awaitBodies("confirmed", "next")
			}
		})
	}
}

func TestEveryKindOfWriteWaitsForTheSlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.syncMaster()
		master.set("slaveTimeout", "20")
		master.rawSlave(classicReport(0)) // never acknowledges
		master.awaitSlaves(1)
		for _, props := range [][]string{{"TRAN_MSG", "true", "PGROUP", "PG"}, nil, {"DELAY", "1"}, {"WAIT", "false"}} {
			master.wantSlaveTimeout(remoting.ReqSendMessageV2, SendHeader("T", 0, props...), []byte("x"))
		}
		master.set("inSyncReplicas", "1") // shows the messages
		master.set("inSyncReplicas", "2")
		master.Refused(remoting.CodeFlushSlaveTimeout, remoting.ReqEndTransaction, &remoting.EndTransactionRequest{ProducerGroup: "PG", CommitOrRollback: remoting.TransactionCommit}, nil)
		if err := master.b.ops.Ack(t.Context(), "CG", "T", master.popOne(time.Hour).Handle); !errors.Is(err, ops.ErrSlaveTimeout) {
			t.Errorf("ack: %v", err)
		}
		timer := master.Call(remoting.ReqSendMessageV2, SendHeader("T", 0, "TIMER_DELAY_SEC", "3600"), []byte("x"))
		if _, err := master.b.ops.Recall(t.Context(), ops.RecallRequest{Topic: "T", Handle: timer.Ext.Value("recallHandle")}); !errors.Is(err, ops.ErrSlaveTimeout) {
			t.Errorf("recall: %v", err)
		}
		if sent, err := master.b.ops.Send(t.Context(), &ops.SendRequest{Message: message.Message{Topic: "T", Body: []byte("x")}}); !errors.Is(sent.Unreplicated, ops.ErrSlaveTimeout) {
			t.Errorf("blocking send: %+v, %v", sent, err)
		}
		batch := SendHeader("T", 0)
		batch.Batch = true
		items, err := message.AppendBatchItem(nil, message.BatchItem{Body: []byte("x")})
		master.must(err)
		master.wantSlaveTimeout(remoting.ReqSendBatchMessage, batch, items)
		if why := master.Refused(remoting.CodeSystemError, remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "CG"}, nil); !strings.Contains(why, "slaves") {
			t.Error(why)
		}
	})
}

func TestStrayBytesOnTheReplicationPortCountForNothing(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.syncMaster()
		master.sendOneway("x")
		master.sendOneway("y")
		noise := make([]byte, 300)
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
		for name, first := range map[string][]byte{
			"health check":     []byte("GET / HTTP/1.1\r\n\r\n"),
			"random":           noise,
			"ahead":            classicReport(master.logEnd() + 1),
			"inside a record":  classicReport(master.logEnd() - 1),
			"negative":         classicReport(-1),
			"the other stream": append(classicReport(1<<32), classicReport(2)...),
		} {
			if n := master.awaitClosed(master.rawSlave(first)); n > 0 {
				t.Errorf("%s was sent %d bytes", name, n)
			}
		}
		master.awaitLogged("enableControllerMode must be the same")
		master.awaitClosed(master.rawSlave(append(classicReport(0), classicReport(1<<40)...)))
		master.awaitLogged("acknowledges position 1099511627776")
		master.rawSlave(nil)
		if code := master.sendCode("z"); code != remoting.CodeServiceNotAvailable {
			t.Errorf("send: code %d", code)
		}
	})
}

func TestFramesEndAtRecordBorders(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.start(nil, "")
		master.Send("F", 0, strings.Repeat("x", 40_000))
		master.Send("F", 0, strings.Repeat("y", 20_000))
		c := master.rawSlave(classicReport(0))
		defer c.Close()
		for i, want := range []int{0, 1, 1} {
			if _, data := master.readFrame(c); len(Records(t, data)) != want {
				t.Errorf("frame %d has %d bytes", i, len(data))
			}
		}
	})
}

func TestSlaveBeforeTheFirstFileGetsAllThereIs(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.start(nil, ""), g.start(nil, asSlave)
		master.Send("F", 0, "old")
		slave.awaitLogOf(master)
		end, disk := slave.logEnd(), slave.stop()
		master.fill(3)
		master.must(master.b.store.Sync(t.Context()))
		master.set("fileReservedTime", "0")
		master.until("retention", func() bool {
			_, err := master.b.store.Clean(t.Context(), store.CleanOptions{AnyHour: true})
			master.must(err)
			return master.b.store.Stats().MinOffset > 0
		})
		master.set("fileReservedTime", "72")
		c := master.rawSlave(classicReport(end))
		defer c.Close()
		if at, _ := master.readFrame(c); at != int64(master.b.store.Stats().MinOffset) {
			t.Errorf("the stream begins at %d", at)
		}
		slave = g.start(disk, asSlave)
		slave.awaitLogOf(master)
		slave.awaitLogged("has already deleted the messages that follow this log")
	})
}

func TestDivergedEndIsSetAside(t *testing.T) {
	for name, others := range map[string][]string{"ahead": nil, "same length": {"B", "C"}, "behind": {"BB", "CC", "DD"}} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			master, slave := g.pair()
			master.fill(2)
			master.Send("T", 0, "a")
			master.must(master.b.store.Sync(t.Context()))
			older, common := master.snapshot(), master.logEnd()
			master.Send("T", 0, "b")
			master.Send("T", 0, "c")
			slave.awaitBodies("a", "b", "c")
			slave.b.offsets.Commit("CG", "T", 0, 3)
			end, disk := slave.logEnd(), slave.stop()
			master.stop()

			master = g.start(older, "")
			for _, text := range others {
				master.Send("T", 0, text)
			}
			slave = g.start(disk, asSlave)
			slave.awaitLogged("diverged")
			slave.awaitLogOf(master)
			slave.awaitBodies(append([]string{"a"}, others...)...)
			if kept, err := disk.List("/store/diverged"); len(kept) != 1 || slave.b.replica.Status().SetAside != end-common {
				t.Errorf("kept %v, %v, %d bytes instead of %d", kept, err, slave.b.replica.Status().SetAside, end-common)
			}
			if at, _ := slave.b.offsets.Query("CG", "T", 0); at != 0 {
				t.Errorf("the group keeps offset %d from the other history", at)
			}
		})
	}
}

func TestSlaveFinishesACutWhenItsDiskHasRoomAgain(t *testing.T) {
	for when, full := range map[string]faultfs.Rule{
		"before the queues are cut": {Ops: faultfs.OpWrite, Name: "checkpoint"},
		"while log files are moved": {Ops: faultfs.OpRename | faultfs.OpCreate, Name: "0*", Nth: 2},
		"after the log is cut":      {Ops: faultfs.OpWrite, Name: "checkpoint", Nth: 3},
	} {
		runWithGroup(t, when, func(t *testing.T, g *replicaGroup) {
			master, slave := g.pair()
			master.Send("T", 0, "a")
			master.must(master.b.store.Sync(t.Context()))
			older, common := master.snapshot(), master.logEnd()
			master.Send("T", 0, "b")
			master.fill(2)
			slave.awaitLogOf(master)
			end, o := slave.logEnd(), g.options(slave.stop(), asSlave)
			master.stop()

			master = g.start(older, "")
			master.Send("T", 0, "B")
			disk := faultfs.New(o.FS)
			o.FS, full.Err = disk, faultfs.ErrNoSpace
			disk.Inject(faultfs.Rule{Ops: faultfs.OpMkdirAll, Name: "/store/diverged/*/commitlog", Count: 1, Hook: func(faultfs.Call) { disk.Inject(full) }})
			slave = g.startWith(o)
			slave.awaitLogged("disk full")
			disk.Clear()
			slave.awaitBodies("a", "B")
			if n := strings.Count(slave.logText(), "was quarantined"); n != 1 || slave.b.replica.Status().SetAside != end-common {
				t.Errorf("%d lines and %d bytes, want 1 and %d", n, slave.b.replica.Status().SetAside, end-common)
			}
		})
	}
}

// A Java slave does not compare. Here a broker that cannot follow stands for its port.
func TestMasterRefusesASlaveWithAnotherHistory(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const stuck = " mappedFileSizeCommitLog=128KiB"
		other := g.start(nil, stuck)
		other.Send("T", 0, "a")
		other = g.start(other.stop(), asSlave+stuck)
		master := g.start(nil, "")
		master.Send("T", 0, "b")
		master.awaitClosed(master.rawSlave(classicReport(other.logEnd())))
		master.awaitLogged("another history")
	})
}

func TestSlaveRefusesAnUnfitMaster(t *testing.T) {
	for told, settings := range map[string]string{
		"mappedFileSizeCommitLog is 65536": "mappedFileSizeCommitLog=128KiB",
		"belongs to another group":         "brokerClusterName=Other",
	} {
		runWithGroup(t, told, func(t *testing.T, g *replicaGroup) {
			master := g.start(nil, "")
			master.Send("T", 0, "a")
			slave := g.start(nil, asSlave+" namesrvAddr= "+settings)
			slave.OK(remoting.ReqExchangeBrokerHAInfo, &remoting.HAInfo{MasterHAAddress: master.b.haAddr(), MasterAddress: master.b.addr}, nil)
			if slave.awaitLogged(told); slave.logEnd() != 0 {
				t.Error("it has copied")
			}
		})
	}
}

func TestFixedMasterAddressNeedsNoNameServer(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.start(nil, "brokerRole=ASYNC_MASTER namesrvAddr= listenPort=10911").Send("T", 0, "a")
		g.start(nil, asSlave+" namesrvAddr= haMasterAddress=127.0.0.1:10912").awaitBodies("a")
	})
}

func TestSlaveWithSyncFlushAcknowledgesWhatIsOnItsDisk(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.syncMaster(), g.start(nil, asSlave+" flushDiskType=SYNC_FLUSH")
		master.awaitSlaves(1)
		for range 50 {
			master.Peer.Send("T", 0, "a")
			if flushed := slave.b.store.Replication().Flushed(); int64(flushed) != master.logEnd() {
				t.Fatalf("flushed to %d of %d", flushed, master.logEnd())
			}
		}
	})
}

func TestStatusAndMetricsShowLagAndAStoppedReplica(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		shows := func(m *groupMember, line string) {
			t.Helper()
			m.until(line, func() bool {
				w := httptest.NewRecorder()
				m.b.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
				return strings.Contains(w.Body.String(), "\ngantry_replica_"+line+"\n")
			})
		}
		master.Send("T", 0, "a")
		if st := Body(t, master.OK(remoting.ReqGetBrokerHAStatus, nil, nil), new(remoting.HAStatus)); st.InSyncSlaveNums != 1 || st.Slaves[0].SlaveAckOffset != master.logEnd() {
			t.Errorf("master: %+v", st)
		}
		if st := Body(t, slave.OK(remoting.ReqGetBrokerHAStatus, nil, nil), new(remoting.HAStatus)); st.Master || st.Client.MasterAddr != master.b.haAddr() {
			t.Errorf("slave: %+v", st)
		}
		shows(master, "stopped 0")
		shows(slave, "stopped 0")
		c := master.rawSlave(classicReport(0))
		shows(master, "lag_bytes "+fmt.Sprint(master.logEnd()))
		master.must(c.Close())
		slave.stop()
		shows(master, "stopped 1")
	})
}

// With access control, a client's position must be in a queue. That of a deleted topic is not.
func TestLogsAreComparedByRecordsThatNoQueueHas(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const inner = ` authenticationEnabled=true innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"inner-secret"}`
		master := g.start(nil, asSyncMaster+" inSyncReplicas=1"+inner)
		master.set("inSyncReplicas", "0")
		slave := g.start(nil, asSlave+inner)
		master.awaitSlaves(1)
		client := master.as("inner")
		client.Send("Gone", 0, "old")
		master.must(master.b.store.Sync(t.Context()))
		afterPowerCut := master.snapshot()
		slave.until("the queue", func() bool { _, _, err := slave.b.store.QueueRange("Gone", 0); return err == nil })
		slave.until("a copy of the topic", func() bool { _, ok := slave.b.topics.Get("Gone"); return ok })
		master.must(master.b.ops.Changes().DeleteTopic(t.Context(), "Gone"))
		slave.until("the queue's removal", func() bool { _, _, err := slave.b.store.QueueRange("Gone", 0); return err != nil })
		client.Send("T", 0, "confirmed")
		confirmed := master.logEnd()
		master.stop()

		if master = g.start(afterPowerCut, asSyncMaster+inner); master.logEnd() < confirmed {
			t.Errorf("the master has %d of %d confirmed bytes", master.logEnd(), confirmed)
		}
		if master.awaitSlaves(1); slave.b.replica.Status().SetAside != 0 {
			t.Error("the slave has set confirmed messages aside")
		}
	})
}

func TestSlaveKeepsWhatItsMasterCannotRead(t *testing.T) {
	for name, harm := range map[string]func(master *groupMember, disk *faultfs.FS) (undo func()){
		"read error": func(_ *groupMember, disk *faultfs.FS) func() {
			return disk.Fail(faultfs.OpRead|faultfs.OpMapRead, "/store/commitlog/*", syscall.EIO).Remove
		},
		"flipped byte": func(master *groupMember, disk *faultfs.FS) func() {
			at := int64(bytes.Index(master.logBytes(), []byte("confirmed")))
			write := func(c byte) {
				f, err := disk.Open("/store/commitlog/00000000000000000000", vfs.ReadWrite)
				master.must(err)
				_, err = f.WriteAt([]byte{c}, at)
				master.must(errors.Join(err, f.Close()))
			}
			write('C')
			return func() { write('c') }
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			o := g.options(nil, "")
			disk := faultfs.New(o.FS)
			o.FS = disk
			master, slave := g.startWith(o), g.start(nil, asSlave)
			master.Send("T", 0, "confirmed")
			slave.awaitLogOf(master)
			slaveDisk := slave.stop()

			undo := harm(master, disk)
			slave = g.start(slaveDisk, asSlave)
			slave.until("the comparison", func() bool {
				return strings.Contains(slave.logText(), "compare the logs") || slave.b.replica.Status().SetAside != 0
			})
			if undo(); slave.b.replica.Status().SetAside != 0 {
				t.Fatal("the slave has set the only readable copy aside")
			}
			master.Send("T", 0, "next")
			slave.awaitBodies("confirmed", "next")
		})
	}
}

func TestSlaveReportsARecordThatReachesBeyondTheMastersLog(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.start(nil, "")
		master.Send("T", 0, "intact")
		damaged := master.logEnd()
		master.Send("T", 0, "damaged")
		master.Send("T", 0, "behind")
		damageLog(t, master.b, damaged+2, 0x40) // the size grows by 16 KiB

		slave := g.start(nil, asSlave)
		slave.awaitLogged("has a corrupt size")
		slave.awaitBodies("intact")
	})
}

// The master answers for a record with a corrupt magic as for a position inside a record.
func TestSlaveKeepsARecordWhoseHeadIsDamagedAtItsMaster(t *testing.T) {
	for name, c := range map[string]struct{ before, behind, files int }{
		"only record":        {},
		"last record":        {before: 1},
		"in an earlier file": {before: 1, behind: 1, files: 1},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			master, slave := g.start(nil, ""), g.start(nil, asSlave)
			for range c.before {
				master.Send("T", 0, strings.Repeat("x", 5000))
			}
			damaged := master.logEnd()
			master.Send("T", 0, strings.Repeat("x", 3000))
			for range c.behind {
				master.Send("T", 0, "behind")
			}
			slave.awaitLogOf(master)
			slaveDisk := slave.stop()
			master.fill(c.files)
			damageLog(t, master.b, damaged+4, 0)

			slave = g.start(slaveDisk, asSlave)
			slave.until("the comparison", func() bool {
				return strings.Contains(slave.logText(), "compare the logs") || slave.b.replica.Status().SetAside != 0
			})
			if slave.b.replica.Status().SetAside != 0 {
				t.Fatal("the slave has set the only readable copy aside")
			}
		})
	}
}
