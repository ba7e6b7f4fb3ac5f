package broker

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/repair"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func (m *groupMember) sendAll(texts ...string) {
	m.t.Helper()
	for _, text := range texts {
		m.Send("T", 0, text)
	}
	time.Sleep(10 * time.Millisecond) // for the dispatcher
}

// consumeFrom pulls as a push consumer that has processed all before an offset, until the end of the queue.
func consumeFrom(p *Peer, offset int64) (texts []string) {
	p.T.Helper()
	for range 10 {
		h := PullHeader("T", 0, offset)
		h.SysFlag, h.CommitOffset = h.SysFlag|remoting.PullCommitOffset, offset
		resp := p.Call(remoting.ReqPullMessage, h, nil)
		if resp.Code == remoting.CodePullNotFound {
			return texts
		}
		for _, m := range Records(p.T, resp.Body) {
			texts = append(texts, string(m.Body))
		}
		offset = Decode(p.T, resp, new(remoting.PullMessageResponse)).NextBeginOffset
	}
	p.T.Fatalf("the consumer does not reach the end of the queue, and has got %q", texts)
	return nil
}

func wantTexts(t testing.TB, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

// storeUpToFork stores a and b, of which the group has committed a.
func (m *groupMember) storeUpToFork() {
	m.t.Helper()
	m.CreateTopic("T", 1)
	m.sendAll("a", "b")
	wantTexts(m.t, m.Bodies("T", 0, 0), "a", "b")
	m.Commit("CG", "T", 0, 1)
}

// lossyFailOvers each return a master that has lost two messages after a and b, and the settings for
// its next start.
var lossyFailOvers = map[string]func(g *replicaGroup) (*groupMember, string){
	"a pair": func(g *replicaGroup) (*groupMember, string) {
		master, slave := g.start(nil, asAsyncMaster), g.start(nil, asSlave)
		master.storeUpToFork()
		slave.awaitOffset(1)
		disk := slave.stop()
		master.sendAll("lost", "lost")
		master.stop()
		return g.start(disk, asAsyncMaster), asAsyncMaster
	},
	"an unclean election": func(g *replicaGroup) (*groupMember, string) {
		a, b := g.controlledPair()
		a.storeUpToFork()
		b.awaitOffset(1)
		disk := b.stop()
		a.agree(1)
		a.sendAll("lost", "lost")
		a.stop()
		b = g.start(disk, asControlled)
		b.lead(2, 2)
		return b, asControlled
	},
	"a power cut": func(g *replicaGroup) (*groupMember, string) {
		return g.start(g.crashedAtFork(unsynced), unsynced), unsynced
	},
	"a snapshot under SYNC_FLUSH": func(g *replicaGroup) (*groupMember, string) {
		const settings = "flushDiskType=SYNC_FLUSH"
		return g.start(g.crashedAtFork(settings), settings), settings
	},
	"a Java slave's directory": func(g *replicaGroup) (*groupMember, string) {
		m := g.start(nil, "")
		m.storeUpToFork()
		return g.start(m.stopAsJava(), ""), "" // at another port
	},
}

// crashedAtFork returns the disk of a running broker as it was before the broker has stored two more messages.
func (g *replicaGroup) crashedAtFork(settings string) *memfs.FS {
	m := g.start(nil, settings)
	m.storeUpToFork()
	time.Sleep(20 * time.Second)
	disk := m.snapshot()
	m.sendAll("lost", "lost")
	m.stop()
	return disk
}

// stopAsJava is stop, and leaves a checkpoint such as a Java broker writes.
func (m *groupMember) stopAsJava() *memfs.FS {
	disk := m.stop()
	f, err := checkpoint.Open(disk, "/store/checkpoint", time.Now().UnixMilli)
	m.must(err)
	times, _ := f.Load()
	m.must(errors.Join(f.Save(times, nil), f.Close()))
	return disk
}

// putByTool adds messages to the store of a broker that is down, and returns the disk. A tool that is
// killed does not close the store.
func (g *replicaGroup) putByTool(disk *memfs.FS, isKilled bool, texts ...string) *memfs.FS {
	o := g.options(disk, "flushDiskType=SYNC_FLUSH")
	o.Store.FS = disk
	s, err := store.Open(g.t.Context(), o.Dir, &o.Store)
	for _, text := range texts {
		if err == nil {
			_, err = s.Put(g.t.Context(), &message.Message{Topic: "T", Body: []byte(text)})
		}
	}
	if isKilled {
		disk = disk.CrashClone(memfs.KeepAll)
	}
	if err != nil || s.Close() != nil {
		g.t.Fatal("the tool has failed:", err)
	}
	return disk
}

func TestToolThatWritesAfterACrashHidesNoFork(t *testing.T) {
	for _, settings := range []string{unsynced, asAsyncMaster + unsynced, "flushDiskType=SYNC_FLUSH"} {
		for _, isKilled := range []bool{false, true} {
			runWithGroup(t, fmt.Sprint(settings, " killed=", isKilled), func(t *testing.T, g *replicaGroup) {
				m := g.start(g.putByTool(g.crashedAtFork(settings), isKilled, "c", "d", "e"), settings)
				wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
				if statefile.RecoveredEnd.In(m.stop(), "/store").Exists() {
					t.Error("the next start would assume a fork again")
				}
			})
		}
	}
}

// A power loss can keep an offset, and lose the messages before it.
func TestOffsetThatOutlastsItsMessageSkipsNothingOfATool(t *testing.T) {
	for name, c := range map[string]struct {
		added      []string
		savedLater bool
		settings   string
		want       int64
	}{
		"the tool adds messages":        {[]string{"c", "d", "e"}, false, "", 2},
		"at a master":                   {[]string{"c", "d", "e"}, false, asAsyncMaster, 2},
		"under a controller":            {[]string{"c", "d", "e"}, false, asControlled, 2},
		"the tool adds none":            {nil, false, "", 2},
		"another release has run since": {[]string{"c", "d", "e"}, true, "", 5},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			disk := g.crashedAtFork("")
			save := func(offset int) {
				if err := vfs.WriteFileAtomic(disk, statefile.Offsets.PathIn("/store"), fmt.Appendf(nil, `{"offsetTable":{"T@CG":{0:%d}}}`, offset)); err != nil {
					t.Fatal(err)
				}
			}
			save(3)
			if g.putByTool(disk, false, c.added...); c.savedLater {
				save(5)
			}
			m := g.start(disk, c.settings)
			if c.settings == asControlled {
				m.lead(1, 1)
			}
			m.awaitOffset(c.want)
		})
	}
}

func TestRepairHidesNoFork(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		o := g.options(g.crashedAtFork(""), "")
		tool := o.Store
		tool.FS = o.FS
		if _, err := repair.Repair(t.Context(), repair.Options{Dir: o.Dir, Out: "/repaired", Store: tool}); err != nil {
			t.Fatal(err)
		}
		o.Dir = "/repaired"
		m := g.startWith(o)
		m.sendAll("c", "d", "e")
		wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
	})
}

func TestToolOnAFullDiskHidesNoFork(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		o := g.options(g.crashedAtFork(""), "")
		full, tool := faultfs.New(o.FS), o.Store
		full.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Name: "*recoveredEnd*", Err: syscall.ENOSPC})
		tool.FS = full
		s, err := store.Open(t.Context(), o.Dir, &tool)
		if err != nil || s.Close() != nil || statefile.RecoveredEnd.In(o.FS, o.Dir).Exists() {
			t.Fatal("the tool has failed, or has noted the end:", err)
		}
		m := g.startWith(o)
		m.sendAll("c", "d", "e")
		wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
	})
}

func TestFailedStartHidesNoFork(t *testing.T) {
	for name, lose := range map[string]func(g *replicaGroup) *memfs.FS{
		"a snapshot under SYNC_FLUSH": func(g *replicaGroup) *memfs.FS { return g.crashedAtFork("flushDiskType=SYNC_FLUSH") },
		"a Java slave's directory": func(g *replicaGroup) *memfs.FS {
			m := g.start(nil, "")
			m.storeUpToFork()
			return m.stopAsJava()
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			const settings = asAsyncMaster + " flushDiskType=SYNC_FLUSH"
			disk := lose(g)
			rival := g.start(nil, asAsyncMaster)
			if _, err := g.try(g.options(disk, settings)); err == nil {
				t.Fatal("a second master has started")
			}
			rival.stop()
			m := g.start(disk, settings)
			m.sendAll("c", "d", "e")
			wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
		})
	}
}

func TestConsumerThatIsAheadSkipsNothing(t *testing.T) {
	for name, failOver := range lossyFailOvers {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			m, _ := failOver(g)
			m.Commit("CG", "T", 0, 4)
			m.sendAll("c", "d", "e")
			m.Commit("CG", "T", 0, 4)
			m.awaitOffset(1)
			wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
			m.awaitOffset(5)

			m.sendAll("f", "g")
			m.newPeer("another member").Commit("CG", "T", 0, 7)
			m.awaitOffset(5)
			wantTexts(t, consumeFrom(m.Peer, 5), "f", "g")
		})
		runWithGroup(t, name+", beyond the end", func(t *testing.T, g *replicaGroup) {
			m, _ := failOver(g)
			m.sendAll("c")
			wantTexts(t, consumeFrom(m.Peer, 4), "b", "c")
		})
	}
}

func TestForkOutlastsRestartAndFailOver(t *testing.T) {
	for name, next := range map[string]func(g *replicaGroup, m *groupMember) *memfs.FS{
		"restart": func(_ *replicaGroup, m *groupMember) *memfs.FS { return m.stop() },
		"fail-over": func(g *replicaGroup, m *groupMember) *memfs.FS {
			slave := g.start(nil, asSlave)
			slave.awaitOffset(1)
			time.Sleep(time.Second)
			m.stop()
			resp := slave.Call(remoting.ReqPullMessage, PullHeader("T", 0, 4), nil)
			if len(resp.Body) > 0 {
				g.t.Fatal("the slave serves a consumer that is ahead")
			}
			return slave.stop()
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			m, settings := lossyFailOvers["a pair"](g)
			m.sendAll("c", "d", "e")
			m = g.start(next(g, m), settings)
			wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
		})
	}
}

func TestForkOutlastsFurtherStarts(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, failOver := range lossyFailOvers {
		for how, end := range map[string]func(m *groupMember) *memfs.FS{
			"a stop": (*groupMember).stop,
			"a crash": func(m *groupMember) *memfs.FS {
				time.Sleep(20 * time.Second)
				defer m.stop()
				return m.snapshot()
			},
		} {
			runWithGroup(t, name+" and "+how, func(t *testing.T, g *replicaGroup) {
				m, settings := failOver(g)
				m.sendAll("c", "d", "e")
				disk := end(m)
				time.Sleep(tier.Pick(time.Hour, 48*time.Hour)) // or the clock is set right
				m = g.start(disk, settings)
				if settings == asControlled {
					m.lead(2, 3)
				}
				wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
			})
		}
	}
}

func TestRestoreIsAFork(t *testing.T) {
	for name, settings := range map[string]string{"alone": "", "a master": asAsyncMaster, "under a controller": asControlled} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			m := g.start(nil, "")
			m.storeUpToFork()
			mark := fmt.Appendf(nil, `{"restoredAt":1,"logEnd":%d}`, m.logEnd())
			disk := m.stop()
			m.must(vfs.WriteFileAtomic(disk, "/store/"+statefile.Restored.Rel(), mark))
			if m = g.start(disk, settings); settings == asControlled {
				m.lead(1, 1)
			}
			m.sendAll("c", "d", "e")
			wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
		})
	}
}

// The store of a standalone broker delivers what is due as soon as it is open, before the broker has its role.
func TestForkOfALoneBrokerIsBeforeItsFirstDeliveries(t *testing.T) {
	for name, before := range map[string]func(*replicaGroup, *memfs.FS){
		"the first start": func(*replicaGroup, *memfs.FS) {},
		"after a failed start": func(g *replicaGroup, disk *memfs.FS) {
			const file = "/store/config/consumerFilter.json"
			if err := vfs.WriteFileAtomic(disk, file, []byte("damaged")); err != nil {
				g.t.Fatal(err)
			}
			if _, err := g.try(pausedAfterTheStore(g, disk)); err == nil || disk.Remove(file) != nil {
				g.t.Fatal("the broker has started")
			}
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			m := g.start(nil, "")
			m.storeUpToFork()
			m.Send("T", 0, "due", "TIMER_DELAY_SEC", "30")
			time.Sleep(20 * time.Second)
			disk := m.snapshot()
			m.sendAll("lost")
			m.stop()
			time.Sleep(time.Minute)
			before(g, disk)
			m = g.startWith(pausedAfterTheStore(g, disk))
			wantTexts(t, consumeFrom(m.Peer, 3), "b", "due")
		})
	}
}

func TestOffsetThatOutlastsItsMessageSkipsNoFirstDelivery(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(nil, "")
		m.storeUpToFork()
		m.Send("T", 0, "due", "TIMER_DELAY_SEC", "30")
		m.b.offsets.Commit("CG", "T", 0, 3) // after a message that was not flushed
		time.Sleep(20 * time.Second)
		disk := m.snapshot()
		m.stop()
		time.Sleep(time.Minute)
		m = g.startWith(pausedAfterTheStore(g, disk))
		wantTexts(t, consumeFrom(m.Peer, 3), "due")
	})
}

// pausedAfterTheStore returns the options of a standalone broker that takes a second to read its groups.
func pausedAfterTheStore(g *replicaGroup, disk *memfs.FS) Options {
	o := g.options(disk, "")
	o.FS = slowGroups{disk}
	return o
}

type slowGroups struct{ *memfs.FS }

func (s slowGroups) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if name == "/store/config/subscriptionGroup.json" {
		time.Sleep(time.Second)
	}
	return s.FS.Open(name, mode)
}

func TestSlaveThatHasSavedNoTablesIsPromotedWithAFork(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(nil, "")
		m.storeUpToFork()
		slave := g.start(m.stop(), asSlave) // as one that has a part of the log, and has never caught up
		m = g.start(slave.stop(), asAsyncMaster)
		m.sendAll("c", "d", "e")
		wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")

		forks := m.b.replica.Forks().List
		if got := g.start(m.stop(), asAsyncMaster).b.replica.Forks().List; !slices.Equal(got, forks) {
			t.Errorf("a restart has changed the forks from %v to %v", forks, got)
		}
	})
}

func TestMasterThatIsPromotedBackTrustsOnlyStoredOffsets(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		first, second := g.start(nil, asAsyncMaster), g.start(nil, asSlave)
		first.storeUpToFork()
		second.awaitOffset(1)
		secondDisk := second.stop()
		first.sendAll("c", "d")
		firstDisk := first.stop()

		second = g.start(secondDisk, asAsyncMaster)
		second.sendAll("lost")
		wantTexts(t, consumeFrom(second.Peer, 2), "lost")
		second.stop()

		first = g.start(g.start(firstDisk, asSlave).stop(), asAsyncMaster)
		wantTexts(t, consumeFrom(first.Peer, 3), "b", "c", "d")
	})
}

func TestWinnerThatHasMissedAnEpochTrustsOnlyStoredOffsets(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.storeUpToFork()
		b.awaitOffset(1)
		b.stop()
		a.agree(1)
		a.sendAll("c", "d")
		a = g.start(a.stop(), asControlled)
		a.lead(1, 3) // the master of epoch 2 has served the consumer up to 3
		wantTexts(t, consumeFrom(a.Peer, 3), "b", "c", "d")
	})
}

func TestSeekAfterForkCounts(t *testing.T) {
	for name, seek := range map[string]func(m *groupMember){
		"at the broker": func(m *groupMember) {
			m.OK(remoting.ReqInvokeBrokerToResetOffset, &remoting.ResetOffsetRequest{Topic: "T", Group: "CG", Offset: 4, IsForce: true}, nil)
		},
		"by gantry for a group that is offline": func(m *groupMember) {
			m.AskFields(remoting.ReqUpdateConsumerOffset, "", "consumerGroup", "CG", "topic", "T", "queueId", "0", "commitOffset", "4", "gantryReset", "true")
		},
		"by mqadmin from another group": func(m *groupMember) {
			admin := m.newPeer("")
			admin.UpdateGroup("other", func(*remoting.GroupConfig) {})
			m.b.offsets.Commit("other", "T", 0, 4)
			admin.OK(remoting.ReqGetConsumeStats, &remoting.ConsumeStatsRequest{ConsumerGroup: "other", Topic: "T"}, nil)
			admin.Commit("CG", "T", 0, 4)
		},
		"by mqadmin for a group that is offline": func(m *groupMember) {
			admin := m.newPeer("")
			end := Decode(m.t, admin.OK(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "T", Committed: true}, nil), new(remoting.OffsetResponse))
			admin.Commit("CG", "T", 0, end.Offset)
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			m, _ := lossyFailOvers["a pair"](g)
			m.sendAll("c", "d")
			seek(m)
			m.sendAll("e")
			wantTexts(t, consumeFrom(m.Peer, 4), "e")
		})
	}
}

// The slave has last heard of its master's groups before "a", and that counts until the operator ends the early start.
func TestGroupWhoseFirstOffsetIsLostGoesBackToItsBeginningOrTheFork(t *testing.T) {
	for isGivenUp, want := range map[bool][]string{false: {"a", "b", "c", "d", "e"}, true: {"c", "d", "e"}} {
		runWithGroup(t, "from "+want[0], func(t *testing.T, g *replicaGroup) {
			m, _ := lossyFailOvers["a pair"](g)
			m.b.offsets.DeleteGroup("CG")
			m.sendAll("c", "d", "e")
			if isGivenUp {
				_, err := m.b.ops.Offsets().EndEarlyStart(t.Context())
				m.must(err)
			}
			wantTexts(t, consumeFrom(m.Peer, 4), want...)
		})
	}
}

// With this ratio a new group gets no old messages, as when the first ones have expired.
func TestGroupWhoseFirstOffsetIsLostSkipsNothingWhenItStartsAgain(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.start(nil, asAsyncMaster), g.start(nil, asSlave)
		master.storeUpToFork()
		time.Sleep(70 * time.Second)
		master.sendAll("c") // the group has begun before it, and the slave gets only the message
		slave.awaitLogOf(master)
		disk := slave.stop()
		master.stop()
		m := g.start(disk, asAsyncMaster+" accessMessageInMemoryMaxRatio=0")
		m.sendAll("d", "e")

		query := &remoting.QueryOffsetRequest{ConsumerGroup: "lost", Topic: "T", SetZeroIfNotFound: true}
		if resp := m.Call(remoting.ReqQueryConsumerOffset, query, nil); resp.Code != remoting.CodeQueryNotFound {
			t.Fatalf("got code %d, but a consumer may want the first message", resp.Code)
		}
		end := func(p *Peer) int64 {
			return Decode(t, p.OK(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "T"}, nil), new(remoting.OffsetResponse)).Offset
		}
		other := NewPeer(t, "", func() (net.Conn, error) { return m.b.opts.Network.Dial(t.Context(), "tcp", m.b.Addr()) }, nil)
		defer other.Close()
		time.Sleep(20 * time.Second)
		if got := []int64{end(other), end(m.Peer), end(m.Peer)}; !slices.Equal(got, []int64{5, 2, 2}) {
			t.Errorf("another host, the consumer, and a second one beside it are told the ends %v", got)
		}
		if m.b.offsets.Commit("lost", "T", 0, 2); end(m.Peer) != 5 {
			t.Error("a later seek does not get the true end")
		}
		res, err := m.b.ops.Pop(t.Context(), pop.Request{Group: "popper", Topic: "T", QueueID: -1, MaxMessages: 8, Invisible: time.Minute, FromEnd: true})
		if m.must(err); len(res.Messages) != 4 { // a pop includes the message before the end
			t.Errorf("a pop gets %d messages, want b to e", len(res.Messages))
		}
	})
}

func TestToolThatReadsAsGroupDoesNotMoveIt(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m, _ := lossyFailOvers["a pair"](g)
		m.sendAll("c", "d", "e")
		for group, offset := range map[string]int64{"CG": 3, "new": 1} {
			h := PullHeader("T", 0, offset)
			h.ConsumerGroup = group
			req := remoting.NewRequest(remoting.ReqPullMessage, h)
			req.Ext.Set(ownfield.OnlyLook, "true")
			if resp, err := m.Invoke(t.Context(), req); err != nil || resp.Code != remoting.CodeSuccess {
				t.Fatalf("the look as %s: %v, %v", group, resp, err)
			}
		}
		if offset, ok := m.b.offsets.Query("new", "T", 0); ok {
			t.Fatalf("the look has stored the offset %d", offset)
		}
		wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
	})
}

func TestBroadcasterIsNotSetBack(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m, _ := lossyFailOvers["a pair"](g)
		m.sendAll("c", "d", "e")
		consumer := m.newPeer("broadcaster")
		hb := consumer.HeartbeatOf("CG", "T")
		hb.Consumers[0].Model = remoting.Broadcasting
		consumer.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(hb))
		wantTexts(t, consumer.Bodies("T", 0, 4), "e")
	})
}

func TestElectionWithinTheSetIsNoFork(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.storeUpToFork()
		b.awaitOffset(1)
		b.must(b.b.replica.BecomeMaster(t.Context(), 2, 2, 200, []int64{1, 2}))
		if forks := slices.Concat(a.b.replica.Forks().List, b.b.replica.Forks().List); len(forks) > 0 {
			t.Fatalf("got the forks %v", forks)
		}
	})
}
