// Package derive holds the rules by which consume queues and index follow from
// the commit log: the units that a record gets, how they are written, and the
// form of a store's queues and index. The dispatcher, recovery's replay,
// rebuild and repair all use it, so they write the same bytes.
package derive

import (
	"errors"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// Unit is the entry of a record in a queue of either kind. A batch unit has all
// the fields; in a simple queue Base is the slot.
type Unit = consumequeue.BatchUnit

// UnitOf returns the unit of a record in its own queue. Count is 0 for a record
// that gets none: a prepared or rolled back one.
func UnitOf(v *message.View, delays message.DelayLevels, isBatch func(topic string) bool) Unit {
	u := Unit{
		Physical: v.PhysicalOffset, Size: v.Size, StoreTime: v.StoreTimestamp,
		Tags: v.TagsCode(delays.Delay), Base: v.QueueOffset, Count: int16(v.BatchNum()),
	}
	if first, _, ok := v.InnerBatch(); ok && first != u.Base && isBatch(v.Topic()) {
		u.Base = first // Java's batch queues go by the property, its simple ones by the field
	}
	return u
}

// IsPlain reports whether the unit of a record is that of one message at the record's
// queue offset, with the hash of its tags.
func IsPlain(v *message.View) bool {
	return v.SysFlag.Queued() && v.SysFlag&message.InnerBatch == 0 && string(v.TopicBytes()) != message.ScheduleTopic
}

// LightUnit is the unit of a record in a queue that it names besides its own.
type LightUnit struct {
	Unit
	Name    string
	QueueID int32
	// Doubtful marks the unit of a dead letter, a retry or another copy of a message. Older brokers
	// gave some of these a new offset, and newer ones leave the original's offset in the record.
	// So the unit counts only if its slot is the next one of the queue.
	Doubtful bool
}

// LightUnitsOf returns the units of a record in light queues. Lists of names and
// offsets that do not match give none, as in RocketMQ.
func LightUnitsOf(v *message.View) (units []LightUnit) {
	named, err := v.LightQueues()
	if err != nil || len(named) == 0 || !v.SysFlag.Queued() {
		return nil
	}
	u := Unit{Physical: v.PhysicalOffset, Size: v.Size, StoreTime: v.StoreTimestamp, Tags: v.TagsCode(nil), Count: 1}
	doubtful := !message.EntersLightQueues(v.Topic())
	for _, l := range named {
		if _, _, lite := message.ParseLiteQueue(l.Name); lite && doubtful {
			continue // the lite topic may have expired, and the slot be free again
		}
		if l.Offset >= 0 && utf8.ValidString(l.Name) {
			u.Base = l.Offset
			units = append(units, LightUnit{u, l.Name, l.QueueID(v.QueueID), doubtful})
		}
	}
	return units
}

// Put writes the unit of a new record in the form that the queue has; with ext a
// simple queue also gets an extension unit. Another unit in the slot is a
// *base.CorruptError.
func Put(q *consumequeue.Queue, u Unit, ext bool) error {
	switch {
	case q.Kind() == consumequeue.Batch:
		u.Compacted = -1
		return q.PutBatch(u)
	case ext && !message.IsLight(q.Topic()):
		return q.PutExt(u.Base, u.Simple(), consumequeue.ExtUnit{Tags: u.Tags, StoreTime: u.StoreTime})
	}
	return q.Put(u.Base, u.Simple())
}

// Ensure is Put for a replay: it replaces another unit in the slot.
func Ensure(q *consumequeue.Queue, u Unit, ext bool) (err error) {
	switch {
	case q.Kind() == consumequeue.Batch:
		u.Compacted = -1
		_, err = q.EnsureBatch(u)
	case ext && !message.IsLight(q.Topic()):
		_, err = q.EnsureExt(u.Base, u.Simple(), consumequeue.ExtUnit{Tags: u.Tags, StoreTime: u.StoreTime})
	default:
		_, err = q.Ensure(u.Base, u.Simple())
	}
	return err
}

// Misplaced reports whether err says that a record claims an impossible place:
// its topic is no folder name, or its queue offset is taken or far from the
// others. No checksum covers these fields. Such a record gets no unit; it can
// still be read by position and key.
func Misplaced(err error) bool {
	_, far := errors.AsType[*consumequeue.GapError](err)
	return far || errors.Is(err, consumequeue.ErrName) || errors.Is(err, consumequeue.ErrOffset) || errors.Is(err, base.ErrCorrupt)
}
