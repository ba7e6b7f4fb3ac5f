// Package model knows what Gantry promises about messages, and nothing about how it keeps that.
// It imports no package of the product, so that it can contradict every one.
//
// A [Ledger] is told what the clients of one replica group have sent and received, which rules
// the operator has set, and which losses the operator has accepted. It returns a [Violation]
// when a response breaks a promise.
package model

import (
	"cmp"
	"fmt"
	"time"
)

// A Promise is a class of failures. A run is shortened only as long as it breaks the same promise.
type Promise string

// The promises that the ledger checks.
const (
	Delivery     Promise = "delivery"     // an acknowledged message reaches its readers, unless a rule has ended it
	Keeping      Promise = "keeping"      // it stays at its offset for as long as the rules say
	Contents     Promise = "contents"     // a message comes as it was sent, and in the queue that it was sent to
	Order        Promise = "order"        // ordered readers get messages in order
	Holding      Promise = "holding"      // without a fault, one member at a time has an ordered queue
	Offsets      Promise = "offsets"      // no queue offset is given twice
	Repeats      Promise = "repeats"      // without a fault, a timer enters its queue once, and a switch of sites repeats nothing
	Ending       Promise = "ending"       // what was purged, deleted, rolled back, recalled or filtered does not come
	Compaction   Promise = "compaction"   // a key has its newest value
	Confirmation Promise = "confirmation" // nobody gets a message that only one replica has
	Reports      Promise = "reports"      // a loss is reported, and what is reported as lost is lost
	Restoring    Promise = "restoring"    // a restore is the moment that it claims
)

// A Violation is a broken promise.
type Violation struct {
	Promise Promise
	Text    string
	Message *Message // that went wrong, or nil
	Other   *Message // that it conflicts with, or nil
}

func (v *Violation) Error() string {
	if v.Message == nil {
		return v.Text
	}
	return fmt.Sprintf("%s: %v", v.Text, v.Message)
}

func violation(p Promise, m *Message, format string, args ...any) error {
	return violationOfTwo(p, m, nil, format, args...)
}

func violationOfTwo(p Promise, m, other *Message, format string, args ...any) error {
	return &Violation{p, fmt.Sprintf(format, args...), m, other}
}

// Rules say how long a topic keeps its messages.
type Rules struct {
	Hours     int64 // after which they may end; 0: never by age
	Archived  bool  // they outlive the log
	Compacted bool  // a later message with the same key ends them
}

// A Reader is the subscription of a group to one queue.
type Reader struct {
	Topic, Group string
	Queue        int
}

func (r Reader) String() string { return fmt.Sprintf("%s in %s/%d", r.Group, r.Topic, r.Queue) }

// Unwanted begins the id of a message that no consumer may get: its transaction is rolled back,
// or the filter does not select it.
const Unwanted = "unwanted:"

// Clock is the format of times in a story.
const Clock = "15:04:05.000"

// A Message is one send. The fields up to Indirect are the sender's to set.
type Message struct {
	ID, Topic string
	Queue     int
	Producer  string // its messages get rising offsets, and ordered readers get them in order
	Key       string
	Readers   []Reader      // that must get it
	Delay     time.Duration // of a timer that outlasts the log, and otherwise 0
	Once      bool          // the broker delivers it to its queue only once, as a timer
	// Indirect says that the response does not tell its place in Queue, as for a timer.
	Indirect bool

	Place
	Sent, Answered time.Time
	Acknowledged   bool

	heldAt     int64     // a position in the log that is not after the message
	quietAt    int64     // the end of the log when Forget has first found the message done with
	neededBy   []Reader  // those of Readers that were in use when it was sent
	expired    bool      // retention may have removed it from the log
	isPurged   bool      // a purge of All or a deletion was asked for
	endedBy    Excuse    // lets it be absent
	excused    []Reader  // these may lack it, although it must be kept
	lostBy     Excuse    // lets it be absent, and its offset be given again
	seenAt     int64     // one more than the offset at which a reader has found it
	goneAt     time.Time // of the confirmed purge or deletion after which it must not be served
	recall     *recall   // nil unless the producer has tried one
	mayBeInGap bool      // see ArchiveMayLack
	cleaned

	previous   *Message // the producer's last acknowledged message when this one was sent
	deliveries []*delivery
	ackedBy    []string // the groups of which a member has sent an ack
}

// isEnded reports whether a purge of All or an excuse that names the message lets it be absent.
func (m *Message) isEnded() bool { return m.isPurged || m.endedBy != "" }

// leastPosition returns a position that is not after any record of the message.
func (m *Message) leastPosition() int64 { return cmp.Or(m.At, m.heldAt) }

// A Place is where a message was stored.
type Place struct {
	Offset int64 // in its queue
	At     int64 // in the log; 0 if the protocol does not tell
}

func (m *Message) String() string {
	if !m.Acknowledged {
		return fmt.Sprintf("%s, sent at %s and not acknowledged", m.ID, m.Sent.Format(Clock))
	}
	return fmt.Sprintf("%s, acknowledged at %s with offset %d in %s/%d, position %d", m.ID, m.Answered.Format(Clock), m.Offset, m.Topic, m.Queue, m.At)
}

// Found is a message that a broker has served.
type Found struct {
	ID     string
	Offset int64
	// HasFailed says that the message has used an attempt before this delivery.
	HasFailed bool
}
