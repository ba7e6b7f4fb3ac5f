package indexfile

import (
	"errors"

	"github.com/gantrymq/gantry/message"
)

// An outage begins with the first message that could not be indexed and ends
// when no message is missing any more.
type outage struct {
	cause     error
	from      message.PhysicalOffset // the first message that is missing
	skippedTo message.PhysicalOffset // the newest message that was left out
	pause     int64                  // ms
	nextTry   int64                  // ms
}

const (
	firstPause = 1000      // ms
	maxPause   = 60 * 1000 // ms
	// refillMessages bounds the work of one Put after an outage, so that the
	// caller's queues do not wait for the index.
	refillMessages = 512
)

// errEnough ends a portion of a refill.
var errEnough = errors.New("enough for now")

// degradeLocked begins or widens an outage for the messages that could not be put, of which
// phy is the first and last the last. A final failure has been reported already.
func (x *Index) degradeLocked(phy, last message.PhysicalOffset, err error) error {
	if x.mu.broken != nil {
		return err
	}
	if o := x.mu.outage; o != nil {
		o.from, o.skippedTo = min(o.from, phy), max(o.skippedTo, last)
		return err
	}
	x.impaired.Store(true)
	x.mu.outage = &outage{cause: err, from: phy, skippedTo: last, pause: firstPause, nextTry: x.opt.Now() + firstPause}
	x.opt.Logger.Warn("index leaves messages out", "physicalOffset", phy, "err", err)
	if x.opt.OnDegraded != nil {
		x.opt.OnDegraded(err)
	}
	return err
}

func (x *Index) putInOutageLocked(r *Record) error {
	o, phy := x.mu.outage, r.Physical
	if phy < o.from {
		return nil // in already
	}
	if phy == o.from && o.skippedTo == o.from {
		// The caller is retrying the same message.
		if err := x.insertLocked(r); err != nil {
			x.tryLaterLocked(err)
			return err
		}
		x.healLocked()
		return nil
	}
	o.skippedTo = max(o.skippedTo, phy)
	// A message at or before the newest indexed one may be offered again by a
	// replay; only a new one may end the outage.
	if phy < o.skippedTo || x.opt.Now() < o.nextTry {
		return nil
	}

	if x.opt.Refill == nil {
		if err := x.insertLocked(r); err != nil {
			x.tryLaterLocked(err)
			return x.mu.broken
		}
		if !x.mu.missing {
			x.mu.missing, x.mu.from = true, o.from
		}
		x.healLocked()
		return nil
	}

	err := x.refillLocked(phy)
	if err == nil {
		err = x.insertLocked(r)
	}
	switch {
	case errors.Is(err, errEnough):
		return nil // the next Put continues
	case err != nil:
		x.tryLaterLocked(err)
		return x.mu.broken
	}
	x.healLocked()
	return nil
}

// refillLocked adds the missing messages before a position, or one portion of them with errEnough.
func (x *Index) refillLocked(to message.PhysicalOffset) error {
	o := x.mu.outage
	n := 0
	return x.opt.Refill(o.from, to, func(p message.PhysicalOffset, t int64, hs []int32) error {
		if p <= x.mu.lastPhy || len(hs) == 0 {
			return nil
		}
		o.from = p
		if n++; n > refillMessages {
			return errEnough
		}
		return x.insertLocked(&Record{p, t, hs})
	})
}

// Heal works on an outage as the next Put would, for an index that gets none. All messages before end
// have been put. It adds one portion of those that are missing, and reports whether to call it again.
func (x *Index) Heal(end message.PhysicalOffset) (more bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	o := x.mu.outage
	if o == nil || x.opt.Refill == nil || x.usableLocked() != nil || end <= o.skippedTo || x.opt.Now() < o.nextTry {
		return false
	}
	err := x.refillLocked(end)
	switch {
	case x.commitLocked() != nil: // it has set the next try
	case errors.Is(err, errEnough):
		return true
	case err != nil:
		x.tryLaterLocked(err)
	default:
		x.healLocked()
	}
	return false
}

func (x *Index) tryLaterLocked(err error) {
	o := x.mu.outage
	o.cause = err
	o.pause = min(2*o.pause, maxPause)
	o.nextTry = x.opt.Now() + o.pause
}

func (x *Index) healLocked() {
	o := x.mu.outage
	x.mu.outage = nil
	x.opt.Logger.Info("index takes messages again", "physicalOffset", o.from, "missing", x.mu.missing)
	if x.opt.OnDegraded != nil {
		x.opt.OnDegraded(nil)
	}
}
