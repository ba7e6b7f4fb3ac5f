package model

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// endings are the reasons, besides a message's own fields, for which it may be absent.
type endings struct {
	joins             []join
	purgedBefore      map[string]int64 // the latest time of a purge, confirmed or not, in ms
	purges            []purge          // those of a time, confirmed or not
	unreplicatedSince time.Time        // see AtRisk
	atRiskSince       time.Time        // unless zero, later messages may be lost
	aloneSince        time.Time        // unless zero, too few replicas have run since
}

// A purge ends the messages of a topic that were stored before a time in ms.
type purge struct {
	topic  string
	before int64
	asked  time.Time
}

func (l *Ledger) mayBeLostLocked(m *Message) bool {
	return m.lostBy != "" || l.isAtRiskLocked(m.Answered)
}

func (l *Ledger) isAtRiskLocked(confirmed time.Time) bool {
	return !l.atRiskSince.IsZero() && !confirmed.Before(l.atRiskSince)
}

// mayHaveLeftLogLocked reports whether retention may have removed the log file of a message.
func (l *Ledger) mayHaveLeftLogLocked(m *Message) bool {
	return l.mayHaveExpiredLocked(m) || (l.mayHaveLeftLogEarlyLocked(m) && !l.isNeededLocked(m))
}

// mayHaveExpiredLocked is mayHaveLeftLogLocked without the excuse of a clock that is ahead.
func (l *Ledger) mayHaveExpiredLocked(m *Message) bool {
	isDue := m.expired || (!m.Indirect && m.At < l.expiredTo) || l.isOlderLocked(m, l.LogHours)
	return isDue && !l.isNeededLocked(m)
}

// mayMemberLackLocked reports whether a member whose log begins at a position may do without a message.
// A join, a cleaning or a wrong clock takes log files, so it excuses no member that still has the file.
func (l *Ledger) mayMemberLackLocked(m *Message, logStart int64) bool {
	rules := l.rules[m.Topic]
	if rules.Archived || m.At < logStart {
		return l.mayLackLocked("", m)
	}
	return l.mayBeGoneLocked(m) || l.mayHaveExpiredLocked(m) || l.isOlderLocked(m, rules.Hours) || l.mayHaveEndedEarlyLocked("", m)
}

// mayBeGoneLocked reports whether a purge or an excuse that names a message lets everybody do without it.
func (l *Ledger) mayBeGoneLocked(m *Message) bool {
	return l.mayBeLostLocked(m) || m.isEnded() || l.earliestStoreTimeLocked(m) < l.purgedBefore[m.Topic]
}

// mayLackLocked reports whether a group may do without a message. The group "" stands for the members that keep it.
func (l *Ledger) mayLackLocked(group string, m *Message) bool {
	return l.mayHaveEndedLocked(group, m) || l.isLostByForceLocked(m)
}

// mayHaveEndedLocked reports whether a rule or an accepted loss lets a group do without a message.
func (l *Ledger) mayHaveEndedLocked(group string, m *Message) bool {
	if l.mayBeGoneLocked(m) {
		return true
	}
	if l.Keepers[group] || m.Delay > 0 {
		return false
	}
	// Any member may lack it. Without LogHours, the brokers also take it for expired at once.
	if l.isLeftOutLocked(m) && (group == "" || l.LogHours == 0) {
		return true
	}
	rules := l.rules[m.Topic]
	return l.isOlderLocked(m, rules.Hours) || l.mayHaveEndedEarlyLocked(group, m) || !rules.Archived && l.mayHaveLeftLogLocked(m)
}

// mayBePurgedLocked reports whether a purge that was asked for by a time can have ended a message.
func (l *Ledger) mayBePurgedLocked(m *Message, by time.Time) bool {
	stored := l.earliestStoreTimeLocked(m)
	return slices.ContainsFunc(l.purges, func(p purge) bool { return p.topic == m.Topic && stored < p.before && !p.asked.After(by) })
}

// All is the time of a purge that ends every message.
const All = math.MaxInt64

// Purging notes a purge of the messages that were stored before a time in ms. Call confirmed
// if it succeeds. A purge that fails may take effect later, so no message may follow a failed
// purge of All.
func (l *Ledger) Purging(topic string, before int64) (confirmed func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if before != All {
		l.purgedBefore[topic] = max(l.purgedBefore[topic], before)
		l.purges = append(l.purges, purge{topic, before, time.Now()})
	}
	var ended []*Message
	for _, m := range l.messages {
		if m.Topic != topic {
			continue
		}
		if before == All {
			m.isPurged = true
		}
		if stored := l.latestStoreTimeLocked(m); m.Acknowledged && !m.Indirect && stored < before && m.goneAt.IsZero() && (before == All || !l.isBeforeJoinLocked(m)) {
			ended = append(ended, m)
		}
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, m := range ended {
			m.goneAt = time.Now()
		}
	}
}

// Deleting is Purging of All for the deletion of a topic, whose queues may then begin at 0 again.
func (l *Ledger) Deleting(topic string) (confirmed func()) {
	purged := l.Purging(topic, All)
	return func() {
		purged()
		l.mu.Lock()
		defer l.mu.Unlock()
		maps.DeleteFunc(l.queues, func(q queueName, _ *queue) bool { return q.topic == topic })
		maps.DeleteFunc(l.last, func(p producerName, _ *Message) bool { return p.topic == topic })
	}
}

// ExcuseAwaited lets those of the messages be absent that a reader still awaits, and for which match is true.
// That includes those which another excuse covers now, because that one may end.
func (l *Ledger) ExcuseAwaited(e Excuse, match func(*Message) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		if match(m) && l.isUnreadLocked(m) {
			m.endedBy = cmp.Or(m.endedBy, e)
		}
	}
}

// AtRisk says that a failover may lose what is acknowledged from a time on. That excuses nothing while
// the master of that time is the only one. The zero time ends the risk.
func (l *Ledger) AtRisk(since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unreplicatedSince, l.atRiskSince = since, time.Time{}
	l.updateRiskLocked()
}

func (l *Ledger) updateRiskLocked() {
	if !l.hasOneMasterLocked(l.unreplicatedSince) {
		l.atRiskSince = l.unreplicatedSince
	}
}

// AcceptLoss says that the group may have gone back to a time. What was acknowledged since may
// be lost, purges since may be undone, and offsets and positions may be given again. Messages that
// begin before the position keptTo are known to be there still. It returns the position of the
// last message that cannot be lost.
func (l *Ledger) AcceptLoss(e Excuse, since time.Time, keptTo int64) (lastKept int64) {
	return l.AcceptLossOf(e, since, NotBefore(keptTo))
}

// NotBefore matches the messages that may have a record at a position or after it.
func NotBefore(at int64) func(*Message) bool {
	return func(m *Message) bool { return !m.Acknowledged || m.Indirect || m.At >= at }
}

// AcceptLossOf is AcceptLoss for those of the later messages that match.
func (l *Ledger) AcceptLossOf(e Excuse, since time.Time, match func(*Message) bool) (lastKept int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		// The wall clock counts, because a restore names its moment by that.
		isLater := m.Answered.IsZero() || m.Answered.UnixMilli() >= since.UnixMilli()
		if isLater && match(m) {
			m.lostBy = cmp.Or(m.lostBy, e)
		}
		if m.Acknowledged && m.lostBy == "" {
			lastKept = max(lastKept, m.At)
		}
		if l.isLeftOutLocked(m) { // the group may have gone back to a log that does not know of it
			m.endedBy = cmp.Or(m.endedBy, LeftOut)
		}
		m.recall.acceptLoss(since)
		if m.goneAt.UnixMilli() >= since.UnixMilli() {
			m.goneAt = time.Time{}
		}
		m.expired = m.expired || !m.Indirect && m.At < l.expiredTo
	}
	for _, q := range l.queues {
		clear(q.served)
	}
	l.confirmed, l.expiredTo, l.hasHadFault = 0, 0, true
	l.undoClockRemediesLocked(since)
	return lastKept
}

// Survived ends the excuse of an accepted loss for the messages whose records are still in the log of
// a healthy group. isInLog is asked only for messages whose position is known.
func (l *Ledger) Survived(isInLog func(*Message) bool) {
	l.mu.Lock()
	doubtful := slices.DeleteFunc(slices.Clone(l.messages), func(m *Message) bool { return m.lostBy == "" || m.At == 0 })
	l.mu.Unlock()
	survivors := slices.DeleteFunc(doubtful, func(m *Message) bool { return !isInLog(m) }) // a disk may wait
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range survivors {
		m.lostBy = ""
	}
}

// SetAlone says whether too few members run to confirm a message.
func (l *Ledger) SetAlone(alone bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !alone:
		l.aloneSince = time.Time{}
	case l.aloneSince.IsZero():
		l.aloneSince = time.Now()
	}
}

func (l *Ledger) checkConfirmedLocked(m *Message, holder string) error {
	if m != nil && !l.aloneSince.IsZero() && m.Sent.After(l.aloneSince) {
		return violation(Confirmation, m, "%s has got a message that no second member can have", holder)
	}
	return nil
}

// CheckConfirmed returns an error if something has got a message that cannot be confirmed yet.
func (l *Ledger) CheckConfirmed(id, holder string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkConfirmedLocked(l.byID[id], holder)
}
