package timer

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// A slave cannot copy timers forward, because it appends nothing. Its master's copies arrive as
// roll records long before the slots of their originals, where finish would match them. So the
// slave matches them early, and moves wheel.copiedTo past the originals as its master has done.

// rebuildRest is how many times longer than a rebuild took a slave waits before retention may
// cause the next one.
const rebuildRest = 10

// TakeRequestForMaster returns, once, a range of CopyForward in which this slave still has pending
// timers. Only the master can copy them, and its own retention may not need that yet.
func (e *Engine) TakeRequestForMaster() *Range { return e.forMaster.Swap(nil) }

// followCopies implements CopyForward on a slave.
func (e *Engine) followCopies(ctx context.Context, r Range) error {
	// After a mismatch the schedule has forgotten roll records whose originals may be in r.
	rebuilds := (e.schedule.allMismatches() > 0 || e.mayBeStranded) && !time.Now().Before(e.restUntil)
	masterStart := message.PhysicalOffset(e.masterStart.Load())
	if rebuilds {
		began := time.Now()
		err := e.derive(ctx, "retention waits for timers that the master may have copied")
		e.restUntil = time.Now().Add(base.Rest(began, rebuildRest))
		if err != nil || !e.schedule.isSlave {
			return err
		}
		if r.From < masterStart {
			stranded, err := e.schedule.findStranded(ctx, masterStart)
			if err != nil {
				return err
			}
			e.stranded.Store(stranded)
		}
		// Cancelled timers are back in the wheel. After the next load, this slave has no clock until a
		// record arrives, and they would keep an idle log for ever.
		if err := e.schedule.dropDue(ctx); err != nil {
			return err
		}
	}
	s := e.schedule
	pendingFrom, dropped, err := s.dropOriginals(ctx)
	if err != nil {
		return err
	}
	base.ReachedIf(dropped, "slave-drops-copied-timers")
	e.mayBeStranded = pendingFrom < min(r.To, masterStart)
	if pendingFrom < r.To {
		e.forMaster.Store(&r)
	}
	if rebuilds { // the originals are no longer in the wheel, and Copied must still tell of them
		s.wheel.copiedTo = min(pendingFrom, r.To)
	}
	if !dropped && !rebuilds {
		return nil
	}
	return e.saveAndUnload()
}

// dropOriginals moves wheel.copiedTo past the oldest units, as far as each has its delivery or roll
// record in the log. It returns a position at or before the first timer that has none. If it has
// dropped a unit, the schedule must be saved and loaded again, as after copyForward.
func (s *schedule) dropOriginals(ctx context.Context) (pendingFrom message.PhysicalOffset, dropped bool, err error) {
	if err := s.enqueueAll(ctx, s.unmatched.readTo); err != nil {
		return 0, false, err
	}
	// The finished units of the current slot have used up their records, so they must leave the
	// wheel first. The slot waits if the read time is ahead of the log already, or it would run away.
	if o := s.current; o != nil && o.begun && o.time > s.clock() {
		return s.wheel.copiedTo, false, nil
	}
	if closed, err := s.moveRestOfSlot(); !closed {
		return s.wheel.copiedTo, false, err
	}
	finished, pendingFrom, err := s.findFinished(ctx)
	if err != nil {
		return 0, false, err
	}
	for _, f := range finished {
		if f.at < pendingFrom {
			s.unmatched.take(f.id)
			s.wheel.copiedTo, dropped = max(s.wheel.copiedTo, f.at+1), true
		}
	}
	if dropped {
		s.slotScanFrom = s.knownTo()
	}
	return pendingFrom, dropped, nil
}

// findFinished matches the pending units with the unmatched records, and changes neither. It
// returns the units that have a record, and the position of the oldest timer that has none. It
// leaves out some of the units after that timer.
func (s *schedule) findFinished(ctx context.Context) (finished []entry, pendingFrom message.PhysicalOffset, err error) {
	if pendingFrom, err = firstRecord(s.env.Log, s.next); err != nil {
		return nil, 0, err
	}
	used := make(map[digest]int32)
	wanted := func(u Unit) bool { return u.Physical < pendingFrom }
	err = s.walkRecords(ctx, wanted, func(u Unit) (err error) {
		if !wanted(u) {
			return nil
		}
		// A record that cannot be read counts as pending. Its loss is reported when it is due.
		if s.view, s.buf, err = s.env.Log.Read(u.Physical, s.buf); err == nil {
			r, ok := parseRecord(&s.view)
			if id := r.digest(); ok && used[id] < s.unmatched.byTimer[id].count {
				used[id]++
				finished = append(finished, entry{at: u.Physical, id: id})
				return nil
			}
		} else if !isLost(err) {
			return err
		}
		isErased, err := s.env.isErased(u.Physical)
		if isErased { // the master writes no record for it
			finished = append(finished, entry{at: u.Physical})
		} else {
			pendingFrom = u.Physical
		}
		return err
	})
	return finished, pendingFrom, err
}
