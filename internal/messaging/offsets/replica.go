package offsets

import (
	"context"
	"errors"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/messaging/retries"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// RewindBefore lowers consumer offsets before the log is truncated at cut.
//
// A group's offset is already past the messages that it popped or sent back. Only a later record,
// the POP checkpoint or the retry, gets such a message delivered again. If the truncation removes
// that record, the message would be lost, so the offset goes back to the message. The master's
// offsets raise it again once this log has the master's records.
func (k *Keeper) RewindBefore(ctx context.Context, cut message.PhysicalOffset) error {
	if first, _ := k.env.Store.Range(); cut <= first {
		return nil // the truncation leaves no message to go back to
	}
	for next := cut; ctx.Err() == nil; {
		at, record, err := k.env.RecordFrom(next)
		if errors.Is(err, store.ErrNotFound) {
			return nil
		}
		if err != nil && !errors.Is(err, store.ErrCorrupt) {
			return err
		}
		if m, err := message.Decode(record); err == nil {
			k.rewindFor(&m)
		}
		next = at + message.PhysicalOffset(max(len(record), 1))
	}
	return ctx.Err()
}

// rewindFor lowers the consumer offset to the original message, if m is a POP checkpoint, a message
// that was sent back, a retry that was moved, or a dead letter.
func (k *Keeper) rewindFor(m *message.Ext) {
	if _, _, isCopy := letterwire.Source(*m); isCopy { // the cut leaves its original
		return
	}
	if group, topic, queueID, start, ok := pop.Popped(m); ok {
		k.env.Offsets.Lower(group, topic, queueID, int64(start))
		return
	}
	if from, ok := retries.MovedFrom(&m.Message); ok {
		k.env.Offsets.Lower(from.Group, from.Topic, from.ID, int64(from.Offset))
	}
	topic := m.Topic
	if topic == message.ScheduleTopic {
		topic, _ = m.Properties.Get(message.PropRealTopic)
	}
	group, sentBack := strings.CutPrefix(topic, message.RetryPrefix)
	if !sentBack {
		group, sentBack = strings.CutPrefix(topic, message.DLQPrefix)
	}
	if id, _ := m.Properties.Get(retries.PropOriginID); sentBack {
		_, at, idErr := message.ParseOffsetID(id)
		if origin, err := k.env.Store.MessageAt(at); idErr == nil && err == nil { // the cut may undo a purge of it
			k.env.Offsets.Lower(group, origin.Topic, origin.QueueID, int64(origin.QueueOffset))
			light, _ := origin.Properties.LightQueues() // a malformed list has entered no LMQ
			for _, q := range light {
				k.env.Offsets.Lower(group, q.Name, 0, int64(q.Offset))
			}
		}
	}
}

// ReconcileCut corrects the consumer offsets after the log was truncated. It deletes the offsets of
// the transaction group and of the revive group, so that recovery reads their topics from the
// start: those offsets may have passed a half message or a POP checkpoint whose op message or ack
// was truncated.
func (k *Keeper) ReconcileCut(ctx context.Context) error {
	k.env.Lookup.AwaitDispatch(ctx)
	k.env.Offsets.DeleteGroup(metadata.TransactionGroup)
	k.env.Offsets.DeleteGroup(metadata.ReviveGroup)
	return k.CorrectOffsets()
}

// CorrectOffsets lowers the offsets that are beyond the ends of their queues, and saves the table.
func (k *Keeper) CorrectOffsets() error {
	k.env.Offsets.Correct(k.env.StoredQueues, true)
	return k.env.Offsets.Save()
}

// ResumeResets makes the resets pending that no pull had taken at the old master. A running
// consumer would otherwise commit over them. The reset of a group that pops is in the log, and may
// have been overtaken there. Call it after pop.Tracker.Start.
func (k *Keeper) ResumeResets(pending metadata.OffsetTable) {
	for key, queues := range pending {
		topic, group, _ := base.SplitOffsetKey(key)
		if k.env.Pops.Pops(group, topic) {
			continue
		}
		for id, target := range queues {
			k.env.Offsets.AssignReset(group, topic, id, target)
		}
	}
}

// QueueRestarted resets all consumer offsets of a queue to 0, on a slave whose master has deleted
// and recreated the topic. The offsets belong to the deleted topic. If the slave were promoted
// before it copied new ones, the groups would skip messages.
func (k *Keeper) QueueRestarted(topic string, queueID int32) {
	if metadata.IsReviveTopic(topic) {
		k.env.Offsets.DeleteTopic(topic) // there the offset 0 says that the first record is done
		return
	}
	for _, group := range k.env.Offsets.Groups(topic) {
		k.env.Offsets.Commit(group, topic, queueID, 0)
	}
}
