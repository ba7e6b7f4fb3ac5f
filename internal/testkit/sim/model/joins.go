package model

import (
	"cmp"
	"slices"
)

// Joining notes that a member joins with the last log file only. Any message may be absent until
// joined is called with the position at which that member's log begins.
//
// From then on a member may lack the earlier messages of a topic without an archive. Their readers
// must still get them, unless an operator gives them up. But only the log says which messages wait,
// so as the master that member does not deliver an Indirect message, nor one that a reader had
// taken and was to get again. taken has, for such readers, the offset before which that may be so.
// A reader that has got nothing yet may count as a new group, which begins at the first message.
func (l *Ledger) Joining() (joined func(logStart int64, taken map[Reader]int64)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.excuse = LeftOut
	return func(logStart int64, taken map[Reader]int64) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.excuse, l.joins = "", append(l.joins, logStart)
		for _, m := range l.messages {
			if m.Indirect {
				m.endedBy = cmp.Or(m.endedBy, LeftOut)
			}
			for _, r := range m.Readers {
				if m.At < logStart && m.Offset < taken[r] || l.isLeftOutLocked(m) && len(l.receipts[r]) == 0 {
					m.excused = append(m.excused, r)
				}
			}
		}
	}
}

// Joins returns where the logs of the members began that have joined with the last file only.
func (l *Ledger) Joins() []int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.joins)
}

// isBeforeJoinLocked reports whether a member has joined after a message. As the master it does not
// know how old the message is, so a purge by time may leave that with the other members. The log of
// its restore points lacks the message too.
func (l *Ledger) isBeforeJoinLocked(m *Message) bool {
	return !m.Indirect && len(l.joins) > 0 && m.At < slices.Max(l.joins)
}

func (l *Ledger) isLeftOutLocked(m *Message) bool {
	return l.isBeforeJoinLocked(m) && !l.rules[m.Topic].Archived
}
