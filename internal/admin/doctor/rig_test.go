package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	headers "google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

// past is how far the brokers' clock is behind until the first examination, so that what a test
// has planted is old by then.
const past = 4 * time.Minute

// A rig is a name server with broker-a, which has the topic T with two queues.
type rig struct {
	testing.TB
	*admin.Admin
	network    vnet.Network
	names      string
	nameServer *namesrv.Server
	namesFS    *memfs.FS
	a          *broker.Broker
	fs         *memfs.FS // of a
	sender     *client.Producer

	older   atomic.Int64 // adds to past
	present atomic.Bool  // the brokers' clock has caught up
	// The examination's clock is ahead by this, which makes the members old.
	ahead time.Duration
	opts  Options
}

func newRig(t testing.TB, settings ...string) *rig {
	r := &rig{TB: t, network: admintest.NewNetwork(t), fs: memfs.New(), ahead: 2 * time.Minute, opts: Options{memberTimeout: time.Minute}}
	r.opts.Skip = []Cause{PartialTopic} // most tests leave their further brokers empty
	r.names = r.startNameServer()
	r.a = r.startBroker("broker-a", func(o *broker.Options) { o.FS = r.fs }, settings...)
	c := r.connect(client.Options{})
	r.Admin = admin.New(c)
	r.topic(r.a, "T", 2, 2)
	r.sender = must(client.NewProducer(c, client.ProducerOptions{Group: "senders"}))(r)
	return r
}

func must[T any](v T, err error) func(*rig) T {
	return func(r *rig) T {
		r.Helper()
		r.check(err)
		return v
	}
}

func (r *rig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) startNameServer() string {
	fsys := memfs.New()
	names := servertest.Start(r, namesrv.Start, namesrv.Options{Listen: "127.0.0.1:0", Network: r.network, FS: fsys, Dir: "/names"})
	if r.nameServer == nil {
		r.nameServer, r.namesFS = names, fsys
	}
	return names.Addr().String()
}

func (r *rig) startBroker(name string, change func(*broker.Options), settings ...string) *broker.Broker {
	o := admintest.BrokerOptions(r, r.network, r.names, name)
	o.Dir, o.Store.ConsumeQueueFileSize = "/store", 20000
	o.Now = func() int64 {
		if r.present.Load() {
			return time.Now().UnixMilli()
		}
		return time.Now().Add(-past - time.Duration(r.older.Load())).UnixMilli()
	}
	servertest.Set(r, &o, settings...)
	if change != nil {
		change(&o)
	}
	return servertest.Start(r, broker.Start, o)
}

// closedPort is a port at which nothing listens.
const closedPort = "9"

func (r *rig) connect(o client.Options) *client.Client {
	if o.NameServers == nil {
		o.NameServers = []string{r.names}
	}
	o.Network, o.Timeout = r.network, time.Minute
	c := must(client.New(o))(r)
	r.Cleanup(func() { c.Close() })
	return c
}

func (r *rig) topic(b *broker.Broker, name string, read, write int32) {
	r.check(r.UpdateTopic(r.Context(), b.Addr(), remoting.TopicConfig{TopicName: name, ReadQueueNums: read, WriteQueueNums: write, Perm: 6, TopicFilterType: "SINGLE_TAG"}))
}

// makeFIFO gives a topic of broker-a the type FIFO.
func (r *rig) makeFIFO(name string) {
	t := must(r.TopicConfigs(r.Context(), r.a.Addr()))(r).Topics[name]
	t.Attributes = map[string]string{"+message.type": "FIFO"}
	r.check(r.UpdateTopic(r.Context(), r.a.Addr(), t))
}

// send sends n messages with a tag to each of the queues of T on broker-a. Their keys are k0, k1 …
func (r *rig) send(n int, tag string, queues ...int32) { r.sendTo("T", n, tag, queues...) }

func (r *rig) sendTo(topic string, n int, tag string, queues ...int32) {
	r.Helper()
	for _, id := range queues {
		for i := range n {
			m := &message.Message{Topic: topic, Body: []byte("x"), Properties: message.NewProperties("TAGS", tag, "KEYS", fmt.Sprint("k", i))}
			must(r.sender.SendTo(r.Context(), m, remoting.MessageQueue{Topic: topic, BrokerName: "broker-a", QueueID: id}))(r)
		}
	}
	r.check(r.a.Store().WaitDispatched(r.Context()))
}

// join starts a member with a client of its own. By default it is of group G, and consumes all of T.
func (r *rig) join(id string, o client.ConsumerOptions) *client.Consumer {
	return r.joinBy(r.connect(client.Options{ClientID: id}), o)
}

func (r *rig) joinBy(c *client.Client, o client.ConsumerOptions) *client.Consumer {
	o.Group, o.From, o.CloseGrace = cmp.Or(o.Group, "G"), remoting.FromFirstOffset, time.Nanosecond
	o.RebalanceInterval = cmp.Or(o.RebalanceInterval, 200*time.Millisecond)
	if o.Subscriptions == nil {
		o.Subscriptions = wants("T", "*")
	}
	if o.Handler == nil {
		o.Handler = func(context.Context, message.Ext) client.Result { return client.Consumed() }
	}
	return must(client.NewConsumer(r.Context(), c, o))(r)
}

func wants(topic, tags string) map[string]client.Expression {
	return map[string]client.Expression{topic: {Text: tags}}
}

// await returns when a condition holds. Only the test's own timeout bounds it.
func (r *rig) await(ok func() bool) {
	for !ok() && base.Sleep(r.Context(), 2*time.Millisecond) {
	}
}

// awaitShare waits until a member holds n queues of T.
func (r *rig) awaitShare(c *client.Consumer, n int) {
	r.await(func() bool {
		return len(only(c.Queues(), func(q remoting.MessageQueue) bool { return q.Topic == "T" })) == n
	})
}

// awaitState waits until a member of G has the first unfinished message of a queue of T at head, and count of them.
func (r *rig) awaitState(id string, queueID int32, head, count int64) {
	r.await(func() bool {
		info, _ := r.RunningInfo(r.Context(), r.a.Addr(), "G", id, false)
		state, held := info.MQTable[remoting.MessageQueue{Topic: "T", BrokerName: "broker-a", QueueID: queueID}]
		n, at := unfinished(state)
		return held && at == head && n == count
	})
}

// pop pops up to n messages of T for a group over remoting.
func (r *rig) pop(c *client.Client, group string, n int32, ordered bool) []popwire.Message {
	h := &remoting.PopMessageRequest{ConsumerGroup: group, Topic: "T", QueueID: -1, MaxMsgNums: n, InvisibleTime: time.Hour.Milliseconds(), Order: ordered}
	return must(c.Pop(r.Context(), r.a.Addr(), "broker-a", h))(r).Messages
}

// A grpcMember is a push consumer of T that speaks gRPC.
type grpcMember struct {
	r       *rig
	ctx     context.Context
	service pb.MessagingServiceClient
	group   *pb.Resource
	filter  *pb.FilterExpression
}

func (r *rig) dialGRPC(id, group, tags string) *grpcMember {
	return r.dialGRPCAt(r.a.Addr(), id, group, tags)
}

func (r *rig) dialGRPCAt(addr, id, group, tags string) *grpcMember {
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return r.network.Dial(ctx, "tcp", addr) }
	conn := must(grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials())))(r)
	r.Cleanup(func() { conn.Close() })
	return &grpcMember{
		r, headers.AppendToOutgoingContext(r.Context(), "x-mq-client-id", id), pb.NewMessagingServiceClient(conn),
		&pb.Resource{Name: group}, &pb.FilterExpression{Type: pb.FilterType_TAG, Expression: tags},
	}
}

func (r *rig) joinGRPC(id, group, tags string) *grpcMember {
	m := r.dialGRPC(id, group, tags)
	stream := must(m.service.Telemetry(m.ctx))(r)
	r.check(stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: &pb.Settings{
		ClientType: pb.ClientType_PUSH_CONSUMER.Enum(),
		PubSub: &pb.Settings_Subscription{Subscription: &pb.Subscription{
			Group: m.group, Subscriptions: []*pb.SubscriptionEntry{{Topic: &pb.Resource{Name: "T"}, Expression: m.filter}},
		}},
	}}}))
	m.ok(must(stream.Recv())(r).GetStatus())
	m.ok(must(m.service.Heartbeat(m.ctx, &pb.HeartbeatRequest{Group: m.group, ClientType: pb.ClientType_PUSH_CONSUMER}))(r).GetStatus())
	return m
}

func (m *grpcMember) ok(s *pb.Status) {
	m.r.Helper()
	if s.GetCode() != pb.Code_OK {
		m.r.Fatal(s)
	}
}

// receive returns up to n messages, and acknowledges them if ack is set.
func (m *grpcMember) receive(n int32, ack bool) (got int) {
	topic := &pb.Resource{Name: "T"}
	ctx, cancel := context.WithTimeout(m.ctx, time.Minute)
	defer cancel()
	stream := must(m.service.ReceiveMessage(ctx, &pb.ReceiveMessageRequest{
		Group: m.group, MessageQueue: &pb.MessageQueue{Topic: topic, Id: -1, Broker: &pb.Broker{Name: "broker-a"}}, FilterExpression: m.filter,
		BatchSize: n, InvisibleDuration: durationpb.New(time.Hour), LongPollingTimeout: durationpb.New(20 * time.Second),
	}))(m.r)
	for resp, err := stream.Recv(); err == nil; resp, err = stream.Recv() {
		if resp.GetStatus() != nil {
			m.ok(resp.GetStatus())
		}
		if p := resp.GetMessage().GetSystemProperties(); p != nil {
			if got++; ack {
				entries := []*pb.AckMessageEntry{{MessageId: p.MessageId, ReceiptHandle: p.GetReceiptHandle()}}
				m.ok(must(m.service.AckMessage(m.ctx, &pb.AckMessageRequest{Group: m.group, Topic: topic, Entries: entries}))(m.r).GetStatus())
			}
		}
	}
	return got
}

// startAtZero gives a group that pops the offset 0 in the first queues of T.
func (r *rig) startAtZero(group string, queues int32) {
	r.check(r.Do(r.Context(), r.a.Addr(), remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(new(remoting.NewGroupConfig(group)))))
	for id := range queues {
		r.check(r.Commit(r.Context(), group, admin.QueueRef{Topic: "T", QueueID: id, Addr: r.a.Addr()}, 0))
	}
}

// age makes what is planted from now on, and the members, older by d at the examination.
func (r *rig) age(d time.Duration) {
	r.older.Store(int64(d))
	r.ahead += d
}

// examine examines the cluster. Its clock stands still, apart from a Window in which between runs.
func (r *rig) examine(between func()) Report {
	r.Helper()
	synctest.Wait() // what the test has set going must not race with the first look
	r.present.Store(true)
	began, opts := time.Now().Add(r.ahead), r.opts
	var passed atomic.Int64
	opts.now = func() time.Time { return began.Add(time.Duration(passed.Load())) }
	opts.between = func() {
		if between != nil {
			between()
		}
		passed.Store(int64(DefaultWindow))
	}
	return must(Examine(r.Context(), r.Admin, opts))(r)
}

// expect fails unless the report has exactly one finding, of this cause, whose text has all parts
// but those that begin with "not: ".
func (r *rig) expect(report Report, cause Cause, parts ...string) {
	r.Helper()
	var text strings.Builder
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", " ")
	r.check(enc.Encode([]any{report.Findings, report.Unchecked}))
	if len(report.Findings) != 1 || report.Findings[0].Cause != cause {
		r.Fatalf("want only %s, got %s", cause, &text)
	}
	if f := report.Findings[0]; len(f.Evidence) == 0 || f.Harm.IsZero() || f.Remedy.IsZero() || len(f.Commands) == 0 || strings.Contains(text.String(), "%!") {
		r.Errorf("incomplete: %s", &text)
	}
	r.checkFirstAdvice(report.Findings[0])
	for _, part := range parts {
		if part, absent := strings.CutPrefix(part, "not: "); strings.Contains(text.String(), part) == absent {
			r.Errorf("%q is missing or unwanted in %s", part, &text)
		}
	}
	r.Log(&text)
}

// expectNote is expect for the only note of a report without findings.
func (r *rig) expectNote(report Report, cause Cause, parts ...string) {
	r.Helper()
	r.expectHealthy(report)
	r.expect(Report{Findings: report.Notes}, cause, parts...)
}

func (r *rig) expectHealthy(report Report) {
	r.Helper()
	if len(report.Findings)+len(report.Unchecked) > 0 {
		r.Errorf("findings: %+v\nunchecked: %+v", report.Findings, report.Unchecked)
	}
}
