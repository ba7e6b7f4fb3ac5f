package server

import (
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

// fetch sends a heartbeat and receives from T, as a push consumer of G.
func (a *app) fetch() (got []*pb.Message) {
	a.s.t.Helper()
	a.beat(pb.ClientType_PUSH_CONSUMER, "G")
	stream, err := a.ReceiveMessage(a.ctx, &pb.ReceiveMessageRequest{
		Group: named("G"), MessageQueue: &pb.MessageQueue{Topic: named("T"), Id: -1, Broker: &pb.Broker{Name: "a"}}, BatchSize: 32,
		AutoRenew: true, LongPollingTimeout: durationpb.New(time.Second),
	})
	a.s.must(err)
	for resp, err := stream.Recv(); err == nil; resp, err = stream.Recv() {
		if m := resp.GetMessage(); m != nil {
			got = append(got, m)
		}
	}
	return got
}

// The worker's server is the master, so its leases end together with the broker's state.
func TestPushConsumerKeepsItsJobWhenTheMasterChanges(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, isPlanned := range map[string]bool{"switchover": true, "failover": false} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(base *site) {
				t, ips := base.t, []string{brokerIPs["a"], brokerIPs["b"], brokerIPs["c"]}
				members := base.startGroup(func(o *Options) { servertest.Set(t, o.Broker, "grpcServerPort=8081") }, ips...)
				s := &grpcSite{site: base, endpoint: ips[0] + ":8081", operator: base.client("10.0.0.99", ann)}
				s.addTopic("T", "FIFO", "a")
				group := remoting.NewGroupConfig("G")
				group.Attributes = map[string]string{"+" + metadata.AttrConsumeOrder: metadata.OrderByKey}
				s.addGroup(group, "a")
				expect := func(a *app, want string) []*pb.Message {
					t.Helper()
					got := a.fetch()
					if attemptsOf(got) != want {
						t.Fatalf("got %s, want %s", attemptsOf(got), want)
					}
					return got
				}
				slow := s.app("slow")
				expect(slow, "[]")
				for _, id := range []string{"created", "paid"} {
					slow.send("T", &pb.SystemProperties{MessageId: id, MessageGroup: new("order")})
				}
				held := expect(slow, "[created/1]")
				time.Sleep(10 * time.Second)

				if isPlanned {
					s.must(members[0].Shutdown(t.Context()))
				} else {
					for _, h := range s.hosts {
						if h != s.host(ips[0]) {
							s.net.Partition(h, s.host(ips[0]))
						}
					}
				}
				time.Sleep(30 * time.Second)
				s.endpoint = ips[1] + ":8081"
				slow = s.app("slow")
				s.endpoint = ips[2] + ":8081"
				quick := s.app("quick")
				for end := time.Now().Add(2 * gateway.LeaseTime); time.Now().Before(end); time.Sleep(20 * time.Second) {
					expect(slow, "[]")
					expect(quick, "[]")
				}
				slow.ok(slow.AckMessage(slow.ctx, &pb.AckMessageRequest{
					Group: named("G"), Topic: named("T"), Entries: []*pb.AckMessageEntry{{ReceiptHandle: held[0].SystemProperties.GetReceiptHandle()}},
				}))
				expect(quick, "[paid/1]")
			})
		})
	}
}
