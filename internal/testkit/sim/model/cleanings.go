package model

import (
	"slices"
	"time"
)

// This file has what forced cleaning excuses. With cleanFileForciblyEnable=true, and only then, a broker
// above 85 % of its disk deletes the oldest messages, even if they are unread, not archived or not backed up.

// A Cleaning says what a full disk has taken from one member.
type Cleaning struct {
	// ArchivedTo is the position before which the member had nothing left to archive when the cleaning began.
	ArchivedTo int64
	// LogStart is where its log begins afterwards.
	LogStart int64
	// DeadLetterQueue, unless nil, returns the topic in which a message is to end, or "".
	DeadLetterQueue func(*Message) string
}

// cleaned is what cleanings may have done to a message.
type cleaned struct {
	isRemoved    bool   // its record was in a removed file
	isUnarchived bool   // and the archive may have lacked it then
	isWarnedOf   bool   // a broker has warned of a removed file in which it may have waited
	buriedIn     string // its dead letter in this topic may have been in such a file
}

// A lostRange is offsets of a queue that a broker has reported as lost, because its archive lacks them.
type lostRange struct {
	from, to int64
	reported time.Time
}

// A skip is a message that a pull has passed over during a cleaning.
type skip struct {
	reader  Reader
	message *Message
	err     error // unless the cleaning turns out to have taken the message
}

// CleaningByForce notes that a cleaning begins. What it removes is known only afterwards, so
// CleanedByForce judges the messages that pulls skip until then.
func (l *Ledger) CleaningByForce() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isBeingCleaned = true
}

// HasSkips reports whether a pull has skipped a message during the present cleaning.
func (l *Ledger) HasSkips() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.skips) > 0
}

// CleanedByForce notes a cleaning that has ended. It returns an error if a pull has skipped a
// message that the cleaning does not excuse.
func (l *Ledger) CleanedByForce(c Cleaning) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		// The log stays for a pending timer, whatever the disk says.
		if m.leastPosition() >= c.LogStart || m.Delay > 0 && !l.mayBeDueLocked(m, m.Delay, time.Now()) {
			continue
		}
		m.isRemoved = true
		m.isUnarchived = m.isUnarchived || m.At == 0 || m.At >= c.ArchivedTo
		if c.DeadLetterQueue != nil && l.isUnreadLocked(m) {
			m.buriedIn = c.DeadLetterQueue(m)
		}
	}
	skips := l.skips
	l.isBeingCleaned, l.skips = false, nil
	for _, s := range skips {
		if !l.maySkipLocked(s.reader, s.message) {
			return s.err
		}
	}
	return nil
}

// ReportedLost notes that a broker has reported offsets as lost which the archive lacks. That
// excuses only those among them that a cleaning has removed before they were archived.
func (l *Ledger) ReportedLost(topic string, queueID int, from, to int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.queueLocked(topic, queueID)
	q.lost = append(q.lost, lostRange{from, to, time.Now()})
}

// WarnedOfFile notes that a broker has warned of the removal of a log file with messages that still
// waited. The file ends at a position. A message may have been copied there from an earlier file.
func (l *Ledger) WarnedOfFile(end int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		m.isWarnedOf = m.isWarnedOf || m.leastPosition() < end
	}
}

// isLostByForceLocked reports whether a cleaning lets all readers and members lack a message. An Indirect
// message may still have waited in a topic of the broker's own, which has no archive.
func (l *Ledger) isLostByForceLocked(m *Message) bool {
	if !m.isRemoved || m.Indirect || !l.rules[m.Topic].Archived {
		return m.isRemoved
	}
	return m.isUnarchived && slices.ContainsFunc(l.queueLocked(m.Topic, m.Queue).lost, func(r lostRange) bool {
		return r.from <= m.Offset && m.Offset < r.to && !r.reported.Before(m.Sent)
	})
}

// isTakenByForceLocked reports whether a cleaning lets the readers do without a message. Of an archived
// message it takes no retry and no POP checkpoint. But a dead letter is a message of another topic, and
// may be among those that a broker has reported as lost there.
func (l *Ledger) isTakenByForceLocked(m *Message) bool {
	return l.isLostByForceLocked(m) || m.buriedIn != "" && slices.ContainsFunc(l.queueLocked(m.buriedIn, 0).lost, func(r lostRange) bool {
		return !r.reported.Before(m.Sent)
	})
}

// TakenByForce counts the acknowledged messages that each reader has not got, and that only a cleaning excuses.
func (l *Ledger) TakenByForce() map[Reader]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.countLocked(func(r Reader, m *Message) bool { return l.isTakenByForceLocked(m) && l.isOwedLocked(r, m) })
}

// TakenWithWarning counts those among the messages of TakenByForce that WarnedOfFile covers.
func (l *Ledger) TakenWithWarning() map[Reader]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.countLocked(func(r Reader, m *Message) bool {
		return m.isWarnedOf && l.isTakenByForceLocked(m) && l.isOwedLocked(r, m)
	})
}
