package pop

import (
	"math"

	"github.com/gantrymq/gantry/message"
)

// Counts are what happened to the messages of a group and a topic. They begin at 0
// with a start, and after an hour without requests.
type Counts struct {
	Acked, Redelivered int64
	Stale              int64 // acks and changes that got ErrStaleHandle
}

// Counts calls fn for each group and topic. fn must not call the account.
func (a *Account) Counts(fn func(group, topic string, n Counts)) {
	a.each(func(c *consumer) {
		if c.latest != 0 {
			fn(c.group, c.topic, c.counts)
		}
	})
}

// InFlight returns how many messages of a queue a group holds and the offset of the
// oldest. They lie before the consumer offset, unless they were popped in order. The
// topic may be a retry topic.
func (a *Account) InFlight(group, stored string, queueID int32) (n int, oldest message.QueueOffset) {
	topic, retry := Origin(group, stored)
	c := a.find(pair{group, topic})
	if c == nil {
		return 0, 0
	}
	c.Lock()
	defer c.Unlock()
	return c.queue(source{retry, queueID}).inFlight()
}

func (q *queue) inFlight() (n int, oldest message.QueueOffset) {
	n, oldest = len(q.held), math.MaxInt64
	for off := range q.held {
		oldest = min(oldest, off)
	}
	for _, off := range q.order.unacked() {
		n, oldest = n+1, min(oldest, off)
	}
	return n, oldest
}
