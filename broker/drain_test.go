package broker

import (
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

func (m *groupMember) setDrain(mode drainwire.Mode) {
	m.t.Helper()
	m.Answered(remoting.CodeSuccess, remoting.ReqSetDrain, "", "mode", string(mode))
}

func (g *replicaGroup) awaitPerm(m *groupMember, want int32) {
	names := newClient(g.t, g.host)
	m.until("the permission in the route", func() bool {
		var route remoting.TopicRouteData
		resp, err := names.Invoke(g.t.Context(), g.names, nameservers.RouteRequest("T"))
		return err == nil && remoting.DecodeBody(resp.Body, &route) == nil && len(route.QueueDatas) == 1 && route.QueueDatas[0].Perm == want && m.routedMaster() == m.b.addr
	})
}

func TestDrainSurvivesFailOver(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.setDrain(drainwire.On)
		b.Answered(remoting.CodeSystemError, remoting.ReqSetDrain, "", "mode", "off")
		time.Sleep(drainwire.Grace / 2)
		b.lead(2, 2)
		a.follow(1, b)
		b.agree(1, 2)
		g.awaitPerm(b, remoting.PermRead)
		b.Send("T", 0, "within the grace")
		time.Sleep(drainwire.Grace)
		b.Refused(remoting.CodeNoPermission, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("m"))

		b.setDrain(drainwire.Off)
		a.lead(1, 3)
		b.follow(2, a)
		a.agree(1, 2)
		g.awaitPerm(a, remoting.PermRead|remoting.PermWrite)
		a.Send("T", 0, "again")
	})
}

// A client looks its route up every 30 s, so one that misses a look-up sends here for a minute.
func TestOneWaySenderThatMissesALookUpLosesNothing(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, upset := range []string{"none", "a failover"} {
		runWithGroup(t, upset, func(t *testing.T, g *replicaGroup) {
			a, b := g.controlledPair()
			sender, master := newClient(t, g.host), a
			a.setDrain(drainwire.On)
			began := time.Now()
			var sent []string
			for i := range 7 {
				if time.Sleep(9 * time.Second); i == 4 && upset != "none" {
					b.lead(2, 2)
					a.follow(1, b)
					b.agree(1, 2)
					master = b
				}
				req := remoting.NewRequest(remoting.ReqSendMessageV2, SendHeader("T", 0))
				req.Body, sent = []byte(name("m", i)), append(sent, name("m", i))
				master.must(sender.InvokeOneway(t.Context(), master.b.addr, req))
				time.Sleep(time.Second)
			}
			master.wantBodies("T", 0, sent...)

			for master.sendCode("ignores its route") == remoting.CodeSuccess && time.Since(began) < 2*drainwire.MaxGrace {
				time.Sleep(time.Second)
			}
			if took := time.Since(began); (took - drainwire.MaxGrace).Abs() > 2*time.Second {
				t.Errorf("it has taken sends for %v, want %v", took, drainwire.MaxGrace)
			}
		})
	}
}

func TestGraceThatHasEndedStaysSoAfterAFailOver(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "m")
		a.setDrain(drainwire.On)
		time.Sleep(50 * time.Second)
		a.popOne(time.Hour) // writes a record
		a.Answered(remoting.CodeSuccess, remoting.ReqGetDrain, "")
		b.lead(2, 2)
		a.follow(1, b)
		b.agree(1, 2)
		b.Refused(remoting.CodeNoPermission, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("m"))
	})
}

func TestDrainSurvivesAPowerCut(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(nil, "")
		m.CreateTopic("T", 1)
		m.setDrain(drainwire.On)
		disk := m.snapshot()
		m.stop()
		time.Sleep(drainwire.Grace)
		m = g.start(disk, "")
		g.awaitPerm(m, remoting.PermRead)
		m.Refused(remoting.CodeNoPermission, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("m"))
	})
}

// The gRPC server of a broker is that of a separate proxy, with the same cache of routes.
func TestGRPCSendsLeaveADrainingBroker(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.start(nil, "brokerName=broker-a"), g.start(nil, "brokerName=broker-b")
		a.CreateTopic("T", 1)
		b.CreateTopic("T", 1)
		sendVia := func(m *groupMember, topic string) {
			t.Helper()
			ctx, service := dialGRPC(t, g.host, m.b.addr, false)
			for i := range 4 {
				resp, err := service.SendMessage(ctx, &pb.SendMessageRequest{Messages: []*pb.Message{
					{Topic: &pb.Resource{Name: topic}, Body: []byte("m"), SystemProperties: &pb.SystemProperties{MessageId: name("id", i)}},
				}})
				if resp.GetStatus().GetCode() != pb.Code_OK {
					t.Fatal(resp, err)
				}
			}
		}
		time.Sleep(5 * time.Second)
		sendVia(a, "T")
		sendVia(b, "T")
		b.setDrain(drainwire.On)
		time.Sleep(drainwire.Grace) // both servers still have the route from before
		end := b.logEnd()
		for _, endpoint := range []*groupMember{a, b} {
			sendVia(endpoint, "T")
			sendVia(endpoint, "New")
		}
		if _, err := b.b.ops.Changes().Topic("New"); err == nil || b.logEnd() != end {
			t.Errorf("the draining broker has got a topic (%v) or %d bytes", err, b.logEnd()-end)
		}
	})
}

func TestDrainNeedsRightsToTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithUsers(t)
		owner := r.newUser("owner", "Topic:* All")
		owner.Answered(remoting.CodeNoPermission, remoting.ReqSetDrain, "", "mode", "on")
		owner.Answered(remoting.CodeNoPermission, remoting.ReqGetDrain, "")
		r.Answered(remoting.CodeSuccess, remoting.ReqSetDrain, "", "mode", "on")
		r.Answered(remoting.CodeSuccess, remoting.ReqGetDrain, "")
	})
}
