package grpcapi

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/remoting"
)

func TestStreamWithoutSettings(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		stream := must(c.Telemetry(c.ctx))
		equal(t, "heartbeat", c.beat(), pb.Code_OK)
		equal(t, "members", r.members("G"), "client")
		time.Sleep(3 * time.Minute)
		equal(t, "members after silence", r.members("G"), "")
		c.send("m")
		c.expect("m/1")
		must(0, stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: new(pb.Settings)}}))
		_, err := stream.Recv()
		equal(t, "empty settings", status.Code(err), codes.InvalidArgument)
	})
}

func TestChangedGroupReachesClient(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		stream, _ := c.subscribe(pb.Language_JAVA)
		c.beat()
		synctest.Wait()
		r.group("G", func(g *remoting.GroupConfig) { g.RetryMaxTimes = 2 })
		c.beat()
		equal(t, "attempts", must(stream.Recv()).GetSettings().BackoffPolicy.MaxAttempts, 3)
	})
}

// The Go client lists a topic in its settings for good once it has tried to send to it.
func TestBadTopicKeepsProducersStream(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		declare := func(topics ...*pb.Resource) pb.Code {
			stream := must(c.Telemetry(c.ctx))
			must(0, stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: &pb.Settings{
				PubSub: &pb.Settings_Publishing{Publishing: &pb.Publishing{Topics: topics}},
			}}}))
			return must(stream.Recv()).Status.Code
		}
		equal(t, "only a bad topic", declare(named("no good")), pb.Code_ILLEGAL_TOPIC)
		equal(t, "one of two is bad", declare(named("no good"), named("T")), pb.Code_OK)
		for topic, want := range map[string]bool{"T": true, "no good": false} {
			_, asked := r.local.Members.Producers.Pick(topic, func(membership.Conn) bool { return true })
			equal(t, "asked about transactions of "+topic, asked, want)
		}
	})
}

func TestEachClientTypeIsServedOrRefusedByName(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		served := []string{"CLIENT_TYPE_UNSPECIFIED", "PRODUCER", "PUSH_CONSUMER", "SIMPLE_CONSUMER", "LITE_PUSH_CONSUMER", "LITE_SIMPLE_CONSUMER"}
		r.group("L", func(g *remoting.GroupConfig) { g.Attributes = map[string]string{"+lite.bind.topic": "T"} })
		for n := range pb.ClientType(len(pb.ClientType_name) + 1) { // the last is of a later protocol
			stream, group := must(c.Telemetry(c.ctx)), &pb.Resource{Name: "G"}
			if isLite(n) {
				group.Name = "L"
			}
			settings := &pb.Settings{ClientType: &n, PubSub: &pb.Settings_Subscription{Subscription: &pb.Subscription{Group: group}}}
			must(0, stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: settings}}))
			for _, got := range []*pb.Status{must(stream.Recv()).Status, must(c.Heartbeat(c.ctx, &pb.HeartbeatRequest{Group: group, ClientType: n})).Status} {
				if slices.Contains(served, n.String()) {
					equal(t, n.String(), got.Code, pb.Code_OK)
				} else if got.Code != pb.Code_UNRECOGNIZED_CLIENT_TYPE || !strings.Contains(got.Message, n.String()) {
					t.Errorf("%v: %v", n, got)
				}
			}
		}
	})
}
