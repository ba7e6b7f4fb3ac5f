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
	if b := e.env.Log.Bounds(); b.QueueEnd < b.Assigned {
		if err := e.env.Log.WaitDispatched(ctx); err != nil {
			return err
		}
	}
	s, err := e.caughtUp(ctx)
	if s == nil {
		return err
	}
	defer e.Notify()
	return s.list(ctx, topic, visit)
}

// list implements Pending in two passes over the units. The first collects the
// cancellations, which may come after their timers; the second visits the timers.
func (s *schedule) list(ctx context.Context, topic string, visit func(*message.Ext) error) error {
	hash := message.JavaHash(topic)
	if t := s.wheel.topics[hash]; topic != "" && (t == nil || t.Pending == 0) {
		return nil
	}
	finished := unmatched{readTo: s.scanFrom()}
	if err := finished.read(ctx, s.env.Log, s.knownTo(), 0, 0); err != nil {
		return err
	}
	cancelled := make(cancellations)
	err := s.walkPending(ctx, func(u Unit) error {
		if !u.Cancels() || topic != "" && u.TopicHash != hash {
			return nil
		}
		return s.addCancellation(cancelled, u)
	})
	if err != nil {
		return err
	}
	return s.walkPending(ctx, func(u Unit) error {
		if u.Cancels() || topic != "" && u.TopicHash != hash {
			return nil
		}
		r, ok, err := s.read(u.Physical)
		if !ok {
			return err
		}
		if _, done := finished.take(r.digest()); done || cancelled.has(r.target(r.key)) || topic != "" && r.topic != topic {
			return nil
		}
		return visit(new(s.view.Decode()))
	})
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
