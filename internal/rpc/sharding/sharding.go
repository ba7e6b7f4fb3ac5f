// Package sharding chooses the queue of a message. A message group or a lite topic gets the queue that
// RocketMQ's proxy gives it, so that its messages stay in order when one server replaces the other.
package sharding

import "github.com/gantrymq/gantry/remoting"

// Queue returns the queue of a message group or a lite topic; see [Choice.Queue].
func Queue(key string, writable []remoting.QueueData) (broker string, queueID int32) {
	return Choice{key: key}.Queue(writable)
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
