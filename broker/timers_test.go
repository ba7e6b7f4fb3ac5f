package broker

import (
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const timerEpoch = 1_700_000_000_000

func TestTimerFigures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *Options) { o.Now = func() int64 { return timerEpoch } })
		r.CreateTopic("T", 1)
		r.Send("T", 0, "m", "TIMER_DELAY_SEC", "30")
		r.Send("T", 0, "m", "TIMER_DELAY_SEC", "200")
		r.restart()
		// Listing the pending timers waits until all are counted.
		if err := r.b.store.PendingTimers(t.Context(), "T", func(*message.Ext) error { return nil }); err != nil {
			t.Fatal(err)
		}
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
	})
}

// Switching timers off rejects new ones, but the store still delivers those that are pending.
func TestTimersSwitchedOffAreStillDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.Send("T", 0, "pending", "TIMER_DELAY_SEC", "5")
		r.restart(func(o *Options) { o.Config.NoTimers = true })
		r.Refused(remoting.CodeSystemError, remoting.ReqSendMessageV2, SendHeader("T", 0, "TIMER_DELAY_SEC", "1"), []byte("m"))
		r.pass(6 * time.Second)
		r.wantVisible("T", "pending")
	})
}

func TestDelayedMessagesOfADroppedQueueAreDeliveredOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 2)
		r.Send("T", 1, "level", message.PropDelay, "2", message.PropUniqKey, "A1")
		r.Send("T", 1, "timer", "TIMER_DELAY_SEC", "30")
		r.Send("T", 1, "overdue", "TIMER_DELAY_SEC", "600")
		r.CreateTopic("T", 1)
		time.Sleep(time.Minute)
		r.restart(func(o *Options) { o.Now = func() int64 { return time.Now().Add(time.Hour).UnixMilli() } })
		time.Sleep(time.Minute)
		if got := strings.Join(r.Bodies("T", 0, 0), " "); got != "level timer overdue" {
			t.Errorf("the remaining queue has %q", got)
		}
	})
}
