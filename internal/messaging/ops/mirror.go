package ops

import (
	"context"
	"errors"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// ReconcileCopy fits topics and offsets to a log that another broker has written. The log
// may have topics that are newer than the copy of the table.
func (b *Broker) ReconcileCopy() error {
	b.reconcileTopics()
	return b.correctOffsets()
}

// RewindBefore prepares the offsets for a cut of the log at a position. A group's offset has
// passed the messages that it popped or sent back, and only a record brings them again. If
// that record is cut off, the offset goes back to the message. The master's offsets raise
// it again once the log has the master's records.
func (b *Broker) RewindBefore(ctx context.Context, cut message.PhysicalOffset) error {
	if first, _ := b.env.Store.Range(); cut <= first {
		return nil // no message stays
	}
	for next := cut; ctx.Err() == nil; {
		at, record, err := b.env.Store.Replication().RecordAt(next)
		if errors.Is(err, store.ErrNotFound) {
			return nil
		}
		if err != nil && !errors.Is(err, store.ErrCorrupt) {
			return err
		}
		if m, err := message.Decode(record); err == nil {
			b.rewindFor(&m)
		}
		next = at + message.PhysicalOffset(max(len(record), 1))
	}
	return ctx.Err()
}

// rewindFor lowers the offset that rests on m, if m is a check point, a retry or a dead letter.
func (b *Broker) rewindFor(m *message.Ext) {
	if group, topic, queueID, start, ok := pop.Popped(m); ok {
		b.env.Offsets.Lower(group, topic, queueID, int64(start))
		return
	}
	topic := m.Topic
	if topic == message.ScheduleTopic {
		topic, _ = m.Properties.Get(message.PropRealTopic)
	}
	group, sentBack := strings.CutPrefix(topic, message.RetryPrefix)
	if !sentBack {
		group, sentBack = strings.CutPrefix(topic, message.DLQPrefix)
	}
	if id, _ := m.Properties.Get(propOriginID); sentBack {
		if origin, err := b.env.Store.MessageByID(id); err == nil {
			b.env.Offsets.Lower(group, origin.Topic, origin.QueueID, int64(origin.QueueOffset))
		}
	}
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
