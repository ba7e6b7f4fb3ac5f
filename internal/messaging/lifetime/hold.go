package lifetime

import (
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// The two positions that are no place in the log.
const (
	// Unknown is the position of a component that cannot tell what it needs. It keeps the whole log.
	Unknown message.PhysicalOffset = -1
	// Nothing is the position of a component that needs none of the log.
	Nothing message.PhysicalOffset = math.MaxInt64
)

// A Kind says which component of the broker has a hold. The kinds are the values of a metric's label.
type Kind string

// The kinds of holds.
const (
	Archive          Kind = "archive"            // messages that are not copied to the archive yet
	Backup           Kind = "backup"             // records that the continuous backup lacks
	DeadLetters      Kind = "dead-letters"       // those of a group in use
	Delayed          Kind = "delayed"            // messages that wait for their delay level
	Dispatch         Kind = "dispatch"           // records that the queues lack, as a rule because no slave has confirmed them
	Idle             Kind = "idle"               // what a group has not consumed in a topic in which it is idle
	InFlight         Kind = "in-flight"          // popped messages without an ack
	Master           Kind = "master"             // on a slave, what its master keeps even on a full disk
	Program          Kind = "program"            // store.Options.KeepFrom of a program that embeds the broker
	Promotion        Kind = "promotion"          // messages that a promoted standby site may lack
	Replicas         Kind = "replicas"           // timers whose copies the other members lack
	Restored         Kind = "restored"           // the messages of a store that was restored from a backup within the retention
	SpareDeadLetters Kind = "spare-dead-letters" // those of an idle group, or beyond their share of the disk
	Standby          Kind = "standby"            // what a standby site may need of the archive; it keeps none of the log
	Timers           Kind = "timers"             // pending timers
	Transactions     Kind = "transactions"       // half messages without an outcome
	Unexpired        Kind = "unexpired"          // messages of a topic without a group, or of a group with keep.unread=false
	Unread           Kind = "unread"             // what a group in use, or one with keep.unread, has not consumed
)

// A Yield says when a hold gives way. Only forced cleaning, which a user has to ask for, overrules it.
type Yield int

const (
	// Never is for a hold that guards the only copy of something that is needed.
	Never Yield = iota
	// WhenCopied keeps a file until its records were copied to the end of the log; see Env.Due.
	WhenCopied
	// WhenShort keeps files as long as the disk has room.
	WhenShort
	// AtExpiry keeps files only until they expire.
	AtExpiry
)

// yields says for each kind when its holds give way.
var yields = map[Kind]Yield{
	Archive:          Never,
	Backup:           Never,
	DeadLetters:      WhenCopied,
	Delayed:          Never,
	Dispatch:         Never,
	Idle:             WhenShort,
	InFlight:         Never,
	Master:           Never,
	Program:          Never,
	Promotion:        Never,
	Replicas:         Never,
	Restored:         WhenShort,
	SpareDeadLetters: WhenShort,
	Standby:          Never,
	Timers:           WhenCopied,
	Transactions:     Never,
	Unexpired:        AtExpiry,
	Unread:           Never,
}

// Yield returns when holds of a kind give way. It is Never for a kind of a later release.
func (k Kind) Yield() Yield { return yields[k] }

// Kinds lists all kinds.
var Kinds = slices.Sorted(maps.Keys(yields))

// A Hold keeps the commit log from a position on, beyond its age. Brokers send it to the doctor
// and the console as JSON.
type Hold struct {
	Kind Kind `json:"kind"`
	// Who names the queue, such as "Orders/3". It is empty if the kind says all.
	Who string `json:"who,omitempty"`
	// Topic and Group are those that the hold concerns, if any.
	Topic string `json:"topic,omitempty"`
	Group string `json:"group,omitempty"`
	// From is the oldest record that is needed, or Unknown.
	From message.PhysicalOffset `json:"from"`
	// Why is the error or the state that keeps the hold from moving on. It may be empty.
	Why string `json:"why,omitempty"`
	// Lift tells an operator in whole sentences what lifts the hold. If it is empty, the usual fix for the kind
	// applies, which package admin has in each language.
	Lift string `json:"lift,omitempty"`

	// Keeper.Holds fills in the remaining fields.

	// Since is the store time of the oldest record that is kept, in ms, or 0 if it cannot be read.
	Since int64 `json:"sinceTimestamp"`
	// Bytes is the length of the log from there on.
	Bytes int64 `json:"bytes"`
	// Overdue is for how many ms the hold has kept a file beyond its age. It is 0 as a rule, but for
	// the kinds that yield WhenShort.
	Overdue int64 `json:"overdueMillis"`

	rejectsSeek bool // the topic is static, and its queues have moved
}

// FillsDisk reports whether a hold keeps the log however short of space the disk is.
func (h Hold) FillsDisk() bool {
	return h.Kind != Standby && (h.Kind.Yield() == Never || h.Kind.Yield() == AtExpiry)
}

// A Source returns the present holds of one component of the broker.
type Source func() []Hold

// SourceOf returns the Source of a component that has one position, which may be Unknown or Nothing.
func SourceOf(kind Kind, from func() message.PhysicalOffset) Source {
	return func() []Hold { return []Hold{{Kind: kind, From: from()}} }
}

// Positions finds the records of messages in the log. A store.Store does.
type Positions interface {
	PhysicalOffsetOf(topic string, queueID int32, off message.QueueOffset) (message.PhysicalOffset, error)
}

// FirstRecord returns the position of the first message of a queue, from an offset on, that the
// log has. It returns Nothing if there is none, and Unknown with an error.
func FirstRecord(s Positions, q store.QueueInfo, from message.QueueOffset) (message.PhysicalOffset, error) {
	for next := max(from, q.MinOffset); next < q.MaxOffset; next++ {
		switch at, err := s.PhysicalOffsetOf(q.Topic, q.QueueID, next); {
		case err == nil:
			return at, nil
		case !errors.Is(err, store.ErrNotFound):
			return Unknown, err
		}
	}
	return Nothing, nil
}

// QueueHolds returns the hold of a component that needs a queue from an offset on, or none if the log
// has no such message.
func QueueHolds(kind Kind, s Positions, q store.QueueInfo, from message.QueueOffset) []Hold {
	switch at, err := FirstRecord(s, q, from); {
	case err != nil:
		return []Hold{{Kind: kind, From: at, Why: err.Error()}}
	case at != Nothing:
		return []Hold{{Kind: kind, From: at}}
	}
	return nil
}

// Oldest returns the position from which holds keep the log: 0 if one is Unknown, and Nothing
// without any.
func Oldest(holds []Hold) message.PhysicalOffset {
	from := Nothing
	for _, h := range holds {
		from = min(from, h.From)
	}
	return max(from, 0)
}
