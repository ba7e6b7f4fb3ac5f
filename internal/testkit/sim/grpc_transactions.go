package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// asking promises that the sender of a half message is asked for its outcome while it is connected.
const asking model.Promise = "asking"

var polledTransacted = reader{Topic: "PolledTransacted", Group: "pollingTransacted"}

// startGRPCTransactions starts two applications on one topic. Faults disconnect senders, so each
// knows the outcomes of both. They leave some checks unanswered, and go on to the end as helpers.
func startGRPCTransactions(g *group, c *crews) {
	for range 2 {
		a := g.newProducer(c.helpers.ctx, g.grpcServers(), polledTransacted.Topic)
		a.onCheck = func(check *pb.RecoverOrphanedTransactionCommand) {
			if rand.IntN(3) > 0 {
				a.answer(check)
			}
		}
		c.helpers.start(worker, func(context.Context, *client) { a.run(nil) })
		c.producers.start(worker, func(ctx context.Context, _ *client) {
			for a.awaitSettings(ctx) && g.rest(ctx, 15) {
				g.transactByGRPC(a)
			}
		})
	}
	c.consumers.start(worker, g.pollSimply(polledTransacted, false))
}

func (g *group) transactByGRPC(a *application) {
	m := g.newUnordered(polledTransacted)
	if rand.IntN(3) == 0 {
		m.ID, m.Readers = model.Unwanted+m.ID, nil
	}
	receipt, err := g.sendByGRPC(a.call, m, &pb.SystemProperties{MessageType: pb.MessageType_TRANSACTION})
	if err == nil && rand.IntN(2) == 0 {
		a.endTransaction(m.Topic, m.ID, receipt.TransactionId, pb.TransactionSource_SOURCE_CLIENT)
	}
}

func (a *application) answer(check *pb.RecoverOrphanedTransactionCommand) {
	a.endTransaction(check.Message.Topic.Name, string(check.Message.Body), check.TransactionId, pb.TransactionSource_SOURCE_SERVER_CHECK)
}

// endTransaction commits a message unless it is unwanted. If the call fails, the broker asks.
func (a *application) endTransaction(topic, id, transaction string, source pb.TransactionSource) {
	req := &pb.EndTransactionRequest{Topic: &pb.Resource{Name: topic}, MessageId: id, TransactionId: transaction, Source: source, Resolution: pb.TransactionResolution_COMMIT}
	if strings.HasPrefix(id, model.Unwanted) {
		req.Resolution = pb.TransactionResolution_ROLLBACK
	}
	_ = a.call(func(ctx context.Context, server pb.MessagingServiceClient) (*pb.Status, error) {
		resp, err := server.EndTransaction(ctx, req)
		return resp.GetStatus(), err
	})
}

// leaveTransactionsOpen has two applications send half messages to one topic, and end them only
// when they are asked. A real application would roll back a transaction that it does not know.
func (n *nemesis) leaveTransactionsOpen(*host) {
	t := n.beginTrial(n.group)
	t.startSimple(t.newWatcher("a simple consumer", false), nil)
	var senders [2]*application
	var isAsked [2]atomic.Bool
	for i := range senders {
		a := n.newProducer(t.crew.ctx, t.servers, t.topic)
		a.onCheck = func(check *pb.RecoverOrphanedTransactionCommand) {
			if id := string(check.Message.Body); !strings.HasPrefix(id, a.id+"/") {
				t.fail(asking, fmt.Errorf("%s is asked for the outcome of %s, whose sender is connected", a.id, id))
			}
			isAsked[i].Store(true)
			base.ReachedIf(isAsked[1-i].Load(), "both-producers-are-asked")
			a.answer(check)
		}
		senders[i] = a
		t.crew.start(worker, func(context.Context, *client) { a.run(nil) })
	}
	time.Sleep(startTime)
	for range 8 {
		a := pick(n.random, senders[:]...)
		m := &model.Message{ID: a.id + "/" + n.newID(t.topic), Topic: t.topic, Indirect: true}
		m.Producer = m.ID
		if _, err := n.sendByGRPC(a.call, m, &pb.SystemProperties{MessageType: pb.MessageType_TRANSACTION}); err != nil {
			t.fail(healing, fmt.Errorf("%s cannot send a half message: %w", a.id, err))
			break
		}
		t.expect(m.ID, "")
	}
	t.await(model.Delivery, patience)
	t.end()
}
