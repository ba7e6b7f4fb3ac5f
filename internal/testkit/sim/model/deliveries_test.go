package model

import (
	"testing"
	"time"
)

func TestRepeatsAroundASwitch(t *testing.T) {
	// twice delivers a for ten seconds, lets something happen, and delivers it again.
	twice := func(between func(*history)) func(*history) {
		return func(h *history) {
			deliver := func() {
				h.DeliveredByPull(ordered, &Response{Group: ordered.Group, Member: "x", Asked: time.Now(), Invisible: 10 * time.Second, Found: found("a")})
			}
			deliver()
			between(h)
			deliver()
			h.note(h.CheckNotRepeated(time.Time{}, func(*Message, bool) bool { return false }))
		}
	}
	runCases(t, func(*history) {}, []ledgerCase{
		{"after a commit", Repeats, nil, twice(func(h *history) { time.Sleep(time.Minute); h.Committed(ordered, 1, time.Now()) })},
		{"after a commit that is set back", "", nil, twice(func(h *history) { h.Committed(ordered, 1, time.Now()); h.SetBack(ordered.Group) })},
		{"after another group is set back", Repeats, nil, twice(func(h *history) { h.Committed(ordered, 1, time.Now()); h.SetBack("other") })},
		{"after an ack in a group that is set back", Repeats, nil, twice(func(h *history) { h.ack("x", "a"); h.SetBack(ordered.Group) })},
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
