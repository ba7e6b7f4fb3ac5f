package broker

import (
	"errors"
	"net"
	"path"
	"slices"
	"strings"
	"testing"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func TestSlaveServesReadsAndRefusesWrites(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		held := slave.Later(remoting.ReqPullMessage, HoldHeader("T", 0, 0))
		master.Send("T", 0, "a")
		if resp := Await(t, held); resp.Code != remoting.CodeSuccess {
			t.Errorf("held pull: %v", resp)
		}
		if resp := slave.Call(remoting.ReqPullMessage, PullHeader("T", 0, 9), nil); resp.Code != remoting.CodePullRetryImmediately || resp.Ext.Value("nextBeginOffset") != "9" {
			t.Errorf("pull behind the end: %v", resp)
		}
		slave.Refused(remoting.CodeServiceNotAvailable, remoting.ReqSendMessageV2, SendHeader("New", 0), []byte("x"))
		slave.Refused(remoting.CodeServiceNotAvailable, remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "CG"}, nil)
		slave.Refused(remoting.CodeSlaveNotAvailable, remoting.ReqEndTransaction, &remoting.EndTransactionRequest{CommitOrRollback: remoting.TransactionCommit}, nil)
		slave.Refused(remoting.CodeSystemError, remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "T"}, nil)

		master.set("accessMessageInMemoryMaxRatio", "0")
		for enabled, want := range map[string]string{"false": "0", "true": "1"} {
			master.set("slaveReadEnable", enabled)
			if got := master.OK(remoting.ReqPullMessage, PullHeader("T", 0, 0), nil).Ext.Value("suggestWhichBrokerId"); got != want {
				t.Errorf("slaveReadEnable=%s suggests %s", enabled, got)
			}
		}
	})
}

func TestBrokerIsFencedUntilItHasARoleAndThenRegistersAtOnce(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.start(nil, asControlled), g.start(nil, asControlled)
		master := a.routedMaster
		if code := a.sendCode("x"); code != remoting.CodeServiceNotAvailable || master() != "" {
			t.Fatalf("code %d, master %q", code, master())
		}
		a.lead(1, 1)
		b.lead(2, 2)
		b.until("the route", func() bool { return master() == b.b.addr })
		if a.must(a.b.registrar.RegisterAll(t.Context())); master() != b.b.addr {
			t.Error("the deposed master is back in the route")
		}
		if b.follow(2, a); !b.b.replica.Role().Master {
			t.Error("an older epoch was obeyed")
		}
	})
}

func TestCutOffMasterConfirmsNothingAndShowsNothing(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "confirmed")
		b.lead(2, 2) // a hears nothing of it
		a.awaitSlaves(0)
		a.set("slaveTimeout", "30")
		a.b.replica.Propose()
		a.wantSlaveTimeout(remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("alone"))
		a.awaitBodies("confirmed")
		if got := b.Send("T", 0, "next").QueueOffset; got != 1 {
			t.Errorf("queue offset %d", got)
		}
		a.follow(1, b)
		b.agree(1, 2)
		a.awaitBodies("confirmed", "next")
		a.awaitLogOf(b)
	})
}

func TestEpochsWithoutMessagesAreKept(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		b.lead(2, 2)
		a.awaitSlaves(0)
		a.sendOneway("a")
		b.Send("T", 0, "b")
		a.follow(1, b)
		a.awaitBodies("b")
		end := message.PhysicalOffset(b.logEnd())
		b.lead(2, 3) // the master stays
		b.Send("T", 0, "c")
		a.awaitBodies("b", "c")
		a = g.start(a.stop(), asControlled)
		if got := a.b.replica.Epochs(); !slices.Equal(got, []replica.Epoch{{Number: 1}, {Number: 2}, {Number: 3, Start: end}}) {
			t.Error(got)
		}
		if got := Body(t, b.OK(remoting.ReqGetBrokerEpochCache, nil, nil), new(remoting.EpochCache)); len(got.Epochs) != 3 || got.Epochs[1].EndOffset != int64(end) {
			t.Errorf("%+v", got)
		}
	})
}

func TestRestartedMasterOfAnEpochFetchesItsLostEnd(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		older := a.snapshot()
		a.Send("T", 0, "confirmed")
		a.stop()
		if a = g.start(older, asControlled); !a.b.replica.MayLack() {
			t.Error("a crashed broker claims to be whole")
		}
		a.must(a.b.replica.BecomeMaster(t.Context(), 1, 1, 101, []int64{1, 2}))
		b.follow(2, a)
		a.awaitBodies("confirmed")
	})
}

func TestCrashIsRememberedUntilTheBrokerHasCaughtUp(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.common = unsynced
		a, b := g.controlledPair()
		a.Send("T", 0, "confirmed")
		crashed := b.snapshot()
		b.stop()
		if b = g.start(g.start(crashed, asControlled).stop(), asControlled); !b.b.replica.MayLack() {
			t.Fatal("a clean stop has hidden the crash")
		}
		b.follow(2, a)
		b.until("the comparison", func() bool { return !b.b.replica.MayLack() })
		if g.start(b.stop(), asControlled).b.replica.MayLack() {
			t.Error("the crash is never forgotten")
		}
	})
}

func TestTransactionStaysOpenUntilItsCommitIsWritten(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "half", "TRAN_MSG", "true", "PGROUP", "PG")
		b.set("minInSyncReplicas", "2")
		b.lead(2, 2)
		if why := b.Refused(remoting.CodeSystemError, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("x")); why != "in-sync replicas not enough" {
			t.Error(why)
		}
		commit := transaction.EndRequest{ProducerGroup: "PG", Commit: true}
		if _, err := b.b.ops.EndTransaction(t.Context(), commit); err == nil || b.b.ops.Transactions().Stats().Open != 1 {
			t.Fatalf("%v, %+v", err, b.b.ops.Transactions().Stats())
		}
		a.follow(1, b)
		b.agree(1, 2)
		_, err := b.b.ops.EndTransaction(t.Context(), commit)
		b.must(err)
		if a.awaitBodies("half"); a.b.ops.Transactions().Stats().Open != 0 {
			t.Error("the slave tracks transactions")
		}
	})
}

func TestRolesChangeWithATransientPool(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const pooled = asControlled + " transientStorePoolEnable=true commitIntervalCommitLog=1"
		members := []*groupMember{g.start(nil, pooled), g.start(nil, pooled)}
		for i := range 3 {
			master, slave := members[i%2], members[1-i%2]
			master.lead(int64(1+i%2), int32(1+i))
			slave.follow(int64(2-i%2), master)
			master.agree(1, 2)
			master.fill(1)
			slave.awaitLogOf(master)
		}
	})
}

func TestSlaveOfTheOtherModeIsTold(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.start(nil, asControlled)
		master.lead(1, 1)
		master.awaitClosed(master.rawSlave(classicReport(0)))
		master.awaitLogged("enableControllerMode must be the same")
		g.start(nil, asSlave).awaitLogged("enableControllerMode must be the same")
	})
}

func TestContradictoryReplicationSettingsAreRefused(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		for settings, want := range map[string]string{
			"brokerRole=SLAVE":                    "brokerId above 0",
			"brokerRole=boss":                     "must be ASYNC_MASTER",
			"brokerId=1":                          "brokerRole=SLAVE",
			asSlave + " haMasterAddress=x":        "HOST:PORT",
			asControlled + " haMasterAddress=x:1": "contradicts",
			"haAllowedAddresses=10.0.0.0/33":      "10.0.0.0/33",
		} {
			o := g.options(nil, settings)
			if err := o.Config.Validate(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", settings, err)
			}
		}
	})
}

func TestLoneBrokerServesAReadOnlyStore(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(nil, "")
		m.Send("T", 0, "one")
		o := g.options(m.stop(), "")
		o.Store.ReadOnly = true
		g.startWith(o).awaitBodies("one")
	})
}

// The background work of a master begins in open and may create topics at once.
func TestTopicsMayChangeBeforeTheBrokerServes(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		b, err := newBroker(g.options(nil, ""))
		if err != nil {
			t.Fatal(err)
		}
		ctx := t.Context()
		if err := errors.Join(b.resolve(ctx, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}), b.open(ctx)); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(b.ops.Changes().DeleteTopic(ctx, "T"), b.serve(), b.Shutdown(ctx)); err != nil {
			t.Fatal(err)
		}
	})
}

// A start that fails closes the store cleanly, so the store no longer shows the crash.
func TestCrashIsRememberedAfterAFailedStart(t *testing.T) {
	for _, file := range []string{"/store/config/consumerFilter.json", "/store/epochFileCheckpoint"} {
		runWithGroup(t, path.Base(file), func(t *testing.T, g *replicaGroup) {
			m := g.start(nil, asControlled)
			m.lead(1, 1)
			m.fill(1)
			disk := m.snapshot()
			m.must(disk.Remove("/store/checkpoint")) // a Java broker leaves none that vouches for the log
			m.must(errors.Join(disk.MkdirAll(path.Dir(file)), vfs.WriteFileAtomic(disk, file, []byte("damaged"))))
			if _, err := g.try(g.options(disk, asControlled)); err == nil {
				t.Fatal("the broker has started")
			}
			if m.must(disk.Remove(file)); !g.start(disk, asControlled).b.replica.MayLack() {
				t.Error("the failed start has hidden the crash")
			}
		})
	}
}

func TestFailedStartIsNoCrash(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const file = "/store/config/topicQueueMapping.json"
		m := g.start(nil, asControlled)
		disk := m.stop()
		m.must(vfs.WriteFileAtomic(disk, file, []byte("damaged")))
		if _, err := g.try(g.options(disk, asControlled)); err == nil {
			t.Fatal("the broker has started")
		}
		if m.must(disk.Remove(file)); g.start(disk, asControlled).b.replica.MayLack() {
			t.Error("the broker takes the failed start for a crash")
		}
	})
}

// The store forgets a crash when a tool opens it, and does not say how the crashed run flushed.
func TestCrashIsRememberedWhateverComesBeforeTheNextStart(t *testing.T) {
	for name, c := range map[string]struct {
		before, after     string
		crash, tool, java bool
		want              bool
	}{
		"a tool writes":          {crash: true, before: unsynced, after: unsynced, tool: true, want: true},
		"the flush mode rises":   {crash: true, before: unsynced, want: true},
		"every write is synced":  {crash: true},
		"a Java broker has left": {crash: true, java: true, want: true},
		"no crash":               {before: unsynced, after: unsynced, tool: true},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			m := g.start(nil, asControlled+c.before)
			m.lead(1, 1)
			m.CreateTopic("T", 1)
			m.Send("T", 0, "confirmed")
			disk := m.snapshot()
			if clean := m.stop(); !c.crash {
				disk = clean
			}
			if c.java { // it leaves no checkpoint that vouches for the log
				m.must(disk.Remove("/store/checkpoint"))
			}
			o := g.options(disk, asControlled+c.after)
			if c.tool {
				tool := o.Store
				tool.FS = disk
				s, err := store.Open(t.Context(), o.Dir, &tool)
				m.must(err)
				m.must(s.Close())
			}
			if got := g.startWith(o).b.replica.MayLack(); got != c.want {
				t.Errorf("may lack messages: %v, want %v", got, c.want)
			}
		})
	}
}

func TestCrashIsRememberedAfterTheFlushModeWasLowered(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(nil, asControlled+" flushDiskType=SYNC_FLUSH")
		m.lead(1, 1)
		m.set("flushDiskType", "ASYNC_FLUSH")
		m.Send("T", 0, "confirmed")
		o := g.options(m.snapshot(), asControlled)
		m.stop()
		tool := o.Store
		tool.FS = o.FS
		s, err := store.Open(t.Context(), o.Dir, &tool)
		m.must(err)
		if m.must(s.Close()); !g.startWith(o).b.replica.MayLack() {
			t.Error("the tool has hidden the crash")
		}
	})
}

func TestSlaveShowsItsOldLogOnlyWhenTheMasterHasConfirmedIt(t *testing.T) {
	for _, past := range []string{"restarted", "deposed"} {
		runWithGroup(t, past, func(t *testing.T, g *replicaGroup) {
			a, b := g.controlledPair()
			withAbsent := []int64{1, 2, 3}
			a.must(a.b.replica.BecomeMaster(t.Context(), 1, 2, 200, withAbsent))
			a.sendOneway("unconfirmed")
			b.awaitLogOf(a)
			if past == "restarted" {
				b = g.start(b.stop(), asControlled)
			} else {
				b.lead(2, 3)
				a.must(a.b.replica.BecomeMaster(t.Context(), 1, 4, 400, withAbsent))
			}
			a.sendOneway("later")
			b.follow(2, a)
			b.awaitLogOf(a)
			if shown := b.Bodies("T", 0, 0); len(shown) > 0 {
				t.Errorf("the slave shows %q, which its master hides", shown)
			}
			a.agree(1, 2)
			b.until("a readable slave", b.b.replica.Readable)
			b.awaitBodies("unconfirmed", "later")
		})
	}
}

// A clean stop does not vouch for files that are removed or corrupted afterwards.
func TestLogThatShrinksAfterACleanStopMayLackMessages(t *testing.T) {
	for name, removed := range map[string][]string{
		"last file":                  {"commitlog/00000000000000065536"},
		"log and queues":             {"commitlog", "consumequeue"},
		"log, queues and checkpoint": {"commitlog", "consumequeue", "index", "checkpoint"},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			const settings = asControlled + " flushDiskType=SYNC_FLUSH"
			m := g.start(nil, settings)
			m.lead(1, 1)
			m.fill(2)
			disk := m.stop()
			m.remove(disk, removed...)
			for start := range 2 {
				if m = g.start(disk, settings); !m.b.replica.MayLack() {
					t.Errorf("start %d: the broker claims to be whole", start)
				}
				m.stop()
			}
		})
	}
}

// A start that fails writes a checkpoint for the shorter log.
func TestShrunkLogIsRememberedAfterAFailedStart(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(nil, asControlled)
		m.lead(1, 1)
		m.fill(2)
		disk := m.stop()
		m.remove(disk, "commitlog/00000000000000065536")
		m.must(vfs.WriteFileAtomic(disk, "/store/config/consumerFilter.json", []byte("damaged")))
		if _, err := g.try(g.options(disk, asControlled)); err == nil {
			t.Fatal("the broker has started")
		}
		if m.remove(disk, "config/consumerFilter.json"); !g.start(disk, asControlled).b.replica.MayLack() {
			t.Error("the failed start has hidden the loss")
		}
	})
}
