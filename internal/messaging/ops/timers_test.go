package ops

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/gantrymq/gantry/message"
)

const timerEpoch = 1_700_000_000_000

// timerRig has the topic T and a clock that stands still.
func timerRig(t *testing.T) (*rig, *atomic.Int64) {
	now := new(atomic.Int64)
	now.Store(timerEpoch)
	r := startRig(t, func(o *options) { o.Now = now.Load })
	r.createTopic("T", 1)
	return r, now
}

// awaitDelivery waits until T has a message.
func (r *rig) awaitDelivery() {
	r.t.Helper()
	req := pullOf("T")
	req.Wait = MaxHold
	r.pull(req)
}

func TestTimerInATransactionCountsFromTheCommit(t *testing.T) {
	r, now := timerRig(t)
	r.want(errOf(r.Send(t.Context(), halfOf(0, "m", "TIMER_DELAY_SEC", "259201"))), ErrIllegalTimer)
	x := r.begin("m", "TIMER_DELAY_SEC", "60")
	now.Add(2000)
	r.commitTx(x)
	var due []string
	r.want(r.env.Store.PendingTimers(t.Context(), "T", func(m *message.Ext) error {
		due = append(due, m.Properties.Map()[message.PropTimerDeliverMS])
		return nil
	}), nil)
	if !slices.Equal(due, []string{fmt.Sprint(int64(timerEpoch + 62_000))}) {
		t.Errorf("timers are due at %q", due)
	}
	now.Add(60_000)
	r.restart()
	r.awaitDelivery()
	r.wantBodies("T", "m")
}
