package timer

import (
	"context"

	"github.com/gantrymq/gantry/message"
)

// HasCheckpoint reports whether an Engine wrote the store's timer files.
func (e *Engine) HasCheckpoint() bool { return e.saved.Load() != nil }

// KeepFrom returns the position from which the commit log is needed to deliver the
// pending timers, also after a crash.
func (e *Engine) KeepFrom() (message.PhysicalOffset, error) {
	p := e.saved.Load()
	if p == nil {
		p = &progress{keepFrom: nowhere}
	}
	unscheduled, err := firstRecord(e.env.Log, p.QueueOffset)
	return min(max(p.keepFrom, p.vacated), unscheduled), err
}

// Range is a part of the commit log.
type Range struct{ From, To message.PhysicalOffset }

// Vacate asks the engine to roll the timers in r, the front of the commit log, ahead
// of their time, so that KeepFrom moves behind it. It does not wait. The engine
// declines if the copies would take more than half of the room that r frees.
func (e *Engine) Vacate(r Range) {
	e.toVacate.Store(&r)
	e.Notify()
}

func (e *Engine) vacate(ctx context.Context, r Range) error {
	if done, err := e.schedule.vacate(ctx, r); !done {
		return err
	}
	e.env.Logger.Info("pending timers were copied so that commit log files can be removed", "physicalOffset", r.To)
	return e.saveAndUnload()
}

// vacate carries out Vacate. If it reports true, the schedule has to be saved and
// loaded again: its figures still count the originals.
func (s *schedule) vacate(ctx context.Context, r Range) (bool, error) {
	if s.following || r.To <= s.wheel.vacated {
		return false, nil
	}
	if err := s.enqueueAll(ctx, r.To); err != nil {
		return false, err
	}
	room := int64(r.To-r.From) / 2
	err := s.walkPending(ctx, func(u Unit) error {
		if u.Physical < r.To {
			room -= int64(u.Size)
		}
		return nil
	})
	if err != nil || room < 0 {
		return false, err
	}
	if settled, err := s.settle(); !settled {
		return false, err
	}
	err = s.walkPending(ctx, func(u Unit) error {
		if u.Physical >= r.To {
			return nil
		}
		return s.putOutcome(ctx, entry{at: u.Physical, written: u.Written, rolls: true})
	})
	s.wheel.vacated, s.slotBegan = r.To, s.knownTo()
	return err == nil, err
}
