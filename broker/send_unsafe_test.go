package broker

import (
	"strings"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/remoting"
)

// everySend prepares a master, and returns a send for each way through it.
func (m *groupMember) everySend() map[string]*remoting.Command {
	m.CreateTopic("Windowed", 1, func(h *remoting.CreateTopicRequest) { h.Attributes = "+dedup.seconds=300" })
	m.CreateTopic("Limited", 1, func(h *remoting.CreateTopicRequest) { h.Attributes = "+send.rate=1000" })
	m.newPeer("consumer").Heartbeat("CG", "T")
	m.newPeer("asker").Heartbeat("PG")
	request := func(code int32, h remoting.Header, body []byte) *remoting.Command {
		req := remoting.NewRequest(code, h)
		req.Body = body
		return req
	}
	batch := SendHeader("T", 0, "WAIT", "false")
	batch.Batch = true
	return map[string]*remoting.Command{
		"plain":        SendOf("T", 0, "x"),
		"WAIT=false":   SendOf("T", 0, "x", "WAIT", "false"),
		"long form":    request(remoting.ReqSendMessage, &SendHeader("T", 0).SendMessageRequest, []byte("x")),
		"batch":        request(remoting.ReqSendBatchMessage, batch, BatchOf(m.t, "x", "y")),
		"half message": SendOf("T", 0, "x", "TRAN_MSG", "true", "PGROUP", "PG"),
		"delayed":      SendOf("T", 0, "x", "DELAY", "1"),
		"retry":        SendOf("%RETRY%CG", 0, "x", "WAIT", "false"),
		"with a limit": SendOf("Limited", 0, "x"),
		"first copy":   SendOf("Windowed", 0, "x", "UNIQ_KEY", "same"),
		"duplicate":    SendOf("Windowed", 0, "x", "UNIQ_KEY", "same", "WAIT", "false"),
		"reply":        request(remoting.ReqSendReplyMessageV2, SendHeader("T", 0, "REPLY_TO_CLIENT", "asker"), []byte("x")),
	}
}

// wantResponses checks what a client and a proxy get for each send.
func (m *groupMember) wantResponses(sends map[string]*remoting.Command, cause string, wantOfProxy func(*remoting.Command) bool) {
	m.t.Helper()
	for name, req := range sends {
		resp, err := m.Invoke(m.t.Context(), req)
		if m.must(err); resp.Code != remoting.CodeServiceNotAvailable || !strings.Contains(resp.Remark, cause) {
			m.t.Errorf("%s: a client gets %v", name, resp)
		}
		req.Ext.Set(ownfield.Direct, "true")
		resp, err = m.Invoke(m.t.Context(), req)
		if m.must(err); !wantOfProxy(resp) {
			m.t.Errorf("%s: a proxy gets %v", name, resp)
		}
	}
}

func TestSendFailsWhenNoSlaveAcknowledgesIt(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		sends := master.everySend()
		slave.stop()
		master.awaitSlaves(0)
		master.set("slaveTimeout", "20")
		master.rawSlave(classicReport(master.logEnd())) // never acknowledges
		master.awaitSlaves(1)
		master.wantResponses(sends, "the slaves did not acknowledge", func(resp *remoting.Command) bool { return resp.Code == remoting.CodeFlushSlaveTimeout })
	})
}

func TestSendIsNotStoredWithoutASlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		sends := master.everySend()
		failed := master.Send("T", 0, "failed", "WAIT", "false")
		if m, err := master.b.store.MessageAt(0); err != nil || m.Properties.WaitStoreOK() {
			t.Errorf("the property WAIT is not stored: %q, %v", m.Properties, err)
		}
		slave.stop()
		master.awaitSlaves(0)
		end := master.logEnd()
		master.wantResponses(sends, "too few slaves are connected", func(resp *remoting.Command) bool { return remark.IsSystemError(resp.Err(), remark.TooFewInSync) })
		master.Refused(remoting.CodeSystemError, remoting.ReqConsumerSendMsgBack, SendBack(t, failed.MsgID, "CG"), nil)
		if master.logEnd() != end {
			t.Fatalf("the log has grown from %d to %d", end, master.logEnd())
		}
		NewPipeline(t, master.b.server).Write(Oneway(SendOf("T", 0, "one-way")))
		master.until("the one-way send", func() bool { return master.logEnd() > end })
	})
}

// With minInSyncReplicas=1 the in-sync set may become smaller than inSyncReplicas.
func TestSendIsNotStoredWithTooSmallAnInSyncSet(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a := g.start(nil, asControlled)
		a.lead(1, 1)
		a.CreateTopic("T", 1)
		a.set("inSyncReplicas", "2")
		time.Sleep(time.Minute) // no slave is expected any more
		end := a.logEnd()
		if a.Refused(remoting.CodeServiceNotAvailable, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("x")); a.logEnd() != end {
			t.Error("the message is stored")
		}
		a.newPeer("asker").Heartbeat("PG")
		a.set("minInSyncReplicas", "2")
		a.Refused(remoting.CodeSystemError, remoting.ReqSendReplyMessageV2, SendHeader("T", 0, "REPLY_TO_CLIENT", "asker"), []byte("x"))
		g.start(nil, asControlled).follow(2, a)
		a.agree(1, 2)
		a.Send("T", 0, "x")
	})
}
