package dispatch

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/cpu"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/message"
)

// Queue is the write state of one topic and queue id.
type Queue struct {
	Topic string
	ID    int32
	// removed is set with the removal of the topic. Records that were put through
	// this entry then get no unit.
	removed atomic.Bool
	// usable is closed when the former queues of the topic are gone; nil if none
	// were being removed when this entry was made.
	usable chan struct{}
	units  *consumequeue.Queue // set with the first unit
	ahead  *unitsAhead         // only in a replay
	// held is a replayed record whose offset is not the next one. It waits for the
	// following record of the queue.
	held *derive.Unit

	_    cpu.CacheLinePad
	next atomic.Int64
	// assigned is what next will be when the running append succeeds. The log's append
	// lock guards it.
	assigned message.QueueOffset
	_        cpu.CacheLinePad
}

// removedQueue stands for the queues of records whose topic was removed.
var removedQueue = func() *Queue {
	q := new(Queue)
	q.removed.Store(true)
	return q
}()

// Next returns the offset of the next put.
func (q *Queue) Next() message.QueueOffset { return message.QueueOffset(q.next.Load()) }

// SetNext needs the log's append lock.
func (q *Queue) SetNext(off message.QueueOffset) { q.next.Store(int64(off)) }

// Removed reports whether the topic was removed. A put then needs a new entry.
func (q *Queue) Removed() bool { return q.removed.Load() }

// AwaitUsable waits for the end of a removal that began before q was made.
func (q *Queue) AwaitUsable() {
	if q.usable != nil {
		<-q.usable
	}
}

// Usable reports whether AwaitUsable would return at once.
func (q *Queue) Usable() bool {
	select {
	case <-q.usable:
		return true
	default:
		return q.usable == nil
	}
}

// Table holds a Queue for each queue that has been written since opening.
type Table struct {
	queues    *derive.Queues
	formerEnd func(topic string, id int32) message.QueueOffset
	recent    [256]atomic.Pointer[Queue] // a cache of m that needs no lock

	mu sync.RWMutex
	m  map[base.Queue]*Queue
	// removing has the topics between Retire and Settle. Entries that are made
	// meanwhile start at their former end, or at offset 0.
	removing    map[string]bool
	removalDone chan struct{}
}

func newTable(env *Env) *Table {
	t := &Table{queues: env.Queues, formerEnd: env.FormerEnd, m: make(map[base.Queue]*Queue)}
	if t.formerEnd == nil {
		t.formerEnd = func(string, int32) message.QueueOffset { return 0 }
	}
	return t
}

// Get finds or makes the entry of a queue. It keeps no reference to topic, which
// must not be empty.
func (t *Table) Get(topic string, id int32) *Queue {
	cached := &t.recent[byte(len(topic))*41+topic[len(topic)-1]*17+byte(id)]
	q := cached.Load()
	if q != nil && q.ID == id && q.Topic == topic && !q.Removed() {
		return q
	}
	if q = t.Find(topic, id); q == nil {
		q = t.add(strings.Clone(topic), id)
	}
	cached.Store(q)
	return q
}

// Find returns the entry of a queue, or nil.
func (t *Table) Find(topic string, id int32) *Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.m[base.Queue{Topic: topic, ID: id}]
}

// Next returns the offset of the next put to a queue, without making an entry.
func (t *Table) Next(topic string, id int32) message.QueueOffset {
	if q := t.Find(topic, id); q != nil {
		return q.Next()
	}
	return t.end(&Queue{Topic: topic, ID: id})
}

func (t *Table) add(topic string, id int32) *Queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := base.Queue{Topic: topic, ID: id}
	if q := t.m[key]; q != nil {
		return q
	}
	q := &Queue{Topic: topic, ID: id}
	if t.removing[topic] {
		q.usable = t.removalDone
		q.SetNext(t.formerEnd(topic, id))
	} else {
		q.SetNext(t.end(q)) // no put has touched the queue since recovery
	}
	t.m[key] = q
	return q
}

// end returns the end of q's consume queue, or its former end if that queue is empty.
func (t *Table) end(q *Queue) message.QueueOffset {
	if units := t.queues.Get(q.Topic, q.ID); units != nil && units.Max() > 0 {
		return units.Max()
	}
	return t.formerEnd(q.Topic, q.ID)
}

// Ends returns the offsets of the next puts, by topic and queue id, for those queues of some topics
// that do not end at 0. No append runs.
func (t *Table) Ends(topics []string) map[string]map[int32]message.QueueOffset {
	wanted, ends := base.SetOf(topics), make(map[string]map[int32]message.QueueOffset)
	add := func(topic string, id int32, end message.QueueOffset) {
		if end <= ends[topic][id] {
			return
		}
		if ends[topic] == nil {
			ends[topic] = make(map[int32]message.QueueOffset)
		}
		ends[topic][id] = end
	}
	for _, q := range t.all() {
		if wanted[q.Topic] {
			add(q.Topic, q.ID, q.Next())
		}
	}
	for _, topic := range topics {
		for q := range t.queues.Topic(topic) {
			add(topic, q.ID(), q.Max())
		}
	}
	return ends
}

func (t *Table) all() []*Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.m))
}

// Reset takes the next offsets from the consume queues. The whole log is
// dispatched, and no put runs.
func (t *Table) Reset() {
	for _, q := range t.all() {
		q.AwaitUsable()
		q.SetNext(t.end(q))
	}
}

// Retire takes the queues of topics away from puts and dispatcher, and returns the topics
// that had any. New puts to the topics wait for Settle. The dispatcher is held, and no
// append runs.
func (t *Table) Retire(topics ...string) (found map[string]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removing, t.removalDone = base.SetOf(topics), make(chan struct{})
	found = make(map[string]bool)
	for key, q := range t.m {
		if t.removing[key.Topic] {
			q.removed.Store(true)
			delete(t.m, key)
			found[key.Topic] = true
		}
	}
	for _, topic := range topics {
		for q := range t.queues.Topic(topic) {
			if q.Max() > 0 {
				found[topic] = true
			}
		}
	}
	return found
}

// Settle lets puts use the retired topics again.
func (t *Table) Settle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removing = nil
	close(t.removalDone)
}
