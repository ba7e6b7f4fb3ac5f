package pop

import (
	"container/heap"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// maxDirect is the longest invisible time, in ms, of a check point that is written
// to the revive queue directly. A Java broker that takes over after a crash judges
// the queue in order, so such a check point delays those behind it that long.
const maxDirect = 60_000

// checkPoint is a pop of one queue that has messages without an ack.
type checkPoint struct {
	popID
	queue     *queue
	broker    string
	invisible int64
	since     int64                 // see note.Since
	distances []message.QueueOffset // of the messages from Start
	left      int                   // messages that queue.held has under it
	sharesID  bool                  // with the check point that it replaced; see storedPop

	revive reviveQueue
	// parked says that the note is a timer. Its acks then are timers too, so that
	// they reach the revive queue after it.
	parked bool
	// pin is an offset of the revive queue at or behind which the note lies, or will.
	pin          message.QueueOffset
	wasNearlyDue bool // before the clock was set back; the pin then stays

	due   int64 // when it is redelivered
	index int   // in consumer.open
	// copied has the message whose copy is stored while its ack is not.
	copied map[message.QueueOffset]bool
}

func (k *checkPoint) visibleAt() int64 { return k.Time + k.invisible }

// unacked returns the offsets of the messages that are in flight under k.
func (k *checkPoint) unacked() (offsets []message.QueueOffset) {
	for _, d := range k.distances {
		if k.queue.held[k.Start+d] == k {
			offsets = append(offsets, k.Start+d)
		}
	}
	return offsets
}

// accepts reports whether h is a handle of this delivery of its message: that of
// the pop, or of a change since.
func (k *checkPoint) accepts(h popwire.Handle) bool {
	if h.PopTime == k.Time {
		return h.Start == k.Start
	}
	return k.since != 0 && (h.PopTime == k.since || h.Start == h.Offset && k.since < h.PopTime && h.PopTime < k.Time)
}

func (k *checkPoint) handle(off message.QueueOffset) popwire.Handle {
	return popwire.Handle{
		Start: k.Start, PopTime: k.Time, Invisible: k.invisible, ReviveQueue: k.revive.id,
		Retry: k.queue.retry, Broker: k.broker, QueueID: k.QueueID, Offset: off,
	}
}

func (k *checkPoint) note() note {
	return note{tag: tagCheckPoint, popID: k.popID, Broker: k.broker, Invisible: k.invisible, Distances: k.distances, Since: k.since}
}

func (c *consumer) newCheckPoint(q *queue, start message.QueueOffset, popTime, invisible int64) *checkPoint {
	return &checkPoint{popID: popID{q.topic, c.group, q.id, start, popTime}, queue: q, broker: c.a.env.Broker, invisible: invisible, revive: c.a.journal.own}
}

// begin writes a new check point and puts its messages in flight. next is the
// consumer offset behind them, or 0 if that does not move.
func (c *consumer) begin(k *checkPoint, next message.QueueOffset) error {
	n := k.note()
	var err, unnoted error
	if k.invisible <= maxDirect {
		n.Next = next
		err = c.write(k, &n, 0)
	} else if err = c.write(k, &n, k.visibleAt()-checkPointLead); err == nil && next > 0 {
		// A timer must not carry the offset: it may outlive a reset.
		unnoted = c.mark(k.queue, note{tag: tagProgress, Next: next})
	}
	if err != nil {
		return err
	}
	for _, d := range k.distances {
		c.hold(k, k.Start+d)
	}
	if unnoted != nil { // a crash only repeats the messages, so the pop succeeds
		c.owed = append(c.owed, func() error {
			off, _ := c.committed(k.queue)
			return c.mark(k.queue, note{tag: tagProgress, Next: off})
		})
	}
	c.setAlarm(k.due)
	return nil
}

// write stores the note of k and notes where it is.
func (c *consumer) write(k *checkPoint, n *note, due int64) error {
	var pin message.QueueOffset
	if due > 0 {
		_, pin = c.a.queueRange(k.revive.topic, k.revive.id)
	}
	res, err := c.a.journal.write(k.revive, n, due)
	if err != nil {
		return err
	}
	if k.parked = res.Topic != k.revive.topic; !k.parked {
		pin = res.QueueOffset
	}
	k.pin = pin
	return nil
}

// park writes k again as a timer, with its acks so far. The notes about it in the
// revive queue are then no longer needed.
func (c *consumer) park(k *checkPoint) error {
	n := k.note()
	for i, d := range k.distances {
		if k.queue.held[k.Start+d] != k {
			n.AckedBits |= 1 << i
		}
	}
	return c.write(k, &n, k.visibleAt()-checkPointLead)
}

// hold puts a message in flight under k, and ends an earlier check point's hold of it.
func (c *consumer) hold(k *checkPoint, off message.QueueOffset) {
	// An earlier check point with the same id gets no ack, which would count for k too.
	switch old := k.queue.held[off]; {
	case old == nil:
	case old.popID == k.popID:
		c.release(old, off)
	case c.acknowledge(old, off) != nil:
		c.release(old, off)
		c.owed = append(c.owed, func() error { return c.writeAck(old, off) })
	}
	k.queue.held[off] = k
	if k.left++; k.left == 1 {
		k.due, c.latest = k.visibleAt(), max(c.latest, k.Time)
		heap.Push(&c.open, k)
	}
}

// acknowledge writes an ack for messages that are in flight under k, and releases them.
func (c *consumer) acknowledge(k *checkPoint, offsets ...message.QueueOffset) error {
	if err := c.writeOwed(); err != nil {
		return err
	}
	if err := c.writeAck(k, offsets...); err != nil {
		return err
	}
	c.release(k, offsets...)
	return nil
}

// writeOwed writes the owed notes. An ack is final only behind them: without them a
// start brings its message back.
func (c *consumer) writeOwed() error {
	for ; len(c.owed) > 0; c.owed = c.owed[1:] {
		if err := c.owed[0](); err != nil {
			return err
		}
	}
	return nil
}

func (c *consumer) writeAck(k *checkPoint, offsets ...message.QueueOffset) error {
	n := note{tag: tagAck, popID: k.popID, Broker: k.broker, AckedList: offsets}
	if len(offsets) > 1 {
		n.tag = tagBatchAck
	}
	var due int64
	if k.parked {
		due = max(k.visibleAt(), c.a.env.Now()+checkPointLead)
	}
	_, err := c.a.journal.write(k.revive, &n, due)
	return err
}

// release takes messages out of flight, in memory only.
func (c *consumer) release(k *checkPoint, offsets ...message.QueueOffset) {
	q := k.queue
	before := len(q.held)
	for _, off := range offsets {
		delete(q.held, off)
	}
	if k.left -= before - len(q.held); k.left == 0 {
		heap.Remove(&c.open, k.index)
	}
	if q.full {
		q.full = false
		c.a.waiting.wakeGroup(c.group, q.topic, q.id)
	}
}

// byVisibility is a heap of check points; the first is due first.
type byVisibility []*checkPoint

func (h byVisibility) Len() int { return len(h) }

func (h byVisibility) Less(i, j int) bool {
	return h[i].due < h[j].due || h[i].due == h[j].due && h[i].Start < h[j].Start
}

func (h byVisibility) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *byVisibility) Push(x any) {
	k := x.(*checkPoint)
	k.index, *h = len(*h), append(*h, k)
}

func (h *byVisibility) Pop() any {
	*h = slices.Delete(*h, len(*h)-1, len(*h))
	return nil
}
