package timer

import (
	"context"
	"fmt"

	"github.com/gantrymq/gantry/internal/storage/readahead"
	"github.com/gantrymq/gantry/message"
)

// batchSize is the number of records or units that one step handles.
const batchSize = 256

// schedule is the in-memory state of an Engine. After any error it is dropped and loaded
// again, so errors are handled by the same code as crashes.
type schedule struct {
	env *Env
	reader

	hadWheelFile bool // see Engine.RebuildIfLost

	units     *unitLog
	wheel     *wheel
	next      message.QueueOffset // the next record of the timer topic to schedule
	positions [batchSize]message.PhysicalOffset
	spans     [batchSize]readahead.Span // of positions

	current, ahead *openSlot // the slot of the read time and the next one; nil until needed
	scout          scout

	// horizon is the time up to which timers may be delivered: every record that was
	// appended before it has been scheduled. Delivering beyond it could miss a
	// cancellation or an earlier timer that is appended but not yet dispatched.
	//
	// To advance the horizon, a master notes the current time and the end of the timer
	// topic in mark. When next has reached mark.offset, the horizon moves to mark.time.
	horizon int64
	mark    struct {
		time   int64
		offset message.QueueOffset
	}
	rolledTo    message.QueueOffset // the end of the timer topic after the last roll; the slot stays open until next is there
	deliveredTo int64               // see Stats.DeliveredTo

	unmatched unmatched
	// slotScanFrom is a commit log position at or before the delivery and roll records of
	// the current slot's units.
	slotScanFrom message.PhysicalOffset
	// mismatches counts units for which no delivery or roll record came, and roll records
	// for which no unit came. The wheel may then be wrong, so a master rebuilds it before
	// it delivers anything.
	mismatches int64
	loaded     int64 // when the schedule was loaded

	saver saver
}

func newSchedule(env *Env, isSlave bool) *schedule {
	return &schedule{env: env, reader: reader{env: env, isSlave: isSlave}, wheel: newWheel(env.Precision), loaded: env.Now()}
}

// enqueue schedules the next batch of records of the timer topic, as far as they lie
// before limit. It reports whether there may be more.
func (s *schedule) enqueue(ctx context.Context, limit message.PhysicalOffset) (more bool, err error) {
	return s.readQueue(ctx, limit, func(r *record) {
		// With an empty wheel the read time may be stale, or come from a wrong clock, so
		// restart it at the record's store time.
		if s.wheel.empty() {
			// Go back at most one turn of the wheel: delivery advances slot by slot, and
			// would take very long to return from a corrupt store time.
			s.moveTo(s.env.floor(max(min(r.stored, s.env.Now()), s.clock()-Slots*s.env.Precision)))
		}
		s.addNew(r)
	})
}

// enqueueAll schedules all records before limit.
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

// readQueue passes the next batch of the timer topic to take, as far as it lies
// before limit. It reports whether there may be more.
func (s *schedule) readQueue(ctx context.Context, limit message.PhysicalOffset, take func(*record)) (more bool, err error) {
	if first := s.env.Log.Bounds().QueueFirst; s.next < first {
		if !s.isSlave { // a slave's log may begin anywhere
			s.env.Deleted(int64(first - s.next))
		}
		s.next = first
	}
	positions, err := s.env.Log.Positions(s.next, s.positions[:0])
	if err != nil {
		return false, err
	}
	spans, named := s.spans[:0], 0
	for _, at := range positions {
		spans = append(spans, readahead.Span{At: at})
	}
	var r record
	for i, at := range positions {
		if at >= limit {
			return false, nil
		}
		if i == named {
			named += s.env.Ahead.Next(readahead.Due, spans[i:])
		}
		var ok bool
		if at < 0 {
			s.env.Damage(fmt.Errorf("timer lost: the queue of %s has no record at offset %d", message.TimerTopic, s.next))
		} else if r, ok, err = s.readQueued(s.next, at); err != nil {
			return false, err
		}
		if ok {
			take(&r)
		}
		s.next++
	}
	return len(positions) == batchSize, s.spill(ctx)
}

// addNew is add for a record that is scheduled for the first time. It also counts a new
// timer in the statistics.
func (s *schedule) addNew(r *record) {
	s.add(r)
	if r.rolls > 0 || r.cancels != "" {
		return
	}
	id := s.wheel.idOf(r.topic)
	s.wheel.count(id, TopicStats{Scheduled: 1})
	if s.env.Scheduled != nil && r.stored >= s.env.started { // r.topic is valid only until the next read
		s.env.Scheduled(s.wheel.topics[id].Topic, r.due(s.env.Precision)-r.bornOrStored())
	}
}

// add appends a unit for a record and links it into its slot. The slot in which a far
// timer is rolled is computed from the record's store time and not from the clock, so
// that a slave, or a restart, chooses the same slot. A record whose slot has passed goes
// into the current slot.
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
		id := s.wheel.idOf(r.topic)
		u.Reserved = int64(id.index)
		s.wheel.count(id, TopicStats{Pending: 1})
	}
	pos, raw := s.units.append(u)
	s.wheel.add(pos, u, raw)
	s.scout.noteAdded(u)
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
	s.slotScanFrom = s.knownTo()
}

// knownTo returns the commit log position up to which this schedule knows all delivery
// and roll records, because it has read or written them.
func (s *schedule) knownTo() message.PhysicalOffset {
	if s.isSlave {
		return s.unmatched.readTo
	}
	return s.env.Log.Bounds().End
}

// clock returns the time up to which timers are due. A slave uses the store time of the
// last record that it has read, so that it does not run ahead of its master.
func (s *schedule) clock() int64 {
	if s.isSlave {
		return min(s.unmatched.logTime, s.env.Now())
	}
	return s.env.Now()
}

// catchUp schedules the next batch of new records and advances the horizon.
func (s *schedule) catchUp(ctx context.Context) (more bool, err error) {
	if s.isSlave {
		return s.catchUpAsSlave(ctx)
	}
	if s.mark.time == 0 {
		s.mark.time = s.env.Now()
		s.mark.offset = s.env.Log.Bounds().Assigned
	}
	more, err = s.enqueue(ctx, maxOffset)
	if s.next >= s.mark.offset {
		s.horizon, s.mark.time = s.mark.time, 0
	}
	s.horizon = min(s.horizon, s.env.Now()) // the clock may have been set back
	return more, err
}

// catchUpAsSlave is catchUp for a slave, which also reads the master's delivery and roll
// records.
func (s *schedule) catchUpAsSlave(ctx context.Context) (more bool, err error) {
	b := s.env.Log.Bounds()
	if s.wheel.empty() && s.next >= b.QueueEnd { // nothing is pending, so the log need not be read
		s.unmatched = unmatched{readTo: max(b.Dispatched, s.unmatched.readTo)}
		s.slotScanFrom = s.unmatched.readTo
		return false, nil
	}
	if err := s.unmatched.read(ctx, s.env.Log, b.Dispatched, batchSize, s.wheel.readTime); err != nil {
		return false, err
	}
	s.horizon = s.clock()
	return s.unmatched.readTo < b.Dispatched, s.enqueueAll(ctx, s.unmatched.readTo)
}

// step schedules, delivers and reads ahead, and returns the time at which there is more to do.
func (s *schedule) step(ctx context.Context) (next int64, err error) {
	unscheduled, err := s.catchUp(ctx)
	if err != nil {
		return 0, err
	}
	if next, err = s.deliver(ctx); err != nil {
		return 0, err
	}
	unscouted := s.scoutBatch()
	unread, err := s.readAhead()
	switch {
	case unscheduled || unscouted || unread || next == atOnce:
		return atOnce, err
	case s.isSlave || s.mark.time != 0: // the horizon waits for the log, not for the clock
		return onRecord, err
	}
	return next, err
}
