package timer

import (
	"context"
	"log/slog"
	"time"

	"github.com/gantrymq/gantry/internal/storage/readahead"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// Sizes of a file of the timer log.
const (
	DefaultLogFileSize = 100 << 20
	MinLogFileSize     = UnitSize + EndSize
)

// Precision rounds a setting of timerPrecisionMs to a slot length that RocketMQ supports.
// 0 gives the default, one second.
func Precision(d time.Duration) time.Duration {
	for _, p := range []time.Duration{time.Second, 500 * time.Millisecond, 200 * time.Millisecond} {
		if d >= p || d == 0 {
			return p
		}
	}
	return 100 * time.Millisecond
}

// RollSlots returns the roll window, in slots, that RocketMQ uses for a setting. 0 gives
// the default, and a value out of range the maximum.
func RollSlots(n int) int {
	const most = Slots/2 - 60
	switch {
	case n == 0:
		return 2 * 24 * 3600
	case n < 2 || n > most:
		return most
	}
	return n
}

// Env is what an Engine works with.
type Env struct {
	FS  vfs.FS
	Dir string // of the store
	Log Log
	// Ahead is told of the records that Log.Read will be asked for.
	Ahead *readahead.Reader
	// IsErased, unless nil, reports whether the timer at a position was erased with its topic. A master and
	// its slaves each drop such a timer without a record, as they drop a cancelled one.
	IsErased func(message.PhysicalOffset) (bool, error)

	Precision   int64 // the length of a slot, in ms
	RollSlots   int64 // a timer that is at least this many slots ahead is rolled
	LogFileSize int64 // 0: that of the existing files, or DefaultLogFileSize

	Now    func() int64 // ms since 1970
	Logger *slog.Logger
	Damage func(error) // called when the record or the unit of a timer is corrupt
	// Deleted is called for timers whose log files were deleted before they were due.
	Deleted func(count int64)
	Failed  func(error) // called when a read or write has failed; it will be retried
	// Scheduled, unless nil, is called for each timer that was stored since New, with the ms from
	// its birth to its time.
	Scheduled func(topic string, delay int64)
	// Deriving is told how many bytes a rebuild has read. It may be nil.
	Deriving func(done, total int64)

	started int64
}

func (e *Env) isErased(at message.PhysicalOffset) (bool, error) {
	if e.IsErased == nil {
		return false, nil
	}
	return e.IsErased(at)
}

// floor rounds a time down to the start of a slot.
func (e *Env) floor(t int64) int64 { return t / e.Precision * e.Precision }

// place returns the slot for a timer that is scheduled at the time from and is due in the
// slot final. That is final itself if it lies within the roll window. Otherwise it is an
// earlier slot, in which the timer will be rolled.
func (e *Env) place(final, from int64) int64 {
	from = e.floor(from)
	switch beyond := (final-from)/e.Precision - e.RollSlots; {
	case beyond < 0:
		return final
	case beyond < e.RollSlots/3: // keeps the last roll well before the delivery
		return from + e.RollSlots/2*e.Precision
	}
	return from + e.RollSlots*e.Precision
}

// Log is the commit log and the consume queue of the timer topic.
type Log interface {
	Bounds() Bounds
	// Positions appends the positions of the records from a queue offset on to dst,
	// up to its capacity; -1 for an offset without a record.
	Positions(from message.QueueOffset, dst []message.PhysicalOffset) ([]message.PhysicalOffset, error)
	// Read reads a record into buf, or into a larger buffer, which it returns.
	Read(at message.PhysicalOffset, buf []byte) (message.View, []byte, error)
	// ReadQueued is Read for the position that Positions has returned for an offset. It fails if the
	// consume queue is corrupt there, and the record is that of another offset.
	ReadQueued(off message.QueueOffset, at message.PhysicalOffset, buf []byte) (message.View, []byte, error)
	// Scan visits the intact records of a range until visit returns false. It returns
	// the position after the last one visited, or to.
	Scan(ctx context.Context, from, to message.PhysicalOffset, visit func(*message.View) bool) (message.PhysicalOffset, error)
	// Put appends a message without waiting for a flush.
	Put(ctx context.Context, m *message.Message) error
	Flush(ctx context.Context) error
	WaitDispatched(ctx context.Context) error
}

// Bounds are the limits of a Log at one moment.
type Bounds struct {
	Dispatched message.PhysicalOffset // every timer record before it has a queue offset below QueueEnd
	End        message.PhysicalOffset // of the commit log

	QueueFirst, QueueEnd message.QueueOffset // of the timer topic's consume queue
	Assigned             message.QueueOffset // what QueueEnd will be once all appended records are dispatched
}
