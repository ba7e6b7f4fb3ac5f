//go:build interop && linux

package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	producerGroup = "faults"
	// rolledBack begins the id of a message whose transaction is always rolled back.
	rolledBack = "rolledBack:"
	// quickChecks make a broker ask for an outcome soon, and never give up.
	quickChecks = "transactionTimeOut=500 transactionCheckInterval=500 transactionCheckMax=1000000"
)

// transact sends half messages, and ends some of them only when a broker asks.
func (l *load) transact(ctx context.Context, client *remoting.Client) {
	half := property(message.PropTransactionPrepared, true) + property(message.PropProducerGroup, producerGroup)
	for n := 0; base.Sleep(ctx, 3*pace); n++ {
		id := fmt.Sprint(transacted.topic, "/", n)
		if rand.IntN(3) == 0 {
			id = rolledBack + id
		}
		l.delivering.RLock()
		addr := l.route(client, false)
		resp, err := send(client, addr, transacted.topic, transacted.queue, half+property(message.PropUniqKey, id), id)
		if err == nil && !strings.HasPrefix(id, rolledBack) {
			l.await(transacted, id, resp)
		}
		l.delivering.RUnlock()
		if _, at, err := message.ParseOffsetID(resp.MsgID); err == nil && rand.IntN(2) == 0 {
			// If this request fails, the broker asks.
			_ = ask(client, addr, remoting.ReqEndTransaction, outcome(id, int64(at), resp.QueueOffset, false), "", nil)
		}
	}
}

func outcome(id string, position, offset int64, asked bool) *remoting.EndTransactionRequest {
	h := &remoting.EndTransactionRequest{
		ProducerGroup: producerGroup, CommitLogOffset: position, TranStateTableOffset: offset,
		CommitOrRollback: remoting.TransactionCommit, FromTransactionCheck: asked, MsgID: id, TransactionID: id,
	}
	if strings.HasPrefix(id, rolledBack) {
		h.CommitOrRollback = remoting.TransactionRollback
	}
	return h
}

// answerChecks keeps a member of the producer group at the master, which tells it outcomes.
func (l *load) answerChecks(ctx context.Context, client *remoting.Client) {
	mux := remoting.NewMux()
	mux.Handle(func(_ context.Context, c *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
		var h remoting.CheckTransactionRequest
		if err := remoting.DecodeHeader(req.Ext, &h); err != nil {
			return nil, err
		}
		return nil, c.InvokeOneway(remoting.NewRequest(remoting.ReqEndTransaction, outcome(h.TransactionID, h.CommitLogOffset, h.TranStateTableOffset, true)))
	}, remoting.ReqCheckTransactionState)
	member := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Mux: mux}})
	defer member.Close()
	heartbeat := remoting.EncodeBody(&remoting.Heartbeat{ClientID: "checker", Producers: []remoting.ProducerData{{GroupName: producerGroup}}})
	for base.Sleep(ctx, 10*pace) {
		_ = ask(member, l.route(client, false), remoting.ReqHeartBeat, nil, string(heartbeat), nil) // the next one follows
	}
}
