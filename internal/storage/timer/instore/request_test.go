package instore

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestRequests(t *testing.T) {
	const refused = -1
	at := func(ms int64) string { return fmt.Sprint(start + ms) }
	to := func(topic string) *message.Message { m := delayed("m", time.Hour); m.Topic = topic; return m }
	for name, tc := range map[string]struct {
		m   *message.Message
		due int64
	}{
		"seconds first":     {msg("m", "TIMER_DELIVER_MS", at(1), "TIMER_DELAY_MS", "2", "TIMER_DELAY_SEC", "3"), start + 3000},
		"then ms":           {msg("m", "TIMER_DELIVER_MS", at(1), "TIMER_DELAY_MS", "2"), start + 2},
		"time":              {msg("m", "TIMER_DELIVER_MS", at(1)), start + 1},
		"now":               {msg("m", "TIMER_DELIVER_MS", at(0)), 0},
		"negative":          {msg("m", "TIMER_DELAY_SEC", "-9223372036854775807"), 0},
		"level wins":        {msg("m", "TIMER_DELAY_SEC", "x", "DELAY", "1"), 0},
		"sent again":        {msg("m", "TIMER_DELAY_MS", "5", "TIMER_OUT_MS", "1000", "REAL_TOPIC", "X"), start + 5},
		"retry":             {to("%RETRY%G"), 0},
		"dead letter":       {to("%DLQ%G"), 0},
		"half message":      {to(message.HalfTopic), 0},
		"at the limit":      {delayed("m", 3*day), start + 259200000},
		"beyond the limit":  {delayed("m", 3*day+time.Millisecond), refused},
		"overflow":          {msg("m", "TIMER_DELAY_SEC", "9223372036854775"), refused},
		"no number":         {msg("m", "TIMER_DELAY_MS", "soon"), refused},
		"late cancellation": {msg("m", "TIMER_DELIVER_MS", at(0), "TIMER_DEL_UNIQKEY", "k"), refused},
		"long topic":        {to(strings.Repeat("t", 128)), refused},
	} {
		run(t, func(r *rig) {
			r.open()
			res, err := r.Put(r.t.Context(), tc.m)
			if errors.Is(err, store.ErrMessageIllegal) {
				res.Due, err = refused, nil
			}
			if err != nil || res.Due != tc.due || (res.Topic == message.TimerTopic) != (tc.due > 0) {
				r.t.Errorf("%s: got %+v, %v, want due %d", name, res, err, tc.due)
			}
		})
	}
}

// The limits are those of a log file and of the properties.
func TestLargestAcceptedTimerIsDelivered(t *testing.T) {
	for fileSize, n := range map[int64]int{1 << 14: 1 << 14, 1 << 16: message.MaxPropertiesSize} {
		run(t, func(r *rig) {
			r.opts.CommitLogFileSize = fileSize
			r.open()
			for ; ; n-- {
				if _, err := r.Put(r.t.Context(), msg("a", "TIMER_DELAY_SEC", "259200", "p", strings.Repeat("x", n))); err == nil {
					break
				}
			}
			r.jump(3 * day)
			r.want("a")
		})
	}
}

func TestBatchesAndFullSlotsAreRefused(t *testing.T) {
	run(t, func(r *rig) {
		r.opts.TimerSlotLimit = 1
		r.open()
		if _, err := r.PutBatch(r.t.Context(), []*message.Message{msg("a"), delayed("b", day)}); !errors.Is(err, store.ErrMessageIllegal) {
			r.t.Errorf("batch: %v", err)
		}
		for _, d := range []time.Duration{day, 3 * day} {
			due := r.send("x", d)
			r.pass(0)
			if _, err := r.Put(r.t.Context(), delayed("a", d)); !errors.Is(err, store.ErrTimerCongested) {
				r.t.Errorf("second timer in %v: %v", d, err)
			}
			r.cancel("x", due)
		}
		r.wantPending("")
	})
}
