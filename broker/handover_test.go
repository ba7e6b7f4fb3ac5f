package broker

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A trio is three brokers in sync under a controller. Their ids are their indexes plus 1.
type trio struct {
	*replicaGroup
	controller, settings string
	members              [3]*groupMember
}

func newTrio(group *replicaGroup) *trio {
	g := &trio{replicaGroup: group}
	g.controller, g.settings = g.startController()
	g.settings += " brokerHeartbeatInterval=20"
	for i := range g.members {
		g.members[i] = g.start(nil, g.settings)
		g.members[0].awaitMastership()
		g.members[0].awaitInSync(i)
	}
	return g
}

func (m *groupMember) awaitInSync(slaves int) {
	m.t.Helper()
	m.until("the slaves in sync", func() bool { return int(m.b.replica.Status().InSyncSlaveNums) == slaves })
}

// elect does what electMaster does, and waits until the group has settled.
func (g *trio) elect(id int) {
	g.t.Helper()
	m := g.members[id-1]
	ctx, cancel := context.WithTimeout(g.t.Context(), Limit)
	defer cancel()
	h := &remoting.ElectMasterRequest{ReplicaGroup: groupOf(m.b), BrokerID: int64(id), DesignateElect: true}
	m.until("the election", func() bool {
		resp, err := m.b.peers.Invoke(ctx, g.controller, remoting.NewRequest(remoting.ReqElectMaster, h))
		m.must(err)
		if strings.Contains(resp.Remark, "not in the in-sync set") { // it came late after the last election, and is joining again
			return false
		}
		m.must(resp.Err())
		return true
	})
	m.awaitMastership()
	m.awaitInSync(2)
}

func (m *groupMember) lock(clientID string) (granted bool) {
	m.t.Helper()
	body := &remoting.LockBatch{ConsumerGroup: "CG", ClientID: clientID, Queues: []remoting.MessageQueue{{Topic: "T", BrokerName: "broker-a"}}}
	return len(Body(m.t, m.OK(remoting.ReqLockBatchMQ, nil, remoting.EncodeBody(body)), new(remoting.LockBatchResult)).Locked) == 1
}

// replicas 11, 13
func TestClientWithAnOldRouteDoesNotNoticeElections(t *testing.T) {
	withGroup(t, func(t *testing.T, group *replicaGroup) {
		g := newTrio(group)
		a := g.members[0]
		a.CreateTopic("T", 1)
		a.newPeer("first").Heartbeat("CG", "T")
		conn, err := a.Client.Conn(t.Context(), "broker")
		a.must(err)

		// Each round has many requests on their way at once, as an asynchronous producer has.
		var sent []string
		var stop atomic.Bool
		var load sync.WaitGroup
		load.Go(func() {
			for !stop.Load() {
				var calls []remoting.Call
				for range 8 {
					send := remoting.NewRequest(remoting.ReqSendMessageV2, SendHeader("T", 0))
					sent = append(sent, strconv.Itoa(len(sent)))
					send.Body = []byte(sent[len(sent)-1])
					call, _ := conn.Begin(send) // Wait fails too
					calls = append(calls, call)
				}
				for _, call := range calls {
					if resp, err := call.Wait(t.Context()); err != nil || resp.Code != remoting.CodeSuccess {
						t.Errorf("a send: %v, %v", resp, err)
						return
					}
				}
				a.Commit("CG", "T", 0, int64(len(sent)))
				if got, err := a.Offset("CG", "T", 0); got != int64(len(sent)) {
					t.Errorf("the offset is %d after a commit of %d: %v", got, len(sent), err)
					return
				}
				time.Sleep(time.Millisecond) // limits the size of the log
			}
		})
		for _, id := range []int{2, 3, 1, 3} {
			g.elect(id)
		}
		stop.Store(true)
		load.Wait()
		master := g.members[2]
		master.until("all messages", func() bool { return len(master.Bodies("T", 0, 0)) >= len(sent) })
		if got := master.Bodies("T", 0, 0); !slices.Equal(got, sent) {
			t.Errorf("%d messages were sent, and these are stored: %v", len(sent), got)
		}
	})
}

// replicas 13
func TestSuccessorHasOffsetsLocksAndConsumers(t *testing.T) {
	for _, way := range []string{"electMaster", "shutdown"} {
		runWithGroup(t, way, func(t *testing.T, group *replicaGroup) {
			g := newTrio(group)
			a := g.members[0]
			a.CreateTopic("T", 1)
			a.newPeer("first").Heartbeat("CG", "T")
			a.Send("T", 0, "one")
			if !a.lock("first") {
				t.Fatal("no lock")
			}
			consumers, _ := a.Members("CG")
			a.Commit("CG", "T", 0, 1)
			next := g.members[1]
			if way == "electMaster" {
				g.elect(2)
			} else {
				a.stop()
				a.until("a successor", func() bool {
					i := slices.IndexFunc(g.members[1:], func(m *groupMember) bool { return m.b.replica.Role().Master })
					next = g.members[1+max(i, 0)]
					return i >= 0
				})
			}
			if got, _ := next.Offset("CG", "T", 0); got != 1 {
				t.Errorf("the offset is %d", got)
			}
			if next.lock("second") || !next.lock("first") {
				t.Error("the lock has changed hands")
			}
			if got, err := next.Members("CG"); !slices.Equal(got, consumers) {
				t.Errorf("the consumers are %v, were %v: %v", got, consumers, err)
			}
			next.Send("T", 0, "two") // waits for the third broker instead of failing
		})
	}
}

func TestControllerNeedNotReachTheAddressForClients(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		addr, settings := g.startController()
		settings += behindGateway + " brokerHeartbeatInterval=20 syncBrokerMetadataPeriod=600000"
		a := g.start(nil, settings)
		a.awaitMastership()
		b := g.start(nil, settings)
		a.awaitInSync(1)
		if !a.lock("first") {
			t.Fatal("no lock")
		}
		h := &remoting.ElectMasterRequest{ReplicaGroup: groupOf(b.b), BrokerID: 2, DesignateElect: true}
		b.until("the election", func() bool { // a heartbeat must first say that the slave has caught up
			resp, err := b.b.peers.Invoke(t.Context(), addr, remoting.NewRequest(remoting.ReqElectMaster, h))
			return err == nil && resp.Code == remoting.CodeSuccess
		})
		b.awaitMastership()
		if b.lock("second") {
			t.Error("the lock has changed hands")
		}
	})
}

// replicas 13
func TestDelayedMessagesComeOnceAcrossElections(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withGroup(t, func(t *testing.T, group *replicaGroup) {
		g := newTrio(group)
		a := g.members[0]
		a.CreateTopic("T", 1)
		var sent []string
		send := func() {
			sent = append(sent, strconv.Itoa(len(sent)))
			a.Send("T", 0, sent[len(sent)-1], message.PropDelay, "1")
			time.Sleep(5 * time.Millisecond) // spreads the deliveries
		}
		for len(a.Bodies("T", 0, 0)) == 0 {
			send()
		}
		for _, id := range []int{2, 3} {
			g.elect(id)
			send()
		}
		master := g.members[2]
		master.until("the last message", func() bool { return slices.Contains(master.Bodies("T", 0, 0), sent[len(sent)-1]) })
		if got := master.Bodies("T", 0, 0); !slices.Equal(got, sent) {
			t.Errorf("%d messages were sent, and these came: %v", len(sent), got)
		}
	})
}

func TestPausedMasterResumesWithoutAnElection(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, _ := g.controlledPair()
		a.Send("T", 0, "one")
		if _, err := a.b.replica.Pause(t.Context(), 1, 7); err == nil || a.b.replica.Paused() {
			t.Fatalf("paused for an unknown successor: %v", err)
		}
		ready, err := a.b.replica.Pause(t.Context(), 1, 0)
		if fmt.Sprint(ready, err) != "[2] <nil>" {
			t.Fatal(ready, err)
		}
		if resp := a.Call(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{Topic: "U", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG"}, nil); !strings.Contains(resp.Remark, "master") {
			t.Errorf("a change that the successor would lack: %v", resp)
		}
		a.awaitLogged("this master resumes")
		a.Send("T", 0, "two")
		a.awaitBodies("one", "two")
		a.popOne(time.Minute)
	})
}
