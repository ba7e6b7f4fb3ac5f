package model

import (
	"cmp"
	"slices"
	"time"
)

// A join is that of a member which has copied only the last log file.
type join struct {
	logStart int64
	at       time.Time
}

// Joined notes that a member has joined with the log from a position on.
//
// That member may lack the earlier messages of a topic without an archive. Their readers must still get
// them, unless an operator gives them up. But only the log says which messages wait, so as the master
// that member does not deliver an earlier Indirect message, nor one that a reader had taken and was
// to get again. taken has, for such readers, the offset before which that may be so.
// A reader that has got nothing yet may count as a new group, which begins at the first message.
func (l *Ledger) Joined(logStart int64, taken map[Reader]int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.joins = append(l.joins, join{logStart, time.Now()})
	for _, m := range l.messages {
		if m.leastPosition() >= logStart {
			continue
		}
		if m.Indirect && l.isUnreadLocked(m) {
			m.endedBy = cmp.Or(m.endedBy, LeftOut)
		}
		for _, r := range m.Readers {
			if !l.hasReceivedLocked(r, m) && (m.Offset < taken[Reader{r.Topic, r.Group, m.Queue}] || l.isLeftOutLocked(m) && len(l.receipts[r]) == 0) {
				m.excused = append(m.excused, r)
			}
		}
	}
}

// Joins returns where the logs of the members began that have joined with the last file only.
func (l *Ledger) Joins() (logStarts []int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.joins {
		logStarts = append(logStarts, j.logStart)
	}
	return logStarts
}

// LostByJoins counts, by reader, the messages of archived topics that it has never got, and that a join excuses.
func (l *Ledger) LostByJoins() map[Reader]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.countLocked(func(r Reader, m *Message) bool {
		return l.rules[m.Topic].Archived && slices.Contains(m.excused, r) && !l.hasReceivedLocked(r, m)
	})
}

// isBeforeJoinLocked reports whether a member has joined after a message. As the master it does not
// know how old the message is, so a purge by time may leave that with the other members. The log of
// its restore points lacks the message too.
func (l *Ledger) isBeforeJoinLocked(m *Message) bool {
	return !m.Indirect && l.mayBeBeforeJoinLocked(m)
}

// mayBeBeforeJoinLocked compares the times too, because positions are given again after a loss.
func (l *Ledger) mayBeBeforeJoinLocked(m *Message) bool {
	return slices.ContainsFunc(l.joins, func(j join) bool { return m.leastPosition() < j.logStart && !m.Sent.After(j.at) })
}

func (l *Ledger) isLeftOutLocked(m *Message) bool {
	return l.isBeforeJoinLocked(m) && !l.rules[m.Topic].Archived
}
