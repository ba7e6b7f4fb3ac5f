package check

import (
	"fmt"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
)

// flushBatch compares records with the units of a batch queue. Units are found by
// their position in the log, which rises along the queue as it does along the
// records.
func (x *expectations) flushBatch(q *queue, ch chain) {
	// Slots are counted over the files that exist, whose length need not be a
	// multiple of the unit.
	perFile := x.c.queues.fileSize[consumequeue.Batch] / batchSize
	slots := int64(len(q.Files)) * perFile
	read := func(i int64) consumequeue.Slot {
		if i >= slots {
			return consumequeue.Slot{}
		}
		return x.units.In(q.RawQueue, int(i/perFile), i%perFile)
	}
	next, searches := slots, 0
	for i := ch.first; i >= 0; i = x.list[i].next {
		e := &x.list[i]
		if !e.is(read(next)) && searches < maxExpect/16 {
			searches++
			next = consumequeue.Search(0, slots, func(i int64) bool {
				u := read(i)
				return !u.Valid() || int64(u.Physical) >= e.phy
			})
		}
		if u := read(next); e.is(u) {
			next++
			q.hits[u.File]++
			x.compareBatch(q, e, u)
		} else if !e.maybe {
			q.note(x.c).miss(missEmpty, e.slot, e.phy)
		}
	}
}

// compareBatch compares a batch unit with its record.
func (x *expectations) compareBatch(q *queue, e *expectation, u consumequeue.Slot) {
	if u.Size == e.size && int64(u.Tags) == e.tags && int64(u.Base) == e.slot && u.Count == e.num && u.StoreTime == e.time && u.Reserved == 0 {
		return
	}
	if e.zeroed && u.Size == e.size {
		x.c.log.traces.add(e.phy, func(t *trace) {
			t.tags, t.places = int64(u.Tags), append(t.places, fmt.Sprintf("%d messages from offset %d", u.Count, u.Base))
		})
		return
	}
	if u.Size != e.size {
		x.add(ruleQueueSize, q, u, "the unit has size %d, the record at %d has %d", u.Size, e.phy, e.size)
	}
	if int64(u.Tags) != e.tags {
		x.add(ruleQueueTags, q, u, "tags code %d, the tags of the record at %d give %d", u.Tags, e.phy, e.tags)
	}
	if int64(u.Base) != e.slot || u.Count != e.num {
		x.add(ruleQueueBatch, q, u, "queue offsets %d and %d messages, the record at %d has %d and %d", u.Base, u.Count, e.phy, e.slot, e.num)
	}
	if u.StoreTime != e.time {
		x.add(ruleQueueBatch, q, u, "store time %d, the record at %d has %d", u.StoreTime, e.phy, e.time)
	}
	if u.Reserved != 0 {
		x.add(ruleQueueBatch, q, u, "reserved field is %d", u.Reserved)
	}
}
