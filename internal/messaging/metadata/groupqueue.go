package metadata

import "github.com/gantrymq/gantry/internal/base"

// A GroupQueue is a queue as one consumer group reads it.
type GroupQueue struct {
	Group string
	base.Queue
}

// GroupQueueOf returns a queue of a topic as a group reads it.
func GroupQueueOf(group, topic string, queueID int32) GroupQueue {
	return GroupQueue{group, base.Queue{Topic: topic, ID: queueID}}
}
