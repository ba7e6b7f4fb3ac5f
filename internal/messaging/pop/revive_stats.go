package pop

import (
	"github.com/gantrymq/gantry/store"
)

// A PutKind is a kind of record that the tracker stores for a group.
type PutKind int

// The kinds that RocketMQ counts.
const (
	PutCheckPoint PutKind = iota
	PutAck
	PutRetry // a copy in the retry topic
	putKinds
)

// A Refusal is a put that the store did not take.
type Refusal struct {
	Kind   PutKind
	Status store.PutStatus
}

func (c *Counts) countPut(kind PutKind, err error) {
	if err == nil {
		c.Stored[kind]++
		return
	}
	if c.Refused == nil {
		c.Refused = make(map[Refusal]int64)
	}
	c.Refused[Refusal{kind, store.PutStatusOf(err)}]++
}

// A Backlog is the work that the tracker has before it.
type Backlog struct {
	CheckPoints   int // that have messages in flight
	PendingWrites int // revive records that the store has rejected so far
	// Overdue counts the checkpoints whose messages should have been copied to a retry topic, and
	// LateBy is the time in ms since the first of them was due.
	Overdue int
	LateBy  int64
}

// Backlog returns the backlog of all groups.
func (t *Tracker) Backlog() (b Backlog) {
	t.each(func(g *groupTopic) {
		b.CheckPoints += len(g.open)
		b.PendingWrites += len(g.pendingWrites)
		if !g.isLight() {
			b.addOverdue(g.open, 0, t.env.Now())
		}
	})
	return b
}

// addOverdue counts in the subtree of h at i. A failed redelivery postpones a checkpoint by
// retryAfter, so no checkpoint that is due later is overdue, nor any below it.
func (b *Backlog) addOverdue(h dueHeap, i int, now int64) {
	if i >= len(h) || h[i].due > now+retryAfter {
		return
	}
	if k := h[i]; k.visibleAt() < now && len(k.queue.offered) == 0 { // an offered message waits for a pop
		b.Overdue++
		b.LateBy = max(b.LateBy, now-k.visibleAt())
	}
	b.addOverdue(h, 2*i+1, now)
	b.addOverdue(h, 2*i+2, now)
}
