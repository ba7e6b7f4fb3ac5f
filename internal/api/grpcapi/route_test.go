package grpcapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestRoute(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		r.topic("U", func(t *remoting.TopicConfig) { t.ReadQueueNums, t.WriteQueueNums = 2, 1 })
		mapped := &pb.Endpoints{Scheme: pb.AddressScheme_DOMAIN_NAME, Addresses: []*pb.Address{{Host: "mapped.example", Port: 1}}}
		var got string
		for _, q := range must(c.QueryRoute(c.ctx, &pb.QueryRouteRequest{Topic: named("U"), Endpoints: mapped})).MessageQueues {
			got += fmt.Sprintln(q.Broker.Name, q.Id, q.Permission, q.AcceptMessageTypes, proto.Equal(q.Broker.Endpoints, mapped))
		}
		equal(t, "queues", got, "b 0 READ_WRITE [NORMAL FIFO DELAY TRANSACTION] true\nb 1 READ [NORMAL FIFO DELAY TRANSACTION] true\n")
		equal(t, "unknown", c.in("G", "none").route().Status.Code, pb.Code_TOPIC_NOT_FOUND)
		for _, topic := range []string{"", "a.b", strings.Repeat("t", 128), message.ScheduleTopic, message.TimerTopic} {
			equal(t, topic, c.in("G", topic).route().Status.Code, pb.Code_ILLEGAL_TOPIC)
		}
		equal(t, "no client id", r.dial("").route().Status.Code, pb.Code_CLIENT_ID_REQUIRED)
	})
}

func TestAssignment(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		for group, want := range map[string]string{"G": "[-1]", "new": "[-1]", "O": "[0 1 2 3]"} {
			var ids []int32
			for _, a := range c.in(group, "T").assignment().Assignments {
				ids = append(ids, a.MessageQueue.Id)
			}
			equal(t, group, fmt.Sprint(ids), want)
		}
		r.topic("T", func(t *remoting.TopicConfig) { t.Perm = remoting.PermWrite })
		equal(t, "unreadable", c.assignment().Status.Code, pb.Code_FORBIDDEN)
	})
}

func TestTopicTypes(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		kinds := map[string]func(*pb.SystemProperties){"NORMAL": func(*pb.SystemProperties) {}, "FIFO": fifo, "DELAY": after(time.Hour), "TRANSACTION": half}
		for topic := range kinds {
			r.topic(topic, ofType(topic))
			c.send("to a topic without a type", kinds[topic])
			for kind, change := range kinds {
				want := pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE
				if kind == topic {
					want = pb.Code_OK
				}
				equal(t, kind+" to "+topic, c.trySend(c.in("G", topic).message("m", change)).Status.Code, want)
			}
		}
	})
}
