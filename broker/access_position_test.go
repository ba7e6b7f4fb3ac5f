package broker

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestBodyDoesNotPassForARecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithUsers(t)
		p := r.newUser("ann", "Topic:Mine All", "Group:g All")
		realID := p.Send("Mine", 0, "the body", message.PropTransactionPrepared, "true", message.PropProducerGroup, "g").MsgID
		host, realAt, _ := message.ParseOffsetID(realID)
		rec, err := r.b.store.RecordAt(realAt)
		if err != nil {
			t.Fatal(err)
		}
		// The next body is that record, adjusted to the position that the body will have.
		_, end := r.b.store.Range()
		falseAt := end + message.PhysicalOffset(bytes.Index(rec, []byte("the body")))
		new(message.Encoder).Patch(rec, 0, falseAt, 1)
		p.Send("Mine", 0, string(rec))
		if _, err := r.b.store.RecordAt(falseAt); err != nil {
			t.Fatalf("the body does not look like a record: %v", err)
		}
		for _, at := range []message.PhysicalOffset{falseAt, realAt} {
			for _, code := range []int32{remoting.ReqViewMessageByID, remoting.ReqConsumerSendMsgBack, remoting.ReqResumeCheckHalfMessage, remoting.ReqEndTransaction} {
				resp := p.AskFields(code, "", "offset", fmt.Sprint(at), "commitLogOffset", fmt.Sprint(at), "msgId", message.OffsetID(host, at),
					"group", "g", "delayLevel", "1", "producerGroup", "g", "tranStateTableOffset", "0", "commitOrRollback", fmt.Sprint(int(remoting.TransactionCommit)))
				if (resp.Code == remoting.CodeSuccess) != (at == realAt) {
					t.Errorf("%s at %d, with the real record at %d: %v", remoting.RequestName(code), at, realAt, resp)
				}
			}
		}
	})
}
