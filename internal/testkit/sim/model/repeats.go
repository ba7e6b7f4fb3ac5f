package model

import (
	"slices"
	"time"
)

// This file has the one rule for duplicates. The fault model allows them around a fault, and a brief overlap of
// two members too. The effects of a fault can come much later: a request may be held up in the network, and a
// master sets consumers back for a day. So duplicates are judged only until the first fault. Restarts and
// switchovers are no faults. The promise Duplicates, which is that of dedup keys, does not follow this rule.

// NoteFault notes that a fault happens anywhere in the cluster.
func (l *Ledger) NoteFault() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasHadFault = true
}

// MayRepeat reports whether a message may come twice, or to two members at once. That is so from the
// first fault on. A change of master that may lose messages counts as a fault, because it may lose acks too.
func (l *Ledger) MayRepeat() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mayRepeatLocked()
}

func (l *Ledger) mayRepeatLocked() bool { return l.hasHadFault || !l.atRiskSince.IsZero() }

// checkOnceLocked returns an error if a timer or a delayed message has been found at another offset before.
func (l *Ledger) checkOnceLocked(f Found) error {
	m := l.byID[f.ID]
	if m == nil || !m.Once || l.mayRepeatLocked() {
		return nil
	}
	if m.seenAt > 0 && m.seenAt != f.Offset+1 {
		return violation(Repeats, m, "the offsets %d and %d both have", m.seenAt-1, f.Offset)
	}
	m.seenAt = f.Offset + 1
	return nil
}

// CheckNotRepeated returns an error if a message that was sent since a time has come to a group again after
// a commit, or after an ack within its invisible time. An ordered pop has its own rule; see Delivered.
// isAskedFor leaves out a delivery that a client has caused, and is told whether that is of a copy at another offset.
func (l *Ledger) CheckNotRepeated(since time.Time, isAskedFor func(m *Message, isCopy bool) bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mayRepeatLocked() {
		return nil
	}
	for _, m := range l.messages {
		if m.Sent.Before(since) {
			continue
		}
		for i, d := range m.deliveries {
			isRepeated := func(before *delivery) bool {
				return before.Group == d.Group && before.isSettledBy(d.Asked) && !isAskedFor(m, d.offset != before.offset)
			}
			if slices.ContainsFunc(m.deliveries[:i], isRepeated) {
				return violation(Repeats, m, "%s has finished with a message, and gets it again from %s", d.Group, d.From)
			}
		}
	}
	return nil
}

func (d *delivery) isSettledBy(t time.Time) bool {
	a := d.ack
	if (d.InOrder && !d.ByKey) || a == nil || a.err != nil || a.answered.IsZero() || a.answered.After(t) {
		return false
	}
	return a.isCommit || a.answered.Sub(d.Asked) < d.heldFor
}
