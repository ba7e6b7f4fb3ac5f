package broker

import (
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

// wantBegun checks that a broker knows the group CG and its offset in a queue of T.
func (m *groupMember) wantBegun(queue int32, want int64) {
	m.t.Helper()
	_, exists := m.b.groups.Get("CG")
	if got, ok := m.b.offsets.Query("CG", "T", queue); got != want || !ok || !exists {
		m.t.Errorf("the group exists: %v, and has the offset %d, %v in queue %d; want %d", exists, got, ok, queue, want)
	}
}

func TestWhereAGroupBeginsSurvivesAFailOver(t *testing.T) {
	pull := func(at *groupMember) {
		at.Refused(remoting.CodePullNotFound, remoting.ReqPullMessage, PullHeader("T", 0, 1), nil)
	}
	for name, begin := range map[string]func(master, slave *groupMember){
		"a pull":              func(master, _ *groupMember) { pull(master) },
		"a pull at the slave": func(_, slave *groupMember) { pull(slave) },
		"a commit": func(master, _ *groupMember) {
			master.newPeer("c").Heartbeat("CG", "T")
			master.Commit("CG", "T", 0, 1)
		},
		"a pop": func(master, _ *groupMember) {
			master.Pop(&remoting.PopMessageRequest{ConsumerGroup: "CG", Topic: "T", QueueID: -1, MaxMsgNums: 1, InvisibleTime: 10_000})
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			master, slave := g.pair()
			master.Send("T", 0, "old")
			slave.awaitLogOf(master)
			master.must(master.b.store.Sync(t.Context()))
			slave.must(slave.b.store.Sync(t.Context()))
			time.Sleep(100 * time.Millisecond)
			begin(master, slave)
			for _, disk := range []*memfs.FS{master.snapshot(), slave.snapshot()} {
				o := g.options(disk, "brokerName=alone")
				o.Config.NameServers = nil
				after := g.startWith(o)
				if _, ok := after.b.offsets.Query("CG", "T", 0); name == "a pop" && ok {
					continue // the log may or may not have the pop itself
				}
				after.wantBegun(0, 1)
			}
		})
	}
}

func TestFirstPullsShareTheirRoundTrips(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const queues = 1000
		master, slave := g.controlledPair()
		master.CreateTopic("T", queues)
		saves, copies := master.b.offsets.Version().Counter, slave.b.offsets.Version().Counter
		var responses []<-chan *remoting.Command
		for id := range int32(queues) {
			responses = append(responses, master.Later(remoting.ReqPullMessage, PullHeader("T", id, 0)))
		}
		for id, response := range responses {
			if resp := Await(t, response); resp.Code != remoting.CodePullNotFound {
				t.Fatal(resp.Err())
			}
			slave.wantBegun(int32(id), 0)
		}
		saves, copies = master.b.offsets.Version().Counter-saves, slave.b.offsets.Version().Counter-copies
		if saves > 3 || copies > 3 {
			t.Errorf("the master has saved %d times, and the slave %d times", saves, copies)
		}
	})
}

// firstRequests each let the group CG begin queue 0 of T at offset 1, if T has two messages.
var firstRequests = map[string]func(*groupMember) *remoting.Command{
	"a pull": func(m *groupMember) *remoting.Command {
		return m.Call(remoting.ReqPullMessage, PullHeader("T", 0, 1), nil)
	},
	"a pull that commits": func(m *groupMember) *remoting.Command {
		h := PullHeader("T", 0, 1)
		h.SysFlag, h.CommitOffset = h.SysFlag|remoting.PullCommitOffset, 1
		return m.Call(remoting.ReqPullMessage, h, nil)
	},
	"a commit": func(m *groupMember) *remoting.Command {
		m.newPeer("c").Heartbeat("CG", "T")
		return m.Call(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "CG", Topic: "T", CommitOffset: 1}, nil)
	},
}

// beforeFirstRequest stores two messages in T, and lets the group "old" begin.
func (m *groupMember) beforeFirstRequest() {
	m.sendAll("a", "b")
	_, err := m.pullAt("old", 0)
	m.must(err)
	time.Sleep(2 * time.Second)
}

// wantRejected checks for the one code after which clients wait, and then repeat a request unchanged.
func (m *groupMember) wantRejected(resp *remoting.Command) {
	m.t.Helper()
	if !remark.IsSystemError(resp.Err(), remark.CannotBegin) {
		m.t.Fatalf("got code %d (%s), want the first offset to be rejected", resp.Code, resp.Remark)
	}
	m.awaitLogged(offsets.BeginningRejected)
	for _, group := range []string{"old", "TOOLS_CONSUMER"} {
		if res, err := m.pullAt(group, 1); err != nil || res.Status != ops.PullFound {
			m.t.Errorf("%s does not go on: status %v, %v", group, res.Status, err)
		}
	}
}

func TestFirstOffsetIsRejectedUntilTheRequiredReplicasHaveIt(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for outage, begin := range map[string]func(g *replicaGroup) (master *groupMember, end func() (slave *groupMember)){
		"the slave of a pair is down": func(g *replicaGroup) (*groupMember, func() *groupMember) {
			master, slave := g.pair()
			master.beforeFirstRequest()
			disk := slave.stop()
			master.awaitSlaves(0)
			return master, func() *groupMember { return g.start(disk, asSlave) }
		},
		"a member of the in-sync set is silent": func(g *replicaGroup) (*groupMember, func() *groupMember) {
			master, slave := g.controlledPair()
			master.beforeFirstRequest()
			master.set("slaveTimeout", "2000")
			slave.loseMaster(2) // it stays in the in-sync set, as the test is no controller
			return master, func() *groupMember {
				slave.follow(2, master)
				return slave
			}
		},
		"the in-sync set is too small": func(g *replicaGroup) (*groupMember, func() *groupMember) {
			master, slave := g.controlledPair()
			master.beforeFirstRequest()
			slave.loseMaster(2)
			master.agree(1)
			master.set("minInSyncReplicas", "2")
			return master, func() *groupMember {
				slave.follow(2, master)
				master.agree(1, 2)
				return slave
			}
		},
	} {
		for name, request := range firstRequests {
			runWithGroup(t, outage+", "+name, func(t *testing.T, g *replicaGroup) {
				master, end := begin(g)
				master.wantRejected(request(master))
				master.wantRejected(request(master)) // now the offset is in the master's table
				slave := end()
				time.Sleep(2 * time.Second)
				master.must(request(master).Err())
				slave.wantBegun(0, 1)
			})
		}
	}
}

func TestSlaveWithoutAMasterStoresNoFirstOffset(t *testing.T) {
	for name, request := range firstRequests {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			master, slave := g.pair()
			master.beforeFirstRequest()
			master.stop()
			time.Sleep(time.Second)
			slave.wantRejected(request(slave))
			if offset, ok := slave.b.offsets.Query("CG", "T", 0); ok {
				t.Errorf("the slave has stored the offset %d", offset)
			}
		})
	}
}

func TestGroupBeginsWhereSendsWaitForNoReplicaOrAreForbidden(t *testing.T) {
	for name, prepare := range map[string]func(master, slave *groupMember){
		"asynchronous without its slave": func(_, slave *groupMember) { slave.stop() },
		"read-only":                      func(master, _ *groupMember) { master.set("brokerPermission", "4") },
		"a disk over its limit": func(master, _ *groupMember) {
			disk := master.b.opts.FS.(*memfs.FS)
			disk.SetCapacity(disk.Used() * 100 / 92)
			time.Sleep(2 * time.Minute)
			if master.sendCode("c") == remoting.CodeSuccess {
				master.t.Fatal("the disk is not over its limit")
			}
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			master, slave := g.start(nil, asAsyncMaster), g.start(nil, asSlave)
			master.CreateTopic("T", 1)
			master.beforeFirstRequest()
			prepare(master, slave)
			master.must(firstRequests["a pull"](master).Err())
			master.wantBegun(0, 1)
		})
	}
}

// The offset that it could not replicate must not keep the group from reading at it later.
func TestReplacedMasterServesAGroupThatItHasRejected(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.beforeFirstRequest()
		a.set("slaveTimeout", "2000")
		b.loseMaster(2)
		a.wantRejected(firstRequests["a pull"](a))
		b.lead(2, 2)
		a.follow(1, b)
		b.agree(1, 2)
		b.must(firstRequests["a pull"](b).Err())
		time.Sleep(10 * time.Second)
		_, err := a.pullAt("CG", 1)
		a.must(err)
	})
}

// A pop of all queues is one request, so a rejection for the added queue would stop the others too.
func TestGroupThatPopsGoesOnWhenItsTopicGetsAQueueWithoutTheSlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		pop := func(group string) *remoting.Command {
			h := &remoting.PopMessageRequest{ConsumerGroup: group, Topic: "T", QueueID: -1, MaxMsgNums: 1, InvisibleTime: 600_000, BornTime: time.Now().UnixMilli()}
			return master.Call(remoting.ReqPopMessage, h, nil)
		}
		master.sendAll("a", "b")
		master.must(pop("CG").Err())
		master.CreateTopic("T", 8)
		disk := slave.stop()
		master.awaitSlaves(0)

		master.must(pop("CG").Err())
		for range 2 {
			if err := pop("new").Err(); !remark.IsSystemError(err, remark.CannotBegin) {
				t.Errorf("a new group gets %v, want its first offsets to be rejected", err)
			}
		}

		slave = g.start(disk, asSlave)
		time.Sleep(10 * time.Second)
		slave.wantBegun(7, 0)
	})
}
