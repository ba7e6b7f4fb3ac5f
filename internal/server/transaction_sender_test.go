package server

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A committer is a gRPC producer that commits whatever it is asked about.
type committer struct {
	*app
	asked atomic.Int32
}

func (s *grpcSite) committer(id string) *committer {
	c := &committer{app: s.app(id)}
	c.listen("T")
	return c
}

// listen opens a stream for checks, and returns the func that breaks it.
func (c *committer) listen(topics ...string) context.CancelFunc {
	own := *c.app
	ctx, cancel := context.WithCancel(c.ctx)
	own.ctx = ctx
	stream, _ := own.open(producerOf(topics...))
	go func() {
		for cmd, err := stream.Recv(); err == nil; cmd, err = stream.Recv() {
			if check := cmd.GetRecoverOrphanedTransactionCommand(); check != nil {
				c.asked.Add(1)
				_, _ = c.EndTransaction(c.ctx, &pb.EndTransactionRequest{ // after a failure it is asked again
					Topic: named("T"), TransactionId: check.TransactionId, Resolution: pb.TransactionResolution_COMMIT, Source: pb.TransactionSource_SOURCE_SERVER_CHECK,
				})
			}
		}
	}()
	return cancel
}

// live lets time pass, with the heartbeats of some producers.
func live(d time.Duration, producers ...*committer) {
	for range d / (10 * time.Second) {
		for _, p := range producers {
			p.beat(pb.ClientType_PRODUCER, "")
		}
		time.Sleep(10 * time.Second)
	}
}

// grpc 7
func TestCheckGoesToItsGRPCSender(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	restart := func(s *grpcSite, other *committer) {
		s.stop("a")
		s.stop("b")
		s.run("a")
		s.run("b")
		other.listen("T")
	}
	for name, c := range map[string]struct {
		then              func(s *grpcSite, sender, other *committer, breakStream func())
		bySender, byOther int32
	}{
		"it stays": {func(_ *grpcSite, sender, other *committer, _ func()) { live(20*time.Second, sender, other) }, 4, 0},
		"it has no stream for five minutes": {func(_ *grpcSite, sender, other *committer, breakStream func()) {
			breakStream()
			live(5*time.Minute, sender, other)
			sender.listen("T")
			live(10*time.Second, sender, other)
		}, 4, 0},
		"it never opens a stream again": {func(_ *grpcSite, sender, other *committer, breakStream func()) {
			breakStream()
			live(7*time.Minute, sender, other)
		}, 0, 4},
		"the brokers restart": {func(s *grpcSite, sender, other *committer, _ func()) {
			restart(s, other)
			live(30*time.Second, other)
			sender.listen() // its settings do not name the topic
			sender.ok(sender.QueryRoute(sender.ctx, &pb.QueryRouteRequest{Topic: named("T")}))
			live(20*time.Second, sender, other)
		}, 4, 0},
		"it ends": {func(_ *grpcSite, sender, other *committer, _ func()) {
			sender.ok(sender.NotifyClientTermination(sender.ctx, new(pb.NotifyClientTerminationRequest)))
			live(20*time.Second, other)
		}, 0, 4},
		"it dies": {func(_ *grpcSite, _, other *committer, breakStream func()) {
			breakStream()
			live(80*time.Second, other)
		}, 0, 4},
		"it dies, and the brokers restart": {func(s *grpcSite, _, other *committer, breakStream func()) {
			breakStream()
			restart(s, other)
			live(80*time.Second, other)
		}, 0, 4},
	} {
		t.Run(name, func(t *testing.T) {
			atEachEndpoint(t, func(s *grpcSite) {
				s.addTopic("T", "TRANSACTION", "a", "b")
				other, sender := s.committer("other"), &committer{app: s.app("sender")}
				breakStream := sender.listen("T")
				for i := range 4 {
					sender.send("T", &pb.SystemProperties{MessageId: fmt.Sprint("m", i), MessageType: pb.MessageType_TRANSACTION})
				}
				c.then(s, sender, other, breakStream)
				if own, others := sender.asked.Load(), other.asked.Load(); own != c.bySender || others != c.byOther {
					s.t.Errorf("the sender was asked %d times and the other %d, want %d and %d", own, others, c.bySender, c.byOther)
				}
				for _, broker := range []string{"a", "b"} {
					committed := s.ask(broker, remoting.ReqPullMessage, &remoting.PullMessageRequest{
						ConsumerGroup: "G", Topic: "T", MaxMsgNums: 32, SysFlag: remoting.PullSubscription, Subscription: "*", ExpressionType: "TAG",
					}, nil)
					if records := string(committed.Body); strings.Count(records, message.PropUniqKey) != 2 || strings.Contains(records, transaction.PropSender) {
						s.t.Errorf("committed at %s: %q, %v", broker, records, committed.Err())
					}
				}
			})
		})
	}
}

// A classic is a remoting producer of the group P at broker a. It responds to no check.
type classic struct {
	s     *site
	id    string
	ip    string
	conn  *remoting.Conn
	asked atomic.Int32
}

func (c *classic) connect() {
	mux := remoting.NewMux()
	mux.Handle(func(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
		c.asked.Add(1)
		return nil, nil
	}, remoting.ReqCheckTransactionState)
	dialer := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: c.s.host(c.ip), Mux: mux}})
	c.s.t.Cleanup(func() { dialer.Close() })
	var err error
	c.conn, err = dialer.Conn(c.s.t.Context(), brokerIPs["a"]+":10911")
	c.s.must(err)
}

func (c *classic) call(code int32, h remoting.Header, body []byte) {
	req := remoting.NewRequest(code, h)
	req.Body = body
	resp, err := c.conn.Invoke(c.s.t.Context(), req)
	c.s.must(err)
	c.s.must(resp.Err())
}

func (c *classic) beat() {
	c.call(remoting.ReqHeartBeat, nil, remoting.EncodeBody(&remoting.Heartbeat{ClientID: c.id, Producers: []remoting.ProducerData{{GroupName: "P"}, {GroupName: membership.InnerProducers}}}))
}

func TestCheckGoesToItsRemotingSender(t *testing.T) {
	comeBack := func(sender *classic) {
		time.Sleep(30 * time.Second)
		sender.connect()
		sender.beat()
	}
	for name, c := range map[string]struct {
		isNameless, isOnOtherHost, restarts bool
		then                                func(sender *classic)
		goesToSender                        bool
	}{
		"it stays":                        {then: func(*classic) {}, goesToSender: true},
		"its first heartbeat comes later": {isNameless: true, then: func(c *classic) { time.Sleep(30 * time.Second); c.beat() }, goesToSender: true},
		"it connects again":               {then: func(c *classic) { c.conn.Close(); comeBack(c) }, goesToSender: true},
		"the broker restarts":             {restarts: true, then: comeBack, goesToSender: true},
		"only its host is known":          {restarts: true, isNameless: true, isOnOtherHost: true, then: comeBack, goesToSender: true},
		"it dies":                         {then: func(c *classic) { c.conn.Close(); time.Sleep(membership.ReturnTime) }},
		"it shuts down": {then: func(c *classic) {
			c.call(remoting.ReqUnregisterClient, &remoting.UnregisterClientRequest{ClientID: c.id, ProducerGroup: "P"}, nil)
			c.conn.Close()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				o := s.brokerOptions(brokerIPs["a"], "a", "transactionCheckInterval=5000")
				a := s.start(brokerIPs["a"], o)
				s.createTopic(brokerIPs["a"])
				sender, other := &classic{s: s, id: "sender", ip: "10.0.0.50"}, &classic{s: s, id: "other", ip: "10.0.0.50"}
				if c.isOnOtherHost {
					other.ip = "10.0.0.51"
				}
				if sender.connect(); !c.isNameless {
					sender.beat()
				}
				sender.call(remoting.ReqSendMessage, &remoting.SendMessageRequest{
					ProducerGroup: "P", Topic: "T", DefaultTopic: "TBW102", SysFlag: int32(message.TxPrepared), BornTimestamp: time.Now().UnixMilli(),
					Properties: string(message.NewProperties(message.PropTransactionPrepared, "true", message.PropProducerGroup, "P", message.PropUniqKey, "m")),
				}, []byte("m"))
				if c.restarts {
					s.must(a.Shutdown(s.t.Context()))
					again := s.brokerOptions(brokerIPs["a"], "a", "transactionCheckInterval=5000")
					again.Broker.FS = o.Broker.FS
					s.start(brokerIPs["a"], again)
				}
				other.connect()
				other.beat()
				c.then(sender)
				time.Sleep(30 * time.Second)
				if own, others := sender.asked.Load(), other.asked.Load(); (own > 0) != c.goesToSender || (others > 0) == c.goesToSender {
					s.t.Errorf("the sender was asked %d times and the other %d", own, others)
				}
			})
		})
	}
}
