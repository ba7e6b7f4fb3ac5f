package model

import (
	"maps"
	"slices"
	"time"
)

// Pulled checks the response to a pull from an offset, which tells the reader to continue at next.
// Every acknowledged message between the two must be among those found, or have ended.
func (l *Ledger) Pulled(r Reader, from, next int64, found []Found) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	q, got := l.queueLocked(r.Topic, r.Queue), make(map[int64]bool, len(found))
	for _, f := range found {
		if other, ok := q.served[f.Offset]; ok && other != f.ID && l.atRiskSince.IsZero() {
			return violation(Offsets, l.byID[f.ID], "%v has got a message at offset %d, where readers have got %s", r, f.Offset, other)
		}
		q.served[f.Offset], got[f.Offset] = f.ID, true
		if err := l.checkPlaceLocked(q, f); err != nil {
			return err
		}
	}
	if l.rules[r.Topic].Compacted {
		return nil
	}
	for offset := from; offset < next; offset++ {
		m := q.acknowledged[offset]
		if m == nil || got[offset] || !l.awaitsLocked(r, m) {
			continue
		}
		// A group that has yet to get the message may have it in its retry topic. That keeps it for no other group.
		if m.At < l.expiredTo && !l.Keepers[r.Group] && !l.rules[m.Topic].Archived && !slices.ContainsFunc(m.Readers, func(of Reader) bool { return of.Group == r.Group }) {
			continue
		}
		err := violation(Delivery, m, "%v is sent from offset %d to %d without an error, and skips", r, from, next)
		if !l.isBeingCleaned {
			return err
		}
		l.skips = append(l.skips, skip{r, m, err})
	}
	return nil
}

func (l *Ledger) checkPlaceLocked(q *queue, f Found) error {
	if m := q.acknowledged[f.Offset]; m != nil && m.ID != f.ID && !l.mayBeLostLocked(m) {
		return violationOfTwo(Offsets, m, l.byID[f.ID], "%s is served in place of", f.ID)
	}
	return l.checkOnceLocked(f)
}

// awaitsLocked reports whether a reader has yet to get a message. One that is not among the
// message's readers must get it for as long as it has not ended.
func (l *Ledger) awaitsLocked(r Reader, m *Message) bool {
	return l.isOwedLocked(r, m) && !l.isTakenByForceLocked(m)
}

// maySkipLocked reports whether a reader may do without a message, whether or not it has got it.
func (l *Ledger) maySkipLocked(r Reader, m *Message) bool {
	return m.recall != nil || l.mayHaveEndedLocked(r.Group, m) || slices.Contains(m.excused, r) || l.isTakenByForceLocked(m)
}

// isOwedLocked is awaitsLocked without the excuse of forced cleaning.
func (l *Ledger) isOwedLocked(r Reader, m *Message) bool {
	if l.isLeftOutLocked(m) && !slices.Contains(m.Readers, r) { // it begins anew each time
		return false
	}
	return m.recall == nil && !l.hasReceivedLocked(r, m) && !l.mayHaveEndedLocked(r.Group, m) && !slices.Contains(m.excused, r)
}

// CheckQueue checks all that a healthy member serves of a queue, in a reading that began at a time.
// logStart is where that member's log begins afterwards.
func (l *Ledger) CheckQueue(topic string, queueID int, found []Found, began time.Time, logStart int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	q, got := l.queueLocked(topic, queueID), make(map[int64]bool, len(found))
	newest := map[string]int64{} // the end of each key's last message
	for _, f := range found {
		got[f.Offset] = true
		if err := l.checkPlaceLocked(q, f); err != nil {
			return err
		}
		m := l.byID[f.ID]
		if m == nil {
			return violation(Contents, nil, "offset %d has %.40q, which nobody has sent", f.Offset, f.ID)
		}
		if !m.goneAt.IsZero() && m.goneAt.Before(began) {
			return violation(Ending, m, "a message is back that was purged or deleted at %s", m.goneAt.Format(Clock))
		}
		newest[m.Key] = f.Offset + 1
	}
	for _, offset := range slices.Sorted(maps.Keys(q.acknowledged)) {
		switch m := q.acknowledged[offset]; {
		case got[offset] || !m.Answered.Before(began) || l.mayMemberLackLocked(m, logStart):
		case !l.rules[topic].Compacted:
			return violation(Keeping, m, "lost")
		case newest[m.Key] <= offset:
			return violation(Compaction, m, "key %s has no value that is as new as", m.Key)
		}
	}
	return nil
}

// CheckStored returns a violation of p if a message of a topic must be kept, and is stored nowhere.
// It asks less than CheckQueue, because one copy in any place is enough.
func (l *Ledger) CheckStored(p Promise, topic string, isStored func(id string) bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rules[topic].Compacted {
		return nil
	}
	for _, m := range l.messages {
		mustBeKept := m.Topic == topic && m.Acknowledged && !m.Indirect && !l.mayLackLocked("", m)
		if mustBeKept && !isStored(m.ID) {
			return violation(p, m, "no disk and no archive has")
		}
	}
	return nil
}

// CheckCompacted returns an error if a key has several of the messages found.
func (l *Ledger) CheckCompacted(found []Found) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	older := map[string]*Message{}
	for _, f := range found {
		if m := l.byID[f.ID]; m != nil {
			if older[m.Key] != nil {
				return violation(Compaction, older[m.Key], "key %s has a newer value, and still has", m.Key)
			}
			older[m.Key] = m
		}
	}
	return nil
}

// CheckDelivered returns an error unless every reader has got its messages that are due. An ordered
// reader must have got them for the first time in the order of their producer.
func (l *Ledger) CheckDelivered() error {
	return l.CheckDeliveredBefore(time.Now().Add(time.Nanosecond))
}

// CheckDeliveredBefore is CheckDelivered for the messages that were acknowledged before a time.
func (l *Ledger) CheckDeliveredBefore(t time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	type source struct {
		Reader
		producer string
	}
	previous, now := map[source]*Message{}, time.Now().UnixMilli()
	for _, m := range l.messages {
		if !m.Acknowledged || !m.Answered.Before(t) || l.mayBeLostLocked(m) || m.Sent.Add(m.Delay).UnixMilli() > now {
			continue
		}
		for _, r := range m.Readers {
			if l.awaitsLocked(r, m) {
				return violation(Delivery, m, "%v has never got", r)
			}
			if !l.Ordered[r] || !l.hasReceivedLocked(r, m) || l.receipts[r][m.ID] == unordered {
				continue
			}
			s := source{r, m.Producer}
			if before := previous[s]; before != nil && l.receipts[r][m.ID] < l.receipts[r][before.ID] {
				return violationOfTwo(Order, m, before, "%v has got %s only after", r, before.ID)
			}
			previous[s] = m
		}
	}
	return nil
}

// Unread counts the acknowledged messages that each reader awaits.
func (l *Ledger) Unread() map[Reader]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.countLocked(l.awaitsLocked)
}

// countLocked counts by reader the acknowledged messages that match, apart from far timers.
func (l *Ledger) countLocked(match func(Reader, *Message) bool) map[Reader]int {
	counts := map[Reader]int{}
	for _, m := range l.messages {
		for _, r := range m.Readers {
			if m.Acknowledged && m.Delay == 0 && match(r, m) {
				counts[r]++
			}
		}
	}
	return counts
}

// MustKeep reports whether a message is acknowledged, and nothing but compaction can have ended it.
func (l *Ledger) MustKeep(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.byID[id]
	return m != nil && m.Acknowledged && !l.mayLackLocked("", m)
}

// MayHaveEnded reports whether any message of a topic may have ended for a group.
func (l *Ledger) MayHaveEnded(topic, group string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.messages, func(m *Message) bool {
		return m.Topic == topic && (l.mayHaveEndedLocked(group, m) || m.isRemoved || !l.Keepers[group] && m.Indirect && l.expiredTo > 0)
	})
}

// CheckRestored checks the log of a store that was restored to a time in ms. It must have the
// messages of a topic that were acknowledged by then and had not expired or been purged, and none
// that was sent later. idAt returns "" for an offset at which the store has no message, and whether
// that offset is before the end of its queue.
func (l *Ledger) CheckRestored(topic string, by int64, idAt func(queue int, offset int64) (id string, beforeEnd bool)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		if m.Topic != topic || !m.Acknowledged || l.mayBeLostLocked(m) {
			continue
		}
		// No operator can allow for a clock that is wrong by more than some seconds.
		earliest := max(l.earliestStoreTimeLocked(m), m.Sent.Add(-tolerance).UnixMilli())
		latest := min(l.latestStoreTimeLocked(m), m.Answered.Add(tolerance).UnixMilli())
		switch id, beforeEnd := idAt(m.Queue, m.Offset); {
		case !beforeEnd && latest <= by:
			return violation(Restoring, m, "restored to %d, the store lacks", by)
		case !beforeEnd:
		case earliest > by:
			return violation(Restoring, m, "restored to %d, the store has the later", by)
		case id == "" && !m.isEnded() && !m.isRemoved && !l.isBeforeJoinLocked(m) && !l.mayHaveLeftLogLocked(m) && !l.mayBePurgedLocked(m, time.UnixMilli(by+1).Add(l.behind)):
			return violation(Restoring, m, "restored to %d, the store begins after", by)
		case id != m.ID && latest > by && l.wasReplacedLocked(id, m):
			// A clock that was ahead has shown that time while the offset still had the message that was lost later.
		case id != "" && id != m.ID:
			return violation(Restoring, m, "restored to %d, the store has %s in place of", by, id)
		}
	}
	return nil
}

// wasReplacedLocked reports whether an accepted loss may have taken the message with an id before m was sent.
func (l *Ledger) wasReplacedLocked(id string, m *Message) bool {
	earlier := l.byID[id]
	return earlier != nil && l.mayBeLostLocked(earlier) && earlier.Sent.Before(m.Sent)
}
