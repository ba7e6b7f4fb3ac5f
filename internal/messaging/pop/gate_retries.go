package pop

import "github.com/gantrymq/gantry/internal/rpc/popwire"

// A group that is ordered by key still gets messages through its retry topics: dead letters that were resent,
// messages that were delivered again or sent back, and retries from before the group was ordered. A retry queue
// has a gate like any other. But its keys are also those of the topic's queues, so a key may have a line in both.
//
// Only one of those lines may move. A line whose first message a consumer holds, or has given back until a later
// time, continues. Otherwise the retry queue has the turn, because its messages are the older ones.

// arbitrate decides which lines of a key have to wait for another queue. It is called after each change of such a line.
func (g *groupTopic) arbitrate(key keyHash) {
	if g.gatedRetries == 0 {
		return
	}
	var rivals []*queue
	for _, q := range g.queues {
		if q.gate != nil && q.gate.lines[key] != nil {
			rivals = append(rivals, q)
		}
	}
	for _, q := range rivals {
		yields := false
		for _, other := range rivals {
			yields = yields || other.outranks(q, key)
		}
		g.setYields(q, key, yields)
	}
}

// outranks reports whether the line of a key in other has to wait for the one in q.
func (q *queue) outranks(other *queue, key keyHash) bool {
	switch isOut := !q.offered[q.gate.lines[key][0]]; {
	case q == other, q.retry == popwire.NotRetried && other.retry == popwire.NotRetried:
		return false
	case isOut:
		return true
	case q.retry != other.retry:
		return q.retry > other.retry
	}
	return q.id < other.id
}

func (g *groupTopic) setYields(q *queue, key keyHash, yields bool) {
	t, first := q.gate, q.gate.lines[key][0]
	switch {
	case yields:
		t.yields[key], t.ready = true, deleteSorted(t.ready, first)
	case t.yields[key]:
		delete(t.yields, key)
		if q.offered[first] {
			t.ready = insertSorted(t.ready, first)
			g.tracker.polls.wakeGroup(g.group, q.topic, q.id)
		}
	}
}

// admitRetries admits all that a retry queue has, as far as the limits allow. A key that is known there holds up
// its later messages in the topic, which would otherwise overtake it.
func (r *popCall) admitRetries(q *queue) error {
	for {
		from, _ := r.committed(q)
		if _, mayAdmit := r.noteLimits(q); !mayAdmit || q.reading {
			return nil
		}
		if err := r.admit(q, from); err != nil {
			return err
		}
		if next, _ := r.committed(q); next == from {
			return nil
		}
	}
}
