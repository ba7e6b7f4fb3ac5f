// Package timer reads the timers of a RocketMQ 5 broker: messages that are to be
// delivered at a given time (RocketMQ: TimerMessageStore).
//
// A timer is a record in queue 0 of message.TimerTopic. Three files schedule the
// records: the timer log has a [Unit] for each, the wheel has a [Slot] for each
// step of time, and the [Checkpoint] says how far the broker has come. Integers
// are big-endian; docs/format/timer.md has the layouts.
//
// The package keeps no state and writes nothing.
package timer

import (
	"encoding/binary"

	"github.com/gantrymq/gantry/message"
)

// Names below the root of a store.
const (
	WheelFile      = "timerwheel"
	LogDir         = "timerlog"
	CheckpointFile = "config/timercheck"
)

// The disk format. Sizes are in bytes.
const (
	Slots          = 2 * 7 * 24 * 3600
	SlotSize       = 32
	WheelSize      = Slots * SlotSize
	UnitSize       = 52
	EndSize        = 16 // of the marker that ends a file of the timer log
	CheckpointSize = 4096

	magicCancel = 4
	magicMask   = 0xF
)

func int64At(b []byte, pos int) int64 { return int64(binary.BigEndian.Uint64(b[pos:])) }
func int32At(b []byte, pos int) int32 { return int32(binary.BigEndian.Uint32(b[pos:])) }

// Slot heads the chain of the units that are due in one step of time.
//
//	0      8       16     24      28      32
//	+------+-------+------+-------+-------+
//	| time | first | last | count | magic |
//	+------+-------+------+-------+-------+
type Slot struct {
	Time        int64 // ms divided by the broker's timerPrecisionMs
	First, Last int64 // positions in the timer log
	Count       int32 // timers less cancellations
	Magic       int32 // unused
}

// DecodeSlot reads the slot in the first SlotSize bytes of b.
func DecodeSlot(b []byte) Slot {
	return Slot{Time: int64At(b, 0), First: int64At(b, 8), Last: int64At(b, 16), Count: int32At(b, 24), Magic: int32At(b, 28)}
}

// BelongsAt reports whether the slot's time is one of those that share place i
// of the wheel.
func (s Slot) BelongsAt(i int64) bool { return s.Time > 0 && s.Time%Slots == i }

// Unit schedules one record of the timer topic.
//
//	0    4      12      16        24      28         36     40      44         52
//	+----+------+-------+---------+-------+----------+------+-------+----------+
//	| 52 | prev | magic | written | delay | physical | size | topic | reserved |
//	+----+------+-------+---------+-------+----------+------+-------+----------+
type Unit struct {
	Prev      int64 // position of the slot's previous unit, or -1
	Magic     int32
	Written   int64 // ms
	Delay     int32 // ms from Written to the slot
	Physical  message.PhysicalOffset
	Size      int32 // of the record
	TopicHash int32 // of the topic that the message is delivered to
	Reserved  int64
}

// DecodeUnit reads the unit that b begins with, if it begins with one.
func DecodeUnit(b []byte) (u Unit, ok bool) {
	if len(b) < UnitSize || int32At(b, 0) != UnitSize || int32At(b, 12)&^magicMask != 0 {
		return Unit{}, false
	}
	return Unit{
		Prev: int64At(b, 4), Magic: int32At(b, 12), Written: int64At(b, 16), Delay: int32At(b, 24),
		Physical: message.PhysicalOffset(int64At(b, 28)), Size: int32At(b, 36), TopicHash: int32At(b, 40), Reserved: int64At(b, 44),
	}, true
}

// Due is the time of the unit's slot in ms. The record is delivered then, or
// rolled: written to the timer topic again, to wait on.
func (u Unit) Due() int64 { return u.Written + int64(u.Delay) }

// Cancels reports whether the unit's record cancels another timer.
func (u Unit) Cancels() bool { return u.Magic&magicCancel != 0 }

// DecodeEnd reads the marker that ends a file of the timer log, if b begins with
// one. rest is the distance to the end of the file that the marker states.
func DecodeEnd(b []byte) (rest int32, ok bool) {
	if len(b) < EndSize || uint32(int32At(b, 12)) != message.MagicBlank {
		return 0, false
	}
	return int32At(b, 0), true
}

// Checkpoint is the progress that a broker saves every second.
//
//	0           8         16             24              32             56
//	+-----------+---------+--------------+---------------+--------------+
//	| read time | flushed | queue offset | master offset | data version |
//	+-----------+---------+--------------+---------------+--------------+
type Checkpoint struct {
	ReadTime int64 // slots before this time, in ms, are delivered
	Flushed  int64 // the timer log is on stable storage up to this position
	// Records of the timer topic before QueueOffset are scheduled; MasterOffset
	// is the same on the master. A broker goes on from the smaller one.
	QueueOffset, MasterOffset message.QueueOffset
}

// DecodeCheckpoint reads the content of CheckpointFile, if it is long enough.
func DecodeCheckpoint(b []byte) (c Checkpoint, ok bool) {
	if len(b) < 32 {
		return Checkpoint{}, false
	}
	return Checkpoint{
		ReadTime: int64At(b, 0), Flushed: int64At(b, 8),
		QueueOffset: message.QueueOffset(int64At(b, 16)), MasterOffset: message.QueueOffset(int64At(b, 24)),
	}, true
}
