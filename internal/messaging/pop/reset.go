package pop

import (
	"cmp"
	"slices"
)

// Pops reports whether a group has popped a topic lately or has messages of it in flight.
func (a *Account) Pops(group, topic string) bool {
	c := a.find(pair{group, topic})
	if c == nil {
		return false
	}
	c.Lock()
	defer c.Unlock()
	return c.latest != 0
}

// Reset ends the flight of a group's messages in one queue, and calls move to set
// the consumer offset while no pop can move it.
func (a *Account) Reset(group, topic string, queueID int32, move func() error) error {
	c, err := a.lock(group, topic)
	if err != nil {
		return move() // a stopped account has nothing in flight
	}
	defer c.Unlock()
	c.resets++
	if err := move(); err != nil || c.latest == 0 {
		return err
	}
	a.waiting.wakeGroup(group, topic, queueID)
	// The note carries the offset. Otherwise a slave, or a start after a crash, could
	// have the acks of the reset without it, and skip their messages.
	q := c.queue(source{id: queueID})
	to, _ := c.committed(q)
	return c.forget(q, note{tag: tagReset, Next: to, Exact: true})
}

// Drop ends the flight of all messages of the groups and topics that match. It does
// so in memory even if it returns an error.
func (a *Account) Drop(match func(group, topic string) bool) (err error) {
	a.each(func(c *consumer) {
		for _, q := range c.queues {
			if !match(c.group, c.topic) && !match(c.group, q.topic) {
				continue
			}
			if c.resets++; c.latest != 0 {
				deleted := a.env.Queues(q.topic) == 0 // a new topic of that name begins at 0
				err = cmp.Or(err, c.forget(q, note{tag: tagReset, Exact: deleted}))
			}
		}
	})
	a.waiting.wakeAll(match)
	return err
}

// forget writes a reset note, after which earlier notes no longer tell the consumer
// offset of a queue, and acknowledges all its messages.
func (c *consumer) forget(q *queue, reset note) error {
	c.notBefore = c.latest + 1
	if q.order != nil {
		c.setOrder(q, nil)
	}
	err := cmp.Or(c.writeOwed(), c.mark(q, reset)) // an owed offset must not follow the reset
	for _, k := range slices.Clone(c.open) {
		if k.queue != q {
			continue
		}
		if err == nil {
			err = c.acknowledge(k, k.unacked()...)
		}
		if err != nil {
			c.release(k, k.unacked()...)
		}
	}
	return err
}
