package broker

import (
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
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

func TestMissingSlavesDelayOneFirstPull(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const queues = 50
		master, slave := g.controlledPair()
		master.CreateTopic("T", queues+1)
		master.set("slaveTimeout", "2000")
		slave.loseMaster(2) // it stays in the in-sync set, as the test is no controller
		began := time.Now()
		for id := range int32(queues) {
			master.Refused(remoting.CodePullNotFound, remoting.ReqPullMessage, PullHeader("T", id, 0), nil)
		}
		if took := time.Since(began); took < 2*time.Second || took > 3*time.Second {
			t.Errorf("the first pulls took %v, want one slaveTimeout", took)
		}
		master.awaitLogged(ops.UnsafeBeginning)

		slave.follow(2, master)
		time.Sleep(2*time.Second + 100*time.Millisecond)
		master.Refused(remoting.CodePullNotFound, remoting.ReqPullMessage, PullHeader("T", queues, 0), nil)
		slave.wantBegun(queues, 0)
	})
}
