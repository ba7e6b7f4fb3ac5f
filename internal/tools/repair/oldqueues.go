package repair

import (
	"cmp"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/message"
)

// queueDirs are the folders of queues, by kind.
var queueDirs = [2]string{consumequeue.Simple: derive.QueueDir, consumequeue.Batch: derive.BatchQueueDir}

// A queueName is a queue with its kind, which says in which directory it is.
type queueName struct {
	kind consumequeue.Kind
	base.Queue
}

func nameOf(kind consumequeue.Kind, topic string, id int32) queueName {
	return queueName{kind, base.Queue{Topic: topic, ID: id}}
}

// compareNames orders queues by kind, topic and id.
func compareNames(a, b queueName) int {
	return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
}

// message returns the subject of an event about count offsets of the queue. count
// is 0 for a single record.
func (n queueName) message(from, count message.QueueOffset) *EventMessage {
	return &EventMessage{Topic: n.Topic, QueueID: n.ID, QueueOffset: int64(from), Count: int64(count)}
}

// oldQueue is a consume queue of the source, sound or not. Only the old queues
// say which messages the log has lost, and the next offset of a queue whose
// messages have all expired. Where the log contradicts them, the log wins.
type oldQueue struct {
	*consumequeue.RawQueue
	reader *consumequeue.RawReader // shared by all queues
}

// at returns the unit in a slot, or the zero unit. q may be nil.
func (q *oldQueue) at(slot message.QueueOffset) derive.Unit {
	if q == nil {
		return derive.Unit{}
	}
	return q.reader.At(q.RawQueue, int64(slot))
}

// firstSlot returns the first slot of the first file.
func (q *oldQueue) firstSlot() message.QueueOffset {
	from, _ := q.Slots()
	return message.QueueOffset(from)
}

// skip returns the first slot from slot on whose unit does not fulfil while.
// while must be false for the zero unit.
func (q *oldQueue) skip(slot message.QueueOffset, while func(derive.Unit) bool) message.QueueOffset {
	for while(q.at(slot)) {
		slot++
	}
	return slot
}

// slotOf returns the slot of the first unit at or behind a queue offset.
func (q *oldQueue) slotOf(off message.QueueOffset) message.QueueOffset {
	if q == nil || q.Kind == consumequeue.Simple {
		return off
	}
	return message.QueueOffset(q.reader.Search(q.RawQueue, func(u derive.Unit) bool { return u.Base < off }))
}

// has reports whether the queue has the record at phy at a queue offset.
func (q *oldQueue) has(off message.QueueOffset, phy message.PhysicalOffset) bool {
	u := q.at(q.slotOf(off))
	return u.Valid() && u.Base == off && u.Physical == phy
}

// offsetOf returns the queue offset that the queue gives the record at phy.
func (q *oldQueue) offsetOf(phy message.PhysicalOffset) (off message.QueueOffset, ok bool) {
	if q == nil {
		return 0, false
	}
	u := q.reader.At(q.RawQueue, q.reader.Search(q.RawQueue, func(u derive.Unit) bool { return u.Physical < phy }))
	return u.Base, u.Valid() && u.Physical == phy
}
