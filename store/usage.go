package store

import (
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// TopicUsage says how much of a topic is stored.
type TopicUsage struct {
	Messages int64
	// Bytes estimates the size of the messages in the commit log from the newest 32 of each queue.
	// It is exact if no queue has more.
	Bytes int64
	// LastStoreTime is the store time of the newest message in ms, or 0 if there is none.
	LastStoreTime int64
}

const usageSample = 32

// TopicUsage sums up the queues of a topic. It reads the end of each consume queue and one record.
func (s *Store) TopicUsage(topic string) (TopicUsage, error) {
	var u TopicUsage
	newest := message.PhysicalOffset(-1)
	for q := range s.queues.Topic(topic) {
		first, end := q.Min(), q.Max()
		var bytes, count int64
		for c := (consumequeue.Cursor{Queue: q, Next: max(first, end-usageSample)}); c.Next < end; {
			p, ok, err := c.Read()
			if err != nil && !errors.Is(err, ErrNotFound) { // not found: expired meanwhile
				return TopicUsage{}, fmt.Errorf("queue %s/%d: %w", topic, q.ID(), err)
			}
			if !ok {
				break
			}
			if p.Valid() {
				bytes, count, newest = bytes+int64(p.Size), count+int64(p.Count), max(newest, p.Physical)
			}
		}
		u.Messages += int64(end - first)
		if count > 0 {
			u.Bytes += int64(float64(bytes) * float64(end-first) / float64(count))
		}
	}
	if newest >= 0 {
		u.LastStoreTime, _ = s.storeTime(newest) // the counts hold for an expired or corrupt record too
	}
	return u, nil
}
