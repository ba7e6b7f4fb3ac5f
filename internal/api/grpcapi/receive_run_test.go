package grpcapi

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// withConsumerThatKeepsUp runs f with a client that has sent and received all messages of T, which has one queue.
func withConsumerThatKeepsUp(t *testing.T, f func(*testing.T, *testClient, *gatheringConn)) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.flush = store.FlushAsync // so that a message can be received in the moment of its send
		r.restart()
		r.topic("T", func(t *remoting.TopicConfig) { t.ReadQueueNums, t.WriteQueueNums = 1, 1 })
		c, nc := r.dialGathering()
		equal(t, "ack", c.ack(c.expect("first/1").handle()), pb.Code_OK)
		r.reviveRecords()
		f(t, c, nc)
	})
}

// A worker would write its response by itself.
func TestReceiveAndSendOfOneReadNeedNoWorker(t *testing.T) {
	withConsumerThatKeepsUp(t, func(t *testing.T, c *testClient, nc *gatheringConn) {
		for i := range 3 {
			body := fmt.Sprint("m", i)
			var got received
			nc.together(2, func(call int) {
				if call == 0 {
					got = c.receive()
				} else {
					c.trySend(c.message(body))
				}
			}).Wait()
			equal(t, "writes with the two responses", nc.reads.Load(), 1)
			equal(t, "received", got.String(), body+"/1")
			equal(t, "ack", c.ack(got.handle()), pb.Code_OK)
			synctest.Wait()
		}
	})
}

func TestWorkerTakesOverWhatAReceiveHasPoppedAtOnce(t *testing.T) {
	withConsumerThatKeepsUp(t, func(t *testing.T, c *testClient, _ *gatheringConn) {
		// "Aa" and "BB" have the same hash code.
		onlyAa := func(req *pb.ReceiveMessageRequest) {
			req.FilterExpression = &pb.FilterExpression{Type: pb.FilterType_TAG, Expression: "Aa"}
		}
		send := func(id, tag, body string) {
			m := c.message(id, func(sys *pb.SystemProperties) { sys.Tag = &tag })
			m.Body = []byte(body)
			equal(t, "send", c.trySend(m).Status.Code, pb.Code_OK)
			synctest.Wait()
		}
		for i, body := range []string{"small", "small", strings.Repeat("large", 10_000)} {
			got := make(chan received, 1)
			go func() { got <- c.receive(onlyAa) }()
			synctest.Wait()
			send(fmt.Sprint("other", i), "BB", "unwanted")
			send(fmt.Sprint("own", i), "Aa", body)
			r := <-got
			if len(r.messages) != 1 || string(r.messages[0].Body) != body {
				t.Fatalf("receive %d has %d messages, or the wrong one", i, len(r.messages))
			}
			equal(t, "ack", c.ack(r.handle()), pb.Code_OK)
		}
	})
}
