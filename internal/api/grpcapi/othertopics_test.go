package grpcapi

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

var fiveTopics = []string{"A", "B", "C", "D", "T"}

// declare sends the settings of a simple consumer of these topics.
func (c *testClient) declare(topics ...string) {
	sub := &pb.Subscription{Group: named(c.group)}
	for _, topic := range topics {
		sub.Subscriptions = append(sub.Subscriptions, &pb.SubscriptionEntry{Topic: named(topic)})
	}
	stream := must(c.Telemetry(c.ctx))
	must(0, stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: &pb.Settings{PubSub: &pb.Settings_Subscription{Subscription: sub}}}}))
	must(stream.Recv())
}

// askInTurn receives as Apache's simple consumers do, until it has so many messages or the time is over.
func (c *testClient) askInTurn(want int, d time.Duration) (messages, receives int) {
	for end := time.Now().Add(d); messages < want && time.Now().Before(end); receives++ {
		turn := c.in(c.group, fiveTopics[receives%len(fiveTopics)])
		for _, m := range turn.receive(single).messages {
			equal(c.t, "ack", turn.ack(m.SystemProperties.GetReceiptHandle()), pb.Code_OK)
			messages++
		}
	}
	return messages, receives
}

// withFiveTopics runs a test with the broker in this process, and with one that has to be asked.
func withFiveTopics(t *testing.T, test func(*testing.T, *rig, *testClient)) {
	for name, wrap := range map[string]func(*gateway.Local) gateway.Cluster{"local": nil, "remote": func(l *gateway.Local) gateway.Cluster { return l }} {
		for _, group := range []string{"G", "O"} {
			t.Run(name+"/"+group, func(t *testing.T) {
				withRig(t, func(t *testing.T, r *rig, _ *testClient) {
					r.wrap = wrap
					c := r.restart().in(group, "T")
					for _, topic := range fiveTopics {
						r.topic(topic, func(*remoting.TopicConfig) {})
					}
					c.declare(fiveTopics...)
					test(t, r, c)
				})
			})
		}
	}
}

func TestBacklogInOneOfFiveTopicsIsReceivedWithoutWaiting(t *testing.T) {
	withFiveTopics(t, func(t *testing.T, r *rig, c *testClient) {
		for i := range 50 {
			c.send(fmt.Sprint(i))
		}
		messages, receives := c.askInTurn(50, time.Second)
		equal(t, "messages within a second, and receives", fmt.Sprint(messages, receives), "50 250")
	})
}

func TestConsumerThatPicksItsTopicsAtRandomDoesNotWait(t *testing.T) {
	withFiveTopics(t, func(t *testing.T, r *rig, c *testClient) {
		for i := range 50 {
			c.send(fmt.Sprint(i))
		}
		began, random := time.Now(), rand.New(rand.NewPCG(1, 2))
		for left := 50; left > 0; {
			turn := c.in(c.group, fiveTopics[random.IntN(len(fiveTopics))])
			for _, m := range turn.receive(single).messages {
				equal(t, "ack", turn.ack(m.SystemProperties.GetReceiptHandle()), pb.Code_OK)
				left--
			}
		}
		equal(t, "seconds", time.Since(began).Truncate(time.Second), 0)
	})
}

func TestMessageInAnotherTopicEndsTheWait(t *testing.T) {
	withFiveTopics(t, func(t *testing.T, r *rig, c *testClient) {
		producer := r.dial("producer")
		for range 3 {
			began := time.Now()
			time.AfterFunc(2*time.Second, func() { producer.trySend(producer.message("m")) })
			c.askInTurn(1, time.Minute)
			equal(t, "time until the message is received", time.Since(began).Round(100*time.Millisecond), 2*time.Second)
			synctest.Wait() // for the response to the send
		}
	})
}

func TestEmptyTopicsTakeTheWholeWait(t *testing.T) {
	withFiveTopics(t, func(t *testing.T, r *rig, c *testClient) {
		_, receives := c.askInTurn(1, time.Minute)
		equal(t, "receives of 5 s in a minute", receives, 12)
	})
}

func TestConsumerThatNeverAsksTheOtherTopicDoesNotSpin(t *testing.T) {
	withFiveTopics(t, func(t *testing.T, r *rig, c *testClient) {
		c.send("m")
		began := time.Now()
		for range yieldsPerTopic*len(fiveTopics) + 20 {
			c.in(c.group, "A").expect(nothing)
		}
		equal(t, "the last 20 receives take 10 s or more", time.Since(began) >= 20*watchInterval, true)
	})
}

func TestPushConsumerDoesNotYield(t *testing.T) {
	withFiveTopics(t, func(t *testing.T, r *rig, c *testClient) {
		c.send("m")
		began := time.Now()
		c.in(c.group, "A").expect(nothing, push)
		equal(t, "wait", time.Since(began), defaultPollingTime)
	})
}

// slowProbes shows the topic A at two brokers, whose notifications take a while.
type slowProbes struct{ *gateway.Local }

func (s slowProbes) Route(ctx context.Context, topic string) (gateway.Route, error) {
	route, err := s.Local.Route(ctx, topic)
	if topic == "A" {
		second := route.Brokers[0]
		second.BrokerName = "second"
		route.Brokers = []remoting.QueueData{route.Brokers[0], second}
	}
	return route, err
}

func (s slowProbes) Broker(context.Context, string) (gateway.Broker, error) { return s, nil }

func (s slowProbes) AwaitMessages(ctx context.Context, req pop.Request) (bool, error) {
	if req.Topic == "A" {
		time.Sleep(50 * time.Millisecond)
	}
	return s.Local.AwaitMessages(ctx, req)
}

func TestBacklogInAnotherTopicStarvesNoTopicOfSeveralBrokers(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.wrap = func(l *gateway.Local) gateway.Cluster { return slowProbes{l} }
		c := r.restart()
		r.topic("A", func(*remoting.TopicConfig) {})
		c.declare("A", "T")
		c.send("backlog")
		c.in("G", "A").send("m")
		c.in("G", "A").expect("m/1")
	})
}

// plainNotifications is slowProbes with notifications that give a group no offsets, like those of a Java
// broker and of the broker in this process.
type plainNotifications struct {
	slowProbes
	pops *atomic.Int32 // of the topic A
}

func (p plainNotifications) Broker(context.Context, string) (gateway.Broker, error) { return p, nil }

func (p plainNotifications) AwaitMessages(ctx context.Context, req pop.Request) (bool, error) {
	base.Sleep(ctx, req.Wait) // the test sends nothing
	return false, nil
}

func (p plainNotifications) Pop(ctx context.Context, req pop.Request) (popwire.Result, error) {
	if req.Topic == "A" {
		p.pops.Add(1)
	}
	return p.Local.Pop(ctx, req)
}

// A new group without offsets may begin at the last message, and so skip those that were sent after its first receive.
func TestFirstReceiveBeginsATopicThatAnotherReceiveHasWatched(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		var pops atomic.Int32
		r.wrap = func(l *gateway.Local) gateway.Cluster { return plainNotifications{slowProbes{l}, &pops} }
		c := r.restart()
		r.topic("A", func(*remoting.TopicConfig) {})
		c.declare("A", "T")
		c.expect(nothing)
		c.in("G", "A").expect(nothing)
		_, err := r.local.Ops.Offsets().ConsumerOffset("G", "A", 0, false)
		equal(t, "the group has an offset", err == nil, true)
		equal(t, "pops at the two brokers", pops.Load(), 2)
	})
}
