package lifetime

import (
	"errors"
	"math"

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
	Archive      Kind = "archive"      // messages that are not copied to the archive yet
	Backup       Kind = "backup"       // records that the continuous back-up lacks
	Delayed      Kind = "delayed"      // messages that wait for their delay level
	Dispatch     Kind = "dispatch"     // records that the queues lack, as a rule because no slave has confirmed them
	InFlight     Kind = "in-flight"    // popped messages without an ack
	Master       Kind = "master"       // on a slave, what the master keeps as InFlight or Unread
	Program      Kind = "program"      // store.Options.KeepFrom of a program that embeds the broker
	Promotion    Kind = "promotion"    // messages that a promoted standby site may lack
	Replicas     Kind = "replicas"     // timers whose copies the other members lack
	Standby      Kind = "standby"      // what a standby site may need of the archive; it keeps none of the log
	Timers       Kind = "timers"       // pending timers
	Transactions Kind = "transactions" // half messages without an outcome
	Unread       Kind = "unread"       // what a group with keep.unread has not consumed
)

// Kinds lists all kinds.
var Kinds = []Kind{Archive, Backup, Delayed, Dispatch, InFlight, Master, Program, Promotion, Replicas, Standby, Timers, Transactions, Unread}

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
	// Lift tells an operator in whole sentences what lifts the hold. If it is empty, the usual remedy for the kind
	// applies, which package admin has in each language.
	Lift string `json:"lift,omitempty"`

	// Keeper.Holds fills in the remaining fields.

	// Since is the store time of the oldest record that is kept, in ms, or 0 if it cannot be read.
	Since int64 `json:"sinceTimestamp"`
	// Bytes is the length of the log from there on.
	Bytes int64 `json:"bytes"`
	// Overdue is for how many ms the hold has kept a file beyond its age. It is 0 as a rule.
	Overdue int64 `json:"overdueMillis"`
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
