//go:build interop && linux

package faults

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// An ack is a message whose sender was told OK.
type ack struct {
	id, producer   string
	routed         bool
	queue, offset  int
	sent, answered time.Time
}

// A reader is one subscription on one queue.
type reader struct {
	group string
	queue int
}

// A history is what the clients have seen, each in its own order.
type history struct {
	acks     []ack
	received map[reader][]string
}

// check returns the first broken promise. final has the ids in each queue at the end.
func (h *history) check(final [queues][]string) error {
	acked, last := map[string]ack{}, map[string]int{}
	for _, a := range h.acks {
		if ids := final[a.queue]; a.offset >= len(ids) || ids[a.offset] != a.id {
			return fmt.Errorf("lost: %s, acknowledged at %s with offset %d", a.id, a.answered.Format(clock), a.offset)
		}
		if a.offset < last[a.producer] {
			return fmt.Errorf("stored out of order: %s", a.id)
		}
		acked[a.id], last[a.producer] = a, a.offset
	}
	for _, group := range subscriptions {
		for q, ids := range final {
			if err := checkReceived(h.received[reader{group, q}], ids, acked); err != nil {
				return fmt.Errorf("subscription %s, queue %d: %w", group, q, err)
			}
		}
	}
	return nil
}

// checkReceived checks that each acknowledged message of a queue came, and for the first
// time in the order of the queue.
func checkReceived(received, queue []string, acked map[string]ack) error {
	first, previous := map[string]int{}, -1
	for i, id := range slices.Backward(received) {
		first[id] = i
	}
	for _, id := range queue {
		a, ok := acked[id]
		if !ok {
			continue
		}
		at, ok := first[id]
		if !ok {
			return fmt.Errorf("not received: %s, acknowledged at %s with offset %d", id, a.answered.Format(clock), a.offset)
		}
		if at <= previous {
			return fmt.Errorf("received out of order: %s", id)
		}
		previous = at
	}
	return nil
}

const clock = "15:04:05.000"

func TestCheckFindsBrokenPromises(t *testing.T) {
	for _, c := range []struct {
		a, b                  int // the acknowledged offsets
		final, received, want string
	}{
		{0, 2, "a x b", "a x a b", "<nil>"},
		{0, 1, "a", "a b", "lost"},
		{0, 1, "a x b", "a b", "lost"},
		{1, 0, "b a", "b a", "stored out of order"},
		{0, 1, "a b", "b", "not received"},
		{0, 1, "a b", "b a b", "received out of order"},
	} {
		h := history{
			acks:     []ack{{id: "a", offset: c.a}, {id: "b", offset: c.b}},
			received: map[reader][]string{{steady, 0}: strings.Fields(c.final), {resuming, 0}: strings.Fields(c.received)},
		}
		if err := h.check([queues][]string{strings.Fields(c.final)}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
