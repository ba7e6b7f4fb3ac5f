package statictopic

import (
	"cmp"
	"fmt"
	"slices"
)

// Layout is a static topic across all brokers. An administrator's tool collects it,
// changes it and gives each broker its Mapping.
type Layout struct {
	Topic  string
	Queues []Queue // by logical id; nil if no broker has told of it
	// Physical is the number of physical queues by broker. They are never used again.
	Physical map[string]int32

	epoch int64
	scope string
}

// NewLayout returns the layout of a topic that no broker has.
func NewLayout(topic string) *Layout {
	return &Layout{Topic: topic, Physical: make(map[string]int32), scope: globalScope}
}

// Add takes in what a broker knows. Of each queue the newest state counts, so the
// layout is usable after an interrupted change.
func (l *Layout) Add(m *Mapping, physicalQueues int32) {
	l.epoch, l.scope = max(l.epoch, m.Epoch), m.Scope
	l.Physical[m.Broker] = max(l.Physical[m.Broker], physicalQueues)
	l.extend(int(m.Total))
	for id, q := range m.Queues {
		for _, s := range q {
			l.Physical[s.Broker] = max(l.Physical[s.Broker], s.QueueID+1)
		}
		known := l.Queues[id]
		if known == nil || cmp.Or(cmp.Compare(q.Leader().Gen, known.Leader().Gen), cmp.Compare(q.Leader().Base, known.Leader().Base), len(known)-len(q)) > 0 {
			l.Queues[id] = slices.Clone(q)
		}
	}
}

func (l *Layout) extend(total int) {
	l.Queues = append(l.Queues, make([]Queue, max(total-len(l.Queues), 0))...)
}

// NextEpoch marks the layout as changed at a time in ms.
func (l *Layout) NextEpoch(now int64) { l.epoch = max(l.epoch+1000, now) }

// led counts the queues that each broker leads.
func (l *Layout) led() map[string]int {
	n := make(map[string]int)
	for _, q := range l.Queues {
		if q != nil {
			n[q.Leader().Broker]++
		}
	}
	return n
}

// assign gives a queue a new segment on the broker that leads the fewest.
func (l *Layout) assign(id int, brokers []string, led map[string]int) {
	to := slices.MinFunc(brokers, func(a, b string) int { return led[a] - led[b] })
	s := Segment{Broker: to, QueueID: l.Physical[to], End: -1, TimeOfStart: -1, TimeOfEnd: -1}
	if q := l.Queues[id]; q != nil {
		s.Gen, s.Base = q.Leader().Gen+1, -1
	}
	l.Queues[id] = append(l.Queues[id], s)
	l.Physical[to]++
	led[to]++
}

// Grow adds queues on the brokers until there are total.
func (l *Layout) Grow(total int, brokers []string) error {
	if total < len(l.Queues) || total > MaxQueues {
		return fmt.Errorf("static topic %s has %d queues, and can only grow, up to %d", l.Topic, len(l.Queues), MaxQueues)
	}
	l.extend(total)
	led := l.led()
	for id, q := range l.Queues {
		if q == nil {
			l.assign(id, brokers, led)
		}
	}
	return nil
}

// Spread moves as few queues as possible, so that the brokers lead equal shares and
// no other broker leads any. All queues must be known, and none Moving.
func (l *Layout) Spread(brokers []string) {
	led, share := l.led(), make(map[string]int)
	for i, b := range slices.SortedStableFunc(slices.Values(brokers), func(a, b string) int { return led[b] - led[a] }) {
		share[b] = (len(l.Queues) + len(brokers) - 1 - i) / len(brokers)
	}
	for id, q := range slices.Backward(l.Queues) {
		if from := q.Leader().Broker; led[from] > share[from] {
			withRoom := slices.DeleteFunc(slices.Clone(brokers), func(b string) bool { return led[b] >= share[b] })
			l.assign(id, withRoom, led)
			led[from]--
		}
	}
}

// Moving returns the queues whose last segment has no Base yet. Changes of their
// segments are changes of l.
func (l *Layout) Moving() []Queue {
	return slices.DeleteFunc(slices.Clone(l.Queues), func(q Queue) bool { return q == nil || q.Leader().Base >= 0 })
}

// Sealed returns the segment that a moving queue is leaving.
func (q Queue) Sealed() Segment { return q[len(q)-2] }

// Arrive ends the move of a queue whose Sealed segment ends at a physical offset. As
// in RocketMQ the next one begins at a round offset, behind a gap for late messages.
func (q Queue) Arrive(end int64) {
	const block = 10_000
	q[len(q)-1].Base = (q.Sealed().Logical(end) + block + block/2) / block * block
}

// Mapping returns what a broker is told: all queues, so that any broker that an
// interrupted change has reached can tell the rest of it.
func (l *Layout) Mapping(broker string) *Mapping {
	m := &Mapping{
		Info{Broker: broker, Leads: map[int32]int32{}, Epoch: l.epoch, Scope: l.scope, Topic: l.Topic, Total: int32(len(l.Queues))},
		make(map[int32]Queue),
	}
	for id, q := range l.Queues {
		m.Queues[int32(id)] = q
	}
	return m
}
