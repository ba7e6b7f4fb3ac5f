package archived

import (
	"errors"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Holds returns a hold for each topic with messages that have to be copied yet. It names the queue
// with the oldest of them.
func (s *Store) Holds() (holds []lifetime.Hold) {
	for _, t := range s.archivedTopics() {
		if !t.copies || t.isLeftToJavaMaster() {
			continue
		}
		oldest := lifetime.Hold{Kind: lifetime.Archive, Topic: t.name, From: lifetime.Nothing}
		for _, q := range t.storedQueues() {
			if from := q.keepFrom(q.view.Load()); from < oldest.From {
				oldest.Who, oldest.From = q.String(), from
			}
		}
		if oldest.From != lifetime.Nothing {
			oldest.Why, oldest.Lift = t.whyHeld()
			holds = append(holds, oldest)
		}
	}
	return holds
}

// UncopiedFrom returns the position of the first message of a queue that the archive may lack. It is
// lifetime.Unknown for a topic without an archive.
func (s *Store) UncopiedFrom(topic string, queueID int32) message.PhysicalOffset {
	t := s.topicOf(topic)
	if t == nil {
		return lifetime.Unknown
	}
	q := t.queue(queueID)
	return q.keepFrom(q.view.Load())
}

// NoteMaster tells a slave whether its master is a Java broker.
func (s *Store) NoteMaster(isJava bool) { s.masterIsJava.Store(isJava) }

// isLeftToJavaMaster reports whether a slave need not keep its log for a topic. A Java master never begins an archive,
// so the hold would never end. Any other slave keeps it: it may become the master before the first copy.
func (t *topic) isLeftToJavaMaster() bool {
	return !t.hasArchive() && !t.s.env.IsMaster() && t.s.masterIsJava.Load()
}

// whyHeld returns the error that keeps a topic from being copied, and its fix if that is not the usual one.
func (t *topic) whyHeld() (why, lift string) {
	if err := t.s.dispute(); errors.Is(err, ErrDisputed) {
		return err.Error(), "Stop the copy of this broker, and name the owner with gantry admin ownArchive."
	}
	now := t.s.env.Now()
	for _, n := range t.s.errors.incidents.All(now) {
		if n.Topic == t.name && now-n.At < 2*requestTimeout.Milliseconds() {
			why = n.Error
		}
	}
	return why, ""
}

// keepFrom returns the position of the first message that the archive may lack.
func (q *queue) keepFrom(v *view) message.PhysicalOffset {
	next, end, _ := q.s.Store.QueueRange(q.name, q.id)
	if q.mayReleaseLog(v, end) {
		next = max(next, min(v.state.End, v.suspectFrom))
	}
	return q.positionFrom(next, end)
}

// mayReleaseLog reports whether the log may be deleted as far as a view has it archived. An archive that is ahead of
// the queue, or was when it was read, may be of another log. So may one that was read before a promotion. In an
// archive without a certain owner, another broker may erase the only copy.
func (q *queue) mayReleaseLog(v *view, end message.QueueOffset) bool {
	if v == nil || v.state.End > end || v.aheadOfLog || v.diverged || v.viewEpoch != q.s.viewEpoch.Load() {
		return false
	}
	st := q.s.ownership()
	hasCertainOwner := st.isKnown && st.dispute == nil
	return !q.s.env.IsMaster() || hasCertainOwner
}

// positionFrom returns the position of the log's first message between two offsets, or lifetime.Nothing.
func (q *queue) positionFrom(next, end message.QueueOffset) message.PhysicalOffset {
	at, _ := lifetime.FirstRecord(q.s.Store, store.QueueInfo{Topic: q.name, QueueID: q.id, MaxOffset: end}, next) // Unknown after an error
	return at
}
