package server

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A changingGroup is the group G, which reads the topic Ta of broker a and Tb of b.
type changingGroup struct {
	*grpcSite
	mu         sync.Mutex
	deliveries []string // "topic body attempt"
}

func withChangingGroup(t *testing.T, test func(*changingGroup)) {
	atEachEndpoint(t, func(s *grpcSite) {
		s.addTopic("Ta", "NORMAL", "a")
		s.addTopic("Tb", "NORMAL", "b")
		test(&changingGroup{grpcSite: s})
	})
}

func (g *changingGroup) note(topic string, body []byte, attempt int32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.deliveries = append(g.deliveries, fmt.Sprint(topic, " ", string(body), " ", attempt))
}

// take returns the deliveries since its last call, in order.
func (g *changingGroup) take() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	defer func() { g.deliveries = nil }()
	return slices.Sorted(slices.Values(g.deliveries))
}

func (g *changingGroup) wantAttempt(attempt int) {
	g.t.Helper()
	if got, want := g.take(), []string{fmt.Sprint("Ta m ", attempt), fmt.Sprint("Tb m ", attempt)}; !slices.Equal(got, want) {
		g.t.Fatalf("got %q, want %q", got, want)
	}
}

func (g *changingGroup) startPulling(result func(*message.Ext) client.Result) *client.Consumer {
	c, err := client.NewConsumer(g.t.Context(), g.client("10.0.0.60", ann), client.ConsumerOptions{
		Group: "G", From: remoting.FromFirstOffset, Subscriptions: map[string]client.Expression{"Ta": {}, "Tb": {}},
		Handler: func(_ context.Context, m message.Ext) client.Result {
			g.note(m.Topic, m.Body, m.ReconsumeTimes+1)
			return result(&m)
		},
	})
	g.must(err)
	return c
}

// popOnce receives from both topics, and acknowledges what has had enough attempts.
func (g *changingGroup) popOnce(c *app, enough int32) (n int) {
	for _, broker := range []string{"a", "b"} {
		for _, m := range c.receive("G", "T"+broker, broker) {
			sys := m.SystemProperties
			g.note(m.Topic.Name, m.Body, sys.GetDeliveryAttempt())
			if n++; sys.GetDeliveryAttempt() >= enough {
				c.ok(c.AckMessage(c.ctx, &pb.AckMessageRequest{Group: named("G"), Topic: m.Topic, Entries: []*pb.AckMessageEntry{{ReceiptHandle: sys.GetReceiptHandle()}}}))
			}
		}
	}
	return n
}

func (c *app) signOff() {
	c.ok(c.NotifyClientTermination(c.ctx, &pb.NotifyClientTerminationRequest{Group: named("G")}))
}

// grpc 4
func TestGroupGoesBackAndForthBetweenRemotingAndGRPC(t *testing.T) {
	withChangingGroup(t, func(g *changingGroup) {
		for _, topic := range []string{"Ta", "Tb"} {
			g.app("sender").send(topic, &pb.SystemProperties{MessageId: "m"})
		}
		for attempt := 1; attempt < 5; attempt += 2 {
			old := g.startPulling(func(*message.Ext) client.Result { return client.Retry(0) })
			time.Sleep(time.Duration(attempt*attempt) * 5 * time.Second) // less than the delay of this retry
			g.must(old.Close())
			g.wantAttempt(attempt)
			if attempt == 1 {
				g.stop("b")
				g.run("b")
			}

			c := g.app(fmt.Sprint("new", attempt))
			for n, end := 0, time.Now().Add(90*time.Second); n < 2 && time.Now().Before(end); {
				n += g.popOnce(c, 4)
			}
			c.signOff()
			g.wantAttempt(attempt + 1)
			// A moved retry can be popped before its move has advanced the offset in the pull retry topic.
			// A consumer that began to pull in that instant would get it again.
			synctest.Wait()
		}
	})
}

// grpc 5
func TestGroupThatPullsAndPopsAtOnceLosesNothing(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withChangingGroup(t, func(g *changingGroup) {
		for _, ids := range [][2]string{{"0 sorts first", "pulls on"}, {"z sorts last", "pops on"}} { // either kind gets the retry queue
			old := g.startPulling(func(m *message.Ext) client.Result {
				if m.ReconsumeTimes == 0 {
					return client.Retry(0)
				}
				return client.Consumed()
			})
			c := g.app(ids[0])
			var want []string
			for i := range 40 {
				topic, body := []string{"Ta", "Tb"}[i%2], fmt.Sprint("m", i)
				c.send(topic, &pb.SystemProperties{MessageId: body})
				g.popOnce(c, 2)
				want = append(want, topic+" "+body+" 2")
			}
			if ids[1] == "pulls on" {
				c.signOff()
				time.Sleep(time.Minute)
				g.must(old.Close())
			} else {
				g.must(old.Close())
				for range 30 {
					g.popOnce(c, 2)
				}
			}
			got := g.take()
			if lost := slices.DeleteFunc(want, func(m string) bool { return slices.Contains(got, m) }); len(lost) > 0 {
				g.t.Errorf("the group %s, and lacks %q", ids[1], lost)
			}
		}
	})
}
