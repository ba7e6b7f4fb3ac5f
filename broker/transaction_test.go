package broker

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// tx is a transaction as its producer knows it.
type tx struct {
	key          string
	offset, half int64 // in the log and in the half queue
}

// begin sends a half message.
func (r *rig) begin(topic, text string, props ...string) tx {
	r.t.Helper()
	h := sendHeader(topic, 0, append([]string{"TRAN_MSG", "true", "PGROUP", "PG"}, props...)...)
	h.SysFlag = 4
	return txOf(r.t, r.ok(remoting.ReqSendMessageV2, h, []byte(text)))
}

// txOf is the transaction that an answer to a half message names.
func txOf(t testing.TB, resp *remoting.Command) tx {
	t.Helper()
	got := decode(t, resp, new(remoting.SendMessageResponse))
	_, at, err := message.ParseOffsetID(got.MsgID)
	if err != nil {
		t.Error(err)
	}
	return tx{got.TransactionID, int64(at), got.QueueOffset}
}

func (x tx) end(outcome int32, check bool) *remoting.EndTransactionRequest {
	return &remoting.EndTransactionRequest{
		ProducerGroup: "PG", TranStateTableOffset: x.half, CommitLogOffset: x.offset, CommitOrRollback: outcome,
		FromTransactionCheck: check, MsgID: x.key, TransactionID: x.key,
	}
}

func (r *rig) commitTx(x tx) *remoting.Command {
	r.t.Helper()
	return r.call(remoting.ReqEndTransaction, x.end(remoting.TransactionCommit, false), nil)
}

func (r *rig) rollbackTx(x tx) *remoting.Command {
	r.t.Helper()
	return r.call(remoting.ReqEndTransaction, x.end(remoting.TransactionRollback, false), nil)
}

// visible are the bodies that consumers of a topic see.
func (r *rig) visible(topic string) []string {
	r.t.Helper()
	r.dispatched()
	got := r.bodies(topic, 0, 0)
	slices.Sort(got)
	return got
}

func (r *rig) wantVisible(topic string, want ...string) {
	r.t.Helper()
	if got := r.visible(topic); !slices.Equal(got, want) {
		r.t.Errorf("visible are %q, want %q", got, want)
	}
}

func (r *rig) wantOpen(n int) {
	r.t.Helper()
	if got := r.b.ops.TransactionStats().Open; got != n {
		r.t.Errorf("%d transactions are open, want %d", got, n)
	}
}

// asked waits until the producer is asked, and returns the transaction as it is
// named then.
func asked(t testing.TB, p *peer) (tx, message.Ext) {
	t.Helper()
	cmd := p.push(remoting.ReqCheckTransactionState)
	h := decode(t, cmd, new(remoting.CheckTransactionRequest))
	return tx{h.TransactionID, h.CommitLogOffset, h.TranStateTableOffset}, records(t, cmd.Body)[0]
}

// TestEndTransaction: the responses to 37 and 323.
func TestEndTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *Options) { o.Config.AutoCreateTopic = false })
		r.createTopic("T", 1)
		a, b, c := r.begin("T", "a"), r.begin("T", "b"), r.begin("T", "c")
		for _, remark := range []string{"", "the transaction is over"} {
			for _, resp := range []*remoting.Command{r.commitTx(a), r.rollbackTx(b)} {
				if resp.Code != 0 || resp.Remark != remark {
					t.Errorf("response %v, want the remark %q", resp, remark)
				}
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if resp, err := r.invoke(ctx, remoting.NewRequest(remoting.ReqEndTransaction, c.end(remoting.TransactionUnknown, false))); err == nil {
			t.Errorf("an unknown outcome has the response %v", resp)
		}
		for want, change := range map[string]func(*remoting.EndTransactionRequest){
			"The producer group wrong":                 func(h *remoting.EndTransactionRequest) { h.ProducerGroup = "other" },
			"The transaction state table offset wrong": func(h *remoting.EndTransactionRequest) { h.TranStateTableOffset++ },
			"Find prepared transaction message failed": func(h *remoting.EndTransactionRequest) { h.CommitLogOffset++ },
			"commitOrRollback=7":                       func(h *remoting.EndTransactionRequest) { h.CommitOrRollback = 7 },
		} {
			h := c.end(remoting.TransactionCommit, false)
			change(h)
			if remark := r.refused(remoting.CodeSystemError, remoting.ReqEndTransaction, h, nil); !strings.Contains(remark, want) {
				t.Errorf("remark %q, want %q", remark, want)
			}
		}
		r.wantVisible("T", "a")
		r.wantOpen(1)
		if m, _ := r.last("T", 0); m.UniqKey() != a.key {
			t.Errorf("the committed message is %+v, want the key %s", m, a.key)
		}

		_, half := r.last(message.HalfTopic, 0)
		r.ok(remoting.ReqResumeCheckHalfMessage, &remoting.ResumeCheckRequest{MsgID: half}, nil)
		if remark := r.refused(remoting.CodeSystemError, remoting.ReqResumeCheckHalfMessage, &remoting.ResumeCheckRequest{MsgID: "zz"}, nil); !strings.Contains(remark, message.HalfTopic) {
			t.Errorf("remark %q", remark)
		}

		// Clients cannot move the offsets of the broker's own group.
		r.refused(remoting.CodeNoPermission, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: metadata.TransactionGroup, Topic: message.HalfTopic, CommitOffset: 99}, nil)
		r.refused(remoting.CodeNoPermission, remoting.ReqInvokeBrokerToResetOffset, &remoting.ResetOffsetRequest{Group: metadata.TransactionGroup, Topic: message.HalfTopic, Timestamp: -1, QueueID: -1, Offset: -1}, nil)
		r.refused(remoting.CodeNoPermission, remoting.ReqCloneGroupOffset, &remoting.CloneOffsetRequest{SrcGroup: "CG", DestGroup: metadata.TransactionGroup, Topic: message.HalfTopic}, nil)
		r.refused(remoting.CodeNoPermission, remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: metadata.TransactionGroup, CleanOffset: true}, nil)

		r.ok(remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: "T"}, nil)
		r.refused(remoting.CodeTopicNotExist, remoting.ReqEndTransaction, c.end(remoting.TransactionCommit, false), nil)
	})
}

// TestCheckRequest: 39 names the copy of the half message and shows the message as it was
// sent. Once the immunity is over, only a response to 39 ends the transaction.
func TestCheckRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		r := startRig(t, func(o *Options) {
			o.Now = func() int64 { return sendHeader("T", 0).BornTimestamp + time.Since(start).Milliseconds() }
		})
		r.createTopic("T", 1)
		p := r.newPeer("producer")
		p.heartbeat("PG")
		x := r.begin("T", "m", "CHECK_IMMUNITY_TIME_IN_SECONDS", "3")
		copied, m := asked(t, p)
		if copied.key != x.key || copied.half == x.half || int64(m.QueueOffset) != copied.half || m.Topic != "T" || string(m.Body) != "m" || time.Since(start) != 30*time.Second {
			t.Errorf("asked for %+v with %+v after %v", copied, m, time.Since(start))
		}
		r.refused(remoting.CodeIllegalOperation, remoting.ReqEndTransaction, copied.end(remoting.TransactionCommit, false), nil)
		r.ok(remoting.ReqEndTransaction, copied.end(remoting.TransactionCommit, true), nil)
		r.wantVisible("T", "m")
	})
}

// Properties of half messages, as RocketMQ spells them.
const (
	propFirst         = "TRAN_PREPARED_QUEUE_OFFSET"
	propCheckTimes    = "TRANSACTION_CHECK_TIMES"
	propTransactionID = "__transactionId__"
)
