package model

import (
	"math"
	"slices"
	"time"
)

// This file has what a wrong clock excuses. The rules are those of the section on a wrong clock in docs/troubleshoot/symptoms.md.

// clocks is what the ledger knows about the clocks of the brokers.
type clocks struct {
	began         time.Time     // of the ledger
	ahead, behind time.Duration // the largest errors that ClockSet was told
	wrongClocks   []*wrongClock
}

// tolerance is the error that a broker neither reports nor corrects.
const tolerance = time.Minute

// A wrongClock is a period in which one broker's clock is wrong by more than tolerance.
type wrongClock struct {
	by       time.Duration // negative if it is behind
	from, to time.Time     // to is zero while it lasts

	// These are for a clock that is ahead.
	lastFile    int64     // where the broker's last log file began at the end; retention never deletes that file
	corrected   time.Time // when the store times fell back, or zero
	isDueBack   bool      // the archived messages that it has ended must be kept again
	broughtBack time.Time // when all members served those again, or zero

	// standsAt is for a clock that is behind. The store times stand still at this time in ms, or at a later one.
	standsAt int64
}

func (c *wrongClock) isAhead() bool { return c.by > 0 }

// endedBefore reports whether the clock was right again before a time.
func (c *wrongClock) endedBefore(t time.Time) bool { return !c.to.IsZero() && c.to.Before(t) }

func (c *wrongClock) overlaps(from, to time.Time) bool {
	return !c.endedBefore(from) && !c.from.After(to)
}

// shownBy returns the latest time in ms that the clock has shown by a true time.
func (c *wrongClock) shownBy(t time.Time) int64 {
	if c.endedBefore(t) {
		t = c.to
	}
	return t.Add(c.by).UnixMilli()
}

// ClockSet notes that a broker's clock is ahead of the true one by up to a minute, or behind if d is negative.
// The broker's store times, and the ages that it sees, may be wrong by so much from now on.
func (l *Ledger) ClockSet(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ahead, l.behind = max(l.ahead, d), max(l.behind, -d)
}

// ClockFarWrong notes that a broker's clock is wrong by more than a minute, until right is called
// with the position at which that broker's last log file then begins. It excuses no later message.
func (l *Ledger) ClockFarWrong(by time.Duration) (right func(lastFile int64)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := &wrongClock{by: by, from: time.Now(), lastFile: math.MaxInt64, standsAt: l.lastStoreTimeLocked(time.Now())}
	l.wrongClocks = append(l.wrongClocks, c)
	return func(lastFile int64) {
		l.mu.Lock()
		defer l.mu.Unlock()
		c.to, c.lastFile = time.Now(), lastFile
	}
}

// lastStoreTimeLocked returns a time in ms that the log's newest record has reached by a true time.
// A broker gives no later record an earlier one.
func (l *Ledger) lastStoreTimeLocked(by time.Time) int64 {
	for _, m := range slices.Backward(l.messages) {
		if m.Acknowledged && m.Answered.Before(by) && !l.mayBeLostLocked(m) {
			return l.earliestStoreTimeLocked(m)
		}
	}
	return 0
}

// StoreTimesCorrected notes that the master has confirmed correctStoreTimes while all clocks were right.
func (l *Ledger) StoreTimesCorrected() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.wrongClocks {
		if c.corrected.IsZero() {
			c.corrected = time.Now()
		}
	}
}

// BringingBack says that the clocks are right, so the archived messages that they have ended must be
// kept again. Readers may skip those until done is called. done is nil if there is nothing to bring back.
//
// An archive without room erases what has ended. So what a clock has ended by erasedUntil stays excused.
func (l *Ledger) BringingBack(erasedUntil time.Time) (done func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var due []*wrongClock
	for _, c := range l.wrongClocks {
		if c.isAhead() && c.broughtBack.IsZero() {
			c.isDueBack = c.from.After(erasedUntil)
			if c.isDueBack {
				due = append(due, c)
			}
		}
	}
	if len(due) == 0 {
		return nil
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, c := range due {
			c.broughtBack = time.Now()
		}
	}
}

// undoClockRemediesLocked follows a loss since a time. That may take a correction, the return of
// archived messages, or the record at whose time the store times stand still.
func (l *Ledger) undoClockRemediesLocked(since time.Time) {
	for _, c := range l.wrongClocks {
		if c.corrected.UnixMilli() >= since.UnixMilli() {
			c.corrected = time.Time{}
		}
		if c.broughtBack.IsZero() || c.broughtBack.UnixMilli() >= since.UnixMilli() {
			c.isDueBack, c.broughtBack = false, time.Time{}
		}
		if c.to.IsZero() {
			c.standsAt = min(c.standsAt, l.lastStoreTimeLocked(c.from))
		}
	}
}

// ClockError bounds the difference between any two clocks so far.
func (l *Ledger) ClockError() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	ahead, behind := l.clockErrorsLocked(l.began, time.Now())
	return ahead + behind
}

// clockErrorsLocked returns the most that any clock was ahead and behind between two times.
func (l *Ledger) clockErrorsLocked(from, to time.Time) (ahead, behind time.Duration) {
	ahead, behind = l.ahead, l.behind
	for _, c := range l.wrongClocks {
		if c.overlaps(from, to) {
			ahead, behind = max(ahead, c.by), max(behind, -c.by)
		}
	}
	return ahead, behind
}

// mayBeDueLocked reports whether a clock can have shown the time of a timer with a delay, by a true time.
func (l *Ledger) mayBeDueLocked(m *Message, delay time.Duration, by time.Time) bool {
	_, behind := l.clockErrorsLocked(m.Sent, m.Answered)
	ahead, _ := l.clockErrorsLocked(m.Sent, by)
	return by.Add(ahead).UnixMilli() >= m.Sent.Add(delay-behind).UnixMilli()
}

// Earliest returns the earliest true time at which a broker's clock can have shown a time in ms.
func (l *Ledger) Earliest(shown int64) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	earliest := shown - l.ahead.Milliseconds()
	// Only a clock that was far behind has shown a time from before the run.
	isPossible := shown >= l.began.Add(-tolerance).UnixMilli()
	for _, c := range l.wrongClocks {
		at := shown - c.by.Milliseconds()
		wasShown := shown >= c.shownBy(c.from)-tolerance.Milliseconds() && shown <= c.shownBy(time.Now())+tolerance.Milliseconds()
		if wasShown && (at < earliest || !isPossible) {
			earliest, isPossible = at, true
		}
	}
	return time.UnixMilli(earliest)
}

// earliestStoreTimeLocked returns the earliest time in ms that a broker can have given to a message.
func (l *Ledger) earliestStoreTimeLocked(m *Message) int64 {
	earliest := m.Sent.Add(-l.behind).UnixMilli()
	for _, c := range l.wrongClocks {
		// A message without an acknowledgement may be stored at any later time.
		if !c.isAhead() && !c.endedBefore(m.Sent) && (!m.Acknowledged || !c.from.After(m.Answered)) {
			earliest = min(earliest, max(c.standsAt, m.Sent.Add(c.by).UnixMilli()))
		}
	}
	return earliest
}

// latestStoreTimeLocked returns the latest time in ms that a broker can have given to an acknowledged
// message. The store times stay ahead after a clock is right again, until they are corrected.
func (l *Ledger) latestStoreTimeLocked(m *Message) int64 {
	latest := m.Answered.Add(l.ahead).UnixMilli()
	for _, c := range l.wrongClocks {
		if !c.from.After(m.Answered) && (c.corrected.IsZero() || !c.corrected.Before(m.Sent)) {
			latest = max(latest, c.shownBy(m.Answered))
		}
	}
	return latest
}

// isOlderLocked reports whether a message has reached an age by a clock that is wrong by no more than seconds.
func (l *Ledger) isOlderLocked(m *Message, hours int64) bool {
	return l.isOlderAtLocked(m, hours, time.Now().Add(l.ahead).UnixMilli())
}

func (l *Ledger) isOlderAtLocked(m *Message, hours, shown int64) bool {
	return hours > 0 && shown-l.earliestStoreTimeLocked(m) >= hours*time.Hour.Milliseconds()
}

// looksOlderLocked reports whether a message existed while a clock was ahead, and had reached an age by that clock.
func (l *Ledger) looksOlderLocked(m *Message, hours int64, c *wrongClock) bool {
	return c.isAhead() && !c.endedBefore(m.Sent) && l.isOlderAtLocked(m, hours, c.shownBy(time.Now()))
}

// mayHaveLeftLogEarlyLocked is the rule "log files that are older than fileReservedTime by the wrong time can be deleted".
func (l *Ledger) mayHaveLeftLogEarlyLocked(m *Message) bool {
	return slices.ContainsFunc(l.wrongClocks, func(c *wrongClock) bool {
		return m.leastPosition() < c.lastFile && l.looksOlderLocked(m, l.LogHours, c)
	})
}

// mayHaveEndedEarlyLocked is the rule "a clock that is ahead can expire messages early" for a topic's
// reserve.time, with its limit "archived messages come back when the clock is right again".
func (l *Ledger) mayHaveEndedEarlyLocked(group string, m *Message) bool {
	rules := l.rules[m.Topic]
	return slices.ContainsFunc(l.wrongClocks, func(c *wrongClock) bool {
		isBack := !c.broughtBack.IsZero() || c.isDueBack && group == ""
		return !(rules.Archived && isBack) && l.looksOlderLocked(m, rules.Hours, c)
	})
}
