package timer

import (
	"context"
	"fmt"

	"github.com/gantrymq/gantry/message"
)

// portion is the number of records or units that one step takes.
const portion = 256

// schedule is the state of a working Engine. After any error it is dropped and
// loaded again, as after a crash.
type schedule struct {
	env *Env
	reader
	following bool // another store delivers, and the outcomes arrive in the log

	units     *unitLog
	wheel     *wheel
	next      message.QueueOffset // the records before it have their units
	positions [portion]message.PhysicalOffset

	current, ahead *openSlot // of the read time and the one behind it; nil until needed

	// All records that were put before the time horizon have their units. Delivery
	// stops there, so that it misses no cancellation and keeps the order. The horizon
	// moves to mark.time when next has reached mark.offset.
	horizon int64
	mark    struct {
		time   int64
		offset message.QueueOffset
	}
	rolledTo    message.QueueOffset // the read time waits until next has reached it
	deliveredTo int64

	outcomes outcomes
	// slotBegan is at or before the outcomes of the current slot's units.
	slotBegan message.PhysicalOffset
	// doubts counts the units and rolled copies that could not be matched with each
	// other. The wheel may then be wrong, and is rebuilt before it is delivered from.
	doubts int64
	loaded int64 // time

	saver saver
}

func newSchedule(env *Env, following bool) *schedule {
	return &schedule{env: env, reader: reader{env: env}, following: following, wheel: newWheel(env.Precision), loaded: env.Now()}
}

// enqueue gives units to the next portion of records, as far as they lie before
// limit. It reports whether there may be more.
func (s *schedule) enqueue(ctx context.Context, limit message.PhysicalOffset) (more bool, err error) {
	return s.readQueue(ctx, limit, func(r *record) {
		if s.wheel.empty() { // the read time may be of long ago, or of a clock that was wrong
			// Delivery goes on slot by slot, so a damaged store time must not lead far back.
			s.moveTo(s.env.floor(max(min(r.stored, s.env.Now()), s.clock()-Slots*s.env.Precision)))
		}
		s.addNew(r)
	})
}

// enqueueAll gives units to all records before limit.
func (s *schedule) enqueueAll(ctx context.Context, limit message.PhysicalOffset) error {
	for {
		if more, err := s.enqueue(ctx, limit); !more || err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// readQueue passes the next portion of the timer topic to take, as far as it lies
// before limit. It reports whether there may be more.
func (s *schedule) readQueue(ctx context.Context, limit message.PhysicalOffset, take func(*record)) (more bool, err error) {
	if first := s.env.Log.Bounds().QueueFirst; s.next < first {
		if !s.following { // a follower's log may begin anywhere
			s.env.Damage(fmt.Errorf("%d timers lost: they went with the log's files before they were scheduled", first-s.next))
		}
		s.next = first
	}
	positions, err := s.env.Log.Positions(s.next, s.positions[:0])
	if err != nil {
		return false, err
	}
	var r record
	for _, at := range positions {
		if at >= limit {
			return false, nil
		}
		var ok bool
		if at < 0 {
			s.env.Damage(fmt.Errorf("timer lost: the queue of %s has no record at offset %d", message.TimerTopic, s.next))
		} else if r, ok, err = s.read(at); err != nil {
			return false, err
		}
		if ok {
			take(&r)
		}
		s.next++
	}
	return len(positions) == portion, s.spill(ctx)
}

// addNew is add for a record that has had no unit.
func (s *schedule) addNew(r *record) {
	s.add(r)
	if r.rolls == 0 && r.cancels == "" {
		s.wheel.count(message.JavaHash(r.topic), TopicStats{Scheduled: 1})
	}
}

// add gives a record its unit. The slot of a roll follows from the store time, so
// that a follower and a restart choose the same one. A record whose slot has passed
// goes into the current one.
func (s *schedule) add(r *record) {
	now, final := s.env.Now(), s.env.floor(r.slot)
	slot := max(s.env.place(final, min(r.stored, now)), s.wheel.readTime)
	u := Unit{
		Prev: s.wheel.last(slot), Magic: magicUnit, Physical: r.at, Size: r.size, TopicHash: message.JavaHash(r.topic),
		Delay: int32(min(max(slot-s.env.floor(now), 0), s.env.RollSlots*s.env.Precision)),
	}
	u.Written = slot - int64(u.Delay)
	if slot < final {
		u.Magic |= magicRoll
	}
	if r.cancels != "" {
		u.Magic |= magicCancel
	} else {
		s.wheel.count(u.TopicHash, TopicStats{Topic: r.topic, Pending: 1})
	}
	pos, raw := s.units.append(u)
	s.wheel.add(pos, u, raw)
	for _, o := range []*openSlot{s.current, s.ahead} {
		if o != nil {
			o.extend(pos, u, r)
		}
	}
}

// moveTo ends the current slot and makes another one current.
func (s *schedule) moveTo(readTime int64) {
	s.wheel.moveTo(readTime)
	s.current, s.ahead = s.ahead, nil
	if s.current != nil && s.current.time != readTime {
		s.current = nil
	}
	s.slotBegan = s.knownTo()
}

// knownTo returns the position up to which all outcomes were either read or made
// by this schedule.
func (s *schedule) knownTo() message.PhysicalOffset {
	if s.following {
		return s.outcomes.readTo
	}
	return s.env.Log.Bounds().End
}

// clock returns the time that delivery may reach. A follower takes it from the log.
func (s *schedule) clock() int64 {
	if s.following {
		return min(s.outcomes.logTime, s.env.Now())
	}
	return s.env.Now()
}

// catchUp takes the next portion of new records and moves the horizon.
func (s *schedule) catchUp(ctx context.Context) (more bool, err error) {
	if s.following {
		return s.watch(ctx)
	}
	if s.mark.time == 0 {
		s.mark.time = s.env.Now()
		s.mark.offset = s.env.Log.Bounds().Assigned
	}
	more, err = s.enqueue(ctx, nowhere)
	if s.next >= s.mark.offset {
		s.horizon, s.mark.time = s.mark.time, 0
	}
	s.horizon = min(s.horizon, s.env.Now()) // the clock may have been set back
	return more, err
}

// watch is catchUp for a follower: it reads the outcomes too.
func (s *schedule) watch(ctx context.Context) (more bool, err error) {
	b := s.env.Log.Bounds()
	if s.wheel.empty() && s.next >= b.QueueEnd { // no outcome can be of use
		s.outcomes = outcomes{readTo: max(b.Dispatched, s.outcomes.readTo)}
		s.slotBegan = s.outcomes.readTo
		return false, nil
	}
	if err := s.outcomes.read(ctx, s.env.Log, b.Dispatched, portion, s.wheel.readTime); err != nil {
		return false, err
	}
	s.horizon = s.clock()
	return s.outcomes.readTo < b.Dispatched, s.enqueueAll(ctx, s.outcomes.readTo)
}

// step schedules, delivers and reads ahead, and returns when there is more to do.
func (s *schedule) step(ctx context.Context) (next int64, err error) {
	unscheduled, err := s.catchUp(ctx)
	if err != nil {
		return 0, err
	}
	if next, err = s.deliver(ctx); err != nil {
		return 0, err
	}
	unread, err := s.readAhead()
	switch {
	case unscheduled || unread || next == atOnce:
		return atOnce, err
	case s.following || s.mark.time != 0: // the horizon waits for the log, not for the clock
		return onRecord, err
	}
	return next, err
}
