package server

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

// orderedWithTwoRetries is the ordered group G.
func orderedWithTwoRetries() remoting.GroupConfig {
	g := remoting.NewGroupConfig("G")
	g.ConsumeMessageOrderly, g.RetryMaxTimes = true, 2
	return g
}

// A queue has a bad message of alice, and then three good ones of bob.
var aliceAndBob = []string{"a1", "b1", "b2", "b3"}

func attemptsOf(got []*pb.Message) string {
	var all []string
	for _, m := range got {
		all = append(all, fmt.Sprint(string(m.Body), "/", m.SystemProperties.GetDeliveryAttempt()))
	}
	return fmt.Sprint(all)
}

func (a *app) acknowledge(group string, all []*pb.Message) {
	a.s.t.Helper()
	for _, m := range all {
		entry := &pb.AckMessageEntry{MessageId: m.SystemProperties.MessageId, ReceiptHandle: m.SystemProperties.GetReceiptHandle()}
		a.ok(a.AckMessage(a.ctx, &pb.AckMessageRequest{Group: named(group), Topic: m.Topic, Entries: []*pb.AckMessageEntry{entry}}))
	}
}

func (s *grpcSite) sendAliceAndBob() *app {
	s.addTopic("F", "FIFO", "b")
	s.addGroup(orderedWithTwoRetries(), "a", "b")
	a := s.app("worker")
	a.receive("G", "F", "b")
	for _, id := range aliceAndBob {
		a.send("F", &pb.SystemProperties{MessageId: id, MessageGroup: new(id[:1])})
	}
	return a
}

func TestBadFIFOMessageBecomesADeadLetterAlone(t *testing.T) {
	for acksBob, last := range map[bool]string{false: "[b1/1 b2/1 b3/1]", true: "[]"} {
		atEachEndpoint(t, func(s *grpcSite) {
			a := s.sendAliceAndBob()
			for i, want := range []string{"[a1/1 b1/1 b2/1 b3/1]", "[a1/2]", "[a1/3]", last} {
				got := a.receive("G", "F", "b")
				if attemptsOf(got) != want {
					s.t.Fatalf("receive %d got %s, want %s", i, attemptsOf(got), want)
				}
				if i == 0 && acksBob {
					a.acknowledge("G", got[1:])
				}
				if i == 1 {
					s.stop("b")
					s.run("b")
				}
				time.Sleep(40 * time.Second)
			}
			dead := s.ask("b", remoting.ReqGetMaxOffset, &remoting.QueueRequest{Topic: "%DLQ%G"}, nil)
			if n := dead.Ext.Value("offset"); n != "1" {
				s.t.Errorf("there are %s dead letters", n)
			}
		})
	}
}

// Java's push consumer keeps its attempt id until a response with messages has reached it.
func TestPushConsumerRepeatsItsAttemptAfterLostResponses(t *testing.T) {
	atEachEndpoint(t, func(s *grpcSite) {
		a := s.sendAliceAndBob()
		receive := func(attempt, want string) (got []*pb.Message) {
			s.t.Helper()
			stream, err := a.ReceiveMessage(a.ctx, &pb.ReceiveMessageRequest{
				Group: named("G"), MessageQueue: &pb.MessageQueue{Topic: named("F"), Broker: &pb.Broker{Name: "b"}}, BatchSize: 32,
				AutoRenew: true, AttemptId: &attempt, LongPollingTimeout: durationpb.New(time.Second),
			})
			s.must(err)
			for resp, err := stream.Recv(); err == nil; resp, err = stream.Recv() {
				if m := resp.GetMessage(); m != nil {
					got = append(got, m)
				}
			}
			if attemptsOf(got) != want {
				s.t.Fatalf("attempt %s got %s, want %s", attempt, attemptsOf(got), want)
			}
			time.Sleep(time.Second)
			return got
		}
		const batch = "[a1/1 b1/1 b2/1 b3/1]"
		for range 5 {
			receive("1", batch)
		}
		receive("2", "[]")
		held := receive("1", batch)
		a.acknowledge("G", held[1:2])

		// The consumer fails at the first message, and is redeployed while it works on the rest.
		a.ok(a.ChangeInvisibleDuration(a.ctx, &pb.ChangeInvisibleDurationRequest{
			Group: named("G"), Topic: named("F"), ReceiptHandle: held[0].SystemProperties.GetReceiptHandle(), InvisibleDuration: durationpb.New(time.Second),
		}))
		a.ok(a.NotifyClientTermination(a.ctx, &pb.NotifyClientTerminationRequest{Group: named("G")}))
		time.Sleep(2 * time.Minute)
		a = s.app("successor")
		for range 5 {
			receive("3", "[a1/2]")
		}
		s.stop("b")
		s.run("b")
		time.Sleep(10 * time.Second)
		a.acknowledge("G", receive("3", "[a1/2]"))
		receive("4", "[b2/1 b3/1]")
		a.acknowledge("G", receive("4", "[b2/1 b3/1]"))
		receive("5", "[]")
	})
}

func TestHTTPRetriesABadFIFOMessageAlone(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, nacks := range []bool{false, true} {
		atEachEdge(t, func(s *webSite) {
			s.topicT("+message.type=FIFO", "b")
			s.addGroup(orderedWithTwoRetries(), "a", "b")
			s.drain("G", "")
			for _, id := range aliceAndBob {
				s.post(200, "T/messages?messageGroup="+id[:1], id)
			}
			for _, want := range []string{"[a1/1 b1/1 b2/1 b3/1]", "[a1/2]", "[a1/3]", "[b1/1 b2/1 b3/1]"} {
				var got []string
				for _, m := range s.post(200, "T/groups/G/receive?max=10&wait=1s", "").Messages {
					got = append(got, fmt.Sprint(m.Body, "/", m.Attempt))
					if nacks {
						s.post(200, "T/groups/G/nack?receipt="+m.Receipt, "")
					}
				}
				s.same(got, want)
				time.Sleep(2 * time.Minute)
				synctest.Wait()
			}
		})
	}
}
