package sim

import (
	"context"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/remoting"
)

var (
	lite       = reader{Topic: "Chats", Group: "gateways"} // subscribes to all lite topics
	liteParent = topic{name: lite.Topic, attributes: "+message.type=LITE"}
)

func prepareLite(g *group, addr string) error {
	return g.operator.updateGroup(addr, remoting.GroupConfig{
		GroupName: lite.Group, RetryMaxTimes: 1e6, ConsumeMessageOrderly: true, Attributes: map[string]string{"+lite.bind.topic": lite.Topic},
	})
}

func startLite(g *group, c *crews) {
	c.producers.start(worker, g.produceByGRPC(lite, func(stream *string) *pb.SystemProperties {
		return &pb.SystemProperties{MessageType: pb.MessageType_LITE, LiteTopic: stream}
	}))
	for _, member := range []string{"gateway-a", "gateway-b"} {
		c.consumers.start(worker, func(ctx context.Context, _ *client) {
			c := &liteClient{grpcClient: g.newGRPCClient(member), endSession: func() {}}
			defer c.close()
			defer func() { c.endSession() }()
			g.consumeByGRPC(ctx, c.grpcClient, lite, c.subscribe)
		})
	}
}

// A liteClient has a session with its present endpoint.
type liteClient struct {
	*grpcClient
	endpoint   int
	renewAt    time.Time
	endSession func()
}

// renewalInterval is shorter than that of Apache's clients, so that a run sees many.
const renewalInterval = 5 * time.Second

// subscribe reports whether the present endpoint knows the client's settings and lite topics.
func (c *liteClient) subscribe() bool {
	if c.endpoint == c.current && time.Now().Before(c.renewAt) {
		return true
	}
	c.endSession()
	session, end := context.WithCancel(c.sign(context.Background()))
	c.endpoint, c.renewAt, c.endSession = c.current, time.Time{}, end
	group, parent := &pb.Resource{Name: lite.Group}, &pb.Resource{Name: lite.Topic}
	err := c.call(func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		defer context.AfterFunc(ctx, end)()
		stream, err := server.Telemetry(session)
		if err != nil {
			return nil, err
		}
		_ = stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: &pb.Settings{ // Recv has the error
			ClientType: pb.ClientType_LITE_SIMPLE_CONSUMER.Enum(),
			PubSub:     &pb.Settings_Subscription{Subscription: &pb.Subscription{Group: group, Subscriptions: []*pb.SubscriptionEntry{{Topic: parent}}}},
		}}})
		if _, err := stream.Recv(); err != nil {
			return nil, err
		}
		req := &pb.SyncLiteSubscriptionRequest{Action: pb.LiteSubscriptionAction_COMPLETE_ADD, Group: group, Topic: parent}
		for i := range streams {
			req.LiteTopicSet = append(req.LiteTopicSet, streamName(i))
		}
		resp, err := server.SyncLiteSubscription(ctx, req)
		return resp.GetStatus(), err
	})
	if err != nil || c.endpoint != c.current {
		return false
	}
	c.renewAt = time.Now().Add(renewalInterval)
	return true
}
