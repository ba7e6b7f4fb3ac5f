package takeover

import (
	"math"
	"strings"

	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/message"
)

// Records says where a part of the log has the records of each queue. It is for one goroutine at a time.
type Records struct{ topics map[string]*topicRecords }

type topicRecords struct {
	hasInnerBatch bool
	queues        map[int32]*queueRecords
}

type queueRecords struct {
	first, end message.PhysicalOffset
	lastBegin  message.PhysicalOffset // of the last record with the offset 0, or -1
	lastTime   int64                  // the latest store time
}

// NewRecords returns the records of an empty log.
func NewRecords() *Records { return &Records{make(map[string]*topicRecords)} }

// Add takes one record, in any order.
func (r *Records) Add(v *message.View) {
	if !v.SysFlag.Queued() {
		return
	}
	t := r.topics[string(v.TopicBytes())] // this look-up does not allocate
	if t == nil {
		t = r.topic(v.Topic())
	}
	t.hasInnerBatch = t.hasInnerBatch || v.SysFlag&message.InnerBatch != 0
	record := queueRecords{v.PhysicalOffset, v.PhysicalOffset + message.PhysicalOffset(v.Size), -1, v.StoreTimestamp}
	for _, l := range derive.LightUnitsOf(v) {
		if !l.Doubtful && message.IsLight(l.Name) {
			r.topic(l.Name).add(l.QueueID, record)
		}
	}
	if v.QueueOffset == 0 {
		record.lastBegin = v.PhysicalOffset
	}
	t.add(v.QueueID, record)
}

// Merge takes the records of another part of the log.
func (r *Records) Merge(other *Records) {
	for name, theirs := range other.topics {
		t := r.topic(name)
		t.hasInnerBatch = t.hasInnerBatch || theirs.hasInnerBatch
		for id, q := range theirs.queues {
			t.add(id, *q)
		}
	}
}

func (r *Records) topic(name string) *topicRecords {
	t := r.topics[name]
	if t == nil {
		t = &topicRecords{queues: make(map[int32]*queueRecords)}
		r.topics[strings.Clone(name)] = t
	}
	return t
}

func (t *topicRecords) add(id int32, more queueRecords) {
	q := t.queues[id]
	if q == nil {
		t.queues[id] = new(more)
		return
	}
	*q = queueRecords{min(q.first, more.first), max(q.end, more.end), max(q.lastBegin, more.lastBegin), max(q.lastTime, more.lastTime)}
}

func (t *topicRecords) first() message.PhysicalOffset {
	first := message.PhysicalOffset(math.MaxInt64)
	for _, q := range t.queues {
		first = min(first, q.first)
	}
	return first
}

func (t *topicRecords) end() (end message.PhysicalOffset) {
	for _, q := range t.queues {
		end = max(end, q.end)
	}
	return end
}

func (t *topicRecords) lastTime() (last int64) {
	for _, q := range t.queues {
		last = max(last, q.lastTime)
	}
	return last
}
