package commitlog

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// waitList holds goroutines that wait for a position of the log to be reached.
// Waiters are reused: after a warm-up waiting allocates nothing. The list that
// they come from belongs to one Log, not to the process, because their
// channels must not cross from one testing/synctest bubble into
// another.
type waitList struct {
	// armed counts the waiters. An advance of the position looks at it first, so
	// that it costs one load when there is no waiter. The order matters: a waiter
	// counts itself and then looks at the position again, the advancer moves the
	// position and then looks at the count.
	armed atomic.Int32
	// present counts the waiters too, and those answered that have not run yet.
	present atomic.Int32

	mu struct {
		sync.Mutex
		waiting []*waiter
		free    []*waiter
		final   error // set by shut: the answer to all later waiters

		// One timer serves all deadlines. It fires at alarm, which is at or before the
		// earliest of them, and zero while the timer is not running.
		timer *time.Timer
		alarm time.Time
	}
}

// waiter is one waiting goroutine.
type waiter struct {
	end      int64
	index    int        // in waiting; -1 when answered
	done     chan error // capacity 1, so that an answer never blocks
	deadline time.Time  // zero: none
	next     *waiter    // in the chain that reached is answering
}

// add registers a waiter for position end. If timeout is positive, the waiter is
// answered with ErrFlushTimeout after that time.
func (w *waitList) add(end int64, timeout time.Duration) *waiter {
	var deadline time.Time
	if timeout > 0 {
		deadline = time.Now().Add(timeout)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	var wt *waiter
	if n := len(w.mu.free); n > 0 {
		wt = w.mu.free[n-1]
		w.mu.free = w.mu.free[:n-1]
	} else {
		wt = &waiter{done: make(chan error, 1)}
	}
	wt.end, wt.deadline = end, deadline
	w.present.Add(1)
	if w.mu.final != nil {
		wt.index = -1
		wt.done <- w.mu.final
		return wt
	}
	wt.index = len(w.mu.waiting)
	w.mu.waiting = append(w.mu.waiting, wt)
	w.armed.Add(1)
	w.watchLocked(deadline)
	return wt
}

// watchLocked makes the timer fire at deadline or before.
func (w *waitList) watchLocked(deadline time.Time) {
	if deadline.IsZero() || !w.mu.alarm.IsZero() && !deadline.Before(w.mu.alarm) {
		return
	}
	w.mu.alarm = deadline
	if w.mu.timer == nil {
		w.mu.timer = time.AfterFunc(time.Until(deadline), w.expire)
	} else {
		w.mu.timer.Reset(time.Until(deadline))
	}
}

// expire answers the waiters whose deadline has come.
func (w *waitList) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.alarm = time.Time{}
	now := time.Now()
	for i := len(w.mu.waiting) - 1; i >= 0; i-- {
		if wt := w.mu.waiting[i]; wt.deadline.IsZero() || wt.deadline.After(now) {
			w.watchLocked(wt.deadline)
		} else {
			w.unlinkLocked(wt)
			wt.done <- ErrFlushTimeout
		}
	}
}

// unlinkLocked takes a waiter out of the list in constant time.
func (w *waitList) unlinkLocked(wt *waiter) {
	last := len(w.mu.waiting) - 1
	moved := w.mu.waiting[last]
	w.mu.waiting[wt.index] = moved
	moved.index = wt.index
	w.mu.waiting[last] = nil
	w.mu.waiting = w.mu.waiting[:last]
	wt.index = -1
	w.armed.Add(-1)
}

// reached answers all waiters whose position is at or below end.
func (w *waitList) reached(end int64) {
	if w.armed.Load() == 0 {
		return
	}
	var due *waiter
	w.mu.Lock()
	for i := len(w.mu.waiting) - 1; i >= 0; i-- {
		if wt := w.mu.waiting[i]; wt.end <= end {
			w.unlinkLocked(wt)
			wt.next, due = due, wt
		}
	}
	w.mu.Unlock()
	// Outside the lock, which each woken goroutine needs at once.
	for due != nil {
		wt := due
		due = wt.next
		wt.done <- nil
	}
}

// waking reports whether an answered waiter has yet to run.
func (w *waitList) waking() bool { return w.present.Load() > w.armed.Load() }

// fail answers all present waiters with err.
func (w *waitList) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failLocked(err)
}

// shut answers all waiters with err, later ones too. The first call counts.
func (w *waitList) shut(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.final == nil {
		w.mu.final = err
		w.failLocked(err)
	}
	if w.mu.timer != nil {
		w.mu.timer.Stop()
	}
}

func (w *waitList) failLocked(err error) {
	for i := len(w.mu.waiting) - 1; i >= 0; i-- {
		wt := w.mu.waiting[i]
		w.unlinkLocked(wt)
		wt.done <- err
	}
}

func (w *waitList) len() int { return int(w.armed.Load()) }

// wait waits for the answer to wt or the end of ctx. wt must not be used any more.
func (w *waitList) wait(ctx context.Context, wt *waiter) error {
	if ctx.Done() == nil { // a receive costs half of a select
		defer w.recycle(wt)
		return <-wt.done
	}
	select {
	case err := <-wt.done:
		w.recycle(wt)
		return err
	case <-ctx.Done():
		return w.drop(wt, ctx.Err())
	}
}

// drop withdraws a waiter and returns err. An answer that came at the same
// moment wins. wt must not be used any more.
func (w *waitList) drop(wt *waiter, err error) error {
	w.mu.Lock()
	if wt.index >= 0 {
		w.unlinkLocked(wt)
		w.mu.Unlock()
	} else {
		w.mu.Unlock()
		err = <-wt.done
	}
	w.recycle(wt)
	return err
}

func (w *waitList) recycle(wt *waiter) {
	w.mu.Lock()
	w.mu.free = append(w.mu.free, wt)
	w.present.Add(-1)
	w.mu.Unlock()
}
