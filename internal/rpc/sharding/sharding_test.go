package sharding

import (
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

func TestQueue(t *testing.T) {
	// The values of Guava's Hashing.consistentHash(i, 100).
	for i, want := range []int32{0, 55, 62, 8, 45, 59, 86, 97, 82, 59} {
		if got := jumpHash(uint64(i), 100); got != want {
			t.Errorf("bucket of %d: %d, want %d", i, got, want)
		}
	}
	writable := []remoting.QueueData{{BrokerName: "a", WriteQueueNums: 50}, {BrokerName: "b", WriteQueueNums: 50}}
	if broker, id := Queue("\x01", writable); broker != "b" || id != 5 {
		t.Errorf("the key with hash 1 has queue %d of %s, want 5 of b", id, broker)
	}
}
