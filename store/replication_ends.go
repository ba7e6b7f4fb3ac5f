package store

import (
	"context"

	"github.com/gantrymq/gantry/internal/storage/queueends"
	"github.com/gantrymq/gantry/message"
)

// A log that does not begin at 0 lacks the records from which the end of an idle queue follows.
// A follower gets such ends from another store; see topics.Ends.

// QueueEnd is the offset that the next message of a queue gets.
type QueueEnd struct {
	Topic   string
	QueueID int32
	Offset  message.QueueOffset
	Batch   bool
}

func endEntries(ends []QueueEnd) []queueends.End {
	entries := make([]queueends.End, len(ends))
	for i, e := range ends {
		entries[i] = queueends.End{Topic: e.Topic, QueueID: e.QueueID, Offset: e.Offset, Batch: e.Batch}
	}
	return entries
}

// QueueEnds returns what a copy of the log from first to end does not tell: for each queue
// without a record in that part, its end when the log ended there. The result is sorted by
// topic and queue id, and leaves out ends that are 0. It may name further queues.
func (r *Replication) QueueEnds(ctx context.Context, first, end message.PhysicalOffset) ([]QueueEnd, error) {
	entries, err := r.s.topics.Ends.Outside(ctx, first, end)
	var ends []QueueEnd
	for _, e := range entries {
		ends = append(ends, QueueEnd{e.Topic, e.QueueID, e.Offset, e.Batch})
	}
	return ends, err
}

// SetQueueEnds gives a follower's queues without units their ends, durably. With complete, such
// queues that are not named end at 0: the leader has removed their topic. A queue that has a unit
// is left alone, and an end that no queue can have is reported as corruption and skipped.
func (r *Replication) SetQueueEnds(ends []QueueEnd, complete bool) error {
	return r.s.follower.SetQueueEnds(endEntries(ends), complete)
}

// ContinueQueues gives ends to queues that have never had a message since their topic was removed,
// durably, on a leader or a follower. Other queues are left alone. Nothing may be put to these
// queues meanwhile.
func (r *Replication) ContinueQueues(ends []QueueEnd) error {
	r.s.follower.Lock()
	defer r.s.follower.Unlock()
	return r.s.topics.Ends.Continue(endEntries(ends))
}

// Continued counts how often the queues of a removed topic were given ends. An earlier result of
// QueueEnds lacks those queues.
func (r *Replication) Continued() uint64 { return r.s.topics.Ends.Continued() }

// SaveExpiredEnds prepares the removal of topics. A removal that cannot be saved, as on a full disk, still deletes
// the queues, and after a crash the log rebuilds them. A queue whose messages have all expired would then begin at 0, and
// its consumers would skip messages. So the end of such a queue is saved first. After an error, do not remove the topics.
func (r *Replication) SaveExpiredEnds(topics []string) error {
	return r.s.topics.Ends.SaveBeforeRemoval(topics)
}
