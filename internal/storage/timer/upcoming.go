package timer

import (
	"cmp"
	"context"
	"math"
	"runtime"
	"slices"

	"github.com/gantrymq/gantry/message"
)

// What one call of Upcoming may read, and what it reads before it lets the engine take a step.
// A record costs its size, but at least recordCost.
const (
	upcomingBytes = 128 << 20
	turnBytes     = 256 << 10
	recordCost    = 2 << 10
)

// upcomingTime ends a search on a busy machine or a slow disk before its client gives up, in ms.
const upcomingTime = 2000

// An Upcoming is the record of a pending timer.
type Upcoming struct {
	At  message.PhysicalOffset
	Due int64
}

// Upcoming returns n pending timers for the topics that match, those of the earliest slots, by
// their time. Unlike Pending it reads a bounded amount, and timers are delivered meanwhile.
// complete is false if it stopped early, so that earlier timers may be missing.
func (e *Engine) Upcoming(ctx context.Context, n int, match func(topic string) bool) (_ []Upcoming, complete bool, err error) {
	return e.upcoming(ctx, n, selection{match, func(_ topicID, t *TopicStats) bool { return match(t.Topic) }})
}

// UpcomingOf is Upcoming for one topic. It searches by the topic's hash, so it also finds the
// timers that are counted under another name because their units have no number of a topic.
func (e *Engine) UpcomingOf(ctx context.Context, n int, topic string) (_ []Upcoming, complete bool, err error) {
	hash := message.JavaHash(topic)
	return e.upcoming(ctx, n, selection{
		match:   func(name string) bool { return name == topic },
		mayHave: func(id topicID, _ *TopicStats) bool { return id.hash == hash },
	})
}

// A selection says which timers a search wants.
type selection struct {
	match   func(topic string) bool         // by the name in the record
	mayHave func(topicID, *TopicStats) bool // whether such timers may be counted under an id
}

func (e *Engine) upcoming(ctx context.Context, n int, wanted selection) (_ []Upcoming, complete bool, err error) {
	e.work.Lock()
	defer e.work.Unlock()
	if e.schedule == nil { // loading takes long, and Run does it
		return nil, e.env.Log.Bounds().QueueEnd == 0, nil
	}
	deadline := e.env.Now() + upcomingTime
	l, err := e.lookOut(ctx, n, n, wanted, deadline)
	list := l.result()
	// The far timers that were read may have turned out to be cancelled. The others would then never
	// be found, and a topic whose timers are all cancelled would seem to have some until they are due.
	if len(list) < n && l.far > n && err == nil && !l.stopped {
		l, err = e.lookOut(ctx, n, math.MaxInt, wanted, deadline)
		list = l.result()
	}
	hasReadAllFar := l.far <= l.maxFar && !l.leftOut
	return list, !l.stopped && (l.near >= n || hasReadAllFar), err
}

// lookOut walks the slots until it has n near timers. It reads at most maxFar far ones.
func (e *Engine) lookOut(ctx context.Context, n, maxFar int, wanted selection, deadline int64) (_ *lookout, err error) {
	l := &lookout{e: e, s: e.schedule, n: n, maxFar: maxFar, match: wanted.match, hashes: make(map[int32]bool), cancelled: make(cancellations)}
	l.turnEnd, l.deadline = turnBytes, deadline
	for id, t := range l.s.wheel.topics {
		if t.Pending > 0 && wanted.mayHave(id, t) {
			l.hashes[id.hash] = true
		}
	}
	if len(l.hashes) == 0 {
		return l, nil
	}
	for _, slot := range l.slots() {
		if err = l.walk(ctx, slot); err != nil || l.stopped || l.near >= n {
			break
		}
	}
	return l, err
}

// A lookout is a call of Upcoming in progress.
//
// A chain links from the newest unit to the oldest, so a cancellation is seen before its timer. A
// far timer is different: it waits in the slot in which it is rolled, earlier than it is due, and its
// cancellation may be in a later slot. So only near timers end the search, and cancellations are
// applied again at the end.
type lookout struct {
	e      *Engine
	s      *schedule
	n      int
	maxFar int
	match  func(topic string) bool
	hashes map[int32]bool // of the topics that may match

	found     []entry
	near, far int // the numbers of timers seen in their final slot, and before it
	cancelled cancellations

	spent, turnEnd int // in bytes
	deadline       int64
	stopped        bool
	leftOut        bool // timers of the slot that is being delivered are not in found
}

// slots returns the times of the slots that may have units of the topics, in order.
func (l *lookout) slots() []int64 {
	const mostMasks = 64 // more topics are in nearly every slot
	var masks []topicMask
	for hash := range l.hashes {
		masks = append(masks, maskOf(hash))
	}
	var times []int64
	for t, c := range l.s.wheel.chains {
		if len(masks) > mostMasks || slices.ContainsFunc(masks, c.topics.mayHave) {
			times = append(times, t)
		}
	}
	l.e.work.Unlock()
	defer l.relock()
	slices.Sort(times)
	return times
}

// relock takes Engine.work again. The search stops if the schedule was dropped meanwhile.
func (l *lookout) relock() {
	l.e.work.Lock()
	l.stopped = l.stopped || l.e.schedule != l.s
}

// walk collects the timers of a slot.
func (l *lookout) walk(ctx context.Context, slot int64) error {
	for pos := l.s.wheel.last(slot); pos >= 0 && l.near < l.n && !l.stopped && slot >= l.s.wheel.readTime; {
		if o := l.s.current; o != nil && o.time == slot && o.begun {
			l.takeRest(o)
			return nil
		}
		u, err := l.s.units.unit(pos)
		if err == nil {
			err = l.examine(u)
		}
		if err != nil {
			return err
		}
		pos = u.Prev
		if l.spent >= l.turnEnd {
			l.turnEnd, l.stopped = l.spent+turnBytes, l.spent >= upcomingBytes || l.e.env.Now() > l.deadline
			l.e.work.Unlock()
			runtime.Gosched()
			l.relock()
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

func (l *lookout) examine(u Unit) error {
	l.spent += UnitSize
	if !l.hashes[u.TopicHash] || u.Physical < l.s.wheel.copiedTo {
		return nil
	}
	if u.rolls() && !u.Cancels() && l.far >= l.maxFar {
		l.far++
		return nil
	}
	l.spent += max(int(u.Size), recordCost)
	// A record that cannot be read is left out. Its loss is reported when it is due.
	v, buf, err := l.s.env.Log.Read(u.Physical, l.s.buf)
	l.s.buf = buf
	if isLost(err) {
		return nil
	} else if err != nil {
		return err
	}
	r, ok := parseRecord(&v)
	_, finished := l.s.unmatched.byTimer[r.digest()]
	switch {
	case !ok || finished || !l.match(r.topic):
	case r.cancels != "":
		l.cancelled.add(&r)
	default:
		l.add(entry{due: r.due(l.s.env.Precision), at: r.at, target: r.target(r.key), rolls: u.rolls()})
	}
	return nil
}

// takeRest collects the timers that are left of the slot that is being delivered. Its chain still
// has the delivered ones.
func (l *lookout) takeRest(o *openSlot) {
	l.found = slices.DeleteFunc(l.found, func(e entry) bool { return !e.rolls && e.due <= o.time+l.s.env.Precision })
	l.near = 0 // all earlier slots are delivered
	l.leftOut = len(o.runs) > 0
	for _, e := range o.entries {
		switch t := l.s.wheel.topics[e.topic]; {
		case l.near >= l.n || t == nil || !l.match(t.Topic) || o.cancelled.has(e.target):
		case e.rolls: // the entry has the time of its roll, and not the timer's
			l.leftOut = true
		default:
			l.add(e)
		}
	}
}

func (l *lookout) add(e entry) {
	switch {
	case l.cancelled.has(e.target):
		return
	case e.rolls:
		l.far++
	default:
		l.near++
	}
	l.found = append(l.found, e)
}

func (l *lookout) result() (list []Upcoming) {
	for _, e := range l.found {
		if !l.cancelled.has(e.target) {
			list = append(list, Upcoming{e.at, e.due})
		}
	}
	slices.SortFunc(list, func(a, b Upcoming) int { return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(a.At, b.At)) })
	return list[:min(len(list), l.n)]
}
