package gantry

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// topicQueue is the write state of one topic and queue id. The first put creates
// it.
type topicQueue struct {
	topic string
	id    int32
	next  atomic.Int64 // next queue offset; changed under the append lock only
	// queue is the consume queue; only the dispatcher uses it, and sets it on first
	// use. Only recovery uses ahead.
	queue *consumequeue.Queue
	ahead unitsAhead
	// removed is set, under Store.dispatchMu and gate, when the topic is removed.
	// Records that were put through this entry then get no unit.
	removed atomic.Bool
	// usable is closed when the former queues of the topic are gone; nil if none
	// were being removed when this entry was made.
	usable chan struct{}
}

// removedQueue stands for the queues of records whose topic was removed.
var removedQueue = func() *topicQueue {
	q := new(topicQueue)
	q.removed.Store(true)
	return q
}()

type queueKey struct {
	topic string
	id    int32
}

// queueTable holds the topicQueues.
type queueTable struct {
	mu sync.RWMutex
	m  map[queueKey]*topicQueue
	// removing is the topic that RemoveTopic is working on. Entries created
	// meanwhile start at offset 0.
	removing    string
	removalDone chan struct{} // closed when its queues are gone
}

// topicQueue returns the entry for topic and id. Recovery has dispatched every
// record, so the consume queue's end is the next offset of a queue that no put
// has touched since.
func (s *Store) topicQueue(topic string, id int32) *topicQueue {
	t := &s.table
	key := queueKey{topic, id}
	t.mu.RLock()
	q := t.m[key]
	t.mu.RUnlock()
	if q != nil {
		return q
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if q := t.m[key]; q != nil {
		return q
	}
	q = &topicQueue{topic: topic, id: id}
	if topic == t.removing {
		q.usable = t.removalDone
	} else if cq := s.queues.Get(topic, id); cq != nil {
		q.next.Store(int64(cq.Max()))
	}
	t.m[key] = q
	return q
}

func (t *queueTable) all() []*topicQueue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.m))
}

// resetQueueTable takes the next offsets from the consume queues. The whole log is
// dispatched, and no put runs.
func (s *Store) resetQueueTable() {
	for _, q := range s.table.all() {
		q.awaitUsable()
		q.next.Store(0)
		if cq := s.queues.Get(q.topic, q.id); cq != nil {
			q.next.Store(int64(cq.Max()))
		}
	}
}

// awaitUsable waits for the end of a removal that began before q was made.
func (q *topicQueue) awaitUsable() {
	if q.usable != nil {
		<-q.usable
	}
}

func (q *topicQueue) nextOffset() message.QueueOffset { return message.QueueOffset(q.next.Load()) }

// unitsAhead buffers units of a simple queue, so that replay does not need one
// read per record to compare them with the log.
type unitsAhead struct {
	from  message.QueueOffset
	units []consumequeue.Unit
}

// The read-ahead doubles within these bounds while a queue is read in order, so
// short queues cost little memory.
const (
	minUnitsAhead = 16
	maxUnitsAhead = 512
)

// holds reports whether the queue has u at off.
func (a *unitsAhead) holds(q *consumequeue.Queue, off message.QueueOffset, u consumequeue.Unit) bool {
	end := a.from + message.QueueOffset(len(a.units))
	if off < a.from || off >= end {
		if q.Kind() != consumequeue.Simple || off < q.Min() || off >= q.Max() {
			return false
		}
		n := minUnitsAhead
		if off == end {
			n = min(max(2*len(a.units), minUnitsAhead), maxUnitsAhead)
		}
		if n > cap(a.units) {
			a.units = make([]consumequeue.Unit, n)
		}
		n, err := q.Read(off, a.units[:n])
		a.from, a.units = off, a.units[:n]
		if err != nil || n == 0 {
			a.drop()
			return false
		}
	}
	return a.units[off-a.from] == u
}

// drop empties the buffer.
func (a *unitsAhead) drop() { a.units = a.units[:0] }
