package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// These are the intervals of Apache's clients.
const (
	heartbeatInterval  = 10 * time.Second
	assignmentInterval = 5 * time.Second
	grpcRouteInterval  = 30 * time.Second
	grpcRetryInterval  = time.Second // after a failed receive or ack, and after the end of the telemetry stream
	pollingTime        = 20 * time.Second
)

// An application does what every client of Apache's gRPC library for Java does. It makes all calls
// over one connection, keeps a telemetry stream open, and sends heartbeats.
type application struct {
	*dialer
	group   *group
	id      string
	channel *grpc.ClientConn
	own     *pb.Settings
	// settings are the last that a server has sent.
	settings atomic.Pointer[pb.Settings]
	// onCheck gets a broker's questions for the outcome of a transaction. Only a producer has it.
	onCheck func(*pb.RecoverOrphanedTransactionCommand)

	ctx     context.Context
	running sync.WaitGroup
}

// newApplication returns one that ends with ctx. Half of them use only the proxy, if it is among
// the servers.
func (g *group) newApplication(ctx context.Context, name string, servers []*host, own *pb.Settings) *application {
	if servers[0].Kind == Proxy && rand.IntN(2) == 0 {
		servers = servers[:1]
	}
	own.UserAgent = &pb.UA{Language: pb.Language_JAVA}
	a := &application{dialer: newDialer(ctx, g.world.Network(), servers), group: g, id: g.newID(name), own: own, ctx: ctx}
	a.channel = g.newChannel(servers[0].Addr, a.dial)
	return a
}

func (g *group) newProducer(ctx context.Context, servers []*host, topic string) *application {
	publishing := &pb.Publishing{Topics: []*pb.Resource{{Name: topic}}}
	return g.newApplication(ctx, "producer", servers, &pb.Settings{ClientType: pb.ClientType_PRODUCER.Enum(), PubSub: &pb.Settings_Publishing{Publishing: publishing}})
}

func (g *group) newConsumer(ctx context.Context, servers []*host, kind pb.ClientType, r reader) *application {
	subscription := &pb.Subscription{Group: &pb.Resource{Name: r.Group}, Subscriptions: []*pb.SubscriptionEntry{{Topic: &pb.Resource{Name: r.Topic}, Expression: anyTag()}}}
	return g.newApplication(ctx, r.Group, servers, &pb.Settings{ClientType: &kind, PubSub: &pb.Settings_Subscription{Subscription: subscription}})
}

// run starts the application, and calls main once a server has completed the settings. It returns
// when the application has ended. main may be nil.
func (a *application) run(main func()) {
	defer a.channel.Close()
	a.running.Go(a.keepTelemetry)
	a.running.Go(a.sendHeartbeats)
	if a.awaitSettings(a.ctx) && main != nil {
		main()
	}
	a.running.Wait()
	var terminate grpcCall = func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		resp, err := server.NotifyClientTermination(ctx, &pb.NotifyClientTerminationRequest{Group: a.own.GetSubscription().GetGroup()})
		return resp.GetStatus(), err
	}
	_ = terminate.within(a.sign(context.Background()), requestTimeout, a.server()) // the server then misses the heartbeats
}

// awaitSettings returns false if ctx ends first.
func (a *application) awaitSettings(ctx context.Context) bool {
	for a.settings.Load() == nil {
		if !a.group.rest(ctx, 2) {
			return false
		}
	}
	return true
}

func (a *application) sign(ctx context.Context) context.Context {
	return signAs(ctx, a.id, pb.Language_JAVA)
}

func (a *application) server() pb.MessagingServiceClient {
	return pb.NewMessagingServiceClient(a.channel)
}

func (a *application) call(f grpcCall) error {
	return f.within(a.sign(a.ctx), requestTimeout, a.server())
}

func (a *application) keepTelemetry() {
	for again := true; again; again = base.Sleep(a.ctx, grpcRetryInterval) {
		stream, err := a.server().Telemetry(a.sign(a.ctx))
		if err != nil {
			continue
		}
		_ = stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: a.own}}) // Recv has the error
		for cmd, err := stream.Recv(); err == nil; cmd, err = stream.Recv() {
			if settings := cmd.GetSettings(); settings != nil {
				a.settings.Store(settings)
			}
			if check := cmd.GetRecoverOrphanedTransactionCommand(); check != nil && a.onCheck != nil {
				decompress(check.Message)
				a.running.Go(func() { a.onCheck(check) })
			}
		}
	}
}

func (a *application) sendHeartbeats() {
	req := &pb.HeartbeatRequest{ClientType: a.own.GetClientType(), Group: a.own.GetSubscription().GetGroup()}
	for base.Sleep(a.ctx, heartbeatInterval) {
		_ = a.call(func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) { // the next one follows
			resp, err := server.Heartbeat(ctx, req)
			return resp.GetStatus(), err
		})
	}
}

// receive completes a request, and waits for messages. If the dialer has made the application give
// the call up, the error is the reason.
func (a *application) receive(req *pb.ReceiveMessageRequest) (found []*pb.Message, err error) {
	req.Group, req.FilterExpression, req.BatchSize = a.own.GetSubscription().Group, anyTag(), 32
	ctx := a.receiving()
	// Its connection may break at any time, and the server then frees the messages. Trials check who holds them.
	got := &model.Response{Group: req.Group.Name, Member: a.id, Asked: time.Now(), InOrder: a.settings.Load().GetSubscription().GetFifo()}
	if err := receiveCall(req, &found).within(a.sign(ctx), req.LongPollingTimeout.AsDuration()+requestTimeout, a.server()); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, err
	}
	got.From = a.group.nameOf(a.lastDialed())
	a.group.delivered(got, found)
	return found, nil
}
