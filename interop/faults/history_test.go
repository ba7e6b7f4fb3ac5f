//go:build interop && linux

package faults

import (
	"errors"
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
	topic, group string
	queue        int
}

// A history is what the clients have seen, each in its own order.
type history struct {
	acks     []ack
	awaited  map[reader][]ack // of the other topics, in which the order does not count
	received map[reader][]string

	subjects       []*subject
	changesDone    int
	lastChangeSent time.Time // of those that are done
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
			if err := checkReceived(h.received[reader{topic, group, q}], ids, acked); err != nil {
				return fmt.Errorf("subscription %s, queue %d: %w", group, q, err)
			}
		}
	}
	return nil
}

// checkAwaited returns an error for each reader that lacks an acknowledged message, and for
// each queue that has given an offset twice. A consumer that pulls at the wrong moment would
// skip the second message. No message of a transaction that was rolled back may have come.
func (h *history) checkAwaited() error {
	var errs []error
	for r, acks := range h.awaited {
		for i := 1; i < len(acks); i++ {
			if a := acks[i]; a.offset <= acks[i-1].offset {
				errs = append(errs, fmt.Errorf("queue went back: %s, acknowledged at %s with offset %d after %d", a.id, a.answered.Format(clock), a.offset, acks[i-1].offset))
				break
			}
		}
		came := map[string]bool{}
		for _, id := range h.received[r] {
			came[id] = true
			if strings.HasPrefix(id, rolledBack) {
				errs = append(errs, fmt.Errorf("came: %s", id))
			}
		}
		if lacking := slices.DeleteFunc(slices.Clone(acks), func(a ack) bool { return came[a.id] }); len(lacking) > 0 {
			a := lacking[0]
			errs = append(errs, fmt.Errorf("never came: %d of %d, first %s, acknowledged at %s with offset %d", len(lacking), len(acks), a.id, a.answered.Format(clock), a.offset))
		}
	}
	return errors.Join(errs...)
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
			received: map[reader][]string{{topic, steady, 0}: strings.Fields(c.final), {topic, resuming, 0}: strings.Fields(c.received)},
		}
		if err := h.check([queues][]string{strings.Fields(c.final)}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestCheckFindsMessagesThatNeverCame(t *testing.T) {
	for _, c := range []struct {
		b              int // the acknowledged offset; that of a is 0
		received, want string
	}{
		{1, "b x a b", "<nil>"},
		{1, "a a", "never came: 1 of 2, first b"},
		{0, "a b", "queue went back"},
		{1, "a b rolledBack:c", "came: rolledBack:c"},
	} {
		h := history{
			awaited:  map[reader][]ack{idle: {{id: "a"}, {id: "b", offset: c.b}}},
			received: map[reader][]string{idle: strings.Fields(c.received)},
		}
		if err := h.checkAwaited(); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
