package timer

import (
	"context"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// In ms.
const (
	// maxLead is how far the read time may be ahead of a clock that was set back.
	maxLead = 3600_000
	// mismatchRebuildInterval is the shortest interval between two rebuilds that a slave
	// does because of mismatches. A master rebuilds at once.
	mismatchRebuildInterval = 6 * 3600_000
)

// allMismatches includes the copies that have been read. They count at once: a slave may take
// over when the timer is overdue, and would deliver it once for each copy.
func (s *schedule) allMismatches() int64 { return s.mismatches + s.unmatched.copies }

// whyRebuild returns the reason why the wheel cannot be used any longer, or "".
func (s *schedule) whyRebuild() string {
	behind := s.clock() - s.wheel.readTime
	switch {
	case s.allMismatches() > 0 && (!s.isSlave || s.env.Now()-s.loaded > mismatchRebuildInterval):
		return "the commit log has other deliveries or rolls than the wheel expected"
	case !s.wheel.empty() && behind > Slots/2*s.env.Precision: // new slots would wrap around onto pending ones in the wheel file
		return "delivery is half a turn of the wheel behind"
	case s.wheel.readTime-s.env.Now() > maxLead:
		// A slave would keep the log for the timers of that slot. Even an empty wheel is wrong: it has
		// passed cancelled timers without a record, and the slaves would wait in vain for their copies.
		base.ReachedIf(s.isSlave, "slave-rebuilds-timers-after-clock-set-back")
		return "the clock was set back"
	}
	return ""
}

// rebuild creates the schedule from the commit log alone, in two passes. The first scans
// the log from the oldest timer on and matches timers with their delivery and roll
// records. The second reads the timer topic and schedules the timers that are left. The
// old files are deleted only after the first pass.
func (s *schedule) rebuild(ctx context.Context) error {
	b := s.env.Log.Bounds()
	from, err := firstRecord(s.env.Log, 0)
	if err != nil {
		return err
	}
	c := rebuildCounts{now: s.env.Now(), duplicates: make(map[digest]duplicates), expired: b.QueueFirst > 0}
	c.oldest, c.logTime = c.now, c.now
	// Both passes go through the same part of the log.
	span, records := int64(b.Dispatched-from), 0
	progress := func(pass int64, at message.PhysicalOffset) {
		if records%batchSize == 0 && s.env.Deriving != nil {
			s.env.Deriving(pass*span+int64(at-from), 2*span)
		}
		records++
	}
	_, err = s.env.Log.Scan(ctx, from, b.Dispatched, func(v *message.View) bool {
		progress(0, v.PhysicalOffset)
		return c.count(v)
	})
	if err != nil {
		return err
	}
	if err := invalidateFiles(s.env.FS, s.env.Dir); err != nil {
		return err
	}
	if s.units, err = newUnitLog(s.env); err != nil {
		return err
	}
	s.next, s.unmatched = b.QueueFirst, unmatched{readTo: b.Dispatched, logTime: c.logTime}
	// Start at most a quarter turn of the wheel in the past. Timers that are overdue by
	// more go into that first slot, where a Java broker finds them too.
	s.wheel.readTime = s.env.floor(max(c.oldest, s.clock()-Slots/4*s.env.Precision))
	for more := true; more && err == nil; {
		if err = ctx.Err(); err == nil {
			more, err = s.readQueue(ctx, b.Dispatched, func(r *record) {
				progress(1, r.at)
				if c.pending(r) {
					s.addNew(r)
				}
			})
		}
	}
	return err
}

// rebuildCounts matches the timers of a commit log with their delivery and roll records.
//
// An entry for every timer would take too much memory. Normally a timer whose time has
// passed has such a record and a future timer has none, so only the exceptions are kept:
// past timers without a record (overdue), and future timers with one (rolled, as a rule).
type rebuildCounts struct {
	now        int64
	duplicates map[digest]duplicates

	oldest, logTime int64  // the lowest store time and the last one
	expired         bool   // retention has deleted the first records of the timer topic
	lastDelivery    record // the last delivery whose timer is in the log and that was made in slot order
}

// duplicates counts the timers that have one identity, as when a producer sends a message
// twice. Each needs its own delivery or roll record; they are matched oldest first.
type duplicates struct {
	from            message.PhysicalOffset // timers before this position are finished and not counted
	count, finished int32                  // past timers; delivery and roll records
}

// count is the first pass. Call it for each record of the commit log, in order.
func (c *rebuildCounts) count(v *message.View) bool {
	c.oldest, c.logTime = min(c.oldest, v.StoreTimestamp), v.StoreTimestamp
	r, ok := parseRecord(v)
	if !ok {
		return true
	}
	past := r.slot <= c.now
	if id, ok := r.finishes(); ok {
		t := c.duplicates[id]
		// A delivery record without a timer proves nothing about this broker's progress:
		// it may be a delivered message that was sent again with its properties, even
		// from another broker.
		if r.delivery && !r.unsorted && t.finished < t.count {
			c.lastDelivery = r
		}
		if t.finished++; past && t.finished >= t.count {
			delete(c.duplicates, id)
		} else {
			c.duplicates[id] = t
		}
	}
	if r.replaces {
		c.duplicates[r.digest()] = duplicates{from: r.at}
	}
	if !r.delivery && past {
		id := r.digest()
		t := c.duplicates[id]
		if t.count++; t.count == 1 {
			t.from = r.at
		}
		c.duplicates[id] = t
	}
	return true
}

// pending is the second pass: it reports whether a record of the timer topic still has to
// be scheduled. Call it for each of those records, in order.
func (c *rebuildCounts) pending(r *record) bool {
	id := r.digest()
	t, known := c.duplicates[id]
	switch {
	case !known:
		return r.slot > c.now
	case r.at < t.from:
		return false
	case t.finished > 0:
		t.finished--
		c.duplicates[id] = t
		return false
	}
	// A rolled timer may have been cancelled by a record that retention has since deleted
	// (a Java broker does not repeat it as cancelAgain does). The sign is that a timer of
	// a much later slot was delivered after the roll, so delivery has skipped this one on
	// purpose.
	return !(c.expired && r.rolls > 0 && r.cancels == "" && r.at < c.lastDelivery.at && r.slot < c.lastDelivery.slot-skipGrace)
}
