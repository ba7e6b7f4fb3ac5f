package broker

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// behindGateway gives a member an address for clients at which nothing listens.
const behindGateway = " brokerIP1=127.0.0.9 brokerIP2=127.0.0.1"

// withJavaNameServer puts a server before the group's name server that tells what Java's does.
func (g *replicaGroup) withJavaNameServer() {
	client, mux, names := newClient(g.t, g.host), remoting.NewMux(), g.names
	mux.Handle(func(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		req := remoting.NewRequest(cmd.Code, nil)
		req.Ext = slices.DeleteFunc(slices.Clone(cmd.Ext), func(f remoting.Field) bool { return f.Name == ownfield.Members })
		req.Body = cmd.Body
		theirs, err := client.Invoke(ctx, names, req)
		if err != nil {
			return nil, err
		}
		resp := remoting.NewResponse(theirs.Code, theirs.Remark)
		resp.Ext, resp.Body = theirs.Ext, theirs.Body
		return resp, nil
	}, remoting.ReqRegisterBroker, remoting.ReqUnregisterBroker, remoting.ReqGetBrokerClusterInfo, remoting.ReqGetRouteInfoByTopic)
	g.names = serveMux(g.t, g.host, mux)
}

func withEachNameServer(t *testing.T, test func(*replicaGroup)) {
	runWithGroup(t, "Gantry's name server", func(_ *testing.T, g *replicaGroup) { test(g) })
	runWithGroup(t, "Java's name server", func(_ *testing.T, g *replicaGroup) {
		g.withJavaNameServer()
		test(g)
	})
}

// replicas 19
func TestClassicMembersReachEachOtherAtBrokerIP2(t *testing.T) {
	withEachNameServer(t, func(g *replicaGroup) {
		slave := g.start(nil, asSlave+behindGateway) // its first registration finds no master
		master := g.start(nil, asSyncMaster+" inSyncReplicas=1"+behindGateway)
		master.awaitSlaves(1)
		master.set("inSyncReplicas", "0")
		master.consumed()
		slave.wantOffset(3)
		master.must(master.b.store.Sync(g.t.Context()))
		afterPowerCut := master.snapshot()
		master.Send("T", 0, "confirmed")
		master.stop()

		master = g.start(afterPowerCut, asSyncMaster+behindGateway)
		master.awaitSlaves(1)
		master.awaitBodies("a", "b", "c", "confirmed")
	})
}

// replicas 19
func TestControlledMembersReachEachOtherAtBrokerIP2(t *testing.T) {
	withEachNameServer(t, func(g *replicaGroup) {
		a, b := g.startAsInner(asControlled+behindGateway), g.startAsInner(asControlled+behindGateway)
		a.lead(1, 1)
		a.newUser("alice", "Topic:T Get")
		a.Send("T", 0, "first")
		b.join(a)
		a.Send("T", 0, "second")
		b.wantUser("alice", 0)
		damageLog(g.t, a.b, int64(bytes.Index(a.logBytes(), []byte("first"))), '?')
		a.wantBodies("T", 0, "first", "second")

		a.loseMaster(1)
		b.takeOver(2)
		a.follow(1, b)
		b.agree(1, 2)
	})
}

func TestMasterWithAnEmptyDiskReachesItsSlaveAtBrokerIP2(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.syncMaster()
		g.start(nil, asSlave+behindGateway)
		master.awaitSlaves(1)
		master.Send("T", 0, "a")
		master.stop()
		g.start(nil, asSyncMaster).awaitBodies("a")
	})
}

// A slave behind NAT has no brokerIP2 that its master could use.
func TestMasterReachesASlaveAtTheSourceOfItsRequests(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.syncMaster()
		slave := g.start(nil, asSlave+" brokerIP1=127.0.0.9")
		master.awaitSlaves(1)
		master.must(master.b.store.Sync(t.Context()))
		afterPowerCut := master.snapshot()
		master.Send("T", 0, "confirmed")
		master.stop()
		master = g.start(afterPowerCut, asSyncMaster)
		master.awaitLogOf(slave)
		master.awaitBodies("confirmed")
	})
}

// replicas 19
func TestSlaveThatReachesOnlyTheReplicationPortCopiesTheLog(t *testing.T) {
	for name, prepare := range map[string]func(g *replicaGroup, master *groupMember) Options{
		"empty": func(g *replicaGroup, _ *groupMember) Options { return g.options(nil, asSlave) },
		"behind": func(g *replicaGroup, master *groupMember) Options {
			slave := g.start(nil, asSlave)
			slave.awaitLogOf(master)
			return g.options(slave.stop(), asSlave)
		},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			master := g.start(nil, "brokerRole=ASYNC_MASTER")
			master.Send("T", 0, "a")
			o := prepare(g, master)
			master.fill(2)
			master.CreateTopic("Later", 1)
			open := g.host.Block(master.b.ListenPort())
			slave := g.startWith(o)
			slave.awaitLogOf(master)
			master.Send("T", 0, "b")
			slave.awaitLogOf(master)
			if err := slave.b.replica.Ready(); err == nil || !strings.Contains(slave.logText(), err.Error()) {
				t.Errorf("readiness and log do not say what is missing: %v", err)
			}
			open()
			slave.until("the tables", func() bool { _, ok := slave.b.topics.Get("Later"); return ok && slave.b.replica.Ready() == nil })
		})
	}
}

func TestSlaveThatReachesOnlyTheReplicationPortAppendsToNoOtherHistory(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		other := g.start(nil, "namesrvAddr=")
		other.Send("T", 0, "x")
		before, disk := other.logBytes(), other.stop()
		master := g.start(nil, "brokerRole=ASYNC_MASTER")
		master.Send("T", 0, "a")
		master.Send("T", 0, "b")
		open := g.host.Block(master.b.ListenPort())
		slave := g.start(disk, asSlave)
		slave.awaitLogged("does not continue this one")
		if !bytes.Equal(slave.logBytes(), before) {
			t.Error("the log has changed")
		}
		open()
		slave.awaitLogOf(master)
	})
}

func TestSlaveWithoutTheTablesIsNotElectable(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.start(nil, asControlled), g.start(nil, asControlled)
		open := g.host.Block(a.b.ListenPort())
		a.lead(1, 1)
		a.Send("T", 0, "a")
		b.follow(2, a)
		b.awaitLogOf(a)
		a.until("the ack", func() bool { st := a.b.replica.Status(); return len(st.Slaves) == 1 && st.Lag == 0 })
		if _, _, set, ok := a.b.replica.Propose(); ok {
			t.Errorf("the master proposes %v", set)
		}
		open()
		a.agree(1, 2)
	})
}

func TestSlaveForwardsGRPCCallsToItsMasterAtBrokerIP2(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.start(nil, "brokerRole=ASYNC_MASTER"+behindGateway)
		master.CreateTopic("T", 1)
		slave := g.start(nil, asSlave)
		master.awaitSlaves(1)
		ctx, service := dialGRPC(t, g.host, slave.b.addr, false)
		ctx, cancel := context.WithTimeout(ctx, remotingtest.Limit)
		defer cancel()
		resp, err := service.SendMessage(ctx, &pb.SendMessageRequest{Messages: []*pb.Message{
			{Topic: &pb.Resource{Name: "T"}, Body: []byte("m"), SystemProperties: &pb.SystemProperties{MessageId: "id"}},
		}})
		if resp.GetStatus().GetCode() != pb.Code_OK {
			t.Fatal(resp, err)
		}
		master.awaitBodies("m")
	})
}
