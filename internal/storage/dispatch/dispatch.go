// Package dispatch carries records from the commit log to consume queues and index
// (RocketMQ: ReputMessageService). Replay does so while a store opens, and a
// Dispatcher afterwards. They differ in what a unit may find in its slot.
package dispatch

import (
	"fmt"
	"unsafe"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/message"
)

// Env is what dispatching gets from the store.
type Env struct {
	Log    *commitlog.Log
	Queues *derive.Queues
	Index  *indexfile.Index // may be nil

	Delays                          message.DelayLevels
	QueueExt, LightQueues, TagIndex bool
	IsBatch                         func(topic string) bool
	// Removed reports whether a record belongs to a topic that was removed since.
	// It must not keep topic.
	Removed func(topic string, at message.PhysicalOffset) bool
	// FormerEnd returns the offset at which an empty queue continues after a removal, or 0. It may be nil.
	FormerEnd func(topic string, id int32) message.QueueOffset
	Following func() bool // the log is a copy of another

	Damage func(error)
	Failed func(what string, err error) // a write that is tried again
}

// Position says how far the log is dispatched.
type Position struct {
	To        message.PhysicalOffset // every record before it is in its queues
	Last      message.PhysicalOffset // start of the newest of them; -1 when there is none
	StoreTime int64                  // of that record
}

// maxRun bounds the records that are written together, so that neither their
// readers nor a checkpoint wait long.
const maxRun = 256

// A placer writes a unit into its slot: live or replay.
type placer interface {
	place(q *Queue, u *derive.Unit, light bool) error
}

// writer is the part that Replay and Dispatcher share.
type writer struct {
	*Env
	placer    placer
	index     func(items []Item, hashes []int32)
	table     *Table
	at        Position
	indexedTo message.PhysicalOffset // records up to this one have their index entries

	read     Run // what collect has taken from the log
	appender consumequeue.Appender
	unit     derive.Unit
	entries  indexRun
}

// collect adds a record of the log to w.read.
func (w *writer) collect(v *message.View) {
	w.read.Items = append(w.read.Items, Item{})
	it := &w.read.Items[len(w.read.Items)-1]
	var r message.Reserved
	w.describe(it, &r, v)
	topic := borrow(v.TopicBytes())
	it.Queue = w.queueOf(topic, v.QueueID, it.Physical)
	if w.lacksKeysOf(it.Physical) {
		before := len(w.read.Hashes)
		w.read.Hashes = r.IndexHashes(w.read.Hashes, topic, v.SysFlag, w.TagIndex)
		it.Keys = uint16(len(w.read.Hashes) - before)
	}
	if w.LightQueues {
		for _, l := range derive.LightUnitsOf(v) {
			if consumequeue.CheckTopic(l.Name) == nil && !w.Removed(l.Name, it.Physical) {
				it.Light = append(it.Light, Light{w.table.Get(l.Name, l.QueueID), l.Base, l.Tags, l.Doubtful})
			}
		}
	}
}

// describe fills in an item, but for its queues and keys. r gets the record's properties.
func (e *Env) describe(it *Item, r *message.Reserved, v *message.View) {
	r.Parse(message.Properties(borrow(v.PropsBytes())))
	it.Physical, it.StoreTime, it.Size = v.PhysicalOffset, v.StoreTimestamp, v.Size
	if derive.IsPlain(v) {
		it.Offset, it.Tags, it.Count = v.QueueOffset, message.HashTags(r.Tags), 1
	} else {
		u := derive.UnitOf(v, e.Delays, e.IsBatch)
		it.Offset, it.Tags, it.Count = u.Base, u.Tags, u.Count
	}
}

// queueOf returns the queue of the record at a position.
func (w *writer) queueOf(topic string, id int32, at message.PhysicalOffset) *Queue {
	if w.Removed(topic, at) {
		return removedQueue
	}
	return w.table.Get(topic, id)
}

// lacksKeysOf reports whether the record at a position has yet to enter the index.
func (w *writer) lacksKeysOf(at message.PhysicalOffset) bool {
	return w.Index != nil && at > w.indexedTo
}

// borrow returns a part of a record as a string, which must not be kept.
func borrow(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// write puts records into queues and index, and moves the position. It returns
// those that it wrote: all, or the ones before an error.
func (w *writer) write(r Run) (written []Item, err error) {
	written, err = w.writeQueues(r.Items)
	w.advance(written, r.Hashes)
	return written, err
}

// advance passes records that are in their queues on to the index, and moves the position.
func (w *writer) advance(written []Item, hashes []int32) {
	if len(written) == 0 {
		return
	}
	if w.Index != nil {
		w.index(written, hashes)
	}
	last := &written[len(written)-1]
	w.at = Position{last.end(), last.Physical, last.StoreTime}
}

// indexNow implements writer.index.
func (w *writer) indexNow(items []Item, hashes []int32) {
	w.entries.add(items, hashes)
	w.writeIndex(&w.entries)
}

// writeQueues is the part of write for the queues.
func (w *writer) writeQueues(items []Item) ([]Item, error) {
	for i := 0; ; i++ {
		if i += w.appendPlain(items[i:]); i == len(items) {
			return items, nil
		}
		if err := w.writeUnits(&items[i]); err != nil {
			return items[:i], err
		}
	}
}

// appendPlain writes the first items, as far as each has a plain unit for the next slot of its queue, and
// returns their number. Such a unit needs no placer, no file and no wait.
func (w *writer) appendPlain(items []Item) int {
	defer w.appender.Publish()
	for i := range items {
		it := &items[i]
		q := it.Queue
		plain := it.Count == 1 && len(it.Light) == 0 && !w.QueueExt && q.units != nil && q.held == nil && !q.Removed()
		if !plain || !w.appender.Append(q.units, it.Offset, consumequeue.Unit{Physical: it.Physical, Size: it.Size, Tags: it.Tags}) {
			return i
		}
	}
	return len(items)
}

func (w *writer) writeUnits(it *Item) error {
	if it.Count == 0 {
		return nil
	}
	w.unit = it.unit()
	if err := w.writeUnit(it.Queue, false); err != nil {
		return err
	}
	for _, l := range it.Light {
		if l.Doubtful && l.Offset != w.table.end(l.Queue) {
			continue
		}
		w.unit = it.lightUnit(l)
		if err := w.writeUnit(l.Queue, true); err != nil {
			return err
		}
	}
	return nil
}

// writeUnit writes w.unit into one queue.
func (w *writer) writeUnit(q *Queue, light bool) (err error) {
	if q.Removed() {
		return nil
	}
	if q.units == nil {
		q.units, err = w.Queues.GetOrCreate(q.Topic, q.ID, w.kindOf(q.Topic))
	}
	if err == nil {
		err = w.placer.place(q, &w.unit, light)
	}
	return w.reportMisplaced(q, &w.unit, err)
}

// reportMisplaced takes the result of placing u and returns the error that remains. A record
// that claims an impossible place is reported and skipped: it must not hold up the others.
func (e *Env) reportMisplaced(q *Queue, u *derive.Unit, err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("consume queue %s/%d offset %d: %w", q.Topic, q.ID, u.Base, err)
	if derive.Misplaced(err) {
		e.Damage(fmt.Errorf("record at %d has no place in its queue: %w", u.Physical, err))
		return nil
	}
	return err
}

// kindOf returns the kind of a new queue for w.unit. A follower can get a record
// before the configuration of its topic.
func (w *writer) kindOf(topic string) consumequeue.Kind {
	isCopiedBatch := w.unit.Count > 1 && w.Following()
	if w.IsBatch(topic) || isCopiedBatch {
		return consumequeue.Batch
	}
	return consumequeue.Simple
}
