// Package sharding chooses the queue for a message group or a lite topic as RocketMQ's proxy does,
// so that their messages stay in order when one server replaces the other.
package sharding

import (
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Queue returns the queue of a key. writable is sorted by broker name and has at least one queue.
func Queue(key string, writable []remoting.QueueData) (broker string, queueID int32) {
	var queues int32
	for _, q := range writable {
		queues += q.WriteQueueNums
	}
	queueID = jumpHash(uint64(message.JavaHash(key)), queues)
	for queueID >= writable[0].WriteQueueNums {
		queueID -= writable[0].WriteQueueNums
		writable = writable[1:]
	}
	return writable[0].BrokerName, queueID
}

// jumpHash is the jump consistent hash with the results of Guava's consistentHash.
func jumpHash(key uint64, buckets int32) (bucket int32) {
	for {
		key = key*2862933555777941757 + 1
		next := float64(bucket+1) / (float64(int32(key>>33)+1) / (1 << 31))
		if next < 0 || next >= float64(buckets) {
			return bucket
		}
		bucket = int32(next)
	}
}
