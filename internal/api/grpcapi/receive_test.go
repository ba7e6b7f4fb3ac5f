package grpcapi

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/remoting"
)

func TestReceiveWakesUp(t *testing.T) {
	withRig(t, func(t *testing.T, _ *rig, c *testClient) {
		for range 4 { // once for each queue
			began := time.Now()
			time.AfterFunc(time.Second, func() { c.trySend(c.message("m")) })
			c.expect("m/1")
			equal(t, "waited", time.Since(began).Round(100*time.Millisecond), time.Second)
			synctest.Wait() // for the answer to the send
		}
	})
}

func TestInvisibleTimeLimits(t *testing.T) {
	withRig(t, func(t *testing.T, _ *rig, c *testClient) {
		for d, want := range map[time.Duration]string{
			-time.Second: "ILLEGAL_INVISIBLE_TIME", 10*time.Second - 1: "ILLEGAL_INVISIBLE_TIME", 10 * time.Second: nothing,
			12 * time.Hour: nothing, 12*time.Hour + 1: "ILLEGAL_INVISIBLE_TIME",
		} {
			c.expect(want, func(req *pb.ReceiveMessageRequest) { req.InvisibleDuration = durationpb.New(d) })
		}
		c.send("m")
		h := c.expect("m/1").handle()
		equal(t, "negative", c.change(h, -1), pb.Code_ILLEGAL_INVISIBLE_TIME)
		equal(t, "too long", c.change(h, 12*time.Hour+1), pb.Code_ILLEGAL_INVISIBLE_TIME)
		equal(t, "longest", c.change(h, 12*time.Hour), pb.Code_OK)
		time.Sleep(time.Minute)
		c.expect(nothing)
		equal(t, "zero", c.change(h, 0), pb.Code_OK)
		c.expect("m/2")
	})
}

func TestPollingTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, ms := range []struct{ asked, deadline, want time.Duration }{
			{5000, 8000, 5000}, {0, 9000, 7500}, {30000, 33000, 20000}, {20000, 8000, 6500}, {1000, 4000, 1000}, {5000, 2000, 0}, {0, 1000, 500}, {0, 0, 0}, {-1, 9000, 0},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), ms.deadline*time.Millisecond)
			got, err := pollingTime(ctx, ms.asked*time.Millisecond, defaultLimits.MinDeadline)
			cancel()
			if got != ms.want*time.Millisecond || got == 0 && gateway.KindOf(err) != gateway.IllegalPollingTime {
				t.Errorf("%d: %v, %v", ms, got, err)
			}
		}
	})
}

func filtered(kind pb.FilterType, expression string) func(*pb.ReceiveMessageRequest) {
	return func(req *pb.ReceiveMessageRequest) {
		req.FilterExpression = &pb.FilterExpression{Type: kind, Expression: expression}
	}
}

func TestFilters(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		for _, tag := range []string{"Aa", "BB"} { // their hashes are equal
			c.send(tag, func(sys *pb.SystemProperties) { sys.Tag = &tag })
		}
		c.expect("ILLEGAL_FILTER_EXPRESSION", filtered(pb.FilterType_SQL, "a >"))
		c.expect("BB/1", filtered(pb.FilterType_SQL, "TAGS = 'BB'"))
		r.wrap = likeJava
		r.restart().in("H", "T").expect("Aa/1", filtered(pb.FilterType_TAG, "Aa || c"))
	})
}

func TestDeadLetterAfterLastAttempt(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		for _, group := range []string{"G", "O"} {
			r.group(group, func(g *remoting.GroupConfig) { g.RetryMaxTimes, g.ConsumeMessageOrderly = 1, group == "O" })
		}
		c.send("m")
		for _, group := range []string{"G", "O"} {
			for _, want := range []string{"m/1", "m/2", nothing, nothing} {
				c.in(group, "T").expect(want)
				time.Sleep(30 * time.Second)
			}
			dead := c.in(group, "%DLQ%"+group).receive()
			if len(dead.messages) != 1 || dead.messages[0].SystemProperties.DeadLetterQueue.GetTopic() != "T" {
				t.Errorf("dead letters of %s: %v", group, dead)
			}
		}
	})
}

func TestOrderedGroup(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		c = c.in("O", "T")
		for _, body := range []string{"a0", "a1", "a2"} {
			c.send(body, fifo)
		}
		h := c.expect("a0/1", single, push).handle()
		c.work(2 * time.Minute)
		c.expect(nothing)
		equal(t, "dead letter", c.giveUp(h), pb.Code_OK)
		equal(t, "ack", c.ack(c.expect("a1/1", single).handle()), pb.Code_OK)
		c.expect("a2/1", push)
		c.terminate()
		r.dial("other").in("O", "T").expect("a2/1")
	})
}

func TestOrderedPushConsumersInCPPAndDotNetGetSingleMessages(t *testing.T) {
	for _, language := range []pb.Language{pb.Language_CPP, pb.Language_DOT_NET} {
		t.Run(language.String(), func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig, c *testClient) {
				c = c.in("O", "T")
				c.subscribe(language)
				for _, body := range []string{"a0", "a1", "a2"} {
					c.send(body, fifo)
				}
				equal(t, "ack", c.ack(c.expect("a0/1", push).handle()), pb.Code_OK)
				c.expect("a1/1 a2/1") // a simple consumer gets what it asks for
			})
		})
	}
}

// The messages behind one that cannot become a dead letter wait, and use no attempt.
func TestFailedDeadLetterCostsLaterOrderedMessagesNoAttempt(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		r.group("O", func(g *remoting.GroupConfig) { g.RetryMaxTimes, g.ConsumeMessageOrderly = 1, true })
		r.topic("%DLQ%O", func(t *remoting.TopicConfig) { t.Perm = remoting.PermRead })
		c = c.in("O", "T")
		c.send("a0", fifo)
		for _, want := range []string{"a0/1", "a0/2"} {
			c.expect(want)
			time.Sleep(30 * time.Second)
		}
		c.send("a1", fifo)
		for range 3 {
			c.expect("FORBIDDEN")
			time.Sleep(30 * time.Second)
		}
		r.topic("%DLQ%O", func(*remoting.TopicConfig) {})
		equal(t, "ack", c.ack(c.expect("a1/1").handle()), pb.Code_OK)
		time.Sleep(30 * time.Second)
		c.expect(nothing)
		c.in("G", "%DLQ%O").expect("a0/3") // two tries, and this delivery
	})
}

func TestLimitsFollowTheSettings(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.shared.Limits = defaultLimits
		r.shared.Limits.MinInvisible, r.shared.Limits.MessageGroupSize = 3*time.Second, 1
		c := r.restart()
		hiddenFor := func(d time.Duration) func(*pb.ReceiveMessageRequest) {
			return func(req *pb.ReceiveMessageRequest) { req.InvisibleDuration = durationpb.New(d) }
		}
		c.send("a")
		equal(t, "below the limit", len(c.receive(hiddenFor(2*time.Second)).messages), 0)
		c.expect("a/1", hiddenFor(3*time.Second))
		time.Sleep(5 * time.Second)
		c.expect("a/2")
		long := c.message("b", func(sys *pb.SystemProperties) { sys.MessageGroup = new("ab") })
		equal(t, "long group", c.trySend(long).Status.Code, pb.Code_ILLEGAL_MESSAGE_GROUP)
	})
}

// clients.md, the undecided dead-letter test
func TestReceivesWithANearDeadlineMakeDeadLetters(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.shared.Limits = defaultLimits
		r.shared.Limits.MinDeadline = 0
		c := r.restart()
		r.group("G", func(g *remoting.GroupConfig) { g.RetryMaxTimes = 1 })
		c.send("a")
		for _, step := range []struct {
			polling time.Duration
			want    string
		}{{5 * time.Second, "a/1"}, {0, "a/2"}, {0, nothing}} {
			ctx, cancel := context.WithTimeout(c.ctx, time.Second)
			hurried := *c
			hurried.ctx = ctx
			hurried.expect(step.want, func(req *pb.ReceiveMessageRequest) { req.LongPollingTimeout = durationpb.New(step.polling) })
			cancel()
			time.Sleep(40 * time.Second)
		}
		c.in("G", "%DLQ%G").expect("a/3") // two deliveries, and this one
	})
}

func TestPushConsumerGetsAShareOfABacklog(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		r.topic("T", func(t *remoting.TopicConfig) { t.ReadQueueNums, t.WriteQueueNums = 4, 4 })
		c.expect("MESSAGE_NOT_FOUND")
		const messages = 432
		for i := range messages {
			c.send(fmt.Sprint("m", i))
		}
		time.Sleep(time.Second) // until they are dispatched
		seen := make(map[string]bool)
		take := func(changes ...func(*pb.ReceiveMessageRequest)) int {
			got := c.receive(changes...).messages
			for _, m := range got {
				seen[string(m.Body)] = true
				equal(t, "ack", c.ack(m.SystemProperties.GetReceiptHandle()), pb.Code_OK)
			}
			return len(got)
		}
		batchOf := func(n int32) func(*pb.ReceiveMessageRequest) {
			return func(req *pb.ReceiveMessageRequest) { req.BatchSize = n }
		}
		equal(t, "a simple consumer's messages", take(batchOf(256)), 32)
		equal(t, "a quarter of 400", take(push, batchOf(256)), 100)
		equal(t, "what the cache has room for", take(push, batchOf(40)), 40)
		for delivered := 172; delivered < messages; {
			n := take(push, batchOf(256))
			if n == 0 || n > max(32, (messages-delivered)/4) {
				t.Fatalf("a receive takes %d of %d messages", n, messages-delivered)
			}
			delivered += n
		}
		equal(t, "distinct messages", len(seen), messages)
	})
}
