package sim

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	headers "google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// A grpcClient has the endpoints of all brokers and of the proxy, and talks to one of them
// whatever its role is.
type grpcClient struct {
	id        string
	endpoints []*grpc.ClientConn
	current   int
}

func (g *group) newGRPCClient(id string) *grpcClient {
	c := &grpcClient{id: id}
	for _, h := range g.grpcServers() {
		c.endpoints = append(c.endpoints, g.newChannel(h.Addr, func(ctx context.Context, addr string) (net.Conn, error) {
			return g.world.Network().Dial(ctx, "tcp", addr)
		}))
	}
	return c
}

// grpcServers returns the proxy and the machines of all brokers.
func (c *cluster) grpcServers() []*host {
	servers := slices.Clone(c.proxies)
	for _, g := range c.groups {
		servers = append(servers, g.machines...)
	}
	return servers
}

func (c *cluster) newChannel(addr string, dial func(context.Context, string) (net.Conn, error)) *grpc.ClientConn {
	reconnect := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 10 * c.Pace, Multiplier: 1, MaxDelay: 10 * c.Pace}, MinConnectTimeout: requestTimeout}
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(dial), grpc.WithConnectParams(reconnect), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		panic(err) // only the options can be wrong
	}
	return conn
}

func (c *grpcClient) close() {
	for _, conn := range c.endpoints {
		conn.Close()
	}
}

func (c *grpcClient) sign(ctx context.Context) context.Context {
	return signAs(ctx, c.id, pb.Language_GOLANG)
}

// signAs adds the headers of a call.
func signAs(ctx context.Context, id string, language pb.Language) context.Context {
	date := time.Now().UTC().Format("20060102T150405Z")
	mac := hmac.New(sha1.New, []byte(worker.SecretKey))
	mac.Write([]byte(date))
	return headers.AppendToOutgoingContext(ctx, "x-mq-client-id", id, "x-mq-language", language.String(), "x-mq-date-time", date,
		"authorization", fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", worker.AccessKey, mac.Sum(nil)))
}

func (c *grpcClient) addr() string {
	return strings.TrimPrefix(c.endpoints[c.current].Target(), "passthrough:///")
}

func (c *grpcClient) server() pb.MessagingServiceClient {
	return pb.NewMessagingServiceClient(c.endpoints[c.current])
}

// A grpcCall makes one call, and returns the status in its response.
type grpcCall func(context.Context, pb.MessagingServiceClient) (*pb.Status, error)

// A refusal is a status that reports a failure.
type refusal struct{ *pb.Status }

func (r refusal) Error() string { return fmt.Sprintf("%v: %s", r.GetCode(), r.GetMessage()) }

func (f grpcCall) within(ctx context.Context, timeout time.Duration, server pb.MessagingServiceClient) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return errorOf(f(ctx, server))
}

func errorOf(status *pb.Status, err error) error {
	if code := status.GetCode(); err == nil && code != pb.Code_OK && code != pb.Code_MESSAGE_NOT_FOUND {
		return refusal{status}
	}
	return err
}

// call makes a signed call. After an error, and now and then without one, the client changes
// to the next endpoint.
func (c *grpcClient) call(f grpcCall) error {
	err := f.within(c.sign(context.Background()), requestTimeout, c.server())
	if err != nil || rand.IntN(30) == 0 {
		c.current = (c.current + 1) % len(c.endpoints)
	}
	return err
}

// streams is how many message groups or lite topics a producer sends to.
const streams = 5

// produceByGRPC sends a few messages to each stream in turn. Each counts as a producer, whose offsets rise only if
// the stream keeps its queue. A message that has failed is not awaited.
func (g *group) produceByGRPC(r reader, properties func(stream *string) *pb.SystemProperties) work {
	return func(ctx context.Context, _ *client) {
		c := g.newGRPCClient("producer-" + r.Topic)
		defer c.close()
		for n := 0; g.rest(ctx, 3); n++ {
			m := g.newUnplaced(r)
			m.Producer = streamName(n / 3 % streams)
			_, _ = g.sendByGRPC(c.call, m, properties(&m.Producer))
		}
	}
}

// newUnplaced returns a message whose queue a server chooses. The ledger has its readers in queue 0.
func (g *group) newUnplaced(r reader) *model.Message {
	m := g.newMessageIn(0, r)
	m.Indirect = true
	return m
}

func streamName(i int) string { return fmt.Sprint("stream", i) }

// toGRPC returns what a producer sends for a message, and notes its content.
func (g *group) toGRPC(m *model.Message, properties *pb.SystemProperties) *pb.Message {
	properties.MessageId, properties.BornTimestamp, properties.Tag = m.ID, timestamppb.Now(), new(deliveryMark)
	sent := &pb.Message{Topic: &pb.Resource{Name: m.Topic}, Body: []byte(m.ID), SystemProperties: properties}
	if m.Topic == limitedInBytes.Topic { // gRPC consumers take the whole body for the id, and none reads this topic
		sent.Body = append(sent.Body, strings.Repeat(" ", limitedBody)...)
	}
	g.describeGRPC(m, sent)
	if rand.IntN(20) == 0 && m.Topic != limitedInBytes.Topic { // a limit counts the compressed bytes
		compress(sent)
	}
	return sent
}

// sendPlainByGRPC sends some messages by one call, and tells the ledger.
func (g *group) sendPlainByGRPC(c *grpcClient, r reader, count int) error {
	g.delivering.RLock()
	defer g.delivering.RUnlock()
	req, batch := new(pb.SendMessageRequest), make([]*model.Message, count)
	for i := range batch {
		batch[i] = g.newUnordered(r)
		req.Messages = append(req.Messages, g.toGRPC(batch[i], &pb.SystemProperties{MessageType: pb.MessageType_NORMAL}))
		g.ledger.Sending(batch[i])
	}
	var receipts []*pb.SendResultEntry
	err := c.call(func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		resp, err := server.SendMessage(ctx, req)
		receipts = resp.GetEntries()
		return resp.GetStatus(), err
	})
	if err == nil && len(receipts) != count {
		err = fmt.Errorf("a send of %d messages has succeeded with %d receipts", count, len(receipts))
		g.fail(contents, err)
	}
	for i, m := range batch {
		if err != nil {
			g.ledger.Failed(m)
		} else {
			g.acknowledgedByGRPC(m, receipts[i].GetOffset())
		}
	}
	return err
}

// sendByGRPC sends a message once, and tells the ledger.
func (g *group) sendByGRPC(call func(grpcCall) error, m *model.Message, properties *pb.SystemProperties) (receipt *pb.SendResultEntry, err error) {
	req := &pb.SendMessageRequest{Messages: []*pb.Message{g.toGRPC(m, properties)}}
	g.delivering.RLock()
	defer g.delivering.RUnlock()
	g.ledger.Sending(m)
	err = call(func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		resp, err := server.SendMessage(ctx, req)
		for _, entry := range resp.GetEntries() {
			receipt = entry
		}
		return resp.GetStatus(), err
	})
	if err != nil {
		g.ledger.Failed(m)
	} else {
		g.acknowledgedByGRPC(m, receipt.GetOffset())
	}
	return receipt, err
}

// consumeByGRPC is a simple consumer of an ordered group. After an error it receives with the same
// attempt id, as Apache's clients do, so that it need not wait for the invisible time. Now and
// then it treats the last messages of a receive like a response that was lost, or acknowledges all
// but one. isReady is called before each receive.
func (g *group) consumeByGRPC(ctx context.Context, c *grpcClient, r reader, isReady func() bool) {
	defer g.ledger.Left(c.id)
	// A receive that has failed may still be served, and then takes the messages from its repeat.
	hasFailed := false
	for attempt := g.newID("attempt"); g.rest(ctx, 8); {
		if !isReady() {
			continue
		}
		got := &model.Response{Group: r.Group, Member: c.id, From: g.nameOf(c.addr()), Asked: time.Now(), InOrder: true, Attempt: attempt}
		found, err := c.receive(r, g.name, attempt)
		hasFailed = hasFailed || err != nil
		if err != nil || len(found) == 0 {
			continue
		}
		if !hasFailed {
			got.Invisible = simpleInvisible
		}
		g.delivered(got, found)
		if rand.IntN(10) == 0 { // the other member must not get these queues meanwhile
			g.rest(ctx, 30)
		}
		handled := found
		if rand.IntN(10) == 0 {
			handled = found[:1+rand.IntN(len(found))]
		}
		for _, m := range handled {
			g.receive(r, string(m.Body))
		}
		isSettled := len(handled) == len(found)
		if len(handled) > 1 && rand.IntN(4) == 0 {
			i := rand.IntN(len(handled) - 1)
			isSettled = isSettled && rand.IntN(2) == 0 && c.call(g.changeCall(r, c.id, handled[i], time.Second)) == nil
			handled = slices.Delete(handled, i, i+1)
		}
		if rand.IntN(2) == 0 {
			handled = shuffled(handled)
		}
		if c.call(g.ackCall(r, c.id, handled...)) == nil && isSettled {
			attempt, hasFailed = g.newID("attempt"), false
		}
	}
}

// changeCall changes the invisible time of a message, and tells the ledger.
func (g *group) changeCall(r reader, member string, m *pb.Message, to time.Duration) grpcCall {
	p := m.SystemProperties
	req := &pb.ChangeInvisibleDurationRequest{
		Group: &pb.Resource{Name: r.Group}, Topic: &pb.Resource{Name: r.Topic}, MessageId: p.MessageId, ReceiptHandle: p.GetReceiptHandle(),
		InvisibleDuration: durationpb.New(to), LiteTopic: p.LiteTopic,
	}
	return func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		answered := g.ledger.ChangingInvisible(r.Group, member, string(m.Body), to)
		resp, err := server.ChangeInvisibleDuration(ctx, req)
		answered(errorOf(resp.GetStatus(), err))
		return resp.GetStatus(), err
	}
}

// delivered tells the ledger of the messages of a receive.
func (g *group) delivered(got *model.Response, found []*pb.Message) {
	for _, m := range found {
		sys := m.SystemProperties
		got.Found = append(got.Found, model.Found{ID: string(m.Body), Offset: sys.GetQueueOffset(), HasFailed: sys.GetDeliveryAttempt() > 1})
	}
	g.checkGRPCContents(found)
	g.fail("", g.ledger.Delivered(got))
}

func (c *grpcClient) receive(r reader, broker, attempt string) (found []*pb.Message, err error) {
	req := &pb.ReceiveMessageRequest{
		Group: &pb.Resource{Name: r.Group}, MessageQueue: &pb.MessageQueue{Topic: &pb.Resource{Name: r.Topic}, Broker: &pb.Broker{Name: broker}},
		FilterExpression: anyTag(), BatchSize: 32, AttemptId: &attempt,
		InvisibleDuration: durationpb.New(simpleInvisible), LongPollingTimeout: durationpb.New(time.Second),
	}
	err = c.call(receiveCall(req, &found))
	return found, err
}

func anyTag() *pb.FilterExpression {
	return &pb.FilterExpression{Type: pb.FilterType_TAG, Expression: "*"}
}

// receiveCall adds the messages to found. Clients drop them if the call fails.
func receiveCall(req *pb.ReceiveMessageRequest, found *[]*pb.Message) grpcCall {
	return func(ctx context.Context, server pb.MessagingServiceClient) (status *pb.Status, err error) {
		stream, err := server.ReceiveMessage(ctx, req)
		for err == nil {
			var resp *pb.ReceiveMessageResponse
			resp, err = stream.Recv()
			status = cmp.Or(status, resp.GetStatus())
			if m := resp.GetMessage(); m != nil {
				*found = append(*found, decompress(m))
			}
		}
		if errors.Is(err, io.EOF) {
			return status, nil
		}
		return nil, err
	}
}

// ackCall also tells the ledger.
func (g *group) ackCall(r reader, member string, messages ...*pb.Message) grpcCall {
	req := &pb.AckMessageRequest{Group: &pb.Resource{Name: r.Group}, Topic: &pb.Resource{Name: r.Topic}}
	for _, m := range messages {
		p := m.SystemProperties
		req.Entries = append(req.Entries, &pb.AckMessageEntry{MessageId: p.MessageId, ReceiptHandle: p.GetReceiptHandle(), LiteTopic: p.LiteTopic})
	}
	return func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		var answered []func(error)
		for _, m := range messages {
			answered = append(answered, g.ledger.Acknowledging(r.Group, member, string(m.Body)))
		}
		resp, err := server.AckMessage(ctx, req)
		for _, tell := range answered {
			tell(errorOf(resp.GetStatus(), err))
		}
		return resp.GetStatus(), err
	}
}

var fifo = reader{Topic: "GRPCFIFO", Group: "receivingInOrder"}

func startFIFO(g *group, c *crews) {
	c.producers.start(worker, g.produceByGRPC(fifo, func(stream *string) *pb.SystemProperties {
		return &pb.SystemProperties{MessageType: pb.MessageType_FIFO, MessageGroup: stream}
	}))
	for _, member := range []string{"consumer-a", "consumer-b"} {
		c.consumers.start(worker, func(ctx context.Context, _ *client) {
			c := g.newGRPCClient(member)
			defer c.close()
			g.consumeByGRPC(ctx, c, fifo, func() bool { return true })
		})
	}
}
