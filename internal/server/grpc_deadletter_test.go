package server

import (
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

// grpc 8
func TestDeadLetterOfAnOrderedGroupHasItsTries(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	atEachEndpoint(t, func(s *grpcSite) {
		c := s.app("consumer")
		for _, broker := range []string{"a", "b"} {
			topic := "T" + broker
			s.addTopic(topic, "FIFO", broker)
			c.send(topic, &pb.SystemProperties{MessageId: "m", MessageGroup: new("order")})
			forward := func(attempt int32) func(string) {
				return func(group string) {
					c.ok(c.ForwardMessageToDeadLetterQueue(c.ctx, &pb.ForwardMessageToDeadLetterQueueRequest{
						Group: named(group), Topic: named(topic), ReceiptHandle: c.receive(group, topic, broker)[0].SystemProperties.GetReceiptHandle(), DeliveryAttempt: attempt,
					}))
				}
			}
			neverAck := func(group string) {
				for len(c.receive(group, topic, broker)) > 0 {
					time.Sleep(11 * time.Second)
				}
			}
			for _, consumer := range []struct {
				kind   string
				giveUp func(group string)
				tries  int32
			}{{"push", forward(6), 6}, {"simple", neverAck, 6}, {"silent", forward(0), 1}, {"wrong", forward(-3), 1}} {
				g := remoting.NewGroupConfig(consumer.kind + broker)
				g.ConsumeMessageOrderly, g.RetryMaxTimes = true, 5
				s.addGroup(g, broker)
				consumer.giveUp(g.GroupName)
				dead := c.receive("reader", "%DLQ%"+g.GroupName, broker)
				if len(dead) != 1 || dead[0].SystemProperties.GetDeliveryAttempt() != consumer.tries+1 { // this delivery counts too
					s.t.Errorf("group %s: %v, want a dead letter after %d tries", g.GroupName, dead, consumer.tries)
				}
			}
		}
	})
}

func TestDeadLetterCountsOnlyDeliveries(t *testing.T) {
	atEachEndpoint(t, func(s *grpcSite) {
		c := s.app("consumer")
		for _, broker := range []string{"a", "b"} {
			topic, g := "T"+broker, remoting.NewGroupConfig("G"+broker)
			g.RetryMaxTimes = 2
			s.addTopic(topic, "NORMAL", broker)
			s.addGroup(g, broker)
			c.send(topic, &pb.SystemProperties{MessageId: "m"})
			deliveries := int32(0)
			for range 5 {
				deliveries += int32(len(c.receive(g.GroupName, topic, broker)))
				time.Sleep(15 * time.Second)
			}
			dead := c.receive("reader", "%DLQ%"+g.GroupName, broker)
			if deliveries != 3 || len(dead) != 1 || dead[0].SystemProperties.GetDeliveryAttempt() != 3+1 { // this delivery counts too
				s.t.Errorf("after %d deliveries at %s, the dead letters are %v", deliveries, broker, dead)
			}
		}
	})
}
