package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A pushConsumer behaves as Java's PushConsumer does.
type pushConsumer struct {
	*application
	reader reader
	// onArrival, unless nil, sees each message as soon as its response has come.
	onArrival func(*pb.Message)
	// listener reports whether it has consumed a message.
	listener func(*pb.Message) bool
}

func (g *group) newPushConsumer(ctx context.Context, servers []*host, r reader) *pushConsumer {
	return &pushConsumer{application: g.newConsumer(ctx, servers, pb.ClientType_PUSH_CONSUMER, r), reader: r}
}

// followAssignments keeps a receive open for each assignment.
func (c *pushConsumer) followAssignments() {
	req := &pb.QueryAssignmentRequest{Group: &pb.Resource{Name: c.reader.Group}, Topic: &pb.Resource{Name: c.reader.Topic}}
	drops := map[string]func(){}
	for again := true; again; again = base.Sleep(c.ctx, assignmentInterval) {
		var resp *pb.QueryAssignmentResponse
		err := c.call(func(ctx context.Context, server pb.MessagingServiceClient) (_ *pb.Status, err error) {
			resp, err = server.QueryAssignment(ctx, req)
			return resp.GetStatus(), err
		})
		if err != nil {
			continue
		}
		var assigned []string
		for _, a := range resp.Assignments {
			name := fmt.Sprint(a.MessageQueue.Broker.Name, "/", a.MessageQueue.Id)
			assigned = append(assigned, name)
			if drops[name] == nil {
				ctx, drop := context.WithCancel(c.ctx)
				drops[name] = drop
				c.running.Go(func() { c.receiveFrom(ctx, a.MessageQueue) })
			}
		}
		for name, drop := range drops {
			if !slices.Contains(assigned, name) {
				drop()
				delete(drops, name)
			}
		}
	}
}

// receiveFrom receives again while the listener works. It repeats an attempt id only after the
// deadline of a receive has passed.
func (c *pushConsumer) receiveFrom(assigned context.Context, queue *pb.MessageQueue) {
	for attempt := c.group.newID("attempt"); c.group.rest(assigned, 1); {
		found, err := c.receive(&pb.ReceiveMessageRequest{MessageQueue: queue, AutoRenew: true, AttemptId: new(attempt), LongPollingTimeout: durationpb.New(pollingTime)})
		if !errors.Is(err, context.DeadlineExceeded) && status.Code(err) != codes.DeadlineExceeded {
			attempt = c.group.newID("attempt")
		}
		if err != nil {
			base.Sleep(assigned, grpcRetryInterval)
		}
		c.dispatch(found)
	}
}

func (c *pushConsumer) dispatch(found []*pb.Message) {
	if c.onArrival != nil {
		for _, m := range found {
			c.onArrival(m)
		}
	}
	if c.settings.Load().GetSubscription().GetFifo() {
		c.running.Go(func() { c.consumeInOrder(found) })
		return
	}
	for _, m := range found {
		c.running.Go(func() { c.consume(m) })
	}
}

// consume rejects a message by making it invisible for the time of the back-off.
func (c *pushConsumer) consume(m *pb.Message) {
	if c.listener(m) {
		c.settle(c.group.ackCall(c.reader, c.id, m))
		return
	}
	p := m.SystemProperties
	req := &pb.ChangeInvisibleDurationRequest{
		Group: &pb.Resource{Name: c.reader.Group}, Topic: m.Topic, MessageId: p.MessageId, ReceiptHandle: p.GetReceiptHandle(), InvisibleDuration: c.backOff(p.GetDeliveryAttempt()),
	}
	c.settle(func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		resp, err := server.ChangeInvisibleDuration(ctx, req)
		return resp.GetStatus(), err
	})
}

// backOff returns the time after an attempt, which counts from 1.
func (c *pushConsumer) backOff(attempt int32) *durationpb.Duration {
	times := c.settings.Load().BackoffPolicy.GetCustomizedBackoff().Next
	return times[min(int(attempt), len(times))-1]
}

// orderedAttempts is how often a consumer of an ordered group tries a message. Java takes that number
// from the group. Here the group allows more, so that faults make no dead letters that overtake others.
const orderedAttempts = 2

// consumeInOrder repeats a message itself, and then makes it a dead letter.
func (c *pushConsumer) consumeInOrder(found []*pb.Message) {
	for _, m := range found {
		if c.ctx.Err() != nil {
			return
		}
		isConsumed := c.listener(m)
		for attempt := int32(1); !isConsumed && attempt < orderedAttempts && base.Sleep(c.ctx, c.backOff(attempt).AsDuration()); attempt++ {
			isConsumed = c.listener(m)
		}
		if isConsumed {
			c.settle(c.group.ackCall(c.reader, c.id, m))
			continue
		}
		req := &pb.ForwardMessageToDeadLetterQueueRequest{
			Group: &pb.Resource{Name: c.reader.Group}, Topic: m.Topic, MessageId: m.SystemProperties.MessageId, ReceiptHandle: m.SystemProperties.GetReceiptHandle(),
			DeliveryAttempt: orderedAttempts, MaxDeliveryAttempts: orderedAttempts,
		}
		c.settle(func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
			resp, err := server.ForwardMessageToDeadLetterQueue(ctx, req)
			return resp.GetStatus(), err
		})
	}
}

// settle repeats a call until it succeeds, or its handle is void.
func (c *pushConsumer) settle(f grpcCall) {
	for {
		err := c.call(f)
		refused, _ := errors.AsType[refusal](err)
		if err == nil || refused.GetCode() == pb.Code_INVALID_RECEIPT_HANDLE || !base.Sleep(c.ctx, grpcRetryInterval) {
			return
		}
	}
}

var (
	pushed        = reader{Topic: "Pushed", Group: "listening"}
	pushedInOrder = reader{Topic: "PushedInOrder", Group: "listeningInOrder"}
)

func preparePush(g *group, addr string) error {
	return errors.Join(
		g.operator.createGroup(addr, pushed, remoting.GroupConfig{RetryMaxTimes: 1}),
		orderedGroup(pushedInOrder)(g, addr), g.prepareDeadLetters(addr, pushed), g.prepareDeadLetters(addr, pushedInOrder),
	)
}

// startPush starts two members of each group. A message whose attempts were used up by faults
// arrives as a dead letter too.
func startPush(g *group, c *crews) {
	for _, r := range []reader{pushed, pushedInOrder} {
		c.producers.start(worker, g.produceForPush(r))
		c.consumers.start(worker, g.listen(r), g.listen(r), g.consume(deadLetters(r), func(_ *client, _ string, _ reader, m message.Ext) { g.receive(r, idOf(m)) }))
	}
}

func (g *group) produceForPush(r reader) work {
	return func(ctx context.Context, _ *client) {
		a := g.newProducer(ctx, g.grpcServers(), r.Topic)
		a.run(func() {
			for n := 0; g.rest(ctx, 10); n++ {
				m, properties := g.newUnordered(r), &pb.SystemProperties{MessageType: pb.MessageType_NORMAL}
				if r == pushedInOrder {
					m.Producer = streamName(n % streams)
					properties = &pb.SystemProperties{MessageType: pb.MessageType_FIFO, MessageGroup: new(m.Producer)}
				}
				if rand.IntN(15) == 0 {
					m.ID, m.Producer = poison+m.ID, m.ID // its dead letter may be read after later messages
				}
				_, _ = g.sendByGRPC(a.call, m, properties) // a message that has failed is not awaited
			}
		})
	}
}

// listen is a member that loses some responses, rejects some messages at first, and takes so long
// over a few that they are renewed.
func (g *group) listen(r reader) work {
	return func(ctx context.Context, _ *client) {
		c := g.newPushConsumer(ctx, g.grpcServers(), r)
		c.nextLoss = rareLoss
		c.listener = func(m *pb.Message) bool {
			id, isFirst := string(m.Body), m.SystemProperties.GetDeliveryAttempt() == 1
			if strings.HasPrefix(id, poison) || r == pushed && isFirst && rand.IntN(5) == 0 {
				return false
			}
			g.receive(r, id)
			if isFirst && rand.IntN(200) == 0 {
				base.Sleep(ctx, 40*time.Second)
			}
			return true
		}
		c.run(c.followAssignments)
	}
}
