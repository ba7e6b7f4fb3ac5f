package doctor

import (
	"testing"
	"testing/synctest"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
)

func TestProducerOfAnEmptyTypedTopicIsANote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).live()
		expectNoNote := func() {
			t.Helper()
			if notes := r.examineLive().Notes; len(notes) > 0 {
				t.Errorf("notes: %+v", notes)
			}
		}
		r.topic(r.a, "Plain", 1, 1)
		r.makeFIFO("T")
		expectNoNote()
		m := r.dialGRPC("host@1@0@a", "", "")
		stream := must(m.service.Telemetry(m.ctx))(r)
		r.check(stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: &pb.Settings{
			ClientType: pb.ClientType_PRODUCER.Enum(),
			PubSub:     &pb.Settings_Publishing{Publishing: &pb.Publishing{Topics: []*pb.Resource{{Name: "T"}, {Name: "Plain"}}}},
		}}}))
		m.ok(must(stream.Recv())(r).GetStatus())
		m.ok(must(m.service.Heartbeat(m.ctx, &pb.HeartbeatRequest{ClientType: pb.ClientType_PRODUCER}))(r).GetStatus())
		r.expectNote(r.examineLive(), SendsRefused, "Topic T has gRPC producers, such as host@1@0@a", "type FIFO")
		r.send(1, "a", 0)
		expectNoNote()
	})
}
