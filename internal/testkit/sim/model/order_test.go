package model

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// pop gives a member some messages for ten seconds.
func (h *history) pop(member, attempt, ids string) {
	r := &Response{Group: ordered.Group, Member: member, From: "master", Asked: time.Now(), InOrder: true, Invisible: 10 * time.Second, Attempt: attempt}
	for id := range strings.FieldsSeq(ids) {
		r.Found = append(r.Found, Found{ID: id, Offset: h.byID[id].Offset})
	}
	h.note(h.Delivered(r))
	time.Sleep(time.Second)
}

func (h *history) ack(member, id string) { h.Acknowledging(ordered.Group, member, id)(nil) }

func (h *history) change(member, id string, to time.Duration, err error) {
	h.ChangingInvisible(ordered.Group, member, id, to)(err)
	time.Sleep(15 * time.Second)
}

// acknowledgeSecond leaves the first of three messages without an ack.
func (h *history) acknowledgeSecond() {
	h.send("c", "", 2, ordered)
	h.pop("x", "", "a b")
	h.ack("x", "b")
	time.Sleep(time.Minute)
}

// repeatWithAnother pops a and the message of another producer in some queue, and repeats the attempt with only the latter.
func (h *history) repeatWithAnother(queue int) {
	h.send("c", "", 2, ordered)
	c := h.byID["c"]
	c.Producer, c.Queue, c.previous = "another", queue, nil
	h.pop("x", "1", "c a")
	h.pop("x", "1", "c")
	h.ack("x", "c")
}

// popAfterAck acknowledges a, and then gets b and a, the latter from an offset.
func (h *history) popAfterAck(offset int64) {
	h.pop("x", "", "a")
	h.ack("x", "a")
	h.note(h.Delivered(&Response{Group: ordered.Group, Member: "x", From: "master", Asked: time.Now(), InOrder: true, Found: []Found{{ID: "b", Offset: 1}, {ID: "a", Offset: offset}}}))
}

func (h *history) lock(member, from string) {
	h.note(h.Locked(ordered, member, from, time.Now()))
	time.Sleep(time.Second)
}

func (h *history) failOver() {
	h.NoteFault()
	h.switchOver()
}

func (h *history) switchOver() {
	h.SetMaster("master", false)
	h.SetMaster("slave", true)
	time.Sleep(time.Second)
}

func TestOrderedGroups(t *testing.T) {
	all := []Reader{ordered}
	runCases(t, func(h *history) { h.SetMaster("master", true) }, []ledgerCase{
		{"one after the other", "", all, func(h *history) { h.pop("x", "", "a"); h.ack("x", "a"); h.pop("y", "", "b") }},
		{"a repeat in the wrong order", Order, all, func(h *history) { h.pop("x", "1", "a b"); h.pop("x", "1", "b a") }},
		{"a second copy comes late after a fault", "", all, func(h *history) { h.NoteFault(); h.popAfterAck(2) }},
		{"but not the first", Order, all, func(h *history) { h.NoteFault(); h.popAfterAck(0) }},
		{"and not without a fault", Order, all, func(h *history) { h.popAfterAck(2) }},
		{"a later one without an ack", Order, all, func(h *history) { h.pop("x", "", "a"); time.Sleep(time.Minute); h.pop("x", "", "b") }},
		{"also after a fail-over", Order, all, func(h *history) { h.pop("x", "", "a"); h.failOver(); h.pop("y", "", "b") }},
		{"the earlier one is purged", "", all, func(h *history) { h.pop("x", "", "a"); h.Purging("T", All); h.pop("y", "", "b") }},
		{"a later ack is not final", "", all, func(h *history) { h.acknowledgeSecond(); h.pop("y", "", "a b c") }},
		{"a later ack counts for an earlier one", Order, all, func(h *history) { h.acknowledgeSecond(); h.pop("y", "", "c") }},
		{"a repeat skips what has an ack", Order, all, func(h *history) { h.acknowledgeSecond(); h.pop("y", "", "a c") }},

		{"a longer time", Holding, all, func(h *history) { h.pop("x", "", "a"); h.change("x", "a", time.Minute, nil); h.pop("y", "", "a") }},
		{"a longer time is refused", "", all, func(h *history) {
			h.pop("x", "", "a")
			h.change("x", "a", time.Minute, errors.New("refused"))
			h.pop("y", "", "a")
		}},
		{"a shorter time has no response", "", all, func(h *history) {
			h.pop("x", "", "a")
			h.ChangingInvisible(ordered.Group, "x", "a", 0)
			h.pop("y", "", "a")
		}},
		{"two members", Holding, all, func(h *history) { h.pop("x", "", "a b"); h.ack("x", "a"); h.pop("y", "", "b") }},
		{"two pops of one member", Holding, all, func(h *history) { h.pop("x", "1", "a"); h.pop("x", "2", "a") }},
		{"the same attempt", "", all, func(h *history) { h.pop("x", "1", "a"); h.pop("x", "1", "a") }},
		{"a shorter repeat frees the rest of its queue", "", all, func(h *history) { h.repeatWithAnother(0); h.pop("y", "2", "a") }},
		{"but no other queue", Holding, all, func(h *history) { h.repeatWithAnother(1); h.pop("y", "2", "a") }},
		{"a response has a message twice", "", all, func(h *history) { h.pop("x", "1", "a a"); h.ack("x", "a"); h.pop("y", "2", "b") }},
		{"the invisible time is over", "", all, func(h *history) { h.pop("x", "", "a"); time.Sleep(9 * time.Second); h.pop("y", "", "a") }},
		{"the member has ended", "", all, func(h *history) { h.pop("x", "1", "a"); h.Left("x"); h.pop("y", "2", "a") }},
		{"a fail-over between them", "", all, func(h *history) { h.pop("x", "", "a"); h.failOver(); h.pop("y", "", "a") }},
		{"a fault before both", "", all, func(h *history) { h.NoteFault(); h.pop("x", "", "a"); h.pop("y", "", "a") }},
		{"a switchover between them", Holding, all, func(h *history) { h.pop("x", "", "a"); h.switchOver(); h.pop("y", "", "a") }},

		{"two locks", Holding, nil, func(h *history) { h.lock("x", "master"); h.lock("y", "master") }},
		{"a lock is given back", "", nil, func(h *history) { h.lock("x", "master"); h.Unlocking(ordered, "x"); h.lock("y", "master") }},
		{"a lock is old", "", nil, func(h *history) { h.lock("x", "master"); time.Sleep(lockTrust); h.lock("y", "master") }},
		{"a lock of another master", "", nil, func(h *history) { h.lock("x", "master"); h.switchOver(); h.lock("y", "master") }},
		{"two locks after a fault", "", nil, func(h *history) { h.NoteFault(); h.lock("x", "master"); h.lock("y", "master") }},
	})
}

func TestEventsHaveEachDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &history{Ledger: New()}
		h.send("a", "", 7)
		h.pop("x", "", "a")
		h.Acknowledging(ordered.Group, "x", "a")(errors.New("refused"))
		h.DeliveredByPull(puller, &Response{Group: puller.Group, Member: "y", From: "slave", Asked: time.Now(), Found: []Found{{ID: "a", Offset: 7}}})
		h.Committed(puller, 7, time.Now())
		h.Committed(puller, 8, time.Now())
		var got []string
		for _, e := range h.Events(h.byID["a"]) {
			text, _, _ := strings.Cut(e.Text, " at ")
			got = append(got, text)
		}
		want := []string{
			"is sent", "is acknowledged with offset 7,",
			"comes from master with offset 7 to x of ordered, which asked", "gets its ack from x, which fails",
			"comes from slave with offset 7 to y of pulling, which asked", "gets the commit of offset 8 from y, which succeeds",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
