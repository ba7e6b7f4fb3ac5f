package broker

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/remoting"
)

func letWait(g *remoting.GroupConfig) {
	g.Attributes = map[string]string{"+subscription.conflict": "wait"}
}

// subscribeTo sends the heartbeat of a member of CG that wants these tags of T.
func subscribeTo(p *Peer, tags string) *Peer {
	hb := p.HeartbeatOf("CG", "T")
	hb.Consumers[0].Subscriptions[0].SubString = tags
	p.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(hb))
	return p
}

// wantPushed pulls as a push consumer does, without a subscription.
func wantPushed(t *testing.T, p *Peer, offset int64, want string, next int64) {
	t.Helper()
	h := PullHeader("T", 0, offset)
	h.SysFlag, h.Subscription, h.SubVersion, h.CommitOffset = remoting.PullCommitOffset, "", 1, offset
	resp := p.Call(remoting.ReqPullMessage, h, nil)
	if resp.Code != remoting.CodeSuccess && resp.Code != remoting.CodePullNotFound {
		t.Fatalf("%s gets %v", p.ID, resp)
	}
	var got []string
	for _, m := range Records(t, resp.Body) {
		got = append(got, string(m.Body))
	}
	if at := Decode(t, resp, new(remoting.PullMessageResponse)).NextBeginOffset; strings.Join(got, " ") != want || at != next {
		t.Errorf("%s has pulled %q up to %d, want %q up to %d", p.ID, got, at, want, next)
	}
}

// After a switch, clients continue pulling at the old master, and send their heartbeats to both.
func TestForwardedPullHasItsMembersSubscription(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.sendTagged("a0", "b1")
		a.awaitBodies("a0", "b1")
		subscribeTo(a.newPeer("old"), "a")
		subscribeTo(a.newPeer("new"), "a || b")
		old, fresh := subscribeTo(b.newPeer("old"), "a"), subscribeTo(b.newPeer("new"), "a || b")
		wantPushed(t, old, 0, "a0", 1)
		wantPushed(t, old, 1, "", 1)
		wantPushed(t, fresh, 1, "b1", 2)
	})
}

// afterFailover runs before at a master, lets that fail, and runs after at its promoted slave.
func afterFailover(t *testing.T, before, after func(*testing.T, *groupMember)) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		before(t, a)
		time.Sleep(time.Second) // the slave copies the subscriptions
		a.stop()
		b.takeOver(2)
		after(t, b)
	})
}

// sendTagged sends a message to T for each body, which begins with its tag.
func (m *groupMember) sendTagged(bodies ...string) {
	for _, body := range bodies {
		m.Send("T", 0, body, "TAGS", body[:1])
	}
}

// The slave never hears of the new member, which is away from before the failover until after the grace.
func TestPromotedSlaveKnowsASubscriptionWithoutMember(t *testing.T) {
	afterFailover(t, func(_ *testing.T, a *groupMember) {
		a.UpdateGroup("CG", letWait)
		subscribeTo(a.newPeer("new"), "a || b")
		a.sendTagged("a0", "b1")
	}, func(t *testing.T, b *groupMember) {
		time.Sleep(2 * conflict.Grace)
		wantPushed(t, subscribeTo(b.newPeer("old"), "a"), 0, "a0", 1)
	})
}

func TestFailoverInADeploymentSkipsNothingByDefault(t *testing.T) {
	afterFailover(t, func(_ *testing.T, a *groupMember) {
		subscribeTo(a.newPeer("old"), "a")
		subscribeTo(a.newPeer("new"), "a || b")
		a.sendTagged("a0", "b1")
	}, func(t *testing.T, b *groupMember) {
		wantPushed(t, subscribeTo(b.newPeer("old"), "a"), 0, "a0", 1)
	})
}

func TestFailoverDoesNotStopAGroupThatAgrees(t *testing.T) {
	afterFailover(t, func(_ *testing.T, a *groupMember) {
		subscribeTo(a.newPeer("one"), "a")
		subscribeTo(a.newPeer("two"), "a")
		a.sendTagged("b0", "a1")
	}, func(t *testing.T, b *groupMember) {
		subscribeTo(b.newPeer("one"), "a")
		wantPushed(t, b.newPeer("two"), 0, "a1", 2)
	})
}

// wantLatecomerServed lets an old member skip a message at a new master, before the first new member arrives.
func wantLatecomerServed(t *testing.T, master *groupMember) {
	old := subscribeTo(master.newPeer("old"), "a")
	master.sendTagged("b0", "a1")
	wantPushed(t, old, 0, "a1", 2)
	time.Sleep(30 * time.Second)
	subscribeTo(master.newPeer("new"), "a || b")
	master.awaitLogged("messages have become dead letters")
	master.wantLetters("b0")
}

func TestDeploymentThatNoMasterHasSeenMissesNothing(t *testing.T) {
	t.Run("failover", func(t *testing.T) {
		afterFailover(t, func(_ *testing.T, a *groupMember) { subscribeTo(a.newPeer("old"), "a") }, wantLatecomerServed)
	})
	runWithGroup(t, "switch", func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		subscribeTo(a.newPeer("old"), "a")
		time.Sleep(time.Second)
		b.lead(2, 2)
		a.follow(1, b)
		b.agree(1, 2)
		wantLatecomerServed(t, b)
	})
	runWithGroup(t, "restart", func(t *testing.T, g *replicaGroup) {
		a := g.start(nil, "")
		a.CreateTopic("T", 1)
		subscribeTo(a.newPeer("old"), "a")
		wantLatecomerServed(t, g.start(a.stop(), ""))
	})
}

func TestNewSlaveKnowsTheSubscriptionsAtOnce(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a := g.start(nil, "")
		a.CreateTopic("T", 1)
		a.UpdateGroup("CG", letWait)
		subscribeTo(a.newPeer("new"), "a || b")
		a.sendTagged("a0", "b1")
		a.Commit("CG", "T", 0, 0) // no group can begin at a slave
		b := g.start(nil, asSlave+" slaveReadEnable=true")
		b.awaitBodies("a0", "b1")
		b.awaitOffset(0)
		a.stop()
		wantPushed(t, subscribeTo(b.newPeer("old"), "a"), 0, "a0", 1)
	})
}

func TestPullOfAMovedQueueHasItsMembersSubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.a.Send("T", 0, "a0", "TAGS", "a")
		c.a.Send("T", 0, "b1", "TAGS", "b")
		c.a.dispatched()
		c.must(c.moveTo("b"))
		var old, fresh *Peer
		for _, r := range []*rig{c.a, c.b} {
			old, fresh = r.signedPeer(access.Credentials{}, "10.0.0.1"), r.signedPeer(access.Credentials{}, "10.0.0.2")
			old.ID, fresh.ID = "old", "new"
			subscribeTo(old, "a")
			subscribeTo(fresh, "a || b")
		}
		wantPushed(t, old, 0, "a0", 1)
		wantPushed(t, old, 1, "", 1)
		wantPushed(t, fresh, 1, "b1", 2)
	})
}
