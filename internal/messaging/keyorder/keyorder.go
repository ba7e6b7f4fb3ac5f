// Package keyorder has the one rule that says whether a topic is ordered: whether it matters in which
// queue the messages of a key lie. Whatever adds or removes writable queues moves keys, and asks this first.
package keyorder

import (
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// A Reason says what makes a topic ordered. It is "" for a topic that is not. The values appear in JSON.
type Reason string

// The reasons, the strongest first.
const (
	Static     Reason = "static"
	Compaction Reason = "compaction"
	Lite       Reason = "lite"
	Ordered    Reason = "ordered"
)

// Of returns why a topic is ordered. readInOrder says that one of its groups is ordered, holds queue
// locks, or has a member with an orderly listener.
func Of(t *remoting.TopicConfig, static, readInOrder bool) Reason {
	switch kind := metadata.MessageType(t); {
	case static:
		return Static
	case lifetime.IsCompacted(t):
		return Compaction
	case kind == metadata.TypeLite:
		return Lite
	case t.Order || kind == metadata.TypeFIFO || readInOrder:
		return Ordered
	}
	return ""
}
