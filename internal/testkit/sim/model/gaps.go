package model

import (
	"cmp"
	"slices"
	"time"
)

// This file has what is excused when a broker names offsets that it lacks. Its word alone excuses
// nothing: a broker that has lost messages by a defect names them too.

// ArchiveMayLack notes that a fault may have taken the matching messages of a topic from its archive.
func (l *Ledger) ArchiveMayLack(topic string, match func(*Message) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		m.mayBeInGap = m.mayBeInGap || m.Topic == topic && match(m)
	}
}

// GiveUp lets those messages be absent that a broker has named to an operator as lost, and that a
// fault can have taken.
func (l *Ledger) GiveUp(e Excuse, topic string, queueID int, from, to int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if from >= to {
		return
	}
	var named, older []*Message
	for _, m := range l.messages {
		switch {
		case m.Topic != topic || !m.Acknowledged:
		case m.Indirect: // its place is not known, but it is in a queue only once it is due
			if l.isUnreadLocked(m) && (m.Delay == 0 || l.mayBeDueLocked(m, m.Delay, time.Now())) {
				named = append(named, m)
			}
		case m.Queue != queueID || m.Offset >= to:
		case m.Offset >= from:
			named = append(named, m)
		default:
			older = append(older, m)
		}
	}
	taken := slices.DeleteFunc(named, func(m *Message) bool { return !m.mayBeInGap && !m.isRemoved && !l.mayBeBeforeJoinLocked(m) })
	if len(taken) > 0 && l.rules[topic].Compacted { // a lost message may have replaced any older one
		taken = append(taken, older...)
	}
	for _, m := range taken {
		m.endedBy = cmp.Or(m.endedBy, e)
	}
}
