package broker

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// replicas 11
func TestSlaveForwardsWhatIsForTheMaster(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		client := b.signedPeer(access.Credentials{}, "10.1.2.3")
		client.Send("T", 0, "one")
		if resp := client.CommitTx(client.Begin("T", "two")); resp.Code != remoting.CodeSuccess {
			t.Fatal(resp)
		}
		a.awaitBodies("one", "two")
		if got := Records(t, a.OK(remoting.ReqPullMessage, PullHeader("T", 0, 0), nil).Body)[0].BornHost; got.Addr() != netip.MustParseAddr("10.1.2.3") {
			t.Errorf("born at %v", got)
		}
		if got := client.PopAll("T"); len(got) != 2 {
			t.Errorf("popped %d messages", len(got))
		}

		// Only the master has had a heartbeat, as after a restart of the slave.
		a.newPeer("consumer").Heartbeat("Pulling", "T")
		pull := PullHeader("T", 0, 0)
		pull.ConsumerGroup, pull.SysFlag = "Pulling", 0
		client.OK(remoting.ReqPullMessage, pull, nil)
		pull.SysFlag, pull.CommitOffset = remoting.PullCommitOffset|remoting.PullSubscription, 1
		client.OK(remoting.ReqPullMessage, pull, nil)
		if got, _ := a.b.offsets.Query("Pulling", "T", 0); got != 1 {
			t.Errorf("the master's offset is %d after a pull that commits 1", got)
		}

		direct := remoting.NewRequest(remoting.ReqSendMessageV2, SendHeader("T", 0))
		direct.Body = []byte("from a proxy")
		direct.Ext.Set(ownfield.Direct, "true")
		if resp, err := client.Invoke(t.Context(), direct); err != nil || resp.Code != remoting.CodeServiceNotAvailable {
			t.Errorf("a request that must not be forwarded: %v, %v", resp, err)
		}
	})
}

// A Java consumer that shuts down commits without waiting for a response, unregisters, and closes
// its connection.
func TestLastCommitReachesTheMasterBeforeItsClientLeaves(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.UpdateGroup("CG", func(*remoting.GroupConfig) {})
		consumer := b.newPeer("leaving")
		consumer.Post(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "CG", Topic: "T", CommitOffset: 7}, nil)
		consumer.OK(remoting.ReqUnregisterClient, &remoting.UnregisterClientRequest{ClientID: "leaving", ConsumerGroup: "CG"}, nil)
		consumer.Close()
		if got, _ := a.b.offsets.Query("CG", "T", 0); got != 7 {
			t.Errorf("the master's offset is %d after a commit of 7", got)
		}
	})
}

func TestOnewayMessageOutlivesItsConnection(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.must(b.b.replica.BecomeSlave(t.Context(), 2, 1, "")) // the request waits for a master
		producer := b.newPeer("leaving")
		producer.Post(remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("one"))
		b.until("the request", func() bool { return b.b.server.Stats().Held == 1 })
		conns := b.b.server.Stats().Conns
		producer.Close()
		b.until("the end of the connection", func() bool { return b.b.server.Stats().Conns < conns })
		b.follow(2, a)
		a.awaitBodies("one")
	})
}

func TestMasterReachesAProducerThatKnowsOnlyTheSlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		producer := b.newPeer("asking")
		producer.Heartbeat("PG")
		producer.Send("T", 0, "question")
		a.OK(remoting.ReqSendReplyMessageV2, SendHeader("T", 0, "REPLY_TO_CLIENT", "asking"), []byte("reply"))
		if got := producer.Push(remoting.ReqPushReplyMessageToClient); string(got.Body) != "reply" {
			t.Errorf("the producer got %q", got.Body)
		}
	})
}

func TestRequestIsNotForwardedInACircle(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.must(a.b.replica.BecomeSlave(t.Context(), 1, 1, b.b.addr))
		if code := a.sendCode("lost"); code != remoting.CodeServiceNotAvailable {
			t.Errorf("code %d", code)
		}
		if got := a.b.server.Stats().Held + b.b.server.Stats().Held; got > 1 {
			t.Errorf("%d requests are on their way", got)
		}
	})
}

// guardedPair starts two members with access control. The first is the master, and has the topic T.
func (g *replicaGroup) guardedPair() (a, b *groupMember) {
	start := func() *groupMember {
		o := g.options(nil, asControlled)
		withUsers(&o)
		m := g.startWith(o)
		m.Peer = m.as("root")
		return m
	}
	a, b = start(), start()
	a.lead(1, 1)
	a.CreateTopic("T", 1)
	return a, b
}

func TestMasterChecksTheMessageThatAForwardingSlaveLacks(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.guardedPair()
		a.CreateTopic("Secret", 1)
		a.newUser("ann", "Topic:T Pub Sub Get", "Group:CG Sub")
		b.follow(2, a)
		ann := b.as("ann")
		b.until("the copy of the users", func() bool {
			return ann.Call(remoting.ReqGetMinOffset, &remoting.QueueRequest{Topic: "T"}, nil).Code == remoting.CodeSuccess
		})
		defer g.host.Block(int(netip.MustParseAddrPort(a.b.haAddr()).Port()))()
		g.net.Reset(g.host, g.host)
		copied := b.logEnd()

		for topic, want := range map[string]int32{"T": remoting.CodeSuccess, "Secret": denied} {
			_, at, err := message.ParseOffsetID(a.Send(topic, 0, "fails").MsgID)
			a.must(err)
			if resp := ann.Call(remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "CG", Offset: int64(at), MaxReconsumeTimes: -1}, nil); resp.Code != want {
				t.Errorf("a retry of a message of %s: %v", topic, resp)
			}
			if resp := ann.CommitTx(a.Begin(topic, "half")); resp.Code != want {
				t.Errorf("a commit in %s: %v", topic, resp)
			}
		}
		if end := b.logEnd(); end != copied {
			t.Errorf("the slave has copied %d bytes more", end-copied)
		}
	})
}

// Without a master, the slave's own handler gets the request, as it would after a promotion.
func TestSlaveThatCannotForwardChecksTheMessageItself(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.guardedPair()
		a.newUser("ann", "Group:CG Sub")
		tx := a.Begin("T", "half")
		b.follow(2, a)
		a.agree(1, 2)
		b.awaitLogOf(a)
		a.stop()
		if resp := b.as("ann").CommitTx(tx); resp.Code != denied || !strings.Contains(resp.Remark, "of the message") {
			t.Errorf("a commit without permission: %v", resp)
		}
	})
}

func TestMasterJudgesAForwardedRequestAsTheClients(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.guardedPair()
		a.newUser("ann")
		fromOffice := strings.Replace(allowing("Topic:T Pub"), `"decision"`, `"sourceIps":["10.1.0.0/16"],"decision"`, 1)
		a.Answered(0, access.ReqCreateACL, fromOffice, "subject", "User:ann")
		b.follow(2, a)
		a.agree(1, 2)

		ann := access.Credentials{AccessKey: "ann", SecretKey: "ann-secret"}
		b.signedPeer(ann, "10.1.2.3").Send("T", 0, "by the client's address")

		// The master does not rely on the member's check, nor on its rights.
		send := remoting.NewRequest(remoting.ReqSendMessageV2, SendHeader("T", 0))
		send.Body = []byte("x")
		for name, c := range map[string]struct {
			keys access.Credentials
			from string
		}{"another address": {ann, "10.2.0.1"}, "no user": {access.Credentials{}, "10.1.2.3"}} {
			if resp, err := b.b.forwarder.Once(t.Context(), a.b.addr, netip.MustParseAddr(c.from), c.keys.Sign(send)); err != nil || resp.Code != denied {
				t.Errorf("%s: %v, %v", name, resp, err)
			}
		}

		claim := &remoting.BeginForwardingRequest{ClientAddr: "10.1.2.3:1"}
		a.signedPeer(ann, "127.0.0.1").Refused(denied, remoting.ReqBeginForwarding, claim, nil)
		root := access.Credentials{AccessKey: "root", SecretKey: "root-secret"}
		if remark := a.signedPeer(root, "10.9.9.9").Refused(denied, remoting.ReqBeginForwarding, claim, nil); !strings.Contains(remark, "only a replica") {
			t.Errorf("an administrator that is no member: %s", remark)
		}
	})
}

func TestOnlyTheMasterTellsAProxyAboutTopicsAndGroups(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		master.UpdateGroup("G", func(c *remoting.GroupConfig) { c.ConsumeMessageOrderly = true })
		for _, code := range []int32{remoting.ReqGetTopicConfig, remoting.ReqGetSubscriptionGroupConfig} {
			master.Answered(remoting.CodeSuccess, code, "", "topic", "T", "group", "G", ownfield.Direct, "true")
			slave.Answered(remoting.CodeServiceNotAvailable, code, "", "topic", "T", "group", "G", ownfield.Direct, "true")
			slave.Answered(remoting.CodeSuccess, code, "", "topic", "T", "group", "G")
		}
	})
}
