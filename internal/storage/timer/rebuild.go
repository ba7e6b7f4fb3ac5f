package timer

import (
	"context"

	"github.com/gantrymq/gantry/message"
)

// In ms.
const (
	// maxLead is how far the read time may be ahead of a clock that was set back.
	maxLead = 3600_000
	// doubtPause is the least time between two rebuilds of a follower that has doubts.
	doubtPause = 6 * 3600_000
)

// whyRebuild returns the reason why the wheel cannot be used any longer, or "".
func (s *schedule) whyRebuild() string {
	behind := s.clock() - s.wheel.readTime
	switch {
	case s.doubts > 0 && (!s.following || s.env.Now()-s.loaded > doubtPause):
		return "the commit log has other deliveries or rolls than the wheel expected"
	case s.wheel.empty():
	case behind > Slots/2*s.env.Precision: // new slots would take the places of pending ones
		return "delivery is half a turn of the wheel behind"
	case behind < -maxLead && !s.following:
		return "the clock was set back"
	}
	return ""
}

// rebuild makes the schedule from the commit log alone. The first pass reads the log
// and matches timers with their outcomes; the second reads the timer topic and gives
// units to the rest. The files change only in the second.
func (s *schedule) rebuild(ctx context.Context) error {
	b := s.env.Log.Bounds()
	from, err := firstRecord(s.env.Log, 0)
	if err != nil {
		return err
	}
	c := census{now: s.env.Now(), twins: make(map[digest]twins), expired: b.QueueFirst > 0}
	c.oldest, c.logTime = c.now, c.now
	if _, err := s.env.Log.Scan(ctx, from, b.Dispatched, c.count); err != nil {
		return err
	}
	if err := voidFiles(s.env.FS, s.env.Dir); err != nil {
		return err
	}
	if s.units, err = newUnitLog(s.env); err != nil {
		return err
	}
	s.next, s.outcomes = b.QueueFirst, outcomes{readTo: b.Dispatched, logTime: c.logTime}
	// Older timers share the first slot, where a Java broker finds them too.
	s.wheel.readTime = s.env.floor(max(c.oldest, s.clock()-Slots/4*s.env.Precision))
	for more := true; more && err == nil; {
		if err = ctx.Err(); err == nil {
			more, err = s.readQueue(ctx, b.Dispatched, func(r *record) {
				if c.pending(r) {
					s.addNew(r)
				}
			})
		}
	}
	return err
}

// census matches the timers of a commit log with their outcomes. To save memory it
// holds only the exceptions: timers of the past that lack an outcome, and timers of
// the future that have one.
type census struct {
	now   int64
	twins map[digest]twins

	oldest, logTime int64  // the lowest store time and the last one
	expired         bool   // the timer topic has lost its first records
	lastDelivery    record // of those that have their timer in the log and came in the order of the slots
}

// twins are records with one identity. They are finished oldest first.
type twins struct {
	from            message.PhysicalOffset // earlier ones are finished and not counted
	count, finished int32
}

// count takes the next record of the commit log.
func (c *census) count(v *message.View) bool {
	c.oldest, c.logTime = min(c.oldest, v.StoreTimestamp), v.StoreTimestamp
	r, ok := parseRecord(v)
	if !ok {
		return true
	}
	past := r.slot <= c.now
	if id, ok := r.finishes(); ok {
		t := c.twins[id]
		// A record without a timer may be a copy of a delivery, even of another broker's.
		if r.delivery && !r.unsorted && t.finished < t.count {
			c.lastDelivery = r
		}
		if t.finished++; past && t.finished >= t.count {
			delete(c.twins, id)
		} else {
			c.twins[id] = t
		}
	}
	if !r.delivery && past {
		id := r.digest()
		t := c.twins[id]
		if t.count++; t.count == 1 {
			t.from = r.at
		}
		c.twins[id] = t
	}
	return true
}

// pending reports whether a record of the timer topic lacks an outcome. Call it for
// all of them in order.
func (c *census) pending(r *record) bool {
	id := r.digest()
	t, known := c.twins[id]
	switch {
	case !known:
		return r.slot > c.now
	case r.at < t.from:
		return false
	case t.finished > 0:
		t.finished--
		c.twins[id] = t
		return false
	}
	// A rolled copy can outlive the record of its cancellation. Delivery has then
	// passed over it.
	return !(c.expired && r.rolls > 0 && r.cancels == "" && r.at < c.lastDelivery.at && r.slot < c.lastDelivery.slot-passGrace)
}
