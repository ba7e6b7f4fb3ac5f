package remotingtest

import (
	"testing"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Tx is a transaction as its producer knows it.
type Tx struct {
	Key          string
	Offset, Half int64 // in the log and in the half queue
}

// Begin sends a half message.
func (p *Peer) Begin(topic, text string, props ...string) Tx {
	p.T.Helper()
	h := SendHeader(topic, 0, append([]string{"TRAN_MSG", "true", "PGROUP", "PG"}, props...)...)
	h.SysFlag = 4
	return TxOf(p.T, p.OK(remoting.ReqSendMessageV2, h, []byte(text)))
}

// TxOf is the transaction that an answer to a half message names.
func TxOf(t testing.TB, resp *remoting.Command) Tx {
	t.Helper()
	got := Decode(t, resp, new(remoting.SendMessageResponse))
	_, at, err := message.ParseOffsetID(got.MsgID)
	if err != nil {
		t.Error(err)
	}
	return Tx{got.TransactionID, int64(at), got.QueueOffset}
}

// End returns the request that reports an outcome.
func (x Tx) End(outcome int32, check bool) *remoting.EndTransactionRequest {
	return &remoting.EndTransactionRequest{
		ProducerGroup: "PG", TranStateTableOffset: x.Half, CommitLogOffset: x.Offset, CommitOrRollback: outcome,
		FromTransactionCheck: check, MsgID: x.Key, TransactionID: x.Key,
	}
}

// CommitTx commits a transaction without having been asked.
func (p *Peer) CommitTx(x Tx) *remoting.Command {
	p.T.Helper()
	return p.Call(remoting.ReqEndTransaction, x.End(remoting.TransactionCommit, false), nil)
}

// RollbackTx rolls a transaction back without having been asked.
func (p *Peer) RollbackTx(x Tx) *remoting.Command {
	p.T.Helper()
	return p.Call(remoting.ReqEndTransaction, x.End(remoting.TransactionRollback, false), nil)
}

// Asked waits until the producer is asked, and returns the transaction as it is
// named then.
func Asked(t testing.TB, p *Peer) (Tx, message.Ext) {
	t.Helper()
	cmd := p.Push(remoting.ReqCheckTransactionState)
	h := Decode(t, cmd, new(remoting.CheckTransactionRequest))
	return Tx{h.TransactionID, h.CommitLogOffset, h.TranStateTableOffset}, Records(t, cmd.Body)[0]
}
