//go:build interop && linux

package faults

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
)

// A position is a physical offset in the log.
type position = message.PhysicalOffset

// An ack is a message whose sender was told OK.
type ack struct {
	id, producer   string
	routed         bool
	queue, offset  int
	at             position // 0 if the protocol does not tell
	sent, answered time.Time
}

func (a ack) String() string {
	return fmt.Sprintf("%s, acknowledged at %s with offset %d", a.id, a.answered.Format(clock), a.offset)
}

// unwanted begins the id of a message that no consumer may get: its transaction is rolled back,
// or the filter does not select it.
const unwanted = "unwanted:"

// A reader is one subscription on one queue.
type reader struct {
	topic, group string
	queue        int
}

// A history is what the clients have seen, each in its own order.
type history struct {
	acks     []ack            // of Faults
	awaited  map[reader][]ack // of the other topics
	received map[reader][]string
	newest   map[int]int // the number of the last acknowledged message of Keyed, by key

	subjects       []*subject
	purged         []purgedMessage
	lastChangeSent time.Time // of those that are done
}

func newHistory() history {
	return history{awaited: map[reader][]ack{}, received: map[reader][]string{}, newest: map[int]int{}}
}

func (h *history) add(a ack, readers []reader) {
	for _, r := range readers {
		if r.topic == topic {
			h.acks = append(h.acks, a)
			return
		}
		h.awaited[r] = append(h.awaited[r], a)
	}
}

// checkStored returns an error unless a broker has each acknowledged message at its offset.
// stored has the ids in its queues. It may lack the messages before the position expired.
func checkStored(acks []ack, stored [queues][]string, expired position) error {
	for _, a := range acks {
		ids := stored[a.queue]
		if a.offset >= len(ids) || ids[a.offset] != a.id && (ids[a.offset] != "" || a.at >= expired) {
			return fmt.Errorf("lost: %v", a)
		}
	}
	return nil
}

// checkSubscriptions returns an error unless each subscription of Faults has got every
// acknowledged message, in the order of its queue.
func (h *history) checkSubscriptions() error {
	if err := checkOffsetsRise(h.acks); err != nil {
		return err
	}
	var byQueue [queues][]ack
	for _, a := range h.acks {
		byQueue[a.queue] = append(byQueue[a.queue], a)
	}
	for q, acks := range byQueue {
		slices.SortFunc(acks, func(a, b ack) int { return a.offset - b.offset })
		for i := 1; i < len(acks); i++ {
			if acks[i].offset == acks[i-1].offset {
				return fmt.Errorf("offset given twice: %v, and %v", acks[i-1], acks[i])
			}
		}
		for _, group := range subscriptions {
			first := firstReceipts(h.received[reader{topic, group, q}])
			if err := cmp.Or(checkAllCame(acks, first), checkOrder(acks, first, func(ack) string { return "" })); err != nil {
				return fmt.Errorf("subscription %s, queue %d: %w", group, q, err)
			}
		}
	}
	return nil
}

// checkAwaited returns the broken promises of the other topics. An ordered reader must get the
// messages of each producer in the order in which they were sent.
func (h *history) checkAwaited() error {
	var errs []error
	for r, acks := range h.awaited {
		first := firstReceipts(h.received[r])
		errs = append(errs, checkOffsetsRise(acks), checkAllCame(acks, first))
		if slices.Contains(inOrder, r) {
			errs = append(errs, checkOrder(acks, first, func(a ack) string { return a.producer }))
		}
		if i := slices.IndexFunc(h.received[r], func(id string) bool { return strings.HasPrefix(id, unwanted) }); i >= 0 {
			errs = append(errs, fmt.Errorf("came: %s", h.received[r][i]))
		}
	}
	return errors.Join(errs...)
}

// checkOffsetsRise finds a queue that has given a producer an offset below an earlier one. A
// consumer that pulls at the wrong moment would skip that message.
func checkOffsetsRise(acks []ack) error {
	last := map[string]ack{}
	for _, a := range acks {
		if before, ok := last[a.producer]; ok && a.offset <= before.offset {
			return fmt.Errorf("queue went back: %v after %d", a, before.offset)
		}
		last[a.producer] = a
	}
	return nil
}

// firstReceipts returns the index at which each id was first received. Repeats are allowed.
func firstReceipts(received []string) map[string]int {
	first := map[string]int{}
	for i, id := range slices.Backward(received) {
		first[id] = i
	}
	return first
}

func checkAllCame(acks []ack, first map[string]int) error {
	lacking := slices.DeleteFunc(slices.Clone(acks), func(a ack) bool {
		_, came := first[a.id]
		return came
	})
	if len(lacking) > 0 {
		return fmt.Errorf("never came: %d of %d, first %v", len(lacking), len(acks), lacking[0])
	}
	return nil
}

// checkOrder checks that the messages with the same key came for the first time in the order of acks.
func checkOrder(acks []ack, first map[string]int, key func(ack) string) error {
	previous := map[string]int{}
	for _, a := range acks {
		at, came := first[a.id]
		if !came {
			continue
		}
		if at < previous[key(a)] {
			return fmt.Errorf("received out of order: %v", a)
		}
		previous[key(a)] = at
	}
	return nil
}

const clock = "15:04:05.000"

func TestCheckFindsBrokenPromises(t *testing.T) {
	for _, c := range []struct {
		a, b                   int    // the acknowledged offsets
		producer               string // of b
		stored, received, want string // only a may have expired
	}{
		{0, 2, "", "a,x,b", "a x a b", "<nil>"},
		{0, 1, "", ",b", "a b", "<nil>"},
		{0, 1, "", ",", "a b", "lost: b"},
		{0, 1, "", "x,b", "a b", "lost: a"},
		{0, 1, "", "a", "a b", "lost: b"},
		{0, 1, "", "a,x,b", "a b", "lost: b"},
		{1, 0, "", "b,a", "b a", "queue went back"},
		{1, 0, "other", "b,a", "b a", "<nil>"},
		{0, 0, "other", "b", "a b", "offset given twice"},
		{0, 1, "", "a,b", "b", "never came"},
		{0, 1, "other", "a,b", "b a b", "received out of order"},
	} {
		h := history{
			acks:     []ack{{id: "a", offset: c.a}, {id: "b", producer: c.producer, offset: c.b, at: 100}},
			received: map[reader][]string{{topic, steady, 0}: strings.Fields(c.received), {topic, resuming, 0}: strings.Fields(c.received)},
		}
		err := errors.Join(checkStored(h.acks, [queues][]string{strings.Split(c.stored, ",")}, 100), h.checkSubscriptions())
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestCheckFindsWrongDeliveries(t *testing.T) {
	for _, c := range []struct {
		reader         reader
		b              ack // follows a, which has offset 0
		received, want string
	}{
		{idle, ack{offset: 1}, "b x a b", "<nil>"},
		{idle, ack{offset: 1}, "a a", "never came: 1 of 2, first b"},
		{idle, ack{offset: 0}, "a b", "queue went back"},
		{idle, ack{offset: 1}, "a b unwanted:c", "came: unwanted:c"},
		{fifo, ack{offset: 1}, "a b a b", "<nil>"},
		{fifo, ack{offset: 1}, "b a b", "received out of order: b"},
		{fifo, ack{producer: "other"}, "b a", "<nil>"},
	} {
		c.b.id = "b"
		h := history{
			awaited:  map[reader][]ack{c.reader: {{id: "a"}, c.b}},
			received: map[reader][]string{c.reader: strings.Fields(c.received)},
		}
		if err := h.checkAwaited(); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
