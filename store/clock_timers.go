package store

import (
	"context"
	"fmt"
	"strconv"

	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

// correctTimers replaces the pending timers whose delay was added to a clock that was ahead. They
// would wait for as long as that clock was wrong by.
func (s *Store) correctTimers(ctx context.Context, timeOf TimeOf) error {
	if !s.runsTimers() {
		return nil
	}
	erased, err := s.erasuresIn(message.TimerTopic)
	if err != nil {
		return err
	}
	replaced, err := s.timers.Replace(ctx, func(m *message.Ext) (int64, bool) {
		asked, isLate := s.trueDue(m, timeOf)
		return asked, isLate && !erased.Covers(m)
	})
	if err != nil {
		return fmt.Errorf("correct the timers that were sent under the wrong clock; repeat the correction: %w", err)
	}
	if replaced > 0 {
		s.opts.Logger.Warn("timers that were sent under a wrong clock now count from their true time", "timers", replaced)
	}
	return nil
}

// trueDue returns the time that a timer has asked for, and whether it waits for a later one.
func (s *Store) trueDue(m *message.Ext, timeOf TimeOf) (asked int64, isLate bool) {
	text, _ := m.Properties.Get(message.PropTimerDeliverMS)
	waitsFor, _ := strconv.ParseInt(text, 10, 64) // Java records none for a delay; 0 is never late
	r, err := timer.Requested(m.Properties, timeOf(m.PhysicalOffset, m.StoreTimestamp))
	return r.Due, err == nil && r.Property != "" && waitsFor-storetime.Tolerance.Milliseconds() > max(r.Due, s.opts.Now())
}
