package broker

import (
	"bytes"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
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
		(&message.Encoder{PropertyCRC: true}).Patch(rec, 0, falseAt, 1)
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

// A check names a copy of the half message that is not flushed yet, and the producer responds at once.
// The check of its permission has to read that copy.
func TestUserCommitsAHalfMessageThatIsNotFlushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithUsers(t, func(o *Options) { o.Store.Flush = store.FlushSync })
		p := r.newUser("ann", "Topic:Mine All", "Group:g All")
		_, at, _ := message.ParseOffsetID(p.Send("Mine", 0, "m", message.PropTransactionPrepared, "true", message.PropProducerGroup, "g").MsgID)
		half, err := r.b.store.MessageAt(at)
		if err != nil {
			t.Fatal(err)
		}
		half.Properties = half.Properties.Set("TRAN_PREPARED_QUEUE_OFFSET", "0")
		copied, err := r.b.store.PutAside(&half.Message)
		if err != nil || r.b.store.Replication().Flushed() > copied.PhysicalOffset {
			t.Fatalf("the copy is flushed, or not stored: %v", err)
		}
		p.OK(remoting.ReqEndTransaction, &remoting.EndTransactionRequest{
			ProducerGroup: "g", CommitLogOffset: int64(copied.PhysicalOffset), TranStateTableOffset: int64(copied.QueueOffset),
			CommitOrRollback: remoting.TransactionCommit, FromTransactionCheck: true,
		}, nil)
	})
}

// SYSTEM_ERROR would tell the client that there is no such message.
func TestMessageInAFailingArchiveIsNotCalledMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(memfs.New())
		r := startWithUsers(t, func(o *Options) {
			o.FS, o.Logger, o.Store.CommitLogFileSize, o.Store.Reserved, o.Store.CleanInterval = disk, nil, 4096, time.Second, -1
		})
		p := r.newUser("ann", "Topic:T All")
		r.createWith("T", "+reserve.time=100")
		r.Send("T", 0, "archived")
		r.outliveTheLog(t)
		first := &remoting.ViewMessageRequest{Topic: "T"}
		away := disk.Inject(faultfs.Rule{Err: syscall.EIO, Match: func(c faultfs.Call) bool { return strings.HasPrefix(c.Name, "/store/archive") }})
		p.Refused(remoting.CodeServiceNotAvailable, remoting.ReqViewMessageByID, first, nil)
		away.Remove()
		p.OK(remoting.ReqViewMessageByID, first, nil)
	})
}
