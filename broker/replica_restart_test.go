package broker

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

const atOnePort = "listenPort=10911"

// stoppedAtFork returns the disk of a standalone broker that was stopped after a and b.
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

// markAsPutBack is what an operator does with a directory that is put back.
func markAsPutBack(t testing.TB, disk *memfs.FS) *memfs.FS {
	if err := vfs.WriteFileAtomic(disk, "/store/abort", nil); err != nil {
		t.Fatal(err)
	}
	return disk
}

// The consumer has read up to 4 in a history that none of these directories knows of.
func TestMarkedDirectoryMakesNoConsumerSkip(t *testing.T) {
	for from, stop := range map[string]func(*groupMember) *memfs.FS{"Gantry": (*groupMember).stop, "Java": (*groupMember).stopAsJava} {
		for name, start := range map[string]func(g *replicaGroup, disk *memfs.FS) *groupMember{
			"at once": func(g *replicaGroup, disk *memfs.FS) *groupMember {
				m := g.start(disk, atOnePort)
				m.sendAll("c", "d", "e")
				return m
			},
			"after two tools": func(g *replicaGroup, disk *memfs.FS) *groupMember {
				return g.start(g.putByTool(g.putByTool(disk, false, "c", "d"), false, "e"), "")
			},
		} {
			runWithGroup(t, from+", "+name, func(t *testing.T, g *replicaGroup) {
				m := start(g, markAsPutBack(t, g.stoppedAtFork(stop)))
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
	tier.Full(t, "it is slow under the race detector")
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
			"a consumer that commits an offset of its own choice": func(m *groupMember) {
				m.commitAsConsumer(4)
				m.awaitOffset(4)
			},
			"a script that pulls": func(m *groupMember) { wantTexts(m.t, m.Bodies("T", 0, 4), "e") },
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

func TestMarkedDirectoryMakesNoConsumerOfAStaticTopicSkip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.a.Send("T", 0, "a")
		c.a.dispatched()
		c.want(c.a, "a@0")
		c.a.Commit("CG", "T", 0, 1)
		stopBroker(t, c.a.b)
		if err := vfs.WriteFileAtomic(c.a.b.opts.FS, filepath.Join(c.a.b.opts.Dir, "abort"), nil); err != nil {
			t.Fatal(err)
		}
		m := &groupMember{rig: c.start(c.a.b.opts)}
		m.Send("T", 0, "b")
		m.Send("T", 0, "c")
		m.commitAsConsumer(2)
		if got, _ := m.b.offsets.Query("CG", "T", 0); got != 1 {
			t.Errorf("the stored offset is %d, want 1", got)
		}
	})
}
