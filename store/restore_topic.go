package store

import (
	"context"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/topics"
	"github.com/gantrymq/gantry/message"
)

// These are the reasons for which a removal cannot be taken back.
var (
	ErrOffsetsTaken = topics.ErrOffsetsTaken // a newer topic of that name has messages at the same offsets
	ErrBatchQueues  = topics.ErrBatchQueues  // batch queues cannot begin earlier; it wraps ErrUnsupported
)

// A TopicRestore says which messages of a topic come back.
type TopicRestore struct {
	Topic string
	// From is the position before which messages stay ended. So do those that one of Stays would end.
	From  message.PhysicalOffset
	Stays []Purge
	// Ends, unless it is empty, is where the queues of the removed topic ended. They continue from there,
	// as batch queues if Batch is set, also if the log has none of their records.
	Ends  map[int32]message.QueueOffset
	Batch bool
}

// A RestorePlan says what a TopicRestore does. Prepare and then Finish carry it out.
type RestorePlan struct {
	// Back has the offsets that come back, by queue id. The range is empty for a queue that gets none.
	Back map[int32]base.Range[message.QueueOffset]
	// Position is that from which the topic's records are readable afterwards, as far as the log has them.
	Position message.PhysicalOffset
	// Refusal, unless it is nil, says why the removal stays. Later purges are still taken back.
	Refusal error
	// IsDamaged says that some records could not be read, and their messages do not come back.
	IsDamaged bool

	plan *topics.RestorePlan
}

// Ended returns the positions of a topic's removal and purge, each 0 if there is none.
func (r *Replication) Ended(topic string) (removed, purged message.PhysicalOffset) {
	return r.s.topics.Ended(topic)
}

// PlanRestore changes nothing. For a removed topic it reads the log up to the removal.
func (r *Replication) PlanRestore(ctx context.Context, t TopicRestore) (*RestorePlan, error) {
	p, err := r.s.topics.PlanRestore(ctx, topics.Restore{Topic: t.Topic, From: t.From, Stays: purgesOf(t.Stays), Ends: t.Ends, Batch: t.Batch})
	if err != nil {
		return nil, err
	}
	return &RestorePlan{Back: p.Back, Position: p.Position, Refusal: p.Refusal, IsDamaged: p.IsDamaged, plan: p}, nil
}

// Prepare makes the queues continue from their former ends, and gives them the removed units. Readers
// get none of those yet. It fails with ErrOffsetsTaken, and changes nothing, if a put has come between.
func (p *RestorePlan) Prepare(ctx context.Context) error { return p.plan.Prepare(ctx) }

// Finish lets readers get the messages, durably.
func (p *RestorePlan) Finish(ctx context.Context) error { return p.plan.Finish(ctx) }

// RepeatRestore makes a follower move a topic's removal and purge back to those of its leader.
// Appends and readers continue meanwhile. A RestorePlan.Refusal is an error.
func (r *Replication) RepeatRestore(ctx context.Context, topic string, removed, purged message.PhysicalOffset) error {
	return r.s.follower.RepeatRestore(ctx, topic, removed, purged)
}

// EndOfRecordBefore returns where the record before an offset of a queue ends, also if it is purged. It
// returns 0 if the log does not have that record.
func (r *Replication) EndOfRecordBefore(topic string, queueID int32, off message.QueueOffset) (message.PhysicalOffset, error) {
	q := r.s.queues.Get(topic, queueID)
	if q == nil || min(off, q.Max()) <= q.Min() {
		return 0, nil
	}
	p, err := q.PlaceAt(min(off, q.Max()) - 1)
	if err == nil && !p.Valid() { // it is a gap, so all records of the queue count
		return q.MaxPhysical(), nil
	}
	return p.End(), err
}
