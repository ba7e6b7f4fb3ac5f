package store

import (
	"context"

	"github.com/gantrymq/gantry/message"
)

// UpcomingTimers visits up to n pending timers for the topics that match, beginning with those
// that are due first. at is the position of the timer's record, and due its time in ms. Of more
// than n timers that are due in the same interval of Options.TimerPrecision, any may be chosen.
//
// Unlike PendingTimers it reads a bounded amount and delays no delivery. complete is false if it
// stopped early, or the timers are not loaded, so that earlier ones may be missing.
func (s *Store) UpcomingTimers(ctx context.Context, n int, match func(topic string) bool, visit func(at message.PhysicalOffset, due int64)) (complete bool, err error) {
	if s.closed.Load() {
		return false, ErrClosed
	}
	list, complete, err := s.timers.Upcoming(ctx, n, match)
	for _, t := range list {
		visit(t.At, t.Due)
	}
	return complete, err
}

// UpcomingTimersOf is UpcomingTimers for one topic. It also finds the timers whose units do not number
// their topic, and that are therefore counted under another topic whose name has the same hash.
func (s *Store) UpcomingTimersOf(ctx context.Context, n int, topic string, visit func(at message.PhysicalOffset, due int64)) (complete bool, err error) {
	if s.closed.Load() {
		return false, ErrClosed
	}
	list, complete, err := s.timers.UpcomingOf(ctx, n, topic)
	for _, t := range list {
		visit(t.At, t.Due)
	}
	return complete, err
}
