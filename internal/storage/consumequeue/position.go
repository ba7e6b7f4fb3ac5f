package consumequeue

import (
	"fmt"

	"github.com/gantrymq/gantry/message"
)

// HasUnits reports whether the queue has the unit of a message, expired or not.
func (q *Queue) HasUnits() bool { return q.MaxPhysical() > 0 }

// StartAt sets Min and Max of a queue without units, in memory only. It does nothing to
// another queue. The first unit may have any offset, also a lower one.
func (q *Queue) StartAt(off message.QueueOffset) error {
	if off < 0 || int64(off) >= q.t.maxSlot {
		return fmt.Errorf("queue %s: %w: %d", q, ErrOffset, off)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.usableLocked(); err != nil || q.hasUnits || q.Max() == off {
		return err
	}
	if q.batch != nil {
		q.batch.min.Store(int64(off))
		q.batch.max.Store(int64(off))
		return nil
	}
	// The files may still hold units that were truncated. Trimming begins at the end of the
	// queue, so it would miss them once the end has moved, and the next opening would count them.
	if err := q.files.removeAllLocked(); err != nil {
		return fmt.Errorf("empty consume queue %s: %w", q, err)
	}
	q.changing.Add(1)
	defer q.changing.Add(1)
	q.buf, q.headOpen = q.buf[:0], false
	q.min.Store(int64(off))
	q.written.Store(int64(off))
	q.end.Store(int64(off))
	return nil
}

// OffsetAt returns the offset of the first message whose record begins at or after phy, or
// Max if there is none. It is never below Min.
func (q *Queue) OffsetAt(phy message.PhysicalOffset) (message.QueueOffset, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.MaxPhysical() <= phy:
		return q.Max(), nil
	case q.minPhysical >= int64(phy):
		return q.Min(), nil
	}
	slot, raw, err := q.lowerBound(q.readLocked, q.min.Load(), q.end.Load(), int64(phy))
	switch {
	case err != nil:
		return 0, fmt.Errorf("search consume queue %s for physical offset %d: %w", q, phy, err)
	case raw == nil:
		return q.Max(), nil
	case q.batch != nil:
		return decodeBatchUnit(raw).Base, nil
	}
	return message.QueueOffset(slot), nil
}
