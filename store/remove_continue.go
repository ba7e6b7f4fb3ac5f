package store

import (
	"context"

	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/storage/topics"
)

// A consumer keeps its offset when its topic is removed. If a new topic of that name began at 0, the
// consumer would skip that many messages. So a removal can keep the former ends of the queues.

// FormerEnds returns the ends that RemoveKeepingEnds has kept, and a count of their changes. The caller
// must not change the table. It is not in the log, so a follower needs it besides.
func (r *Replication) FormerEnds() (_ removals.Formers, changes uint64) {
	return r.s.topics.Removals.FormerEnds()
}

// RemoveKeepingEnds is Store.RemoveTopics after which the offsets of the queues continue. consumed has
// the topics with a connected consumer.
func (r *Replication) RemoveKeepingEnds(ctx context.Context, names []string, consumed map[string]bool) error {
	return r.s.topics.Removals.Remove(ctx, names, topics.RemoveOptions{KeepEnds: true, Consumed: consumed})
}

// ForgetFormerEnds lets those queues of removed topics begin at 0 that have had no put since.
func (r *Replication) ForgetFormerEnds(topics ...string) error {
	return r.s.topics.Removals.ForgetFormerEnds(topics)
}

// ContinueTopics makes the queues of removed topics begin at their former ends, as after a purge.
// isBatch has the topics, and says which of them get batch queues. Puts may run meanwhile.
func (r *Replication) ContinueTopics(ctx context.Context, isBatch map[string]bool) error {
	return r.s.topics.Continue(ctx, isBatch)
}

// SetFormerEnds gives a follower the FormerEnds of its leader. Call it after each AddRemovals, which
// may have removed queues that the leader has continued.
func (r *Replication) SetFormerEnds(theirs removals.Formers) error {
	return r.s.follower.SetFormerEnds(theirs)
}
