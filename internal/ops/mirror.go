package ops

import (
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/metadata"
	"github.com/gantrymq/gantry/message"
)

// ReconcileCopy fits topics and offsets to a log that another broker has written. The log
// may have topics that are newer than the copy of the table.
func (b *Broker) ReconcileCopy() error {
	b.reconcileTopics()
	return b.correctOffsets()
}

// ReconcileCut corrects the offsets after the end of the log was set aside. Those of
// transactions and pops are dropped, because they may have passed one whose outcome is gone.
func (b *Broker) ReconcileCut(ctx context.Context) error {
	b.awaitDispatch(ctx)
	b.env.Offsets.DeleteGroup(metadata.TransactionGroup)
	b.env.Offsets.DeleteGroup(metadata.ReviveGroup)
	return b.correctOffsets()
}

func (b *Broker) correctOffsets() error {
	b.env.Offsets.Correct(storedQueues{b.env.Store}, true)
	return b.env.Offsets.Save()
}

// DropDeletedTopic removes on a slave the queues of a topic that its master has deleted.
// They stay if they have a message from a position on, which may be one of a new topic
// with that name.
func (b *Broker) DropDeletedTopic(ctx context.Context, topic string, from message.PhysicalOffset) error {
	err := b.env.Store.Replication().RemoveTopic(ctx, topic, from)
	b.env.Offsets.DeleteTopic(topic)
	b.holds.wakeTopic(topic)
	b.env.Observer.QueuesRemoved(topic)
	return errors.Join(err, b.env.Offsets.Save())
}

// QueueRestarted sets the groups of a queue back to its beginning. Their offsets are
// those of a deleted topic, and the slave may be promoted before it copies new ones.
func (b *Broker) QueueRestarted(topic string, queueID int32) {
	for _, group := range b.env.Offsets.Groups(topic) {
		b.env.Offsets.Commit(group, topic, queueID, 0)
	}
}
