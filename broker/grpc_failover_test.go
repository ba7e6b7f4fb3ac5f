package broker

import (
	"context"
	"fmt"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
)

// replicas 12
func TestGRPCClientFollowsTheMaster(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		bystander := g.start(nil, asControlled) // has no role, and only forwards
		topic, group := &pb.Resource{Name: "T"}, &pb.Resource{Name: "CG"}
		master, slave, ids := a, b, map[*groupMember]int64{a: 1, b: 2}
		for i, endpoint := range []*groupMember{bystander, b, b} { // b is the old master, then the new one
			ctx, service := dialGRPC(t, g.host, endpoint.b.addr, false)
			ctx, cancel := context.WithTimeout(ctx, remotingtest.Limit)
			defer cancel()
			ok := func(resp interface{ GetStatus() *pb.Status }, err error) {
				t.Helper()
				if resp.GetStatus().GetCode() != pb.Code_OK {
					t.Fatal(i, resp, err)
				}
			}
			stream, err := service.ReceiveMessage(ctx, &pb.ReceiveMessageRequest{
				Group: group, MessageQueue: &pb.MessageQueue{Topic: topic}, BatchSize: 1, InvisibleDuration: durationpb.New(time.Hour), LongPollingTimeout: durationpb.New(remotingtest.Limit),
			})
			a.must(err)
			a.until("a held pop", func() bool {
				n, _ := master.b.ops.WaitingPops(pop.Request{Group: "CG", Topic: "T", QueueID: -1})
				return n > 0
			})
			master, slave = slave, master
			master.lead(ids[master], int32(2+i))
			slave.follow(ids[slave], master)
			master.agree(1, 2)
			ok(service.SendMessage(ctx, &pb.SendMessageRequest{Messages: []*pb.Message{
				{Topic: topic, Body: []byte("m"), SystemProperties: &pb.SystemProperties{MessageId: fmt.Sprint("id", i)}},
			}}))
			ok(stream.Recv())
			got, err := stream.Recv()
			a.must(err)
			ok(service.AckMessage(ctx, &pb.AckMessageRequest{Group: group, Topic: topic, Entries: []*pb.AckMessageEntry{
				{ReceiptHandle: got.GetMessage().GetSystemProperties().GetReceiptHandle()},
			}}))
		}
	})
}

// Otherwise such a message would wait for its invisible time in a rolling restart, and its ordered queue with it.
func TestStoppingServerDeliversWhatItHasPopped(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.names = servertest.NameServer(t, g.host, "10.0.0.1:9876").Addr().String()
		far, o := g.net.Host("10.0.0.2"), g.options(nil, "bindAddress=10.0.0.2 brokerIP1=10.0.0.2")
		o.Network = far
		master, endpoint := g.startWith(o), g.start(nil, "brokerName=broker-b")
		master.CreateTopic("T", 1)
		master.Send("T", 0, "m")
		g.net.Delay(far, g.host, 100*time.Millisecond) // the response to the pop is on its way when the endpoint stops
		ctx, service := dialGRPC(t, g.host, endpoint.b.addr, false)
		ctx, cancel := context.WithTimeout(ctx, remotingtest.Limit)
		defer cancel()
		stream, err := service.ReceiveMessage(ctx, &pb.ReceiveMessageRequest{
			Group: &pb.Resource{Name: "CG"}, MessageQueue: &pb.MessageQueue{Topic: &pb.Resource{Name: "T"}}, BatchSize: 1, InvisibleDuration: durationpb.New(time.Hour),
		})
		master.must(err)
		master.until("the pop", func() bool { return master.b.ops.Pops().InFlight("CG", "T", 0).Count == 1 })
		endpoint.stop()
		status, _ := stream.Recv()
		if got, err := stream.Recv(); string(got.GetMessage().GetBody()) != "m" {
			t.Errorf("%v, then %v, %v", status, got, err)
		}
	})
}

// replicas 14
func TestBrokerKeepsAStoppedNeighbourInItsRoutes(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.start(nil, ""), g.start(nil, "brokerName=broker-b")
		a.CreateTopic("T", 1)
		b.CreateTopic("T", 1)
		routeIs := func(want string) {
			t.Helper()
			a.until(want, func() bool {
				route, _ := a.b.grpc.cluster.Route(t.Context(), "T")
				return fmt.Sprint(len(route.Brokers), route.Away) == want
			})
		}
		routeIs("2 []")
		b.stop()
		routeIs("2 [broker-b]")
	})
}
