package grpcapi

import (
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
