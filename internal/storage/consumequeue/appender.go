package consumequeue

import "github.com/gantrymq/gantry/message"

// An Appender adds many units to the ends of simple queues, and locks each queue only
// once for them. The queues stay locked until Publish, so the caller must neither wait
// nor call a queue in between. A table may have one Appender at a time.
type Appender struct {
	tails [32]tail
	n     int
}

// tail is the end of a locked queue, with the units that readers do not see yet.
type tail struct {
	q           *Queue
	end         message.QueueOffset
	maxPhysical message.PhysicalOffset
}

// Append stores u if it is the next unit of q and needs neither a write nor a wait.
// Otherwise it returns false, and u is left to Publish and Queue.Put.
func (a *Appender) Append(q *Queue, off message.QueueOffset, u Unit) bool {
	if q.appending == 0 && !a.lock(q, off) {
		return false
	}
	t := &a.tails[q.appending-1]
	if !t.takes(off, u) {
		return false
	}
	t.add(u)
	return true
}

// lock does not wait for a queue, which would stop the readers of the locked ones.
func (a *Appender) lock(q *Queue, off message.QueueOffset) bool {
	if a.n == len(a.tails) {
		a.Publish()
	}
	if int64(off) != q.end.Load() || !q.mu.TryLock() {
		return false
	}
	a.tails[a.n] = q.tailLocked()
	a.n++
	q.appending = uint8(a.n)
	return true
}

// Publish makes the appended units visible, and unlocks their queues.
func (a *Appender) Publish() {
	for i := range a.n {
		t := &a.tails[i]
		t.publish()
		t.q.appending = 0
		t.q.mu.Unlock()
	}
	a.n = 0
}

// appendFast is an Appender for one unit.
func (q *Queue) appendFast(off message.QueueOffset, u Unit) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.tailLocked()
	if !t.takes(off, u) {
		return false
	}
	t.add(u)
	t.publish()
	return true
}

func (q *Queue) tailLocked() tail {
	return tail{q, message.QueueOffset(q.end.Load()), q.MaxPhysical()}
}

// takes reports whether the unit is for the next slot and the buffer has room.
func (t *tail) takes(off message.QueueOffset, u Unit) bool {
	q := t.q
	return off == t.end && q.hasUnits && cap(q.buf)-len(q.buf) >= UnitSize && u.Valid() &&
		u.Physical >= t.maxPhysical && q.batch == nil && q.t.failed.Load() == nil
}

func (t *tail) add(u Unit) {
	t.q.buf = AppendUnit(t.q.buf, u)
	t.end, t.maxPhysical = t.end+1, u.End()
}

func (t *tail) publish() {
	t.q.maxPhysical.Store(int64(t.maxPhysical))
	t.q.end.Store(int64(t.end))
}
