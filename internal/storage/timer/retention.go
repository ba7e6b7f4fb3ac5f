package timer

import (
	"context"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// HasCheckpoint reports whether an Engine wrote the store's timer files.
func (e *Engine) HasCheckpoint() bool { return e.saved.Load() != nil }

// KeepFrom returns the position from which the commit log is needed to deliver the
// pending timers, also after a crash.
func (e *Engine) KeepFrom() (message.PhysicalOffset, error) {
	p := e.saved.Load()
	if p == nil {
		p = &progress{keepFrom: maxOffset}
	}
	unscheduled, err := firstRecord(e.env.Log, p.QueueOffset)
	return min(max(p.keepFrom, p.copiedTo), unscheduled), err
}

// Copied returns the position before which CopyForward has copied the pending timers, and one before
// which the copies are. Both are 0 if it has never copied.
func (e *Engine) Copied() (originals, copies message.PhysicalOffset) {
	if p := e.copied.Load(); p != nil && p.copiedTo > 0 {
		return p.copiedTo, p.logEnd
	}
	return 0, 0
}

// noteSaved is told of the checkpoint on stable storage, or nil if there is none.
func (e *Engine) noteSaved(p *progress) {
	if first := e.copied.Load(); p == nil || first == nil || first.copiedTo != p.copiedTo {
		e.copied.Store(p)
	}
	e.saved.Store(p)
}

// Range is a part of the commit log.
type Range = base.Range[message.PhysicalOffset]

// CopyForward asks the engine to roll the pending timers in r early, which copies them to
// the end of the commit log. r is the oldest part of the log, which retention wants to
// delete; afterwards KeepFrom is at or after its end. CopyForward does not wait. The
// engine declines if the copies would take more than half of the space that r frees.
// A slave drops the timers that its master has copied, and asks the master for the others.
func (e *Engine) CopyForward(r Range) {
	e.toCopy.Store(&r)
	e.Notify()
}

func (e *Engine) copyForward(ctx context.Context, r Range) error {
	if e.schedule.isSlave {
		return e.followCopies(ctx, r)
	}
	if done, err := e.schedule.copyForward(ctx, r); !done {
		return err
	}
	e.env.Logger.Info("pending timers were copied so that commit log files can be removed", "physicalOffset", r.To)
	return e.saveAndUnload()
}

// copyForward implements CopyForward on a master. If it returns true, the schedule must be saved and
// loaded again, because its statistics still count the originals.
func (s *schedule) copyForward(ctx context.Context, r Range) (bool, error) {
	// A timer that is not dispatched yet would not be copied, and copiedTo would hide it.
	if r.To <= s.wheel.copiedTo || r.To > s.env.Log.Bounds().Dispatched {
		return false, nil
	}
	if err := s.enqueueAll(ctx, r.To); err != nil {
		return false, err
	}
	budget := int64(r.To-r.From) / 2
	err := s.walkPending(ctx, func(u Unit) error {
		if u.Physical < r.To {
			budget -= int64(u.Size)
		}
		return nil
	})
	if err != nil || budget < 0 {
		return false, err
	}
	if closed, err := s.moveRestOfSlot(); !closed {
		return false, err
	}
	ending, err := s.imminentCancellations(ctx)
	if err != nil {
		return false, err
	}
	// A slave whose clock was ahead has passed a cancelled timer, and deleted its file. If it took over
	// with the timer's copy but without the cancellation's, it would deliver it.
	if err = s.rollBefore(ctx, r.To, true, nil); err == nil {
		err = s.rollBefore(ctx, r.To, false, ending)
	}
	s.wheel.copiedTo, s.slotScanFrom = r.To, s.knownTo()
	return err == nil, err
}

// imminentCancellations returns those that are overdue or due within skipGrace. Their timers must not
// be copied. A slave can be a few slots ahead of its master, and passes a cancelled timer without a
// record. It would get the copy without the cancellation, and deliver it after a failover. Later
// cancelled timers are copied, because a slave would keep its log for them until they are due.
func (s *schedule) imminentCancellations(ctx context.Context) (cancellations, error) {
	imminent, until := make(cancellations), max(s.env.Now(), s.wheel.readTime)+skipGrace
	wanted := func(u Unit) bool { return isFinalCancellation(u) && u.Due() <= until }
	return imminent, s.walkRecords(ctx, wanted, func(u Unit) error { return s.addCancellation(imminent, u) })
}

// rollBefore rolls either the pending cancellations or the pending timers before a position. It leaves
// out the timers that ending cancels, and the erased ones.
func (s *schedule) rollBefore(ctx context.Context, to message.PhysicalOffset, cancels bool, ending cancellations) error {
	wanted := func(u Unit) bool { return u.Physical < to && u.Cancels() == cancels }
	return s.walkRecords(ctx, wanted, func(u Unit) error {
		if len(s.unmatched.byTimer) > 0 || len(ending) > 0 {
			r, ok, err := s.read(u.Physical)
			if !ok {
				return err
			}
			// A master whose clock was ahead has delivered timers that are not due for days. Waiting until
			// they are matched would keep the log for as long.
			if _, done := s.unmatched.take(r.digest()); done || ending.has(r.target(r.key)) {
				base.ReachedIf(done, "timers-delivered-by-wrong-clock")
				return nil
			}
		}
		if isErased, err := s.env.isErased(u.Physical); isErased || err != nil {
			return err
		}
		return s.deliverOrRoll(ctx, entry{at: u.Physical, written: u.Written, rolls: true})
	})
}
