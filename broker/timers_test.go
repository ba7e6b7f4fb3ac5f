package broker

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const timerEpoch = 1_700_000_000_000

// timerRig has the topic T and a clock that stands still.
func timerRig(t *testing.T) (*rig, *atomic.Int64) {
	now := new(atomic.Int64)
	now.Store(timerEpoch)
	r := startRig(t, func(o *Options) { o.Now = now.Load })
	r.CreateTopic("T", 1)
	return r, now
}

func TestRecall(t *testing.T) {
	r, now := timerRig(t)
	handle := r.Send("T", 0, "recalled", "TIMER_DELAY_MS", "60500", "UNIQ_KEY", "K").RecallHandle
	r.Send("T", 0, "stays", "TIMER_DELAY_SEC", "61")
	good := ops.RecallHandle{Topic: "T", Broker: r.b.config().BrokerName, UniqKey: "K", Due: timerEpoch + 60001}
	if handle != good.String() {
		t.Errorf("the handle is %q, want that of %+v", handle, good)
	}
	recall := func(topic, handle string) *remoting.Command {
		return r.Call(remoting.ReqRecallMessage, &remoting.RecallMessageRequest{Topic: topic, RecallHandle: handle}, nil)
	}
	for _, tc := range []struct {
		remark string
		change func(*ops.RecallHandle)
	}{
		{"topic not match", func(h *ops.RecallHandle) { h.Topic = "U" }},
		{"not available", func(h *ops.RecallHandle) { h.Broker = "other" }},
		{"timestamp invalid", func(h *ops.RecallHandle) { h.Due = timerEpoch }},
		{"timestamp invalid", func(h *ops.RecallHandle) { h.Due = timerEpoch + 259200001 }},
		{"handle is invalid", func(h *ops.RecallHandle) { h.UniqKey = "" }},
		{"handle is invalid", func(h *ops.RecallHandle) { h.UniqKey = "K\x02DELAY\x011" }},
	} {
		h := good
		tc.change(&h)
		if resp := recall("T", h.String()); resp.Code != remoting.CodeIllegalOperation || !strings.Contains(resp.Remark, tc.remark) {
			t.Errorf("%#v: %d %q, want 604 %q", h, resp.Code, resp.Remark, tc.remark)
		}
	}
	if resp := recall("Missing", handle); resp.Code != remoting.CodeTopicNotExist {
		t.Errorf("unknown topic: %v", resp.Err())
	}
	for range 2 {
		if resp := recall("T", handle); resp.Err() != nil || resp.Ext.Value("msgId") != "K" {
			t.Errorf("got %v, %v", resp.Ext, resp.Err())
		}
	}

	// Switching timers off does not strand the pending ones.
	now.Add(61_000)
	r.restart(func(o *Options) { o.Config.NoTimers, o.Config.NoRecall = true, true })
	r.Refused(remoting.CodeSystemError, remoting.ReqSendMessageV2, SendHeader("T", 0, "TIMER_DELAY_SEC", "1"), []byte("m"))
	r.Refused(remoting.CodeNoPermission, remoting.ReqSendMessageV2, SendHeader(message.TimerTopic, 0), []byte("m"))
	if resp := recall("T", handle); resp.Code != remoting.CodeNoPermission {
		t.Errorf("switched off: %v", resp.Err())
	}
	Await(t, r.Later(remoting.ReqPullMessage, HoldHeader("T", 0, 0)))
	if got := r.Bodies("T", 0, 0); !slices.Equal(got, []string{"stays"}) {
		t.Errorf("delivered %q", got)
	}
}

// timersDue returns the times of the pending timers. All are counted afterwards.
func (r *rig) timersDue(t *testing.T) (due []string) {
	t.Helper()
	if err := r.b.store.PendingTimers(t.Context(), "T", func(m *message.Ext) error {
		due = append(due, m.Properties.Map()[message.PropTimerDeliverMS])
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return due
}

func TestTimerInATransactionCountsFromTheCommit(t *testing.T) {
	r, now := timerRig(t)
	half := func(delay string) []string {
		return []string{"TRAN_MSG", "true", "PGROUP", "PG", "TIMER_DELAY_SEC", delay}
	}
	r.Refused(remoting.CodeMessageIllegal, remoting.ReqSendMessageV2, SendHeader("T", 0, half("259201")...), []byte("m"))
	sent := r.Send("T", 0, "m", half("60")...)
	_, at, _ := message.ParseOffsetID(sent.MsgID)
	now.Add(2000)
	r.OK(remoting.ReqEndTransaction, &remoting.EndTransactionRequest{
		ProducerGroup: "PG", TranStateTableOffset: sent.QueueOffset, CommitLogOffset: int64(at), CommitOrRollback: int32(message.TxCommit), MsgID: sent.TransactionID,
	}, nil)
	if got := r.timersDue(t); !slices.Equal(got, []string{fmt.Sprint(timerEpoch + 62_000)}) {
		t.Errorf("timers are due at %q", got)
	}
	now.Add(60_000)
	r.restart()
	if got := Records(t, Await(t, r.Later(remoting.ReqPullMessage, HoldHeader("T", 0, 0))).Body); len(got) != 1 {
		t.Errorf("delivered %+v", got)
	}
}

func TestTimerFigures(t *testing.T) {
	r, _ := timerRig(t)
	r.Send("T", 0, "m", "TIMER_DELAY_SEC", "30")
	r.Send("T", 0, "m", "TIMER_DELAY_SEC", "200")
	r.restart()
	r.timersDue(t)
	data := r.OK(remoting.ReqGetTimerCheckPoint, nil, nil).Body
	if c, _ := timer.DecodeCheckpoint(data); len(data) != 56 || c.MasterOffset != 2 || c.ReadTime > timerEpoch || c.ReadTime < timerEpoch-1000 {
		t.Errorf("checkpoint of %d bytes: %+v", len(data), c)
	}
	scrape := httptest.NewRecorder()
	r.b.Metrics().ServeHTTP(scrape, httptest.NewRequest("GET", "/", nil))
	for want, text := range map[string]string{
		`"timingCount":{"T":{"count":2,`:    string(r.OK(remoting.ReqGetTimerMetrics, nil, nil).Body),
		`"timerCongestNum":"2"`:             string(r.OK(remoting.ReqGetBrokerRuntimeInfo, nil, nil).Body),
		`storage_type="local",topic="T"} 2`: scrape.Body.String(),
		`timer_bound_s="300"} 1`:            scrape.Body.String(),
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%s is not in %s", want, text)
		}
	}
}
