package model

import (
	"net/netip"
	"time"
)

// Duplicates promises that a topic with a window stores a message once, however often it is sent within that
// window, unless the broker reports that it cannot check. That no other message is dropped follows from Delivery and Keeping.
const Duplicates Promise = "duplicates"

// A Copy is one record of a message in a topic with a window.
type Copy struct {
	Queue int
	Place
	Stored int64          // its store time in ms
	From   netip.AddrPort // the connection over which it has come
}

// StoredUnchecked notes that a broker could not use its key index for the message at a position, or could not
// tell its connection from another producer's. It must store such a message, because dropping it on a doubt could lose it.
func (l *Ledger) StoredUnchecked(at int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unchecked == nil {
		l.unchecked = make(map[int64]bool)
	}
	l.unchecked[at] = true
}

// CheckCopies judges two different records of the message with an id, which one member serves at the same time.
// The broker had the earlier one when it stored the later, so only the end of the window allows both, or that
// the later one was stored unchecked.
func (l *Ledger) CheckCopies(id string, a, b Copy, window time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	apart := time.Duration(max(a.Stored-b.Stored, b.Stored-a.Stored)) * time.Millisecond
	if apart >= window {
		return nil
	}
	if l.unchecked[max(a.At, b.At)] {
		return nil
	}
	ahead, behind := l.clockErrorsLocked(l.began, time.Now())
	// Store times stand still while a clock is behind them, so the copies may be further apart than they say.
	if apart+ahead+behind >= window {
		l.used[WrongClock] = true
		return nil
	}
	return violation(Duplicates, l.byID[id], "the positions %d and %d, stored %v apart, both have", a.At, b.At, apart)
}
