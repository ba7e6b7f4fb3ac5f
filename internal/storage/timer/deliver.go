package timer

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/gantrymq/gantry/message"
)

// Besides times, deliver returns these.
const (
	atOnce   = 0
	onRecord = math.MaxInt64 // when the next record has been dispatched
)

// deliver finishes a portion of the units that are due, slot by slot. It returns the
// time at which there is more to do.
func (s *schedule) deliver(ctx context.Context) (next int64, err error) {
	for range 2 * portion {
		if s.current == nil {
			s.current = s.open(s.wheel.readTime)
		}
		o := s.current
		next = o.time + s.env.Precision
		if len(o.entries) > 0 {
			next = o.entries[0].due
		}
		switch {
		case !o.ready():
			err = s.fill(o)
		case next > s.horizon:
			s.deliveredTo = min(s.horizon, o.time+s.env.Precision)
			return next, nil
		case len(o.entries) > 0:
			var finished bool
			if finished, err = s.finish(ctx, o); !finished {
				return onRecord, err
			}
		case s.next < s.rolledTo: // a rolled copy may be due in the next slot
			return onRecord, nil
		default:
			s.deliveredTo = next
			s.moveTo(s.wheel.nextUsed(s.env.floor(s.horizon)))
		}
		if err != nil {
			return 0, err
		}
	}
	return atOnce, nil
}

// readAhead brings a portion of the next slot into memory, so that its first timers
// are not late. It reports whether there is more.
func (s *schedule) readAhead() (more bool, err error) {
	if s.ahead == nil {
		s.ahead = s.open(s.wheel.readTime + s.env.Precision)
	}
	if !s.ahead.ready() {
		err = s.fill(s.ahead)
	}
	return !s.ahead.ready(), err
}

// finish delivers, rolls or drops the first entry of o. On a follower the entry
// stays until its outcome has arrived.
func (s *schedule) finish(ctx context.Context, o *openSlot) (finished bool, err error) {
	e := o.entries[0]
	at, done := s.outcomes.take(e.id)
	switch {
	case done:
		s.slotBegan = min(s.slotBegan, at)
	case !e.rolls && o.cancelled.has(e.target):
		if !s.following && o.cancelled[e.target] < e.at {
			if err := s.cancelAgain(ctx, e); err != nil {
				return false, err
			}
		}
	case !s.following:
		if err := s.putOutcome(ctx, e); err != nil {
			return false, err
		}
	case s.outcomes.passed > o.time+passGrace:
		s.doubts++
	default:
		return false, nil
	}
	heap.Pop(&o.entries)
	o.begun = true
	s.uncount(e)
	return true, nil
}

// putOutcome appends the delivery or the rolled copy of an entry to the commit log.
func (s *schedule) putOutcome(ctx context.Context, e entry) error {
	r, ok, err := s.read(e.at)
	if !ok {
		return err
	}
	m := s.view.Decode().Message
	m.Properties = setNumber(setNumber(m.Properties, propEnqueued, e.written), propDequeued, s.env.Now())
	if e.rolls {
		m.Properties = setNumber(m.Properties, propRolls, r.rolls+1)
	} else {
		m.Topic, m.QueueID = strings.Clone(r.topic), r.queueID
	}
	if r.topic == message.TimerTopic { // its delivery would be a timer again
		err = fmt.Errorf("%s is %s: %w", message.PropRealTopic, r.topic, message.ErrMessageIllegal)
	} else {
		err = s.env.Log.Put(ctx, &m)
	}
	switch {
	case isUnstorable(err):
		s.env.Damage(fmt.Errorf("timer at %d cannot be delivered: %w", e.at, err))
	case err != nil:
		return err
	case e.rolls:
		s.rolledTo = s.env.Log.Bounds().Assigned
	default:
		s.wheel.count(e.topicHash, TopicStats{Delivered: 1})
	}
	return nil
}

// cancelAgain puts a cancellation behind a rolled copy. The first one lies before the
// copy and expires earlier, and a rebuild would then take the copy for pending.
func (s *schedule) cancelAgain(ctx context.Context, e entry) error {
	r, ok, err := s.read(e.at)
	if !ok || r.rolls == 0 {
		return err
	}
	m := Cancellation(r.topic, r.key, r.slot+1)
	Wrap(m, r.slot+1, 1)
	if err := s.env.Log.Put(ctx, m); !isUnstorable(err) {
		return err
	}
	return nil
}

// isUnstorable reports whether a put failed for its message, so that it always will.
func isUnstorable(err error) bool {
	return errors.Is(err, message.ErrMessageIllegal) || errors.Is(err, message.ErrPropertiesSizeExceeded)
}

// conclude prepares the files for a stop. A follower first drops the units whose
// outcomes it has read; a broker makes its store a follower when it shuts down.
func (s *schedule) conclude(ctx context.Context) (err error) {
	for next := int64(atOnce); s.following && next == atOnce; {
		s.horizon = s.clock()
		if next, err = s.deliver(ctx); err != nil {
			return err
		}
	}
	_, err = s.settle()
	return err
}

// settle ends a slot that is delivered in part: what remains moves to the next one.
// A Java broker would deliver the whole slot again. settle reports whether all
// pending units are now without an outcome.
func (s *schedule) settle() (settled bool, err error) {
	o := s.current
	switch {
	case len(s.outcomes.byTimer) > 0:
		return false, nil
	case o == nil || !o.begun:
		return true, nil
	}
	for !o.ready() && err == nil {
		err = s.fill(o)
	}
	if err != nil || len(o.runs) > 0 {
		return false, err
	}
	s.moveTo(o.time + s.env.Precision)
	for ; len(o.entries) > 0; heap.Pop(&o.entries) {
		e := o.entries[0]
		s.uncount(e)
		r, ok, err := s.read(e.at)
		if err != nil {
			return false, err
		}
		if ok && !o.cancelled.has(e.target) {
			s.add(&r)
		}
	}
	return true, nil
}
