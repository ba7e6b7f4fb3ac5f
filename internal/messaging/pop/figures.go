package pop

import (
	"math"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// Counts are what happened to the messages of a group and a topic. They begin at 0
// with a start, and after an hour without requests.
type Counts struct {
	Group, Topic       string
	Acked, Redelivered int64
	Stale              int64 // acks and changes that got ErrStaleHandle
}

// Counts returns the counts of each group and topic.
func (a *Account) Counts() (all []Counts) {
	a.each(func(c *consumer) {
		if c.latest != 0 {
			c.counts.Group, c.counts.Topic = c.group, c.topic
			all = append(all, c.counts)
		}
	})
	return all
}

// Flight describes the messages of a queue that a group holds. Their offsets are at
// least First and below End.
type Flight struct {
	Count      int
	First, End message.QueueOffset
}

// InFlight returns what a group holds of a queue. The topic may be a retry topic.
func (a *Account) InFlight(group, stored string, queueID int32) Flight {
	topic, retry := popwire.Origin(group, stored)
	c := a.find(pair{group, topic})
	if c == nil {
		return Flight{}
	}
	c.Lock()
	defer c.Unlock()
	return c.queue(source{retry, queueID}).inFlight()
}

func (q *queue) inFlight() Flight {
	f := Flight{First: math.MaxInt64}
	add := func(off message.QueueOffset) { f = Flight{f.Count + 1, min(f.First, off), max(f.End, off+1)} }
	for off := range q.held {
		add(off)
	}
	for _, off := range q.order.unacked() {
		add(off)
	}
	return f
}
