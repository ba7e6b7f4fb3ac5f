package sharding

import (
	"cmp"
	"strings"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A Topic has what the choice of a queue needs to know of a topic.
type Topic struct {
	Compacted, FIFO bool
	DedupOff        bool // it has no window even for dedup keys
}

// A Message has what the choice of a queue needs to know of a message.
type Message struct {
	Group, LiteTopic string
	Keys             []string
}

// A Choice says which queue a message goes to. The zero Choice takes any queue.
type Choice struct {
	// Group is the message group to store with the message, or "".
	Group string
	// Fixed says that no other queue will do, because the message could overtake earlier ones there.
	Fixed bool

	key    string
	modulo bool // the hash is that of Java's SelectMessageQueueByHash
}

// Choose is the rule by which commands, the console and HTTP choose a queue. The first case that applies decides:
//
//  1. In a compaction topic the keys choose, as Java's SelectMessageQueueByHash does.
//  2. A message group or a lite topic goes where a gRPC send puts it.
//  3. In a FIFO topic the first key that is no dedup key is the message group. Messages without one share a queue.
//  4. Other messages take the queues in turn, as those of RocketMQ's clients do.
func Choose(t Topic, m Message) Choice {
	switch {
	case t.Compacted && len(m.Keys) > 0:
		joined, _ := JoinKeys(m.Keys)
		return Choice{Group: m.Group, Fixed: true, key: joined, modulo: true}
	case m.Group != "" || m.LiteTopic != "":
		return Choice{Group: m.Group, Fixed: true, key: cmp.Or(m.Group, m.LiteTopic)}
	case t.FIFO:
		group := firstOrdinary(m.Keys)
		return Choice{Group: group, Fixed: true, key: group}
	}
	return Choice{}
}

// firstOrdinary returns the first key without the prefix of dedup keys, or "". It does not ask whether the topic
// has a window, because a change of that setting must not move messages to other queues.
func firstOrdinary(keys []string) string {
	for _, key := range keys {
		if key != "" && !strings.HasPrefix(key, DedupPrefix) {
			return key
		}
	}
	return ""
}

// IsAny reports whether the sender takes the queues in turn.
func (c Choice) IsAny() bool { return !c.Fixed }

// Index returns the chosen one of at least one queue, which are sorted by broker name and id.
func (c Choice) Index(queues int32) int32 {
	hash := message.JavaHash(c.key)
	if c.modulo {
		return max(hash%queues, -(hash % queues))
	}
	return jumpHash(uint64(hash), queues)
}

// Queue returns the chosen queue. writable is sorted by broker name and has at least one queue. It
// includes the brokers that have no master at present, or keys would move during a failover.
func (c Choice) Queue(writable []remoting.QueueData) (broker string, queueID int32) {
	var queues int32
	for _, q := range writable {
		queues += q.WriteQueueNums
	}
	queueID = c.Index(queues)
	for queueID >= writable[0].WriteQueueNums {
		queueID -= writable[0].WriteQueueNums
		writable = writable[1:]
	}
	return writable[0].BrokerName, queueID
}
