package timer

import (
	"container/heap"
	"fmt"
	"math"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/readahead"
	"github.com/gantrymq/gantry/message"
)

// maxEntries bounds how many timers of one slot are in memory. A larger slot is loaded in
// the order of sending as entries are delivered, so a timer that was sent late may be
// delivered after its turn.
const maxEntries = 1 << 18

// entry is a timer of an open slot: the fields of its unit and its record that delivery
// needs.
type entry struct {
	due            int64
	at             message.PhysicalOffset
	id, target     digest // for matching delivery or roll records, and cancellations
	written        int64
	topic          topicID
	size           int32
	rolls, cancels bool
}

func (e entry) span() readahead.Span { return readahead.Span{At: e.at, Size: e.size} }

// entries is a heap ordered by due time, then by position in the commit log.
type entries []entry

func (h entries) Len() int      { return len(h) }
func (h entries) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h entries) Less(i, j int) bool {
	return h[i].due < h[j].due || (h[i].due == h[j].due && h[i].at < h[j].at)
}
func (h *entries) Push(x any) { *h = append(*h, x.(entry)) }

// Pop returns nothing: callers read the first entry beforehand.
func (h *entries) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}

// A run is n consecutive units of a slot's chain, the linked list of its timers in the
// timer log. last is the position of the newest of them in that log.
type run struct {
	last int64
	n    int
}

// openSlot is a slot that is being loaded into memory or delivered. Its chain links from
// the newest unit to the oldest, but the oldest must be loaded first, and all
// cancellations must be known before any timer is delivered. So the chain is walked
// twice. The first walk collects the cancellations and splits the chain into runs. The
// second turns the runs into entries, oldest run first.
type openSlot struct {
	time      int64
	unwalked  int64 // the position at which the first walk continues, or -1 when it is done
	runs      []run // the runs that are not yet turned into entries, newest first
	cancelled cancellations
	cancelsTo int64 // cancelled includes the cancellations of later slots up to this time
	entries   entries
	named     int  // how many of the first entries have been named to Env.Ahead
	begun     bool // at least one entry has been finished
	// unseen is the sum of the CRCs of the units that the first walk has not reached yet.
	// If it is not 0 after the walk, the timer log has been corrupted since it was loaded.
	unseen int64
}

func (s *schedule) open(slot int64) *openSlot {
	o := &openSlot{time: slot, unwalked: -1, cancelled: make(cancellations), cancelsTo: slot}
	if c := s.wheel.chains[slot]; c != nil {
		o.unwalked, o.unseen = c.Last, c.sum
	}
	return o
}

// ready reports whether enough of the slot is loaded to deliver its first entry.
func (o *openSlot) ready() bool {
	return o.unwalked < 0 && (len(o.runs) == 0 || len(o.entries) >= maxEntries)
}

// pop removes the first entry.
func (o *openSlot) pop() {
	heap.Pop(&o.entries)
	o.named = max(o.named-1, 0)
}

// extend adds a unit that was scheduled after the slot was opened. It ignores units of
// other slots, except for cancellations up to cancelsTo.
func (o *openSlot) extend(pos int64, u Unit, r *record) {
	switch slot := u.Due(); {
	case slot < o.time || slot > o.cancelsTo:
	case u.Cancels() && !u.rolls():
		o.cancelled.add(r)
	case slot > o.time:
	case len(o.runs) > 0 && o.runs[0].last == u.Prev && o.runs[0].n < batchSize:
		o.runs[0] = run{pos, o.runs[0].n + 1}
	default:
		o.runs = slices.Insert(o.runs, 0, run{pos, 1})
	}
}

// fill loads one batch of o: it continues the first walk, or turns the oldest run into entries.
func (s *schedule) fill(o *openSlot) error {
	if o.unwalked < 0 {
		oldest := o.runs[len(o.runs)-1]
		o.runs = o.runs[:len(o.runs)-1]
		timers, _, err := s.collect(oldest, func(u Unit) bool { return !isFinalCancellation(u) })
		if err != nil {
			return err
		}
		return s.visitRecords(timers, func(u Unit) error { return s.makeEntry(o, u) })
	}
	next := run{o.unwalked, batchSize}
	o.runs = append(o.runs, next)
	cancels, unwalked, err := s.collect(next, func(u Unit) bool {
		o.unseen -= unitSum(s.units.lastRead[:])
		return isFinalCancellation(u)
	})
	if err != nil {
		return err
	}
	o.unwalked = unwalked
	if o.unwalked < 0 && o.unseen != 0 {
		return base.Corruptf(LogDir, next.last, "the units for time %d have changed", o.time)
	}
	return s.noteCancellations(o, cancels)
}

// isFinalCancellation reports whether u is a cancellation in its final slot.
func isFinalCancellation(u Unit) bool { return u.Cancels() && !u.rolls() }

func (s *schedule) noteCancellations(o *openSlot, units []Unit) error {
	return s.visitRecords(units, func(u Unit) error { return s.addCancellation(o.cancelled, u) })
}

// cancelUpTo adds to o the cancellations of the later slots, up to the slot of the time
// due. This matters after timerPrecisionMs was lowered: a timer keeps the slot that it
// got under the coarser precision, while its cancellation gets a later one.
func (s *schedule) cancelUpTo(o *openSlot, due int64) error {
	for step := s.env.Precision; o.cancelsTo < SlotOf(due, step); o.cancelsTo += step {
		cancels, _, err := s.collect(run{s.wheel.last(o.cancelsTo + step), math.MaxInt}, isFinalCancellation)
		if err == nil {
			err = s.noteCancellations(o, cancels)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *schedule) addCancellation(c cancellations, u Unit) error {
	r, ok, err := s.read(u.Physical)
	switch {
	case !ok:
	case r.cancels == "": // it would cancel all timers without a key
		s.env.Damage(fmt.Errorf("cancellation at %d lost: it has no %s: %w", r.at, PropCancels, base.ErrCorrupt))
	default:
		c.add(&r)
	}
	return err
}

// collect walks a run, which the chain's end may cut short. It returns the units that wanted
// chooses and that have not been copied forward, and the position of the unit before the run, or -1.
func (s *schedule) collect(r run, wanted func(Unit) bool) (units []Unit, before int64, err error) {
	pos := r.last
	for i := 0; i < r.n && pos >= 0; i++ {
		u, err := s.units.unit(pos)
		if err != nil {
			return nil, 0, err
		}
		if wanted(u) && u.Physical >= s.wheel.copiedTo {
			units = append(units, u)
		}
		pos = u.Prev
	}
	return units, pos, nil
}

func (s *schedule) makeEntry(o *openSlot, u Unit) error {
	e := entry{at: u.Physical, size: u.Size, written: u.Written, topic: u.topic(), rolls: u.rolls(), cancels: u.Cancels()}
	r, ok, err := s.read(u.Physical)
	if !ok {
		s.uncount(e)
		return err
	}
	if !e.cancels {
		e.topic = s.wheel.recount(e.topic, r.topic)
	}
	e.due, e.id, e.target = r.due(s.env.Precision), r.digest(), r.target(r.key)
	// A roll has no due time of its own. Spread the rolls over the slot by their store
	// times.
	if e.rolls {
		e.due = o.time + 1 + r.stored%s.env.Precision
	}
	// The record's time lies far after its slot, so it is corrupt. Waiting for it would
	// block all later timers.
	if latest := o.time + s.env.Precision + maxPrecision; e.due > latest {
		s.env.Damage(fmt.Errorf("timer at %d was scheduled for %d, but its %s is %d; it is delivered as scheduled: %w", e.at, o.time, propSlot, r.slot, base.ErrCorrupt))
		e.due = latest
	}
	heap.Push(&o.entries, e)
	return s.cancelUpTo(o, e.due)
}

// uncount decrements the number of pending timers of an entry's topic.
func (s *schedule) uncount(e entry) {
	if !e.cancels {
		s.wheel.count(e.topic, TopicStats{Pending: -1})
	}
}
