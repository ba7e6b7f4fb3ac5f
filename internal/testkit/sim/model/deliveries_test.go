package model

import (
	"testing"
	"time"
)

// deliverA gives a to a member for ten seconds.
func (h *history) deliverA() {
	h.DeliveredByPull(ordered, &Response{Group: ordered.Group, Member: "x", Asked: time.Now(), Invisible: 10 * time.Second, Found: found("a")})
}

func TestRepeatsAroundASwitch(t *testing.T) {
	// twice delivers a, lets something happen, and delivers it again.
	twice := func(between func(*history)) func(*history) {
		return func(h *history) {
			h.deliverA()
			between(h)
			h.deliverA()
			h.note(h.CheckNotRepeated(time.Time{}, func(*Message, bool) bool { return false }))
		}
	}
	runCases(t, func(*history) {}, []ledgerCase{
		{"after a commit", Repeats, nil, twice(func(h *history) { time.Sleep(time.Minute); h.Committed(ordered, 1, time.Now()) })},
		{"after a commit and a fault", "", nil, twice(func(h *history) { h.Committed(ordered, 1, time.Now()); h.NoteFault() })},
		{"after a commit and a switchover", Repeats, nil, twice(func(h *history) { h.Committed(ordered, 1, time.Now()); h.switchOver() })},
		{"after the ack of a redelivery", Repeats, nil, twice(func(h *history) { time.Sleep(time.Minute); h.deliverA(); h.ack("x", "a") })},
		{"after an earlier commit", "", nil, twice(func(h *history) { h.Committed(ordered, 0, time.Now()) })},
		{"after an ack", Repeats, nil, twice(func(h *history) { h.ack("x", "a") })},
		{"after a late ack", "", nil, twice(func(h *history) { time.Sleep(time.Minute); h.ack("x", "a") })},
	})
}

func TestPromotionExcusesOnlyWhatWasLacked(t *testing.T) {
	lackB := func(h *history) { h.AcceptLossOf(Promotion, time.Time{}, func(m *Message) bool { return m.ID == "b" }) }
	runCases(t, func(*history) {}, []ledgerCase{
		{"the lacked one is missing", "", nil, func(h *history) { lackB(h); h.stored("a") }},
		{"the other is missing", Keeping, nil, func(h *history) { lackB(h); h.stored(",b") }},
	})
}
