package store

import (
	"time"

	"github.com/gantrymq/gantry/message"
)

// Events are callbacks that report a store's work: tests wait on them instead of
// sleeping, metrics count them. All fields are optional. A function is called on
// the goroutine that did the work, possibly with locks held: it must return
// quickly and must not call the store.
type Events struct {
	// Arrived: a message can be read at this queue and offset. The broker
	// wakes waiting consumers.
	Arrived func(Arrival)
	// AfterArrivals follows one or more calls of Arrived on the same goroutine. Unlike the other
	// functions it may read messages from the store. Several goroutines may call it at once.
	AfterArrivals func()
	// QueueRestarted: on a follower, a queue begins again at offset 0, because the
	// leader has removed its topic. The dispatcher calls it.
	QueueRestarted func(topic string, queueID int32)
	// Scheduled: a new timer for topic was read from the log and waits for its time,
	// which is delay after the birth of its message. A rebuild of the timers repeats these.
	Scheduled func(topic string, delay time.Duration)
	// Delivered: the delay of a message for topic is over, and it was put there
	// with a record of size bytes.
	Delivered func(topic string, size int)
	// DelayedLost: so many delayed messages or timers cannot be delivered, because their log files
	// were deleted, as by Options.CleanForcibly.
	DelayedLost func(count int64)
	// Dispatched: all messages before the offset are in their queues.
	Dispatched func(upTo message.PhysicalOffset)
	// Checkpointed: everything before the offset is on stable storage in log,
	// queues and index, and the checkpoint says so.
	Checkpointed func(upTo message.PhysicalOffset)
	// Removed: retention removed a file.
	Removed func(Removal)
	// Expired: retention or a purge has ended these messages. One call covers one pass or purge.
	Expired func([]Expiry)
	// Expiring: retention or a purge is about to end messages, at most these. The func that it
	// returns, unless nil, is called like Expired for that pass or purge.
	Expiring func(atMost []Expiry) (expired func([]Expiry))
	// Recovered: opening has finished.
	Recovered func(Recovery)
	// DerivingTimers: the timers are being derived from the commit log, and done
	// of total bytes have been read. It is called often.
	DerivingTimers func(done, total int64)
	// Damage: a read or a scrub (Options.ScrubRate) met bytes that violate the
	// format or cannot be read. A read returns an error or skips them.
	Damage func(err error)
	// WriteError: writing queues, index, checkpoint or the offsets of delayed
	// messages failed. The store tries again and loses nothing meanwhile, unless
	// errors.Is(err, ErrReadOnly).
	WriteError func(what string, err error)
	// Failed: a sync failed. The store rejects puts with that error until it is
	// reopened; acknowledged messages stay readable. Called once.
	Failed func(err error)
}

// Arrival describes a message that has become readable.
type Arrival struct {
	Topic          string
	QueueID        int32
	QueueOffset    message.QueueOffset
	PhysicalOffset message.PhysicalOffset
	TagsCode       message.TagsCode
	StoreTimestamp int64 // ms
}

// Removal describes a file that retention removed, or would remove.
type Removal struct {
	File          string // path
	Size          int64  // bytes
	LastTimestamp int64  // ms; store time of its newest record
	Reason        string // human-readable
	Unread        bool   // it held delayed messages that were not delivered, or records that Options.KeepFrom or Limits wanted
}

// Expiry describes the messages that a queue has lost at its beginning.
type Expiry struct {
	Topic    string
	QueueID  int32
	From, To message.QueueOffset // the queue's first offset before and after
	Purged   bool                // by a purge, and not with their log file
}

// Recovery is what opening a store found and did.
type Recovery struct {
	CleanStop     bool                   // the last stop was clean
	ForeignWriter bool                   // another program (a Java broker) wrote last
	MinOffset     message.PhysicalOffset // of the log
	EndOffset     message.PhysicalOffset // of the log after recovery
	ScannedFrom   message.PhysicalOffset // where checking the log began
	Replayed      int64                  // records dispatched again
	Truncated     int64                  // bytes behind the end of the log that were removed
	TailReason    string                 // why the log ends there; empty: nothing but zeros follow
	Quarantined   []string               // files that now hold valid-looking records from behind the end
	Repaired      []string               // other repairs, one sentence each
	Warnings      []string               // foreign names, gaps, one sentence each
	Lost          int64                  // bytes behind EndOffset that the checkpoint says had reached the disk
}
