package broker

import (
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

const atOnePort = "listenPort=10911"

// stoppedAtFork returns the disk of a lone broker that was stopped after a and b.
func (g *replicaGroup) stoppedAtFork(stop func(*groupMember) *memfs.FS) *memfs.FS {
	m := g.start(nil, atOnePort)
	m.storeUpToFork()
	return stop(m)
}

// commitAsConsumer commits as a consumer does every few seconds.
func (m *groupMember) commitAsConsumer(offset int64) {
	m.Post(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "CG", Topic: "T", CommitOffset: offset}, nil)
	time.Sleep(10 * time.Millisecond)
}

// The consumer has read up to 4 in a history that none of these directories knows of.
func TestOlderDirectoryMakesNoConsumerSkip(t *testing.T) {
	for name, start := range map[string]func(g *replicaGroup) *groupMember{
		"an older copy": func(g *replicaGroup) *groupMember {
			m := g.start(g.stoppedAtFork((*groupMember).stop), atOnePort)
			m.sendAll("c", "d", "e")
			return m
		},
		"a Java slave's at its master's address": func(g *replicaGroup) *groupMember {
			m := g.start(g.stoppedAtFork((*groupMember).stopAsJava), atOnePort)
			m.sendAll("c", "d", "e")
			return m
		},
		"a Java slave's after a tool": func(g *replicaGroup) *groupMember {
			return g.start(g.putByTool(g.stoppedAtFork((*groupMember).stopAsJava), false, "c", "d", "e"), "")
		},
		"an older copy after two tools": func(g *replicaGroup) *groupMember {
			return g.start(g.putByTool(g.putByTool(g.stoppedAtFork((*groupMember).stop), false, "c", "d"), false, "e"), "")
		},
		"an older copy after a tool that was killed": func(g *replicaGroup) *groupMember {
			return g.start(g.putByTool(g.stoppedAtFork((*groupMember).stop), true, "c", "d", "e"), "")
		},
		"older copies of a pair, the slave first": func(g *replicaGroup) *groupMember {
			master, slave := g.start(nil, asAsyncMaster), g.start(nil, asSlave)
			master.storeUpToFork()
			slave.awaitOffset(1)
			disk := master.stop()
			g.start(slave.stop(), asSlave)
			master = g.start(disk, asAsyncMaster)
			master.sendAll("c", "d", "e")
			return master
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			m := start(g)
			m.commitAsConsumer(4)
			m.awaitOffset(1)
			wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
			m.sendAll("f")
			m.commitAsConsumer(5)
			wantTexts(t, consumeFrom(m.Peer, 5), "f")
			if statefile.RecoveredEnd.In(m.stop(), "/store").Exists() {
				t.Error("the next start would set consumers back again")
			}
		})
	}
}

func TestOlderDirectoryMakesNoLitePullConsumerSkip(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(g.stoppedAtFork((*groupMember).stop), atOnePort)
		m.sendAll("c", "d", "e")
		h := PullHeader("T", 0, 4)
		h.SysFlag |= remoting.PullLite
		resp := m.Call(remoting.ReqPullMessage, h, nil)
		if next := Decode(t, resp, new(remoting.PullMessageResponse)).NextBeginOffset; resp.Code != remoting.CodePullOffsetMoved || next != 2 {
			t.Fatalf("got code %d and the offset %d, want to be moved to 2", resp.Code, next)
		}
	})
}

func TestOlderDirectoryMakesNoConsumerSkipThatCommitsApart(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(g.stoppedAtFork((*groupMember).stop), atOnePort)
		m.sendAll("c", "d", "e")
		m.ID = "consumer"
		m.Heartbeat("CG", "T")
		m.Commit("CG", "T", 0, 4)
		h := PullHeader("T", 0, 4)
		h.SysFlag = 0
		resp := m.Call(remoting.ReqPullMessage, h, nil)
		if next := Decode(t, resp, new(remoting.PullMessageResponse)).NextBeginOffset; resp.Code != remoting.CodePullOffsetMoved || next != 1 {
			t.Fatalf("got code %d and the offset %d, want to be moved to 1", resp.Code, next)
		}
	})
}

// changedAt gives the checkpoint file a change time, which a copy of a directory does not keep.
type changedAt struct {
	vfs.FS
	time int64
}

func (f changedAt) Stat(name string) (vfs.Entry, error) {
	e, err := f.FS.Stat(name)
	if e.Name == checkpoint.FileName {
		e.Changed = f.time
	}
	return e, err
}

// A pull consumer cannot be told from a script, and this one comes after two hours and another restart.
func TestCopiedDirectoryMakesNoLatePullConsumerSkip(t *testing.T) {
	for name, c := range map[string]struct{ changed, wantNext int64 }{"the same files": {1, 5}, "a copy": {2, 2}} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			disk := memfs.NewCrashable(1)
			start := func(changed int64) *groupMember {
				o := g.options(disk, atOnePort)
				o.FS = changedAt{disk, changed}
				return g.startWith(o)
			}
			m := start(1)
			m.storeUpToFork()
			stopBroker(t, m.b)
			m = start(c.changed)
			m.sendAll("c", "d", "e")
			stopBroker(t, m.b)
			m = start(c.changed)
			time.Sleep(2 * time.Hour)
			resp := m.newPeer("").Call(remoting.ReqPullMessage, PullHeader("T", 0, 4), nil)
			if next := Decode(t, resp, new(remoting.PullMessageResponse)).NextBeginOffset; next != c.wantNext {
				t.Errorf("the consumer goes on at %d, want %d", next, c.wantNext)
			}
		})
	}
}

func TestRestartSetsNobodyBack(t *testing.T) {
	for from, stop := range map[string]func(*groupMember) *memfs.FS{"Gantry": (*groupMember).stop, "Java": (*groupMember).stopAsJava} {
		for name, use := range map[string]func(m *groupMember){
			"a consumer beyond its stored offset": func(m *groupMember) { wantTexts(m.t, consumeFrom(m.Peer, 2), "c", "d", "e") },
			"a script that pulls":                 func(m *groupMember) { wantTexts(m.t, m.Bodies("T", 0, 4), "e") },
			"a script that seeks and commits one-way": func(m *groupMember) {
				m.OK(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "T"}, nil)
				m.commitAsConsumer(4)
				m.awaitOffset(4)
			},
			"a script that commits": func(m *groupMember) {
				m.Commit("CG", "T", 0, 4)
				wantTexts(m.t, consumeFrom(m.Peer, 4), "e")
			},
		} {
			runWithGroup(t, from+", "+name, func(t *testing.T, g *replicaGroup) {
				m := g.start(g.stoppedAtFork(stop), atOnePort)
				m.sendAll("c", "d", "e")
				use(m)
			})
		}
	}
}

func TestConsumerMayReadAtASlaveThatOutlastsTheRestart(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.start(nil, asAsyncMaster), g.start(nil, asSlave)
		master.storeUpToFork()
		slave.awaitOffset(1)
		master = g.start(master.stop(), asAsyncMaster)
		master.sendAll("c", "d", "e")
		wantTexts(t, consumeFrom(master.Peer, 4), "e")
	})
}

func TestOlderDirectoryMakesNoConsumerOfAStaticTopicSkip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.a.Send("T", 0, "a")
		c.a.dispatched()
		c.want(c.a, "a@0")
		c.a.Commit("CG", "T", 0, 1)
		stopBroker(t, c.a.b)
		m := &groupMember{rig: c.start(c.a.b.opts)}
		m.Send("T", 0, "b")
		m.Send("T", 0, "c")
		m.commitAsConsumer(2)
		if got, _ := m.b.offsets.Query("CG", "T", 0); got != 1 {
			t.Errorf("the stored offset is %d, want 1", got)
		}
	})
}

// The consumer has read up to 4 in a lost history, and is suspended while the broker goes on.
func TestAbsentConsumerSkipsNothing(t *testing.T) {
	for name, meanwhile := range map[string]func(g *replicaGroup, m *groupMember) *groupMember{
		"over an hour": func(_ *replicaGroup, m *groupMember) *groupMember {
			time.Sleep(61 * time.Minute)
			return m
		},
		"two restarts": func(g *replicaGroup, m *groupMember) *groupMember {
			return g.start(g.start(m.stop(), asAsyncMaster).stop(), asAsyncMaster)
		},
		"a script's pull and a restart": func(g *replicaGroup, m *groupMember) *groupMember {
			m.Bodies("T", 0, 0)
			return g.start(m.stop(), asAsyncMaster)
		},
		"a crash": func(g *replicaGroup, m *groupMember) *groupMember {
			m.must(m.b.store.Sync(g.t.Context()))
			disk := m.snapshot()
			m.stop()
			return g.start(disk, asAsyncMaster)
		},
		"a fail-over": func(g *replicaGroup, m *groupMember) *groupMember {
			slave := g.start(nil, asSlave)
			slave.awaitOffset(1)
			m.stop()
			return g.start(slave.stop(), asAsyncMaster)
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			m := g.start(g.stoppedAtFork((*groupMember).stop), asAsyncMaster)
			m.sendAll("c", "d", "e")
			m = meanwhile(g, m)
			m.Peer = m.newPeer("")
			m.commitAsConsumer(4)
			wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
			if statefile.AbsentGroups.In(m.stop(), "/store").Exists() {
				t.Error("the group is still absent")
			}
		})
	}
}

func TestConsumerThatHasPulledWithoutACommitIsNotAbsent(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(g.stoppedAtFork((*groupMember).stop), atOnePort)
		m.sendAll("c", "d")
		h := PullHeader("T", 0, 2)
		h.SysFlag, h.CommitOffset = h.SysFlag|remoting.PullCommitOffset, 1
		m.OK(remoting.ReqPullMessage, h, nil)
		m = g.start(m.stop(), atOnePort)
		m.sendAll("e")
		wantTexts(t, consumeFrom(m.Peer, 4), "e")
	})
}
