package convert

import (
	"cmp"
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/rocksread"
	"github.com/gantrymq/gantry/message"
)

// rocksEndsFamily has the ends of the queues. The default family has their units.
const rocksEndsFamily = "offset"

// queues returns the ends of the queues in RocksDB, or nil. A broker whose
// useSeparateStorePathForRocksdbCQ was changed has two databases; the one that has got
// further in the log is in use.
func (r *rocks) queues(ctx context.Context) (*sourceQueues, error) {
	var newest *sourceQueues
	for _, database := range []string{rocksQueues, rocksSeparateQueues} {
		if r.databases[database] == nil {
			continue
		}
		q := rocksQueueReader{sourceQueues: sourceQueues{queues: make(map[base.Queue]sourceQueue)}}
		err := r.scan(ctx, database, rocksEndsFamily, q.addEnd)
		if err == nil {
			err = r.scan(ctx, database, rocksread.Default, q.addUnit)
		}
		if err != nil {
			return nil, rocksAdvice(err)
		}
		if newest == nil || q.dispatched > newest.dispatched {
			newest = &q.sourceQueues
		}
	}
	return newest, nil
}

// queuedTopics returns the topics that have had a message. It reads no units.
func (r *rocks) queuedTopics(ctx context.Context) ([]string, error) {
	q := rocksQueueReader{sourceQueues: sourceQueues{queues: make(map[base.Queue]sourceQueue)}}
	err := cmp.Or(r.scan(ctx, rocksQueues, rocksEndsFamily, q.addEnd), r.scan(ctx, rocksSeparateQueues, rocksEndsFamily, q.addEnd))
	var topics []string
	for key := range q.queues {
		topics = append(topics, key.Topic)
	}
	slices.Sort(topics)
	return slices.Compact(topics), rocksAdvice(err)
}

// rocksQueueReader collects the first and the last unit of each queue.
type rocksQueueReader struct {
	sourceQueues
	current base.Queue // of the last unit
}

// topic takes the start of a key in the database of the queues.
func (f *rocksFields) topic() []byte {
	n := f.int32()
	f.separator()
	topic := f.take(int(n))
	f.separator()
	return topic
}

func (q *rocksQueueReader) addEnd(key, value []byte) error {
	k, v := rocksFields{rest: key}, rocksFields{rest: value}
	topic, which := string(k.topic()), string(k.take(len("max")))
	k.separator()
	id, at := k.int32(), message.PhysicalOffset(v.int64())
	switch {
	case which == "min": // only a cache, which may be ahead of the units or behind them
		v.int64()
	case which != "max":
		return errRocksForm
	case topic == metadata.CheckpointTopic:
		q.dispatched = at
	default:
		if last := message.QueueOffset(v.int64()); last >= 0 {
			q.queues[base.Queue{Topic: topic, ID: id}] = sourceQueue{next: last + 1, last: at, first: at, firstOffset: last}
		}
	}
	return cmp.Or(k.end(), v.end())
}

// addUnit takes the units in the order of their keys, after all ends.
func (q *rocksQueueReader) addUnit(key, value []byte) error {
	k, v := rocksFields{rest: key}, rocksFields{rest: value}
	topic, id := k.topic(), k.int32()
	k.separator()
	offset, at := message.QueueOffset(k.int64()), message.PhysicalOffset(v.int64())
	v.take(4 + 8 + 8) // size, tags code and store time, which the log has too
	if string(topic) != q.current.Topic || id != q.current.ID {
		q.current = base.Queue{Topic: string(topic), ID: id}
		// Java truncates a queue by lowering its end, and leaves the later units.
		if queue, ok := q.queues[q.current]; ok && offset < queue.next {
			queue.first, queue.firstOffset = at, offset
			q.queues[q.current] = queue
		}
	}
	return cmp.Or(k.end(), v.end())
}
