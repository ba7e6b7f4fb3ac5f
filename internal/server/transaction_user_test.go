package server

import (
	"strings"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/remoting"
)

// Another application would not find the transaction in its database, and would roll it back.
func TestCheckGoesToNoProducerOfAnotherUser(t *testing.T) {
	atEachEndpoint(t, func(s *grpcSite) {
		s.addTopic("T", "TRANSACTION", "a")
		stranger := &committer{app: s.appOf(servers, "stranger")}
		stranger.listen("T")
		sender := s.committer("sender")
		sender.send("T", &pb.SystemProperties{MessageId: "m", MessageType: pb.MessageType_TRANSACTION})
		sender.ok(sender.NotifyClientTermination(sender.ctx, new(pb.NotifyClientTerminationRequest)))
		live(time.Minute, stranger)
		if n := stranger.asked.Load(); n > 0 {
			s.t.Fatalf("another user's producer was asked %d times", n)
		}

		restarted := s.committer("restarted")
		live(20*time.Second, stranger, restarted)
		if own, others := restarted.asked.Load(), stranger.asked.Load(); own != 1 || others != 0 {
			s.t.Errorf("the user's next producer was asked %d times, and another user's %d times", own, others)
		}
		committed := s.ask("a", remoting.ReqPullMessage, &remoting.PullMessageRequest{
			ConsumerGroup: "G", Topic: "T", MaxMsgNums: 32, SysFlag: remoting.PullSubscription, Subscription: "*", ExpressionType: "TAG",
		}, nil)
		if committed.Err() != nil || strings.Contains(string(committed.Body), transaction.PropSenderUser) {
			s.t.Errorf("committed: %q, %v", committed.Body, committed.Err())
		}
	})
}
