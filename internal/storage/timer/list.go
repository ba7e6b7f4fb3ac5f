package timer

import (
	"context"

	"github.com/gantrymq/gantry/message"
)

// Pending visits the records of the timers that are neither delivered nor
// cancelled, each once: those for one topic, or all if topic is empty. Nothing is
// delivered meanwhile.
func (e *Engine) Pending(ctx context.Context, topic string, visit func(*message.Ext) error) error {
	e.work.Lock()
	defer e.work.Unlock()
	s, err := e.complete(ctx)
	if s == nil {
		return err
	}
	defer e.Notify()
	return s.list(ctx, topic, visit)
}

// complete is caughtUp after all appended timers have been dispatched.
func (e *Engine) complete(ctx context.Context) (*schedule, error) {
	if b := e.env.Log.Bounds(); b.QueueEnd < b.Assigned {
		if err := e.env.Log.WaitDispatched(ctx); err != nil {
			return nil, err
		}
	}
	return e.caughtUp(ctx)
}

// list implements Pending in two passes over the units. The first collects the
// cancellations, which may come after their timers; the second visits the timers. During a visit, s.view
// is the record of that timer.
func (s *schedule) list(ctx context.Context, topic string, visit func(*message.Ext) error) error {
	hash := message.JavaHash(topic)
	if topic != "" && !s.wheel.hasPending(hash) {
		return nil
	}
	finished := unmatched{readTo: s.scanFrom()}
	if err := finished.read(ctx, s.env.Log, s.knownTo(), 0, 0); err != nil {
		return err
	}
	cancelled, err := s.pendingCancellations(ctx, topic)
	if err != nil {
		return err
	}
	wanted := func(u Unit) bool { return !u.Cancels() && (topic == "" || u.TopicHash == hash) }
	return s.walkRecords(ctx, wanted, func(u Unit) error {
		r, ok, err := s.read(u.Physical)
		if !ok {
			return err
		}
		_, done := finished.take(r.digest())
		isOfOtherTopic := topic != "" && r.topic != topic // with the same hash
		if done || cancelled.has(r.target(r.key)) || isOfOtherTopic {
			return nil
		}
		return visit(new(s.view.Decode()))
	})
}

// pendingCancellations returns those for one topic, or all if topic is empty.
func (s *schedule) pendingCancellations(ctx context.Context, topic string) (cancellations, error) {
	cancelled, hash := make(cancellations), message.JavaHash(topic)
	wanted := func(u Unit) bool { return u.Cancels() && (topic == "" || u.TopicHash == hash) }
	return cancelled, s.walkRecords(ctx, wanted, func(u Unit) error { return s.addCancellation(cancelled, u) })
}

// walkPending visits the units of all slots from the read time on, oldest first.
func (s *schedule) walkPending(ctx context.Context, visit func(Unit) error) error {
	return s.units.walk(ctx, s.wheel.progress(s.units.end()).firstUnit, func(_ int64, u Unit, _ []byte) error {
		if u.Due() < s.wheel.readTime || u.Physical < s.wheel.copiedTo {
			return nil
		}
		return visit(u)
	})
}
