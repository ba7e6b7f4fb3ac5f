package remotingapi_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func limited(attributes string) func(*remoting.CreateTopicRequest) {
	return func(h *remoting.CreateTopicRequest) { h.Attributes = attributes }
}

func TestLimitedSendsWaitInOrderAndHoldUpNoOtherTopic(t *testing.T) {
	for _, flush := range []func(*broker.Options){asyncFlush, syncFlush} {
		synctest.Test(t, func(t *testing.T) {
			r := startRig(t, flush)
			r.CreateTopic("T", 1, limited("+send.rate=2"))
			r.CreateTopic("U", 1)
			p, began := NewPipeline(t, r.b.server), time.Now()
			p.Write(SendOf("T", 0, "1"), SendOf("T", 0, "2"), SendOf("T", 0, "3"), SendOf("T", 0, "4"), SendOf("T", 0, "5"))
			expect := func(opaque, code int32, at time.Duration) *remoting.Command {
				t.Helper()
				resp := p.Read()
				if took := time.Since(began).Round(100 * time.Millisecond); resp.Code != code || took != at || opaque > 0 && resp.Opaque != opaque {
					t.Errorf("%v after %v, want opaque %d and code %d after %v", resp, took, opaque, code, at)
				}
				return resp
			}
			expect(0, remoting.CodeSuccess, 0)
			expect(0, remoting.CodeSuccess, 0)
			p.Write(SendOf("U", 0, strings.Repeat("x", 2000))) // it overwrites the connection's buffer
			expect(6, remoting.CodeSuccess, 0)
			expect(3, remoting.CodeSuccess, time.Second/2)
			for range 2 { // under a synchronous flush the rejection may come first
				if resp := p.Read(); time.Since(began).Round(100*time.Millisecond) != time.Second || resp.Code != map[int32]int32{5: remoting.CodeFlowControl}[resp.Opaque] {
					t.Errorf("%v after %v", resp, time.Since(began))
				}
			}
			r.wantVisible("T", "1", "2", "3", "4")
		})
	}
}

func TestBatchBeyondTheBurstPassesAndFailuresAreFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1, limited("+send.rate=1,+send.bytes=2"))
		batch := SendOf("T", 0, string(BatchOf(t, "a", "b", "c")))
		batch.Ext.Set("m", "true")
		p := NewPipeline(t, r.b.server)
		p.Write(SendOf("T", 7, "no such queue"), batch, SendOf("T", 0, "d"))
		p.Want(1, remoting.CodeInvalidParameter)
		p.Want(2, remoting.CodeSuccess)
		if resp := p.Want(3, remoting.CodeFlowControl); !strings.Contains(resp.Remark, "send.rate=1") {
			t.Error(resp)
		}
		r.wantVisible("T", "a", "b", "c")
	})
}

func TestRetriesCommitsAndTimersAreExempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		half := r.Begin("T", "committed")
		r.Send("T", 0, "timer", message.PropTimerDelaySec, "3")
		r.CreateTopic("T", 1, limited("+send.bytes=1"))
		r.CreateTopic("%RETRY%G", 1, limited("+send.bytes=1"))
		const large = "it uses up the limit for most of a minute"
		sent, began := r.Send("T", 0, large), time.Now()
		r.CommitTx(half)
		r.OK(remoting.ReqConsumerSendMsgBack, SendBack(t, sent.MsgID, "G"), nil)
		r.Send("%RETRY%G", 0, large)
		r.Send("%RETRY%G", 0, large)
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("they took %v", took)
		}
		time.Sleep(5 * time.Second)
		r.wantVisible("T", large, "committed", "timer")
	})
}
