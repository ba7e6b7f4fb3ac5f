package timer

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/gantrymq/gantry/message"
)

// Names below the root of a store.
const (
	WheelFile = "timerwheel"
	LogDir    = "timerlog"
)

// The disk format. Sizes are in bytes.
const (
	Slots          = 2 * 7 * 24 * 3600
	SlotSize       = 32
	WheelSize      = Slots * SlotSize
	UnitSize       = 52
	EndSize        = 16 // of the marker that ends a file of the timer log
	CheckpointSize = 4096

	magicUnit   = 1
	magicRoll   = 2
	magicCancel = 4
	magicMask   = 0xF
)

func int64At(b []byte, pos int) int64 { return int64(binary.BigEndian.Uint64(b[pos:])) }
func int32At(b []byte, pos int) int32 { return int32(binary.BigEndian.Uint32(b[pos:])) }

func append32(b []byte, v int32) []byte { return binary.BigEndian.AppendUint32(b, uint32(v)) }

func append64(b []byte, values ...int64) []byte {
	for _, v := range values {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

// Slot heads the chain (linked list) of the units in one interval of timerPrecisionMs.
//
//	0      8       16     24      28      32
//	+------+-------+------+-------+-------+
//	| time | first | last | count | magic |
//	+------+-------+------+-------+-------+
type Slot struct {
	Time        int64 // ms divided by the broker's timerPrecisionMs
	First, Last int64 // positions in the timer log
	Count       int32 // timers minus cancellations
	Magic       int32 // unused
}

// DecodeSlot reads the slot in the first SlotSize bytes of b.
func DecodeSlot(b []byte) Slot {
	return Slot{Time: int64At(b, 0), First: int64At(b, 8), Last: int64At(b, 16), Count: int32At(b, 24), Magic: int32At(b, 28)}
}

func appendSlot(b []byte, s Slot) []byte {
	return append32(append32(append64(b, s.Time, s.First, s.Last), s.Count), s.Magic)
}

// BelongsAt reports whether the slot's time maps to index i of the wheel.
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
	Reserved  int64 // RocketMQ writes 0 and never reads it; an Engine writes topicID.index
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

func appendUnit(b []byte, u Unit) []byte {
	b = append64(append32(b, UnitSize), u.Prev)
	b = append64(append32(b, u.Magic), u.Written)
	b = append64(append32(b, u.Delay), int64(u.Physical))
	return append64(append32(append32(b, u.Size), u.TopicHash), u.Reserved)
}

// Due is the time of the unit's slot in ms. The record is delivered then, or
// rolled: written to the timer topic again, to keep waiting.
func (u Unit) Due() int64 { return u.Written + int64(u.Delay) }

// Cancels reports whether the unit's record cancels another timer.
func (u Unit) Cancels() bool { return u.Magic&magicCancel != 0 }

// topic returns the topic of a timer's unit. The unit of a cancellation has only the hash.
func (u Unit) topic() topicID { return topicID{u.TopicHash, int32(u.Reserved)} }

func (u Unit) rolls() bool { return u.Magic&magicRoll != 0 }

// appendEnd fills the rest of a file of the timer log: the marker, then zeros.
func appendEnd(b []byte, rest int64) []byte {
	b = binary.BigEndian.AppendUint32(append64(append32(b, int32(rest)), 0), message.MagicBlank)
	return append(b, make([]byte, rest-EndSize)...)
}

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
	// is the same on the master. A broker resumes from the smaller one.
	QueueOffset, MasterOffset message.QueueOffset
}

// DecodeCheckpoint reads the content of statefile.TimerCheckpoint.Rel(), if it is long enough.
func DecodeCheckpoint(b []byte) (c Checkpoint, ok bool) {
	if len(b) < 32 {
		return Checkpoint{}, false
	}
	return Checkpoint{
		ReadTime: int64At(b, 0), Flushed: int64At(b, 8),
		QueueOffset: message.QueueOffset(int64At(b, 16)), MasterOffset: message.QueueOffset(int64At(b, 24)),
	}, true
}

// Encode returns the 56 bytes of c, with the time now as its data version.
func (c Checkpoint) Encode(now int64) []byte {
	return append64(nil, c.ReadTime, c.Flushed, int64(c.QueueOffset), int64(c.MasterOffset), 0, now, 0)
}

// progress is a Checkpoint plus the extension that an Engine writes after it: a magic
// number, the fields below with 8 bytes each, and a CRC of all preceding bytes. A Java
// broker overwrites only the Checkpoint, which breaks the CRC. That is how an Engine
// notices that Java has used the files.
type progress struct {
	Checkpoint
	precision  int64
	firstUnit  int64 // no unit before this position is pending
	sum        int64 // of the CRCs of the pending units
	mismatches int64 // see schedule.mismatches

	logEnd   message.PhysicalOffset // the saved files depend only on the commit log before this position
	scanFrom message.PhysicalOffset // recovery looks for the delivery and roll records of pending units from here on
	keepFrom message.PhysicalOffset // the oldest record of a pending unit
	copiedTo message.PhysicalOffset // see wheel.copiedTo
}

const (
	posExtension   = 56
	posCRC         = posExtension + 9*8
	magicExtension = 0x47414e5452595431 // "GANTRYT1"
)

func (p progress) encode(now int64) []byte {
	b := append64(p.Encode(now), magicExtension, p.precision, p.firstUnit, p.sum, p.mismatches,
		int64(p.logEnd), int64(p.scanFrom), int64(p.keepFrom), int64(p.copiedTo))
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// decodeProgress reads the content of statefile.TimerCheckpoint.Rel(), if an Engine wrote it last.
func decodeProgress(b []byte) (p progress, ok bool) {
	if len(b) < posCRC+4 || int64At(b, posExtension) != magicExtension || uint32(int32At(b, posCRC)) != crc32.ChecksumIEEE(b[:posCRC]) {
		return progress{}, false
	}
	field := func(i int) int64 { return int64At(b, posExtension+8*i) }
	position := func(i int) message.PhysicalOffset { return message.PhysicalOffset(field(i)) }
	c, _ := DecodeCheckpoint(b)
	return progress{c, field(1), field(2), field(3), field(4), position(5), position(6), position(7), position(8)}, true
}
