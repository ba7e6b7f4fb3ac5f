package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A simpleConsumer behaves as Java's SimpleConsumer does with one thread. It walks the queues of its
// route in turn, so it names one broker several times in a row.
type simpleConsumer struct {
	*application
	reader     reader
	keepsRoute bool // it never asks for a route again
	// listener reports whether to acknowledge a message.
	listener func(*pb.Message) bool
	// onError, unless nil, sees the failures of receives and acks.
	onError func(error)

	route    []*pb.MessageQueue
	routedAt time.Time
}

func (g *group) newSimpleConsumer(ctx context.Context, servers []*host, r reader) *simpleConsumer {
	return &simpleConsumer{application: g.newConsumer(ctx, servers, pb.ClientType_SIMPLE_CONSUMER, r), reader: r}
}

// simpleInvisible is the shortest invisible time that a server accepts.
const simpleInvisible = 10 * time.Second

func (c *simpleConsumer) poll() {
	for turn := rand.IntN(100); c.group.rest(c.ctx, 2); turn++ {
		c.refreshRoute()
		if len(c.route) == 0 {
			base.Sleep(c.ctx, grpcRetryInterval)
			continue
		}
		err := c.consumeFrom(c.route[turn%len(c.route)])
		if err == nil || c.ctx.Err() != nil {
			continue
		}
		if c.onError != nil {
			c.onError(err)
		}
		base.Sleep(c.ctx, grpcRetryInterval)
	}
}

// refreshRoute keeps the old route after an error.
func (c *simpleConsumer) refreshRoute() {
	if len(c.route) > 0 && (c.keepsRoute || time.Since(c.routedAt) < grpcRouteInterval) {
		return
	}
	c.routedAt = time.Now()
	_ = c.call(func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		resp, err := server.QueryRoute(ctx, &pb.QueryRouteRequest{Topic: &pb.Resource{Name: c.reader.Topic}})
		readable := slices.DeleteFunc(resp.GetMessageQueues(), func(q *pb.MessageQueue) bool {
			return q.Permission != pb.Permission_READ && q.Permission != pb.Permission_READ_WRITE
		})
		if len(readable) > 0 {
			c.route = readable
		}
		return resp.GetStatus(), err
	})
}

func (c *simpleConsumer) consumeFrom(queue *pb.MessageQueue) error {
	found, err := c.receive(&pb.ReceiveMessageRequest{MessageQueue: queue, InvisibleDuration: durationpb.New(simpleInvisible), LongPollingTimeout: durationpb.New(pollingTime)})
	if err != nil {
		return fmt.Errorf("a receive that names %s: %w", queue.Broker.Name, err)
	}
	for _, m := range found {
		if !c.listener(m) {
			continue
		}
		if err := c.call(c.group.ackCall(c.reader, c.id, m)); err != nil {
			return fmt.Errorf("the ack of %s: %w", m.Body, err)
		}
	}
	return nil
}

var polled = reader{Topic: "Polled", Group: "polling"}

// poppingGroup creates a group without an order, which makes no dead letters.
func poppingGroup(r reader) func(*group, string) error {
	return func(g *group, addr string) error {
		return g.operator.createGroup(addr, r, remoting.GroupConfig{RetryMaxTimes: endlessRetries})
	}
}

// newUnordered returns a message whose queue a server chooses, so its offset follows no other.
func (g *group) newUnordered(r reader) *model.Message {
	m := g.newUnplaced(r)
	m.Producer = m.ID
	return m
}

func startSimple(g *group, c *crews) {
	c.producers.start(worker, func(ctx context.Context, _ *client) {
		a := g.newProducer(ctx, g.grpcServers(), polled.Topic)
		a.run(func() {
			for g.rest(ctx, 8) {
				if rand.IntN(2) == 0 {
					g.sendTimer(a)
				} else {
					_, _ = g.sendByGRPC(a.call, g.newUnordered(polled), &pb.SystemProperties{MessageType: pb.MessageType_NORMAL}) // a message that has failed is not awaited
				}
			}
		})
	})
	c.consumers.start(worker, g.pollSimply(polled, false), g.pollSimply(polled, true))
}

// sendTimer recalls half of its timers some seconds before they are due, so that faults come between.
func (g *group) sendTimer(a *application) {
	m, delay := g.newUnordered(polled), 4*time.Second+rand.N(6*time.Second)
	due := time.Now().Add(delay)
	receipt, err := g.sendByGRPC(a.call, m, &pb.SystemProperties{MessageType: pb.MessageType_DELAY, DeliveryTimestamp: timestamppb.New(due)})
	if err != nil || rand.IntN(2) == 0 || !g.rest(a.ctx, 5) {
		return
	}
	confirmed := g.ledger.Recalling(m, due.Sub(m.Sent))
	err = a.call(func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		resp, err := server.RecallMessage(ctx, &pb.RecallMessageRequest{Topic: &pb.Resource{Name: m.Topic}, RecallHandle: receipt.RecallHandle})
		return resp.GetStatus(), err
	})
	if err == nil {
		confirmed()
	}
}

// pollSimply is a member that loses some responses and ignores some first deliveries, so those must come again.
func (g *group) pollSimply(r reader, keepsRoute bool) work {
	return func(ctx context.Context, _ *client) {
		c := g.newSimpleConsumer(ctx, g.grpcServers(), r)
		c.keepsRoute, c.nextLoss = keepsRoute, rareLoss
		c.listener = func(m *pb.Message) bool {
			if m.SystemProperties.GetDeliveryAttempt() == 1 && rand.IntN(20) == 0 {
				return false
			}
			g.ledger.ExcuseLateCopy(string(m.Body), func() bool {
				return len(g.recordsOf(string(m.Body), allFiles, func(stored *message.Ext) bool {
					_, hasWaited := stored.Properties.Get("TIMER_OUT_MS")
					return stored.Topic == r.Topic && string(stored.Body) == string(m.Body) && !hasWaited
				})) > 0
			})
			g.receive(r, string(m.Body))
			return true
		}
		c.run(c.poll)
	}
}
