package sim

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

var transacted = reader{Topic: "Transacted", Group: steady}

// halfMessage is the properties that begin a transaction.
var halfMessage = property(message.PropTransactionPrepared, true) + property(message.PropProducerGroup, producerGroup)

func startTransactions(g *group, c *crews) {
	c.producers.start(worker, g.transact)
	c.consumers.start(worker, g.consumeAll(transacted, g.accept))
	// Some checks get no answer, so that transactions stay open across faults.
	c.helpers.start(worker, g.asProducer(answerIf(func(id string) bool { return g.undecidedFor(id) <= 0 && rand.IntN(3) > 0 })))
}

// undecidedFor returns for how long the producer's own transaction still runs. A third of them take
// seconds, so their outcomes also reach a master that has begun to reject writes, or its successor.
func (g *group) undecidedFor(id string) time.Duration {
	sent, ok := g.contentOf(id)
	if !ok || markOf(id)%3 > 0 {
		return 0
	}
	return time.Until(time.UnixMilli(sent.born + int64(markOf(id))))
}

// transact sends half messages, and ends some of them only when a broker asks.
func (g *group) transact(ctx context.Context, c *client) {
	var ending sync.WaitGroup
	defer ending.Wait()
	for g.rest(ctx, 4) {
		m := g.newIndirect(transacted)
		if rand.IntN(3) == 0 {
			m.ID, m.Readers = model.Unwanted+m.ID, nil
		}
		g.delivering.RLock()
		err := g.send(c, c.master(), m, halfMessage+property(message.PropUniqKey, m.ID), 0)
		g.delivering.RUnlock()
		g.mustWork("a half message", err)
		if err == nil && rand.IntN(2) == 0 {
			ending.Go(func() {
				if base.Sleep(ctx, g.undecidedFor(m.ID)) { // without this request, or if it fails, the broker asks
					_ = c.ask(c.master(), remoting.ReqEndTransaction, outcome(m.ID, m.At, m.Offset, false), "", nil)
				}
			})
		}
	}
}

func outcome(id string, position, offset int64, asked bool) *remoting.EndTransactionRequest {
	h := &remoting.EndTransactionRequest{
		ProducerGroup: producerGroup, CommitLogOffset: position, TranStateTableOffset: offset,
		CommitOrRollback: remoting.TransactionCommit, FromTransactionCheck: asked, MsgID: id, TransactionID: id,
	}
	if strings.HasPrefix(id, model.Unwanted) {
		h.CommitOrRollback = remoting.TransactionRollback
	}
	return h
}

// answerIf returns the handler of a producer that tells the outcomes of some transactions when it is asked.
func answerIf(answers func(id string) bool) *remoting.Mux {
	mux := remoting.NewMux()
	mux.Handle(func(_ context.Context, c *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
		var h remoting.CheckTransactionRequest
		if err := remoting.DecodeHeader(req.Ext, &h); err != nil || !answers(h.TransactionID) {
			return nil, err
		}
		return nil, c.InvokeOneway(remoting.NewRequest(remoting.ReqEndTransaction, outcome(h.TransactionID, h.CommitLogOffset, h.TranStateTableOffset, true)))
	}, remoting.ReqCheckTransactionState)
	return mux
}

// asProducer keeps a member of the producer group at the master.
func (g *group) asProducer(checks *remoting.Mux) work {
	return func(ctx context.Context, _ *client) {
		member := g.newClient(worker, checks)
		defer member.close()
		heartbeat := encode(&remoting.Heartbeat{ClientID: "checker", Producers: []remoting.ProducerData{{GroupName: producerGroup}}})
		for g.rest(ctx, 10) {
			_ = member.ask(member.route()[0], remoting.ReqHeartBeat, nil, heartbeat, nil) // the next one follows
		}
	}
}
