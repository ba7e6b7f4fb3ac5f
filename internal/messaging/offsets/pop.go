package offsets

import (
	"cmp"
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/message"
)

// PopMayWait reports whether a pop may have to wait for its group's first offsets. A negative id
// stands for all queues.
func (k *Keeper) PopMayWait(group, topic string, queueID int32) bool {
	return k.lacksOffsets(group, topic, queueID) || k.beginnings.isPending(metadata.GroupQueueOf(group, topic, queueID))
}

func (k *Keeper) lacksOffsets(group, topic string, queueID int32) bool {
	if queueID >= 0 {
		return !k.HasOffset(group, topic, queueID)
	}
	return !k.env.Offsets.Covers(group, topic, k.env.ReadQueues(topic))
}

// BeginPop gives a group its first offsets in the queues that r reads, and waits until they are
// durable. That comes before the pop, so that it takes nothing of the invisible time. Retry queues
// need no offset, because a pop always reads them from their first message.
func (k *Keeper) BeginPop(ctx context.Context, r *pop.Request) error {
	if k.lacksOffsets(r.Group, r.Topic, r.QueueID) && k.env.CheckCaughtUp() == nil {
		var refusal error
		k.env.Pops.Begin(r, func(id int32, offset int64) { refusal = cmp.Or(refusal, k.begin(r.Group, r.Topic, id, offset)) })
		if refusal != nil {
			return refusal
		}
	}
	err := k.AwaitBegun(ctx, r.Group, r.Topic, r.QueueID)
	// A pop of all queues is one request, so a rejection for an added queue would stop a group that has begun.
	// It may continue: pop.Tracker has logged where it begins that queue, unless that is the first message.
	if r.QueueID < 0 && errors.Is(err, opserr.ErrCannotBegin) && k.env.IsMaster() && k.hasBegunTopic(r.Group, r.Topic) {
		return nil
	}
	return err
}

// hasBegunTopic reports whether a group has a durable offset in some queue of a topic.
func (k *Keeper) hasBegunTopic(group, topic string) bool {
	for id := range k.env.Offsets.Queues(group, topic) {
		if !k.beginnings.isPending(metadata.GroupQueueOf(group, topic, id)) {
			return true
		}
	}
	return false
}

// PopStart implements pop.Env.StartFromEnd. A group starts at the last message only if ConsumerOffset finds
// no offset, as when the queue's first messages have expired, and the topic has another group.
func (k *Keeper) PopStart(group, topic string, queueID int32) message.QueueOffset {
	if off, err := k.ConsumerOffset(group, topic, queueID, true); err == nil {
		return message.QueueOffset(off)
	}
	q := metadata.GroupQueueOf(group, topic, queueID)
	if k.isOnlyGroup(group, topic) { // a consumer that names a time cannot pass it on in a pop
		return k.oldest(q)
	}
	first, end := k.env.Lookup.QueueRange(topic, queueID)
	return max(first, k.env.Forks.EndForNewGroup(q, end)-1) // as in RocketMQ, the last message is included
}
