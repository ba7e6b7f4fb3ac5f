package admintest

import (
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// PutDelayed stores a message for T with a unique key and properties that delay it, and waits until
// the broker has scheduled it.
func (c *Cluster) PutDelayed(b *broker.Broker, id string, properties ...string) message.Ext {
	c.t.Helper()
	m := c.Put(b, 0, id, append(properties, message.PropUniqKey, id)...)
	for st := b.Store().Timers(); st.Next < st.End; st = b.Store().Timers() {
		time.Sleep(time.Millisecond)
	}
	return m
}

// Prepare opens a transaction in T for a producer group that has no members, and returns its half
// message. id is its unique key and its key.
func (c *Cluster) Prepare(b *broker.Broker, group, id string, born time.Time) message.Ext {
	c.t.Helper()
	resp, err := c.Call(c.t.Context(), b.Addr(), remoting.ReqSendMessage, &remoting.SendMessageRequest{
		ProducerGroup: group, Topic: "T", SysFlag: int32(message.TxPrepared), BornTimestamp: born.UnixMilli(),
		Properties: string(message.NewProperties("TRAN_MSG", "true", message.PropProducerGroup, group, message.PropUniqKey, id, message.PropKeys, id)),
	}, []byte(id))
	c.Must(err)
	c.Must(b.Store().WaitDispatched(c.t.Context()))
	_, at, err := message.ParseOffsetID(resp.Ext.Value("msgId"))
	c.Must(err)
	half, err := b.Store().MessageAt(at)
	c.Must(err)
	return half
}

// End commits or rolls back the transaction of a half message.
func (c *Cluster) End(b *broker.Broker, half message.Ext, outcome int32, fromCheck bool) {
	c.t.Helper()
	group, _ := half.Properties.Get(message.PropProducerGroup)
	c.Must(c.Do(c.t.Context(), b.Addr(), remoting.ReqEndTransaction, &remoting.EndTransactionRequest{
		ProducerGroup: group, TranStateTableOffset: int64(half.QueueOffset), CommitLogOffset: int64(half.PhysicalOffset),
		CommitOrRollback: outcome, FromTransactionCheck: fromCheck, MsgID: half.UniqKey(),
	}, nil))
	c.Must(b.Store().WaitDispatched(c.t.Context()))
}

// Pop pops n messages of T for G, and hides them for an hour. It waits until there is one.
func (c *Cluster) Pop(b *broker.Broker, n int32, ordered bool) []popwire.Message {
	c.t.Helper()
	got, err := c.Client.Pop(c.t.Context(), b.Addr(), "", &remoting.PopMessageRequest{
		ConsumerGroup: "G", Topic: "T", QueueID: -1, MaxMsgNums: n, InvisibleTime: time.Hour.Milliseconds(), Order: ordered,
		PollTime: 50_000, BornTime: time.Now().UnixMilli(),
	})
	c.Must(err)
	return got.Messages
}
