// Package drainwire has the types of the requests by which an administrator takes a broker out of its
// cluster. Times are ms since 1970.
package drainwire

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/remoting"
)

// Grace is how long a draining broker still takes sends, from the beginning of the drain and from each
// send. Clients fetch their routes every 30 s. Java's asynchronous sends are not repeated after a rejection,
// and a one-way sender never learns of it.
const Grace = 35 * time.Second

// MaxGrace bounds the grace from the beginning of the drain, because a client may ignore its route.
// It allows for two look-ups that fail.
const MaxGrace = Grace + time.Minute

// A Mode says whether a broker drains.
type Mode string

const (
	Off Mode = "off"
	On  Mode = "on"
	// Forced is On, and records that the operator has accepted the topics which stop a drain.
	Forced Mode = "forced"
)

const fieldMode = "mode"

// Encode puts m into a request.
func (m Mode) Encode(req *remoting.Command) { req.Ext.Set(fieldMode, string(m)) }

// Decode is the inverse of Encode.
func (m *Mode) Decode(req *remoting.Command) error {
	*m = Mode(req.Ext.Value(fieldMode))
	if *m != Off && *m != On && *m != Forced {
		return malformed.In(fieldMode, fmt.Errorf("%s is %.20q; it must be %s, %s or %s", fieldMode, *m, Off, On, Forced))
	}
	return nil
}

// Readers has, by topic, the groups that read it at other brokers. The messages of the broker that is
// asked are for them too, even if they have never been there.
type Readers map[string][]string

// Decode reads the body of a request, which may be empty.
func (r *Readers) Decode(req *remoting.Command) error {
	if len(req.Body) > 0 && json.Unmarshal(req.Body, r) != nil {
		return malformed.In("body", fmt.Errorf("the body of %s is not a JSON object with a list of groups for each topic", remoting.RequestName(req.Code)))
	}
	return nil
}

// An Inventory is what a master would take with it if it were switched off.
type Inventory struct {
	Mode  Mode  `json:"mode"`
	Since int64 `json:"sinceTimestamp"` // of the drain
	// Items has at most MaxItems of each kind. One more of that kind, without names, sums up the rest.
	Items []Item `json:"items"`
}

// MaxItems bounds the items of one kind in an Inventory.
const MaxItems = 1000

// A Kind says what an Item is.
type Kind string

// These kinds wait. The broker cannot be switched off while it has any of them.
const (
	Sends        Kind = "sends"     // it still takes them, for Item.WaitMs
	Lag          Kind = "lag"       // messages that a group has not consumed
	NoReader     Kind = "no-reader" // messages of a topic that no group is known to read
	Retries      Kind = "retries"   // that are due
	InFlight     Kind = "in-flight"
	Timers       Kind = "timers" // also delay levels, and so the retries that are not due
	Transactions Kind = "transactions"
	Unsettled    Kind = "unsettled" // the broker was writing while it counted, so it may have missed a message
)

// These kinds are left behind, if the operator accepts that.
const (
	DeadLetters Kind = "dead-letters" // also the transactions that the broker has given up
	Archive     Kind = "archive"      // of a topic with its own retention time, or with compaction
	Broadcast   Kind = "broadcast"    // a group whose members keep their offsets themselves
	// SealedPart is a static topic whose queues have moved, and whose leaders still ask this broker about
	// their older parts. Only the leaders know that.
	SealedPart Kind = "sealed-part"
	// Uncounted is what a Java broker may have and does not show; Item.Why names it. No broker reports it.
	Uncounted Kind = "uncounted"
)

// These kinds keep a drain from beginning, unless the operator accepts them. The broker itself knows only KeyedTopic.
const (
	KeyedTopic Kind = "keyed-topic" // its keys would change their queues
	SoleTopic  Kind = "sole-topic"  // no other broker takes its messages
	LastBroker Kind = "last-broker"
)

// GRPCClients are those that have this broker as their endpoint. Only they know whether they have another.
const GRPCClients Kind = "grpc-clients"

// An Item is some messages, a topic or some clients.
type Item struct {
	Kind  Kind   `json:"kind"`
	Topic string `json:"topic,omitempty"`
	Group string `json:"group,omitempty"` // of producers for Transactions, and else of consumers
	Count int64  `json:"count"`
	Level int    `json:"delayLevel,omitempty"`
	// WaitMs is the least time until the item ends by itself; 0 if that is not known.
	WaitMs int64 `json:"waitMs,omitempty"`
	// Abandoned says that no client is connected that would consume or end these messages.
	Abandoned bool `json:"abandoned,omitempty"`
	// Stranded says of abandoned retries that their group has members, which cannot be given them.
	Stranded bool `json:"stranded,omitempty"`
	// Missing says that the broker has offsets of the group, but not the group.
	Missing bool `json:"missing,omitempty"`
	// Paused says that the group gets no messages until it is resumed.
	Paused bool `json:"paused,omitempty"`
	// Why is what makes a KeyedTopic one: ordered, lite, compaction or static.
	Why string `json:"why,omitempty"`
	// Cause says what else keeps these messages from their end.
	Cause Cause `json:"cause,omitempty"`
	// Queues is the number of read queues that a topic needs, for the cause BeyondReadQueues.
	Queues int32 `json:"queues,omitempty"`
	// NoSeek says that a seek cannot skip these messages, as in lite topics and in moved static topics.
	NoSeek bool `json:"noSeek,omitempty"`
}

// Far is the time beyond which a wait is the operator's business.
const Far = 10 * time.Minute

// A Cause keeps the messages of an Item at the broker for ever, or for longer than Far.
type Cause string

// The causes of Lag and Retries.
const (
	NoGroup          Cause = "no-group" // the group reads the topic at other brokers, and this one lacks the group
	GroupDisabled    Cause = "group-disabled"
	GroupForbidden   Cause = "group-forbidden" // for this topic
	TopicWriteOnly   Cause = "topic-write-only"
	TopicClosed      Cause = "topic-closed"
	BrokerUnreadable Cause = "broker-unreadable"
	BeyondReadQueues Cause = "beyond-read-queues"
	GroupRate        Cause = "group-rate"
)

const (
	// LongHidden is a cause of InFlight: a message is hidden for Far or more, counted from its pop.
	LongHidden Cause = "long-hidden"
	// TopicDeleted is a cause of Timers. No consumer gets them unless the topic returns.
	TopicDeleted Cause = "topic-deleted"
)

// Compare orders the items of one kind.
func (a Item) Compare(b Item) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Level, b.Level))
}
