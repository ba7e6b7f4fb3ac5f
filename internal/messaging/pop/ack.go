package pop

import (
	"cmp"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// Ack ends the flight of messages. A message that was acknowledged before is no
// error. After ErrStaleHandle the other handles have taken effect.
func (a *Account) Ack(group, topic string, handles ...popwire.Handle) error {
	c, err := a.lock(group, topic)
	if err != nil {
		return err
	}
	defer c.Unlock()
	var stale error
	for len(handles) > 0 {
		n, err := c.ackSome(handles)
		if err != nil {
			return err
		}
		c.counts.Acked += int64(n)
		if n == 0 && !c.wasAcked(handles[0]) {
			c.counts.Stale++
			stale = popwire.ErrStaleHandle
		}
		handles = handles[max(n, 1):]
	}
	return stale
}

// ackSome acknowledges with one note the leading handles that belong to one pop, and
// returns their number. That is 0 if the first is not in flight.
func (c *consumer) ackSome(handles []popwire.Handle) (int, error) {
	if handles[0].Ordered() {
		return c.ackOrdered(handles)
	}
	k := c.holder(handles[0])
	if k == nil {
		return 0, nil
	}
	offsets := make([]message.QueueOffset, 0, popwire.MaxMessages)
	for _, h := range handles[:min(len(handles), popwire.MaxMessages)] {
		if sourceOf(h) != k.queue.source || k.queue.held[h.Offset] != k || !k.accepts(h) {
			break
		}
		offsets = append(offsets, h.Offset)
	}
	return len(offsets), c.acknowledge(k, offsets...)
}

// holder returns the check point under which the message of h is in flight, or nil.
func (c *consumer) holder(h popwire.Handle) *checkPoint {
	if q := c.queues[sourceOf(h)]; q != nil {
		if k := q.held[h.Offset]; k != nil && k.accepts(h) {
			return k
		}
	}
	return nil
}

// wasAcked reports whether a handle that is not in flight looks like that of an
// acknowledged message: the group is past it, and its time is not over.
func (c *consumer) wasAcked(h popwire.Handle) bool {
	q := c.queue(sourceOf(h))
	off, _ := c.committed(q)
	if h.Ordered() {
		p := c.lastOrdered(q)
		i := p.indexOf(h.Offset)
		return h.Offset < off || i >= 0 && p.isAcked(i)
	}
	return h.Offset < off && q.held[h.Offset] == nil && c.used < h.VisibleAt()
}

// Change makes a message in flight visible after d from now, and returns its new
// handle. Its earlier handles stay valid.
func (a *Account) Change(group, topic string, h popwire.Handle, d time.Duration) (popwire.Handle, error) {
	if err := checkInvisible(d); err != nil {
		return popwire.Handle{}, err
	}
	c, err := a.lock(group, topic)
	if err != nil {
		return popwire.Handle{}, err
	}
	defer c.Unlock()
	if !c.holds(h) {
		c.counts.Stale++
		return popwire.Handle{}, popwire.ErrStaleHandle
	}
	if h.Ordered() {
		return c.changeOrdered(h, c.used+d.Milliseconds())
	}
	return c.change(c.holder(h), h.Offset, c.used, d.Milliseconds())
}

// change moves a message from old to a check point of its own.
func (c *consumer) change(old *checkPoint, off message.QueueOffset, now, invisible int64) (popwire.Handle, error) {
	// The times must differ, or the ack of the old check point would join the new one.
	k := c.newCheckPoint(old.queue, off, max(now, old.Time+1), invisible)
	k.since, k.distances = cmp.Or(old.since, old.Time), []message.QueueOffset{0}
	if err := c.begin(k, 0); err != nil {
		return popwire.Handle{}, err
	}
	return k.handle(off), nil
}

// holds reports whether the message of h is in flight under that handle.
func (c *consumer) holds(h popwire.Handle) bool {
	if h.Ordered() {
		return c.lastOrdered(c.queue(sourceOf(h))).holds(h)
	}
	return c.holder(h) != nil
}

// Copy returns the message of a handle, prepared to be stored in another topic. The
// result is nil if the message was acknowledged or is gone.
func (a *Account) Copy(group, topic string, h popwire.Handle) (*message.Ext, error) {
	c, err := a.lock(group, topic)
	if err != nil {
		return nil, err
	}
	defer c.Unlock()
	switch {
	case c.holds(h):
		return c.copyOf(c.queue(sourceOf(h)), h.Offset)
	case c.wasAcked(h):
		return nil, nil
	}
	return nil, popwire.ErrStaleHandle
}
