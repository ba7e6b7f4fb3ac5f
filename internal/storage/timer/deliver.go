package timer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/gantrymq/gantry/message"
)

// Special values for the time of the next step, as deliver and step return it.
const (
	atOnce   = 0
	onRecord = math.MaxInt64 // when the next record has been dispatched
)

// deliver processes one batch of due timers, slot by slot, and advances the read time. It
// returns the time at which there is more to do.
func (s *schedule) deliver(ctx context.Context) (next int64, err error) {
	for range 2 * batchSize {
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
			s.scoutBatch() // overdue slots would otherwise be read one after the other
			err = s.fill(o)
		case next > s.horizon:
			s.deliveredTo = min(s.horizon, o.time+s.env.Precision)
			return next, nil
		case len(o.entries) > 0:
			var finished bool
			if finished, err = s.finish(ctx, o); !finished {
				return onRecord, err
			}
		case s.next < s.rolledTo: // schedule the roll records first: one may be due in the next slot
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

// readAhead loads one batch of the next slot into memory, so that the first timers of
// that slot are not late. It reports whether more remains to be loaded.
func (s *schedule) readAhead() (more bool, err error) {
	if s.ahead == nil {
		s.ahead = s.open(s.wheel.readTime + s.env.Precision)
	}
	if !s.ahead.ready() {
		err = s.fill(s.ahead)
	}
	return !s.ahead.ready(), err
}

// finish processes the first entry of o. It drops the entry if its delivery or roll
// record is already in the commit log, or if it is cancelled or erased. Otherwise a master
// delivers or rolls it.
//
// A slave cannot do that, and returns false until the master's record has arrived. If the
// master's deliveries are already more than skipGrace past the slot, that record will not
// come: the slave drops the entry and counts a mismatch.
func (s *schedule) finish(ctx context.Context, o *openSlot) (finished bool, err error) {
	e := o.entries[0]
	isErased, err := s.env.isErased(e.at)
	if err != nil {
		return false, err
	}
	at, done := s.unmatched.take(e.id)
	switch {
	case done:
		s.slotScanFrom = min(s.slotScanFrom, at)
	case isErased:
	case !e.rolls && o.cancelled.has(e.target):
		if !s.isSlave && o.cancelled[e.target] < e.at {
			if err := s.cancelAgain(ctx, e); err != nil {
				return false, err
			}
		}
	case !s.isSlave:
		s.nameNextEntries(o)
		if err := s.deliverOrRoll(ctx, e); err != nil {
			return false, err
		}
	case s.unmatched.deliveredSlot > o.time+skipGrace:
		s.mismatches++
	default:
		return false, nil
	}
	o.pop()
	o.begun = true
	s.uncount(e)
	return true, nil
}

// deliverOrRoll appends the delivery or roll record of an entry to the commit log. A
// timer that is unreadable or can never be stored is reported as corruption and skipped.
func (s *schedule) deliverOrRoll(ctx context.Context, e entry) error {
	r, ok, err := s.read(e.at)
	if !ok {
		return err
	}
	if err := s.cancelReplaced(ctx, &r); err != nil {
		return err
	}
	m := handedOn(&s.view, e.written, s.env.Now())
	m.Properties = m.Properties.Delete(propReplaces)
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
		s.wheel.count(e.topic, TopicStats{Delivered: 1})
	}
	return nil
}

// handedOn returns the message of a timer with what its delivery and roll records have in common.
func handedOn(v *message.View, enqueued, now int64) message.Message {
	m := v.Decode().Message
	m.Properties = setNumber(setNumber(m.Properties.Delete(propRollLabel), propEnqueued, enqueued), propDequeued, now)
	return m
}

// cancelAgain repeats the cancellation of a timer that was rolled or sent again after it was
// cancelled. The first cancellation lies before that record in the commit log, so retention
// deletes it first. A rebuild would then find the record alone, and deliver the cancelled timer.
func (s *schedule) cancelAgain(ctx context.Context, e entry) error {
	r, ok, err := s.read(e.at)
	if !ok {
		return err
	}
	return putCancellation(ctx, s.env.Log, r.identity)
}

// putCancellation appends a cancellation for the very slot of a timer.
func putCancellation(ctx context.Context, log Log, id identity) error {
	m := Cancellation(id.topic, id.key, id.slot+1)
	Wrap(m, id.slot+1, 1)
	if err := log.Put(ctx, m); !isUnstorable(err) {
		return err
	}
	return nil
}

// isUnstorable reports whether a put failed because of the message itself, so that a
// retry would fail too.
func isUnstorable(err error) bool {
	return errors.Is(err, message.ErrMessageIllegal) || errors.Is(err, message.ErrPropertiesSizeExceeded)
}

// prepareStop brings the schedule into a state that a Java broker can resume from. A
// slave first drops the units whose delivery or roll records it has read. This applies to
// a master too, because a broker makes its store a slave when it shuts down.
func (s *schedule) prepareStop(ctx context.Context) error {
	if err := s.dropDue(ctx); err != nil {
		return err
	}
	_, err := s.closePartialSlot()
	return err
}

// dropDue makes a slave drop all units that are finished by the time of its log.
func (s *schedule) dropDue(ctx context.Context) (err error) {
	for next := int64(atOnce); s.isSlave && next == atOnce && err == nil; {
		s.horizon = s.clock()
		next, err = s.deliver(ctx)
	}
	return err
}

// closePartialSlot ends a partly delivered slot by moving its remaining timers to the
// next slot. The checkpoint can only name a whole slot, so a Java broker would otherwise
// deliver all of the slot again.
//
// It reports whether the wheel now holds only timers that are neither delivered nor
// rolled. It changes nothing and returns false if there are unmatched delivery or roll
// records, or if the rest of the slot does not fit into memory.
func (s *schedule) closePartialSlot() (closed bool, err error) {
	if len(s.unmatched.byTimer) > 0 {
		return false, nil
	}
	return s.moveRestOfSlot()
}

// moveRestOfSlot is closePartialSlot whether or not there are unmatched records. Afterwards the
// wheel has no unit that finish has processed.
func (s *schedule) moveRestOfSlot() (closed bool, err error) {
	o := s.current
	if o == nil || !o.begun {
		return true, nil
	}
	for !o.ready() && err == nil {
		err = s.fill(o)
	}
	if err != nil || len(o.runs) > 0 {
		return false, err
	}
	s.moveTo(o.time + s.env.Precision)
	for ; len(o.entries) > 0; o.pop() {
		s.nameNextEntries(o)
		e := o.entries[0]
		s.uncount(e)
		if err := s.moveEntry(o, e); err != nil {
			return false, err
		}
	}
	return true, nil
}

// moveEntry schedules an entry of o again, unless it is cancelled. One that lies after its
// cancellation moves together with it, because finish has yet to repeat that; see cancelAgain.
func (s *schedule) moveEntry(o *openSlot, e entry) error {
	records := []message.PhysicalOffset{e.at}
	if at, cancelled := o.cancelled[e.target]; cancelled && at >= e.at {
		return nil
	} else if cancelled {
		records = []message.PhysicalOffset{at, e.at}
	}
	for _, at := range records {
		r, ok, err := s.read(at)
		if !ok {
			return err
		}
		s.add(&r)
	}
	return nil
}
