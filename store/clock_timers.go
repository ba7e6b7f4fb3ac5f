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
// would wait for as long as that clock was wrong by. Each is stored again and then cancelled, so a
// crash in between delivers it twice and never loses it.
func (s *Store) correctTimers(ctx context.Context, timeOf TimeOf) error {
	if !s.runsTimers() {
		return nil
	}
	var late []message.PhysicalOffset
	err := s.PendingTimers(ctx, "", func(m *message.Ext) error {
		if _, _, isLate := s.dueTimes(m, timeOf); isLate {
			late = append(late, m.PhysicalOffset)
		}
		return nil
	})
	for _, at := range late {
		if err == nil {
			err = s.replaceTimer(ctx, at, timeOf)
		}
	}
	if err != nil {
		return fmt.Errorf("correct the timers that were sent under the wrong clock; repeat the correction: %w", err)
	}
	if len(late) > 0 {
		s.opts.Logger.Warn("timers that were sent under a wrong clock now count from their true time", "timers", len(late))
	}
	return nil
}

// dueTimes returns the time for which a timer waits, and the one that it has asked for. A timer
// without a unique key cannot be cancelled, so it does not count as late.
func (s *Store) dueTimes(m *message.Ext, timeOf TimeOf) (waitsFor, asked int64, isLate bool) {
	text, _ := m.Properties.Get(message.PropTimerDeliverMS)
	waitsFor, _ = strconv.ParseInt(text, 10, 64) // Java records none for a delay; 0 is never late
	r, err := timer.Requested(m.Properties, timeOf(m.PhysicalOffset, m.StoreTimestamp))
	isLate = err == nil && r.Property != "" && m.UniqKey() != "" && waitsFor-storetime.Tolerance.Milliseconds() > max(r.Due, s.opts.Now())
	return waitsFor, r.Due, isLate
}

func (s *Store) replaceTimer(ctx context.Context, at message.PhysicalOffset, timeOf TimeOf) error {
	old, err := s.MessageAt(at)
	if err != nil {
		return err
	}
	waitsFor, asked, _ := s.dueTimes(&old, timeOf)
	id, _ := old.Properties.Get(message.PropRealQueueID)
	queueID, err := strconv.ParseInt(id, 10, 32)
	if err != nil {
		return fmt.Errorf("the timer at %d names no queue: %w", at, err)
	}
	m := old.Message
	m.Topic, _ = m.Properties.Get(message.PropRealTopic)
	m.QueueID = int32(queueID)
	m.Properties = timer.WithoutRequest(m.Properties).Set(message.PropTimerDeliverMS, strconv.FormatInt(asked, 10))
	// Neither put waits for the disk; CorrectTimes flushes the log once.
	for _, m := range []*message.Message{&m, timer.Cancellation(m.Topic, old.UniqKey(), waitsFor)} {
		timer.MarkRetry(m)
		run := [1]PutItem{{Message: m}}
		s.putRun(run[:], sentAgain, loudly)
		if err := run[0].Err; err != nil {
			return err
		}
	}
	return ctx.Err()
}
