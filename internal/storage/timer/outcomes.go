package timer

import (
	"context"

	"github.com/gantrymq/gantry/message"
)

const (
	// outcomeGrace is how long, in ms of the read time, an outcome waits for its unit.
	outcomeGrace = 5_000
	// passGrace is how far, in ms, deliveries must be beyond a slot to show that its
	// remaining timers were passed over.
	passGrace = 60_000
)

// outcomes holds the deliveries and rolled copies that were found in the commit
// log and have not met their units yet: those made before a restart, or by a leader.
type outcomes struct {
	byTimer map[digest]outcome
	readTo  message.PhysicalOffset
	logTime int64 // the store time at readTo
	passed  int64 // the slot of the last delivery that was read
}

type outcome struct {
	first  message.PhysicalOffset
	latest int64 // the last slot in which the unit can be
	count  int32 // a producer may send one message several times
	rolled bool
}

// read collects the outcomes among the records up to a position. It reads at most
// limit records, or all if limit is 0.
func (o *outcomes) read(ctx context.Context, log Log, to message.PhysicalOffset, limit int, readTime int64) (err error) {
	if o.readTo >= to {
		return nil
	}
	n := 0
	o.readTo, err = log.Scan(ctx, o.readTo, to, func(v *message.View) bool {
		o.logTime = v.StoreTimestamp
		if r, ok := parseRecord(v); ok {
			o.add(&r, readTime)
		}
		n++
		return n != limit
	})
	return err
}

func (o *outcomes) add(r *record, readTime int64) {
	id, ok := r.finishes()
	if !ok {
		return
	}
	if r.delivery && !r.unsorted {
		o.passed = r.slot
	}
	if o.byTimer == nil {
		o.byTimer = make(map[digest]outcome)
	}
	x, known := o.byTimer[id]
	if !known {
		x.first = r.at
	}
	o.byTimer[id] = outcome{x.first, max(r.stored, readTime) + outcomeGrace, x.count + 1, x.rolled || !r.delivery}
}

// take removes one outcome of a timer and returns a position at or before it.
func (o *outcomes) take(id digest) (message.PhysicalOffset, bool) {
	x, ok := o.byTimer[id]
	if x.count--; x.count > 0 {
		o.byTimer[id] = x
	} else if ok {
		delete(o.byTimer, id)
	}
	return x.first, ok
}

// expire removes the outcomes whose units would have been met by now, and returns
// how many of them were rolled copies. Their originals may still be in the wheel.
func (o *outcomes) expire(readTime int64) (rolled int64) {
	for id, x := range o.byTimer {
		if x.latest < readTime {
			delete(o.byTimer, id)
			if x.rolled {
				rolled++
			}
		}
	}
	if len(o.byTimer) == 0 {
		o.byTimer = nil // a map does not shrink
	}
	return rolled
}

// oldest returns the position of the oldest outcome.
func (o *outcomes) oldest() message.PhysicalOffset {
	at := nowhere
	for _, x := range o.byTimer {
		at = min(at, x.first)
	}
	return at
}
