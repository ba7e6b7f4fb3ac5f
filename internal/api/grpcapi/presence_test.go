package grpcapi

import (
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/api/gateway"
)

// Behind nginx, heartbeats come on another connection than the stream, or go to another server.
// Transactions must still be checked.
func TestProducerWithAStreamStaysAMember(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		stream := must(c.Telemetry(c.ctx))
		must(0, stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: &pb.Settings{
			PubSub: &pb.Settings_Publishing{Publishing: &pb.Publishing{Topics: []*pb.Resource{named("T")}}},
		}}}))
		must(stream.Recv())
		askedAfter := func(d time.Duration) bool {
			time.Sleep(d)
			synctest.Wait()
			_, asked := r.local.Members.Producers.Pick("T", nil)
			return asked
		}
		equal(t, "without heartbeats", askedAfter(5*time.Minute), true)
		equal(t, "frozen", askedAfter(producerSilenceLimit), false)
		r.once(func(c *testClient) {
			must(c.Heartbeat(c.ctx, &pb.HeartbeatRequest{ClientType: pb.ClientType_PRODUCER}))
		})
		equal(t, "after a heartbeat on another connection", askedAfter(time.Minute), true)
	})
}

// A proxy ends the stream of a living client.
func TestConsumerOutlivesItsStream(t *testing.T) {
	for name, tc := range map[string]struct {
		language pb.Language
		goOn     func(*testClient)
	}{
		"heartbeat":           {pb.Language_JAVA, func(c *testClient) { time.Sleep(10 * time.Second); c.beat() }},
		"heartbeat from Rust": {pb.Language_RUST, func(c *testClient) { time.Sleep(30 * time.Second); c.beat() }},
		"waiting receive":     {pb.Language_JAVA, func(*testClient) { time.Sleep(19 * time.Second) }},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig, c *testClient) {
				stream, _ := c.subscribe(tc.language)
				c.send("m")
				h := c.expect("m/1", push).handle()
				if name == "waiting receive" {
					go c.receive(push, func(req *pb.ReceiveMessageRequest) { req.LongPollingTimeout = durationpb.New(gateway.MaxPollingTime) })
					synctest.Wait()
				}
				must(0, stream.CloseSend())
				tc.goOn(c)
				r.dial("other").expect(nothing)
				equal(t, "ack", c.ack(h), pb.Code_OK)
				equal(t, "members", r.members("G"), "client other")
			})
		})
	}
}
