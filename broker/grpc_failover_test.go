package broker

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

// replicas 12
func TestGRPCClientFollowsTheMaster(t *testing.T) {
	tier.Full(t, "it waits for three changes of master")
	g := newReplicaGroup(t)
	a, b := g.controlledPair()
	bystander := g.start(nil, asControlled) // has no role, and only forwards
	topic, group := &pb.Resource{Name: "T"}, &pb.Resource{Name: "CG"}
	master, slave, ids := a, b, map[*groupMember]int64{a: 1, b: 2}
	for i, endpoint := range []*groupMember{bystander, b, b} { // b is the old master, then the new one
		ctx, service := dialGRPC(t, endpoint.b.addr, false)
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
			n, _ := master.b.ops.WaitingPops(ops.PopRequest{Group: "CG", Topic: "T", QueueID: -1})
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
}

// A slowPopConn delays the responses to pops until the server asks for the end of its pops, or
// closes the connection.
type slowPopConn struct {
	net.Conn
	popped  atomic.Bool
	release func()
	free    <-chan struct{}
}

func (c *slowPopConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, fmt.Append(nil, `"code":`, remoting.ReqPopMessage)) {
		c.popped.Store(true)
	}
	if bytes.Contains(p, fmt.Append(nil, `"code":`, remoting.ReqEndPops)) {
		c.release()
	}
	return c.Conn.Write(p)
}

func (c *slowPopConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.popped.Load() {
		<-c.free
	}
	return n, err
}

func (c *slowPopConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

// In a rolling restart such a message waited for its invisible time, and its ordered queue with it.
func TestStoppingServerDeliversWhatItHasPopped(t *testing.T) {
	tier.Full(t, "waits for the end of gRPC connections")
	g := newReplicaGroup(t)
	master := g.start(nil, "")
	master.CreateTopic("T", 1)
	master.Send("T", 0, "m")
	o := g.options(nil, "brokerName=broker-b")
	o.Network = dialling(func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		free, release := context.WithCancel(context.Background())
		return &slowPopConn{Conn: conn, release: release, free: free.Done()}, nil
	})
	endpoint := g.startWith(o)
	ctx, service := dialGRPC(t, endpoint.b.addr, false)
	ctx, cancel := context.WithTimeout(ctx, remotingtest.Limit)
	defer cancel()
	stream, err := service.ReceiveMessage(ctx, &pb.ReceiveMessageRequest{
		Group: &pb.Resource{Name: "CG"}, MessageQueue: &pb.MessageQueue{Topic: &pb.Resource{Name: "T"}}, BatchSize: 1, InvisibleDuration: durationpb.New(time.Hour),
	})
	master.must(err)
	master.until("the pop", func() bool { return master.b.ops.InFlight("CG", "T", 0).Count == 1 })
	endpoint.stop()
	status, _ := stream.Recv()
	if got, err := stream.Recv(); string(got.GetMessage().GetBody()) != "m" {
		t.Errorf("%v, then %v, %v", status, got, err)
	}
}

// replicas 14
func TestBrokerKeepsAStoppedNeighbourInItsRoutes(t *testing.T) {
	tier.Full(t, "it waits until a route is fetched again")
	g := newReplicaGroup(t)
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
}
