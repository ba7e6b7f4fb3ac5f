// Package grpcwire is a lean client of RocketMQ's gRPC protocol, for measurements. As the official
// clients do, it makes a call for each send and each ack. It is apart from package wire, because
// the program gantry does not need it.
package grpcwire

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strconv"
	"sync"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

const (
	// MaxInFlight is the most sends of 1 KiB that may wait for a response. So many sends, or
	// maxUnconfirmed acks, stay below half of leastWindow.
	MaxInFlight    = 256
	maxUnconfirmed = 512
	// batchSize is the most messages of a receive.
	batchSize = 32
	// heartbeatInterval is that of the official clients. Apache's proxy forgets a consumer after two
	// minutes without a heartbeat, and its receives fail from then on.
	heartbeatInterval = 10 * time.Second
)

// A Client is a connection to a server, for one topic. It becomes one producer or one consumer.
type Client struct {
	*wire.Conn
	Addr, Topic string
}

// A grpcConn makes calls of the messaging service.
type grpcConn struct {
	*http2Conn
	id      string
	headers []header // of every call
	scratch []byte
	// For response:
	partial  map[uint32][]byte // the beginnings of responses, by stream
	whole    []byte            // what has been read of the stream current
	current  uint32
	hasEnded bool
}

func newGRPCConn(client Client) *grpcConn {
	c := &grpcConn{http2Conn: newHTTP2Conn(client.Conn), id: rand.Text()[:16], partial: make(map[uint32][]byte)}
	c.headers = []header{
		{":method", "POST"}, {":scheme", "http"}, {":authority", client.Addr}, {"content-type", "application/grpc"}, {"te", "trailers"},
		{"x-mq-language", "GO"}, {"x-mq-protocol", "v2"}, {"x-mq-client-version", "5.1.4"}, {"x-mq-client-id", c.id},
		{"x-mq-date-time", time.Now().UTC().Format("20060102T150405Z")},
	}
	return c
}

// open tells the server the settings of a client, on a stream that stays open.
func (client Client) open(settings *pb.Settings) (*grpcConn, error) {
	c := newGRPCConn(client)
	settings.RequestTimeout = durationpb.New(3 * time.Second)
	c.Out, _ = c.appendCall(c.Out, service+"Telemetry", false, encode(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: settings}}))
	_, response, err := c.response()
	if err == nil {
		err = c.check(response, false)
	}
	if err != nil {
		return nil, fmt.Errorf("send the client's settings: %w", err)
	}
	if c.granted < leastWindow {
		return nil, fmt.Errorf("the server grants a window of %d bytes, and the client needs %d", c.granted, leastWindow)
	}
	return c, nil
}

const service = "/apache.rocketmq.v2.MessagingService/"

// appendCall appends a call and returns its stream. If the request is the only one, the call has a
// timeout of a minute. Otherwise it stays open.
func (c *grpcConn) appendCall(dst []byte, path string, isOnly bool, request []byte) ([]byte, uint32) {
	stream, flags := c.newStream(), byte(0)
	b := c.appendIndexed(c.scratch[:0], header{":path", path})
	for _, h := range c.headers {
		b = c.appendIndexed(b, h)
	}
	id := strconv.AppendUint(append(make([]byte, 0, 32), c.id...), uint64(stream), 16)
	b = appendLiteral(b, 0, header{"x-mq-request-id", string(id)})
	if isOnly {
		b, flags = appendLiteral(b, 0, header{"grpc-timeout", "60000m"}), flagEndStream
	}
	dst = appendFrame(dst, frameHeaders, flagEndHeaders, stream, b)
	c.scratch = append(binary.BigEndian.AppendUint32(append(b[:0], 0), uint32(len(request))), request...)
	return appendFrame(dst, frameData, flags, stream, c.scratch), stream
}

// grpcPrefix is the size of what comes before a message: a flag of compression, and the length.
const grpcPrefix = 5

// response returns the next response of any call, or nil at the end of a call. It is valid until the next one is read.
func (c *grpcConn) response() (stream uint32, response []byte, err error) {
	for {
		if b := c.whole; len(b) >= grpcPrefix && uint32(len(b)-grpcPrefix) >= binary.BigEndian.Uint32(b[1:]) {
			end := grpcPrefix + int(binary.BigEndian.Uint32(b[1:]))
			c.whole = b[end:]
			return c.current, b[grpcPrefix:end], nil
		}
		if c.hasEnded {
			c.whole, c.hasEnded = nil, false
			return c.current, nil, nil
		}
		if len(c.whole) > 0 {
			c.partial[c.current] = append([]byte(nil), c.whole...)
		}
		if c.current, c.whole, c.hasEnded, err = c.next(); err != nil {
			return 0, nil, err
		}
		if begun, ok := c.partial[c.current]; ok {
			c.whole = append(begun, c.whole...)
			delete(c.partial, c.current)
		}
	}
}

// check returns the error that the status of a response reports. Not every response of a stream needs one.
func (c *grpcConn) check(response []byte, needsStatus bool) error {
	if response == nil {
		return fmt.Errorf("a gRPC call has ended without a response, with the frame %q", c.lastEnd)
	}
	if status := field(response, fieldStatus); status != nil || needsStatus {
		return refusal(status)
	}
	return nil
}

// A grpcProducer sends single messages with a tag and two keys. The server chooses the queue.
type grpcProducer struct {
	*grpcConn
	body            []byte
	topic, labels   []byte // the fields of Message and of SystemProperties that all sends have
	fields, request []byte // are used again

	mu      sync.Mutex
	waiting map[uint32]int // the IDs of sends, by stream
}

// Producer returns a producer that sends body.
func (client Client) Producer(body []byte) (wire.Producer, error) {
	topic := &pb.Resource{Name: client.Topic}
	c, err := client.open(&pb.Settings{
		ClientType: new(pb.ClientType_PRODUCER),
		PubSub:     &pb.Settings_Publishing{Publishing: &pb.Publishing{Topics: []*pb.Resource{topic}}},
	})
	p := &grpcProducer{grpcConn: c, body: body, waiting: make(map[uint32]int)}
	p.topic = encode(&pb.Message{Topic: topic})
	p.labels = encode(&pb.SystemProperties{Tag: new("TagA"), MessageType: pb.MessageType_NORMAL, BodyEncoding: pb.Encoding_IDENTITY, BornHost: "bench"})
	return p, err
}

func (p *grpcProducer) Append(dst []byte, s wire.Send) []byte {
	n, now := strconv.AppendInt(make([]byte, 0, 20), int64(s.First), 10), time.Now()
	born := appendNumber(appendNumber(make([]byte, 0, 20), fieldSeconds, now.Unix()), fieldNanos, int64(now.Nanosecond()))
	b := appendField(p.fields[:0], fieldKeys, []byte("ORDER"), n)
	b = appendField(b, fieldKeys, []byte("USER"), n)
	b = appendField(b, fieldID, []byte(p.id), n)
	b = appendField(b, fieldBornTime, born)
	bodyAt := len(b)
	b = wire.AppendBody(b, p.body, s.Stamp)
	messageAt := len(b)
	b = appendField(b, fieldSystem, p.labels, b[:bodyAt])
	p.fields = appendField(b, fieldBody, b[bodyAt:messageAt])
	p.request = appendField(p.request[:0], fieldMessages, p.topic, p.fields[messageAt:])
	dst, stream := p.appendCall(dst, service+"SendMessage", true, p.request)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting[stream] = s.ID
	return dst
}

func (p *grpcProducer) Await() (int, error) {
	for {
		stream, response, err := p.response()
		if err != nil {
			return 0, err
		}
		p.mu.Lock()
		id, ok := p.waiting[stream]
		delete(p.waiting, stream)
		p.mu.Unlock()
		if ok {
			return id, p.check(response, true)
		}
	}
}

// Buffered is 0, because what has been read may be only the end of a call.
func (*grpcProducer) Buffered() int { return 0 }

// A grpcConsumer has one receive waiting, as a push consumer has for each broker.
// The acks of one receive leave right after the next receive, so that they do not delay it.
type grpcConsumer struct {
	*grpcConn
	receive     []byte          // the request
	heartbeat   []byte          // the request
	heartbeatAt time.Time       // when the last one left
	names       []byte          // the fields that all acks have
	received    []byte          // for each message that has no ack yet, a length and its entry
	encoded     []byte          // is used again
	unconfirmed map[uint32]bool // the streams of acks
}

// Consumer returns a consumer of a group, whose receives wait for as long as poll. It returns
// after a first receive, since a new group begins at the end of the queues.
func (client Client) Consumer(name string, poll time.Duration) (wire.Consumer, error) {
	topic := &pb.Resource{Name: client.Topic}
	group, all := &pb.Resource{Name: name}, &pb.FilterExpression{Type: pb.FilterType_TAG, Expression: "*"}
	opened, err := client.open(&pb.Settings{
		ClientType: new(pb.ClientType_SIMPLE_CONSUMER),
		PubSub: &pb.Settings_Subscription{Subscription: &pb.Subscription{
			Group: group, Subscriptions: []*pb.SubscriptionEntry{{Topic: topic, Expression: all}},
		}},
	})
	if err != nil {
		return nil, err
	}
	c := &grpcConsumer{grpcConn: opened, unconfirmed: make(map[uint32]bool), receive: encode(&pb.ReceiveMessageRequest{
		Group: group, MessageQueue: &pb.MessageQueue{Topic: topic, Id: wire.AllQueues, Broker: &pb.Broker{Name: "broker-a"}}, FilterExpression: all,
		BatchSize: batchSize, InvisibleDuration: durationpb.New(time.Minute), LongPollingTimeout: durationpb.New(poll),
	})}
	c.names = encode(&pb.AckMessageRequest{Group: group, Topic: topic})
	c.heartbeat, c.heartbeatAt = encode(&pb.HeartbeatRequest{Group: group, ClientType: pb.ClientType_SIMPLE_CONSUMER}), time.Now()
	return c, c.Receive(func([]byte) {})
}

func (c *grpcConsumer) Receive(got func([]byte)) error {
	if err := c.awaitAcks(maxUnconfirmed); err != nil {
		return err
	}
	var receive uint32
	c.Out, receive = c.appendCall(c.Out, service+"ReceiveMessage", true, c.receive)
	c.acknowledge()
	if time.Since(c.heartbeatAt) >= heartbeatInterval {
		c.Out, _ = c.appendCall(c.Out, service+"Heartbeat", true, c.heartbeat)
		c.heartbeatAt = time.Now()
	}
	for first := true; ; {
		stream, response, err := c.confirm()
		switch {
		case err != nil:
			return err
		case stream != receive:
			continue
		case response == nil && !first:
			return nil
		}
		first = false
		if err := c.check(response, false); err != nil {
			return fmt.Errorf("receive: %w", err)
		}
		if m := field(response, fieldDelivered); m != nil {
			got(field(m, fieldBody))
			system := field(m, fieldSystem)
			c.encoded = appendField(c.encoded[:0], fieldEntryID, field(system, fieldID))
			c.encoded = appendField(c.encoded, fieldEntryHandle, field(system, fieldHandle))
			c.received = protowire.AppendBytes(c.received, c.encoded)
		}
	}
}

func (c *grpcConsumer) acknowledge() {
	for rest := c.received; len(rest) > 0; {
		entry, size := protowire.ConsumeBytes(rest)
		rest = rest[size:]
		c.encoded = appendField(append(c.encoded[:0], c.names...), fieldEntries, entry)
		var stream uint32
		c.Out, stream = c.appendCall(c.Out, service+"AckMessage", true, c.encoded)
		c.unconfirmed[stream] = true
	}
	c.received = c.received[:0]
}

// confirm returns the next response, and checks it if it is that of an ack.
func (c *grpcConsumer) confirm() (stream uint32, response []byte, err error) {
	if stream, response, err = c.response(); err != nil || !c.unconfirmed[stream] {
		return stream, response, err
	}
	delete(c.unconfirmed, stream)
	if err := c.check(response, true); err != nil {
		return 0, nil, fmt.Errorf("ack: %w", err)
	}
	return stream, response, nil
}

// awaitAcks waits until at most so many acks are unconfirmed.
func (c *grpcConsumer) awaitAcks(most int) (err error) {
	for len(c.unconfirmed) > most && err == nil {
		_, _, err = c.confirm()
	}
	return err
}

func (c *grpcConsumer) Settle() error {
	c.acknowledge()
	return c.awaitAcks(0)
}
