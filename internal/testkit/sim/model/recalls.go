package model

import "time"

// A recall is a producer's attempt to cancel a timer.
type recall struct {
	delay     time.Duration // of the timer
	confirmed time.Time     // zero while the recall is in doubt
	lost      bool          // the operator has accepted that it may be lost
}

// Recalling notes the recall of an acknowledged timer that was sent with a delay. Call confirmed
// if it succeeds. A recall that fails may be stored all the same, so no reader awaits the timer any longer.
func (l *Ledger) Recalling(m *Message, delay time.Duration) (confirmed func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.recall = &recall{delay: delay}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		m.recall.confirmed = time.Now()
	}
}

// ExcuseLateCopy lets readers get a recalled timer after a fault, if isStoredDirectly, which is asked only for such a timer.
// The fault may hold the first attempt of a repeated send up until after the delivery time. That attempt is then no
// timer, and no recall can cancel it.
func (l *Ledger) ExcuseLateCopy(id string, isStoredDirectly func() bool) {
	l.mu.Lock()
	m := l.byID[id]
	mayBeLateCopy := l.hasHadFault && m != nil && l.isRecalledLocked(m)
	l.mu.Unlock()
	if mayBeLateCopy && isStoredDirectly() {
		l.mu.Lock()
		defer l.mu.Unlock()
		m.recall.lost, l.used[LateCopy] = true, true
	}
}

// acceptLoss notes that the group may have gone back to a time. r may be nil.
func (r *recall) acceptLoss(since time.Time) {
	if r != nil && (r.confirmed.IsZero() || r.confirmed.UnixMilli() >= since.UnixMilli()) {
		r.lost = true
	}
}

// isRecalledLocked reports whether a recall forbids the delivery of a timer.
func (l *Ledger) isRecalledLocked(m *Message) bool {
	r := m.recall
	if r == nil || r.confirmed.IsZero() {
		return false
	}
	// A recall waits in the log as its timer does, so what may end the timer may take the recall alone.
	if r.lost || l.isAtRiskLocked(r.confirmed) || m.isEnded() {
		return false
	}
	// A broker compares the handle with its clock, and does not look for the timer. So it confirms a
	// recall also if a clock that was ahead has delivered the timer, or if that came due while the
	// recall waited for the disk. A recall counts only if no clock can have shown the due time before.
	return !l.mayBeDueLocked(m, r.delay, r.confirmed)
}
