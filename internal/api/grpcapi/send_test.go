package grpcapi

import (
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/message"
)

func TestDelayAndRecall(t *testing.T) {
	withRig(t, func(t *testing.T, _ *rig, c *testClient) {
		const limit = 72 * time.Hour
		c.send("at the limit", after(limit))
		beyond := c.message("beyond", after(limit+time.Millisecond))
		equal(t, "beyond the limit", c.trySend(beyond).Status.Code, pb.Code_ILLEGAL_DELIVERY_TIME)
		equal(t, "several", c.trySend(c.message("past", after(-time.Hour)), beyond, c.message("behind a failure")).Status.Code, pb.Code_MULTIPLE_RESULTS)
		c.expect("past/1")

		const delay = 4*time.Second + time.Microsecond
		due := time.Now().Add(delay)
		c.send("kept", after(delay))
		equal(t, "recall", c.recall(c.send("recalled", after(delay)).RecallHandle), pb.Code_OK)
		equal(t, "bad handle", c.recall("abc"), pb.Code_BAD_REQUEST)
		c.expect("kept/1")
		if late := time.Since(due); late < 0 || late > 100*time.Millisecond {
			t.Errorf("%v late", late)
		}
		c.expect(nothing)
	})
}

func TestTransactionEndsLate(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		const commit = pb.TransactionResolution_COMMIT
		recovery := func(sys *pb.SystemProperties) {
			sys.OrphanedTransactionRecoveryDuration = durationpb.New(10 * time.Second)
		}
		a, b := c.send("a", half, recovery).TransactionId, c.send("b", half).TransactionId
		equal(t, "no resolution", c.end(a, 0), pb.Code_OK)
		equal(t, "no id", c.end("", commit), pb.Code_INVALID_TRANSACTION_ID)
		equal(t, "other topic", c.in("G", "U").end(a, commit), pb.Code_INVALID_TRANSACTION_ID)
		// After a crash another half message may lie at the place of a lost one.
		found := must(message.Decode(must(r.local.Halves(t.Context(), a))))
		lost := gateway.Outcome{Topic: "T", MessageID: "lost", QueueOffset: found.QueueOffset, At: found.PhysicalOffset}
		equal(t, "other message", c.end(gateway.TransactionID("b", lost), commit), pb.Code_INVALID_TRANSACTION_ID)
		c.expect(nothing)
		time.Sleep(time.Minute)
		c = r.restart()
		equal(t, "commit", c.end(a, commit), pb.Code_OK)
		equal(t, "commit again", c.end(a, commit), pb.Code_OK)
		equal(t, "rollback", c.end(b, pb.TransactionResolution_ROLLBACK), pb.Code_OK)
		c.expect("a/1")
		c.expect(nothing)
	})
}

func TestTransactionIDReachesNoOtherTopic(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		r.topic("U", ofType("MIXED"))
		// A remoting producer's group may have the name of any topic.
		sent := must(r.local.Send(t.Context(), &message.Message{
			Topic: "U", Body: []byte("x"),
			Properties: message.NewProperties(message.PropUniqKey, "id", message.PropTransactionPrepared, "true", message.PropProducerGroup, "T"),
		}))
		for _, at := range []message.PhysicalOffset{sent.At, sent.At + 1} {
			got := must(c.EndTransaction(c.ctx, &pb.EndTransactionRequest{
				Topic: named("T"), Resolution: pb.TransactionResolution_COMMIT,
				TransactionId: gateway.TransactionID("b", gateway.Outcome{Topic: "T", MessageID: "id", QueueOffset: sent.QueueOffset, At: at}),
			}))
			equal(t, "answer", got.Status.Message, "the transaction id names no half message of topic T")
		}
	})
}

func TestConsumerSeesTheTransactionIDOfTheReceipt(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		for _, body := range []string{"remembered", "searched"} {
			id := c.send(body, half).TransactionId
			if body == "searched" {
				c = r.restart()
			}
			equal(t, "commit", c.end(id, pb.TransactionResolution_COMMIT), pb.Code_OK)
			got := c.expect(body + "/1")
			equal(t, "property", got.messages[0].UserProperties["__transactionId__"], id)
			c.ack(got.handle())
		}
		equal(t, "unknown", c.end("other", pb.TransactionResolution_COMMIT), pb.Code_INVALID_TRANSACTION_ID)
	})
}
