package remotingapi_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// TestEndTransaction: the responses to 37 and 323.
func TestEndTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *broker.Options) { o.Config.AutoCreateTopic = false })
		r.CreateTopic("T", 1)
		a, b, c := r.Begin("T", "a"), r.Begin("T", "b"), r.Begin("T", "c")
		for _, remark := range []string{"", "the transaction is over"} {
			for _, resp := range []*remoting.Command{r.CommitTx(a), r.RollbackTx(b)} {
				if resp.Code != 0 || resp.Remark != remark {
					t.Errorf("response %v, want the remark %q", resp, remark)
				}
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if resp, err := r.Invoke(ctx, remoting.NewRequest(remoting.ReqEndTransaction, c.End(remoting.TransactionUnknown, false))); err == nil {
			t.Errorf("an unknown outcome has the response %v", resp)
		}
		for want, change := range map[string]func(*remoting.EndTransactionRequest){
			"The producer group wrong":                 func(h *remoting.EndTransactionRequest) { h.ProducerGroup = "other" },
			"The transaction state table offset wrong": func(h *remoting.EndTransactionRequest) { h.TranStateTableOffset++ },
			"Find prepared transaction message failed": func(h *remoting.EndTransactionRequest) { h.CommitLogOffset++ },
			"has another id":                           func(h *remoting.EndTransactionRequest) { h.MsgID, h.TransactionID = a.Key, a.Key },
			"commitOrRollback=7":                       func(h *remoting.EndTransactionRequest) { h.CommitOrRollback = 7 },
		} {
			h := c.End(remoting.TransactionCommit, false)
			change(h)
			if remark := r.Refused(remoting.CodeSystemError, remoting.ReqEndTransaction, h, nil); !strings.Contains(remark, want) {
				t.Errorf("remark %q, want %q", remark, want)
			}
		}
		r.wantVisible("T", "a")
		if n := r.b.Ops.Transactions().Stats().Open; n != 1 {
			t.Errorf("%d transactions are open, want 1", n)
		}
		if m, _ := r.last("T", 0); m.UniqKey() != a.Key {
			t.Errorf("the committed message is %+v, want the key %s", m, a.Key)
		}

		_, half := r.last(message.HalfTopic, 0)
		r.OK(remoting.ReqResumeCheckHalfMessage, &remoting.ResumeCheckRequest{MsgID: half}, nil)
		if remark := r.Refused(remoting.CodeSystemError, remoting.ReqResumeCheckHalfMessage, &remoting.ResumeCheckRequest{MsgID: "zz"}, nil); !strings.Contains(remark, message.HalfTopic) {
			t.Errorf("remark %q", remark)
		}

		// Clients cannot move the offsets of the broker's own group.
		r.Refused(remoting.CodeNoPermission, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: metadata.TransactionGroup, Topic: message.HalfTopic, CommitOffset: 99}, nil)
		r.Refused(remoting.CodeNoPermission, remoting.ReqInvokeBrokerToResetOffset, &remoting.ResetOffsetRequest{Group: metadata.TransactionGroup, Topic: message.HalfTopic, Timestamp: -1, QueueID: -1, Offset: -1}, nil)
		r.Refused(remoting.CodeNoPermission, remoting.ReqCloneGroupOffset, &remoting.CloneOffsetRequest{SrcGroup: "CG", DestGroup: metadata.TransactionGroup, Topic: message.HalfTopic}, nil)
		r.Refused(remoting.CodeNoPermission, remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: metadata.TransactionGroup, CleanOffset: true}, nil)

		r.OK(remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: "T"}, nil)
		r.Refused(remoting.CodeTopicNotExist, remoting.ReqEndTransaction, c.End(remoting.TransactionCommit, false), nil)
	})
}

// Apache's broker reads neither id of the request.
func TestEndTransactionTakesOtherIDsThanTheMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		for body, ids := range map[string]func(offsetID string) (msgID, transactionID string){
			"none":      func(string) (string, string) { return "", "" },
			"its own":   func(string) (string, string) { return "order-7", "7" },
			"positions": func(offsetID string) (string, string) { return offsetID, offsetID },
		} {
			h := r.Begin("T", body).End(remoting.TransactionCommit, false)
			_, offsetID := r.last(message.HalfTopic, 0)
			h.MsgID, h.TransactionID = ids(offsetID)
			r.OK(remoting.ReqEndTransaction, h, nil)
			if m, _ := r.last("T", 0); string(m.Body) != body {
				t.Errorf("with %s as ids, the last message is %q", body, m.Body)
			}
		}
	})
}

// TestCheckRequest: 39 names the copy of the half message and shows the message as it was
// sent. Once the immunity is over, only a response to 39 ends the transaction.
func TestCheckRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		r := startRig(t, func(o *broker.Options) {
			o.Now = func() int64 { return SendHeader("T", 0).BornTimestamp + time.Since(start).Milliseconds() }
		})
		r.CreateTopic("T", 1)
		p := r.newPeer("producer")
		p.Heartbeat("PG")
		x := r.Begin("T", "m", "CHECK_IMMUNITY_TIME_IN_SECONDS", "3")
		copied, m := Asked(t, p)
		if copied.Key != x.Key || copied.Half == x.Half || int64(m.QueueOffset) != copied.Half || m.Topic != "T" || string(m.Body) != "m" || time.Since(start) != 30*time.Second {
			t.Errorf("asked for %+v with %+v after %v", copied, m, time.Since(start))
		}
		r.Refused(remoting.CodeIllegalOperation, remoting.ReqEndTransaction, copied.End(remoting.TransactionCommit, false), nil)
		r.OK(remoting.ReqEndTransaction, copied.End(remoting.TransactionCommit, true), nil)
		r.wantVisible("T", "m")
	})
}
