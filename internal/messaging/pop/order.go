package pop

import (
	"iter"
	"maps"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

func (p *orderedPop) offset(i int) message.QueueOffset {
	if i == 0 {
		return p.Offsets[0]
	}
	return p.Offsets[0] + p.Offsets[i]
}

func (p *orderedPop) append(off message.QueueOffset) {
	if len(p.Offsets) > 0 {
		off -= p.Offsets[0]
	}
	p.Offsets = append(p.Offsets, off)
}

func (p *orderedPop) isAcked(i int) bool { return p.AckedBits>>i&1 != 0 }

// indexOf returns the entry of an offset, or -1. p may be nil.
func (p *orderedPop) indexOf(off message.QueueOffset) int {
	for i := 0; p != nil && i < len(p.Offsets); i++ {
		if p.offset(i) == off {
			return i
		}
	}
	return -1
}

// unacked returns the entries without an ack, with their offsets. p may be nil.
func (p *orderedPop) unacked() iter.Seq2[int, message.QueueOffset] {
	return func(yield func(int, message.QueueOffset) bool) {
		for i := 0; p != nil && i < len(p.Offsets); i++ {
			if !p.isAcked(i) && !yield(i, p.offset(i)) {
				return
			}
		}
	}
}

func (p *orderedPop) end() message.QueueOffset { return max(p.End, p.offset(len(p.Offsets)-1)+1) }

// next returns the consumer offset that belongs to p.
func (p *orderedPop) next() message.QueueOffset {
	for _, off := range p.unacked() {
		return off
	}
	return p.end()
}

// freeAt returns when all messages without an ack are visible again.
func (p *orderedPop) freeAt() (at int64) {
	for _, off := range p.unacked() {
		visible, ok := p.VisibleAt[off]
		if !ok {
			visible = p.Time + p.Invisible
		}
		at = max(at, visible)
	}
	return at
}

func (p *orderedPop) isAttempt(attempt string) bool { return attempt != "" && attempt == p.Attempt }

func (p *orderedPop) blocks(attempt string, now int64) bool {
	return p != nil && !p.isAttempt(attempt) && now < p.freeAt()
}

func (p *orderedPop) holds(h popwire.Handle) bool {
	i := p.indexOf(h.Offset)
	return i >= 0 && !p.isAcked(i) && h.PopTime == p.Time
}

// lastOrdered returns the open ordered pop of a queue, or nil. The consumer offset
// overrules it: an administrator may have moved that, or a Java broker saved it later.
func (c *consumer) lastOrdered(q *queue) *orderedPop {
	if q.order == nil {
		return nil
	}
	if committed, _ := c.committed(q); committed < q.order.next() {
		c.setOrder(q, nil)
	} else if committed > q.order.next() {
		p := *q.order
		for i, off := range q.order.unacked() {
			if off < committed {
				p.AckedBits |= 1 << i
			}
		}
		c.setOrder(q, &p)
	}
	return q.order
}

func (c *consumer) setOrder(q *queue, p *orderedPop) {
	if q.order = p; p != nil && p.next() == p.end() {
		q.order = nil
	}
	c.a.ordersChanged.Store(true)
}

// writeOrder makes p the last pop of a queue, in the log and in memory.
func (c *consumer) writeOrder(q *queue, p *orderedPop) error {
	p.Written = c.a.env.Now()
	if err := c.mark(q, note{tag: tagProgress, Next: p.next(), Order: p}); err != nil {
		return err
	}
	c.setOrder(q, p)
	c.latest = max(c.latest, p.Time)
	if at := p.freeAt(); at > p.Written {
		c.setAlarm(at)
	} else {
		c.a.waiting.wakeGroup(c.group, q.topic, q.id)
	}
	return c.commit(q, p.next())
}

// popOrdered hands out messages of one queue, unless its last pop blocks it. It begins
// at the first message without an ack. Acknowledged messages behind that one come
// again, so the last deliveries of all are in the order of the queue. Retries are from
// before the group was ordered, and have no order.
func (r *reading) popOrdered(q *queue) error {
	if q.retry != popwire.NotRetried {
		return r.pop(q)
	}
	from, err := r.position(q)
	last := r.lastOrdered(q)
	if err != nil || last.blocks(r.req.Attempt, r.res.Time) {
		return err
	}
	records, next, err := r.get(q, from, r.room())
	if err != nil || next == from {
		return err
	}
	if len(records) == 0 {
		return r.commit(q, next)
	}
	p := &orderedPop{Time: r.res.Time, Invisible: r.req.Invisible.Milliseconds(), Attempt: r.req.Attempt, End: next}
	for _, rec := range records {
		p.append(rec.QueueOffset)
	}
	p.countRepeats(last)
	if err := r.writeOrder(q, p); err != nil {
		return err
	}
	r.counts.Redelivered += int64(len(p.Repeats))
	h := popwire.Handle{Start: p.Offsets[0], PopTime: p.Time, Invisible: p.Invisible, ReviveQueue: popwire.OrderedQueue, Broker: r.a.env.Broker, QueueID: q.id}
	for _, rec := range records {
		h.Offset = rec.QueueOffset
		r.add(popwire.Message{Record: rec.Bytes, Handle: h, Repeats: p.Repeats[h.Offset]})
	}
	return nil
}

// countRepeats counts one more delivery for the messages that were in the last pop,
// unless p repeats its attempt.
func (p *orderedPop) countRepeats(last *orderedPop) {
	if last == nil {
		return
	}
	p.Repeats = make(map[message.QueueOffset]int32)
	for _, off := range p.unacked() {
		n := last.Repeats[off]
		if last.indexOf(off) >= 0 && !last.isAttempt(p.Attempt) {
			n++
		}
		if n > 0 {
			p.Repeats[off] = n
		}
	}
}

// ackOrdered is ackSome for the handles of an ordered pop.
func (c *consumer) ackOrdered(handles []popwire.Handle) (n int, err error) {
	q := c.queue(sourceOf(handles[0]))
	if !c.lastOrdered(q).holds(handles[0]) {
		return 0, nil
	}
	p := *q.order
	for ; n < len(handles) && sourceOf(handles[n]) == q.source && p.holds(handles[n]); n++ {
		p.AckedBits |= 1 << p.indexOf(handles[n].Offset)
	}
	return n, c.writeOrder(q, &p)
}

// changeOrdered sets when a message of an ordered pop is visible. The pop time stays.
func (c *consumer) changeOrdered(h popwire.Handle, visibleAt int64) (popwire.Handle, error) {
	q := c.queue(sourceOf(h))
	p := *q.order
	p.VisibleAt = make(map[message.QueueOffset]int64)
	maps.Copy(p.VisibleAt, q.order.VisibleAt)
	p.VisibleAt[h.Offset] = visibleAt
	h.Start, h.Invisible = h.Offset, max(visibleAt-h.PopTime, 0)
	return h, c.writeOrder(q, &p)
}
