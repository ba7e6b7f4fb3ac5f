package grpcapi

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	headers "google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// The tests expect these times and limits of the gateway, as a client meets them.
const (
	sweepInterval        = 5 * time.Second
	maxRenewal           = 5 * time.Minute
	channelGrace         = 15 * time.Second
	producerSilenceLimit = 15 * time.Minute
	watchInterval        = 500 * time.Millisecond
	withheldWait         = 500 * time.Millisecond
	maxRest              = time.Second
	yieldsPerTopic       = 10
	maxClientsOfUser     = 1 << 15
)

var defaultLimits = new(settings.Values).CallLimits()

// toStored converts a message as a send does.
func toStored(in *pb.Message, from netip.AddrPort) message.Message {
	var m gateway.Message
	readMessage(in, &m)
	return m.Stored(from)
}

// A rig is a server on the operations and a store in memory, in virtual time. It has
// the topic T of four queues, the group G, and the ordered group O.
type rig struct {
	t        *testing.T
	name     string // of its broker; "" is b
	fs       vfs.FS
	opts     Options
	shared   gateway.Options
	gateway  *gateway.Gateway
	wrap     func(*gateway.Local) gateway.Cluster
	local    *gateway.Local
	store    *store.Store
	server   *Server
	listener *bufconn.Listener
	stop     func()

	autoCreate bool // autoCreateTopicEnable
	flush      store.FlushMode
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func withRig(t *testing.T, f func(*testing.T, *rig, *testClient)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, fs: memfs.New()}
		r.start()
		t.Cleanup(func() { r.stop() })
		r.topic("T", func(*remoting.TopicConfig) {})
		r.group("G", func(*remoting.GroupConfig) {})
		r.group("O", func(g *remoting.GroupConfig) { g.ConsumeMessageOrderly = true })
		f(t, r, r.dial("client"))
		synctest.Wait() // a receive can get a message before its sender has the response
	})
}

func (r *rig) start() {
	const dir = "/store/config"
	log, name := slog.New(slog.DiscardHandler), cmp.Or(r.name, "b")
	var opened atomic.Pointer[ops.Broker]
	st := must(store.Open(r.t.Context(), "/store", &store.Options{
		FS: r.fs, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 20000, IndexSlots: 100, IndexEntries: 4000, Timers: true, LightQueues: true, Flush: r.flush,
		Events: store.Events{Arrived: func(a store.Arrival) {
			if o := opened.Load(); o != nil {
				o.Arrived(a)
			}
		}, AfterArrivals: func() {
			if o := opened.Load(); o != nil {
				o.AfterArrivals()
			}
		}},
	}))
	cfg := settings.ClusterName.With(settings.BrokerName.With(new(settings.Values), name), "c")
	cfg = settings.AutoCreateTopic.With(cfg, r.autoCreate)
	topics, members := must(metadata.OpenTopics(r.fs, dir, metadata.Defaults{ClusterName: "c", BrokerName: name, AutoCreateTopic: r.autoCreate}, log)), membership.New(membership.Options{})
	topics.ServeLight()
	o := ops.New(ops.Env{
		Store: st, StoreHost: netip.MustParseAddrPort("127.0.0.1:10911"), IsBatchTopic: topics.IsBatch, Topics: topics, Clients: members,
		Groups: must(metadata.OpenGroups(r.fs, dir, log)), Offsets: must(metadata.OpenLightOffsets(r.fs, dir, log)), Filters: must(metadata.OpenFilters(r.fs, dir, log)),
		Settings: func() *settings.Values { return cfg }, Now: func() int64 { return time.Now().UnixMilli() }, Log: log, Observer: unobserved{}, Memory: r.shared.Memory,
		Register: func(context.Context, uint64) {}, Modes: metadata.OpenModes(r.fs, dir, log), Versions: metadata.OpenVersions(r.fs, dir, log),
	})
	opened.Store(o)
	r.store = st
	must(0, cmp.Or(o.Transactions().Restore(), o.StartPop(r.t.Context())))
	r.local = &gateway.Local{Name: name, Ops: o, Members: members, Permission: func() int32 { return settings.BrokerPermission.Of(cfg) }}
	r.shared.CreateTopic = r.local.CreateTopic
	if r.shared.Cluster = r.local; r.wrap != nil {
		r.shared.Cluster = elsewhere{r.wrap(r.local)}
	}
	r.gateway = gateway.New(r.shared)
	r.server, r.listener = New(r.gateway, r.opts), bufconn.Listen(64<<10)
	go r.server.Serve(r.listener, nil, false)
	r.stop = func() {
		r.gateway.Shutdown(context.Background(), r.server)
		o.StopHolding()
		o.StopPop()
		members.Close()
		must(0, cmp.Or(o.Save(), st.Close()))
	}
}

// elsewhere is a cluster without a broker in this process, so that no call goes past its brokers.
type elsewhere struct{ gateway.Cluster }

func (elsewhere) LocalMaster() *gateway.Local { return nil }

// restart returns the client of withRig on a new connection.
func (r *rig) restart() *testClient {
	r.stop()
	r.start()
	return r.dial("client")
}

func (r *rig) topic(name string, change func(*remoting.TopicConfig)) {
	t := remoting.TopicConfig{TopicName: name, ReadQueueNums: 4, WriteQueueNums: 4, Perm: 6, TopicFilterType: remoting.FilterTypeSingle}
	change(&t)
	must(0, r.local.Ops.Changes().UpdateTopics(r.t.Context(), t))
}

func ofType(name string) func(*remoting.TopicConfig) {
	return func(t *remoting.TopicConfig) { t.Attributes = map[string]string{"+message.type": name} }
}

func (r *rig) group(name string, change func(*remoting.GroupConfig)) {
	g := remoting.NewGroupConfig(name)
	change(&g)
	must(0, r.local.Ops.Changes().UpdateGroups(g))
}

// members returns the ids of the consumers of a group.
func (r *rig) members(group string) string {
	synctest.Wait()
	return strings.Join(r.local.Members.Members.ClientIDs(group), " ")
}

type unobserved struct{ ops.Observer }

func (unobserved) Sent(string, int, int, bool)                      {}
func (unobserved) Received(string, traffic.Kind, []traffic.PutSize) {}
func (unobserved) SentBack(string, string)                          {}
func (unobserved) Deduplicated(string, int)                         {}
func (unobserved) DroppedDifferent(string)                          {}
func (unobserved) NotDeduplicated(string)                           {}
func (unobserved) DeadLettered(string, string)                      {}
func (unobserved) TransactionEnded(string, bool, int64)             {}
func (unobserved) Pulled(string, string, int, int)                  {}
func (unobserved) PulledTo(string, string, int32, int64)            {}
func (unobserved) ReviveLogCompacted(time.Duration)                 {}
func (unobserved) PutTook(time.Duration, int)                       {}
func (unobserved) GetTook(time.Duration)                            {}
func (unobserved) QueuesRemoved(string)                             {}

// A testClient has a connection of its own and consumes topic in group.
type testClient struct {
	pb.MessagingServiceClient
	t            *testing.T
	ctx          context.Context
	conn         *grpc.ClientConn
	group, topic string
}

func (r *rig) dial(id string, opts ...grpc.DialOption) *testClient {
	l := r.listener
	conn := must(grpc.NewClient("passthrough:///memory", append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }),
	}, opts...)...))
	r.t.Cleanup(func() { conn.Close() })
	return &testClient{pb.NewMessagingServiceClient(conn), r.t, headers.AppendToOutgoingContext(r.t.Context(), "x-mq-client-id", id), conn, "G", "T"}
}

func (c testClient) in(group, topic string) *testClient {
	c.group, c.topic = group, topic
	return &c
}

func named(name string) *pb.Resource { return &pb.Resource{Name: name} }

// message returns a message whose id is its body.
func (c *testClient) message(body string, changes ...func(*pb.SystemProperties)) *pb.Message {
	m := &pb.Message{Topic: named(c.topic), Body: []byte(body), SystemProperties: &pb.SystemProperties{MessageId: body}}
	for _, change := range changes {
		change(m.SystemProperties)
	}
	return m
}

func fifo(sys *pb.SystemProperties) { sys.MessageGroup = new("a") }
func half(sys *pb.SystemProperties) { sys.MessageType = pb.MessageType_TRANSACTION }

func after(d time.Duration) func(*pb.SystemProperties) {
	return func(sys *pb.SystemProperties) { sys.DeliveryTimestamp = timestamppb.New(time.Now().Add(d)) }
}

func (c *testClient) trySend(messages ...*pb.Message) *pb.SendMessageResponse {
	return must(c.SendMessage(c.ctx, &pb.SendMessageRequest{Messages: messages}))
}

func (c *testClient) send(body string, changes ...func(*pb.SystemProperties)) *pb.SendResultEntry {
	c.t.Helper()
	resp := c.trySend(c.message(body, changes...))
	if resp.Status.Code != pb.Code_OK {
		c.t.Fatalf("send %s: %v", body, resp.Status)
	}
	synctest.Wait()
	return resp.Entries[0]
}

type received struct {
	code     pb.Code
	messages []*pb.Message
}

// String lists the bodies in sorted order, each with its attempt.
func (r received) String() string {
	var all []string
	for _, m := range r.messages {
		all = append(all, fmt.Sprintf("%s/%d", m.Body, m.SystemProperties.GetDeliveryAttempt()))
	}
	slices.Sort(all)
	return cmp.Or(strings.Join(all, " "), r.code.String())
}

const nothing = "MESSAGE_NOT_FOUND"

func (r received) handle() string { return r.messages[0].SystemProperties.GetReceiptHandle() }

func push(req *pb.ReceiveMessageRequest)   { req.AutoRenew, req.MessageQueue.Id = true, -1 }
func single(req *pb.ReceiveMessageRequest) { req.BatchSize = 1 }

// receive waits 5 s for messages, which are then invisible for 30 s.
func (c *testClient) receive(changes ...func(*pb.ReceiveMessageRequest)) (r received) {
	req := &pb.ReceiveMessageRequest{
		Group: named(c.group), MessageQueue: &pb.MessageQueue{Topic: named(c.topic)}, BatchSize: 100, InvisibleDuration: durationpb.New(30 * time.Second),
	}
	for _, change := range changes {
		change(req)
	}
	stream := must(c.ReceiveMessage(c.ctx, req))
	r.code = must(stream.Recv()).GetStatus().Code
	for m := must(stream.Recv()); m.GetDeliveryTimestamp() == nil; m = must(stream.Recv()) {
		r.messages = append(r.messages, m.GetMessage())
	}
	return r
}

func (c *testClient) expect(want string, changes ...func(*pb.ReceiveMessageRequest)) received {
	c.t.Helper()
	got := c.receive(changes...)
	if got.String() != want {
		c.t.Fatalf("received %v, want %s", got, want)
	}
	return got
}

func (c *testClient) ack(handles ...string) pb.Code {
	req := &pb.AckMessageRequest{Group: named(c.group), Topic: named(c.topic)}
	for _, h := range handles {
		req.Entries = append(req.Entries, &pb.AckMessageEntry{ReceiptHandle: h})
	}
	return must(c.AckMessage(c.ctx, req)).Status.Code
}

func (c *testClient) change(handle string, d time.Duration) pb.Code {
	return must(c.ChangeInvisibleDuration(c.ctx, &pb.ChangeInvisibleDurationRequest{
		Group: named(c.group), Topic: named(c.topic), ReceiptHandle: handle, InvisibleDuration: durationpb.New(d),
	})).Status.Code
}

func (c *testClient) giveUp(handle string) pb.Code {
	return must(c.ForwardMessageToDeadLetterQueue(c.ctx, &pb.ForwardMessageToDeadLetterQueueRequest{Group: named(c.group), Topic: named(c.topic), ReceiptHandle: handle})).Status.Code
}

func (c *testClient) end(id string, how pb.TransactionResolution) pb.Code {
	return must(c.EndTransaction(c.ctx, &pb.EndTransactionRequest{Topic: named(c.topic), TransactionId: id, Resolution: how})).Status.Code
}

func (c *testClient) recall(handle string) pb.Code {
	return must(c.RecallMessage(c.ctx, &pb.RecallMessageRequest{Topic: named(c.topic), RecallHandle: handle})).Status.Code
}

func (c *testClient) route() *pb.QueryRouteResponse {
	return must(c.QueryRoute(c.ctx, &pb.QueryRouteRequest{Topic: named(c.topic)}))
}

func (c *testClient) assignment() *pb.QueryAssignmentResponse {
	return must(c.QueryAssignment(c.ctx, &pb.QueryAssignmentRequest{Group: named(c.group), Topic: named(c.topic)}))
}

func (c *testClient) beat() pb.Code {
	return must(c.Heartbeat(c.ctx, &pb.HeartbeatRequest{Group: named(c.group), ClientType: pb.ClientType_PUSH_CONSUMER})).Status.Code
}

// work lets time pass with heartbeats.
func (c *testClient) work(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(min(time.Minute, time.Until(end))) {
		c.beat()
	}
}

func (c *testClient) terminate() {
	must(c.NotifyClientTermination(c.ctx, new(pb.NotifyClientTerminationRequest)))
}

// subscribe opens a telemetry stream and returns the answer to a consumer's settings.
func (c *testClient) subscribe(language pb.Language) (pb.MessagingService_TelemetryClient, *pb.TelemetryCommand) {
	stream := must(c.Telemetry(c.ctx))
	_ = stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: &pb.Settings{ // a rejected stream may have ended
		UserAgent: &pb.UA{Language: language},
		PubSub:    &pb.Settings_Subscription{Subscription: &pb.Subscription{Group: named(c.group), Subscriptions: []*pb.SubscriptionEntry{{Topic: named(c.topic)}}}},
	}}})
	return stream, must(stream.Recv())
}
