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
		if !t.copies || t.ids == "" && !s.env.IsMaster() && s.masterIsJava.Load() {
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

// NoteMaster tells a slave what its master is. A Java master never begins an archive, so its slave
// does not wait for one. Any other slave does: it may become the master before the first copy.
func (s *Store) NoteMaster(isJava bool) { s.masterIsJava.Store(isJava) }

// whyHeld returns the error that keeps a topic from being copied, and its way out if that is not the usual one.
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
	if q.isCopiedToEndOf(v, end) {
		next = max(next, min(v.state.End, v.suspectFrom))
	}
	return q.positionFrom(next, end)
}

// isCopiedToEndOf reports whether the log may rely on a view. An archive that is ahead of the queue,
// or was when it was read, may be of another log. So may one from before a promotion. One that has
// no certain owner may be changed by a rival.
func (q *queue) isCopiedToEndOf(v *view, end message.QueueOffset) bool {
	if v == nil || v.state.End > end || v.aheadOfLog || v.diverged || v.viewEpoch != q.s.viewEpoch.Load() {
		return false
	}
	st := q.s.ownership()
	return !q.s.env.IsMaster() || st.isKnown && st.dispute == nil
}

// positionFrom returns the position of the log's first message between two offsets.
func (q *queue) positionFrom(next, end message.QueueOffset) message.PhysicalOffset {
	for ; next < end; next++ {
		switch at, err := q.s.Store.PhysicalOffsetOf(q.name, q.id, next); {
		case err == nil:
			return at
		case !errors.Is(err, store.ErrNotFound):
			return lifetime.Unknown
		}
	}
	return lifetime.Nothing
}
