package derive

import (
	"context"
	"errors"
	"iter"
	"maps"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// The directories below a store whose content follows from the log.
const (
	QueueDir      = consumequeue.SimpleDir
	BatchQueueDir = consumequeue.BatchDir
	QueueExtDir   = consumequeue.ExtDir
	IndexDir      = "index"
)

// Form says how new queue files are made. A size of 0 is RocketMQ's default.
type Form struct {
	FileSize, BatchFileSize, ExtFileSize int64
	Ext                                  bool // simple queues have extensions
}

// Queues is all consume queues of a store: the simple ones, and those of topics
// with inner batches. Its methods are those of consumequeue.Table, over both.
type Queues struct {
	Simple, Batch *consumequeue.Table
	Folders       *consumequeue.TopicFolders
}

// OpenQueues opens both tables of the store in dir; see consumequeue.OpenTable.
// It fills in the directories, kind and sizes of o.
func OpenQueues(ctx context.Context, dir string, form Form, o consumequeue.Options, discardFrom message.PhysicalOffset) (*Queues, []consumequeue.Report, error) {
	o.Dir, o.Kind, o.FileSize = filepath.Join(dir, QueueDir), consumequeue.Simple, form.FileSize
	o.Folders = consumequeue.NewTopicFolders()
	if form.Ext {
		o.ExtDir, o.ExtFileSize = filepath.Join(dir, QueueExtDir), form.ExtFileSize
	}
	simple, simpleReport, err := consumequeue.OpenTable(ctx, o, discardFrom)
	if err != nil {
		return nil, nil, err
	}
	o.Dir, o.Kind, o.FileSize, o.ExtDir = filepath.Join(dir, BatchQueueDir), consumequeue.Batch, form.BatchFileSize, ""
	batch, batchReport, err := consumequeue.OpenTable(ctx, o, discardFrom)
	if err != nil {
		simple.Discard() // a rejected opening writes nothing
		return nil, nil, err
	}
	return &Queues{simple, batch, o.Folders}, []consumequeue.Report{simpleReport, batchReport}, nil
}

func (q *Queues) tables() [2]*consumequeue.Table {
	return [2]*consumequeue.Table{q.Simple, q.Batch}
}

// each calls f for both tables and joins the errors.
func (q *Queues) each(f func(*consumequeue.Table) error) error {
	return errors.Join(f(q.Simple), f(q.Batch))
}

// Get returns the queue, or nil. It creates nothing.
func (q *Queues) Get(topic string, id int32) *consumequeue.Queue {
	if found := q.Simple.Get(topic, id); found != nil {
		return found
	}
	return q.Batch.Get(topic, id)
}

// GetOrCreate returns the queue, made as kind when there is none.
func (q *Queues) GetOrCreate(topic string, id int32, kind consumequeue.Kind) (*consumequeue.Queue, error) {
	if found := q.Get(topic, id); found != nil {
		return found, nil
	}
	if kind == consumequeue.Batch {
		return q.Batch.GetOrCreate(topic, id)
	}
	return q.Simple.GetOrCreate(topic, id)
}

// All yields every queue.
func (q *Queues) All() iter.Seq[*consumequeue.Queue] {
	return func(yield func(*consumequeue.Queue) bool) {
		for _, t := range q.tables() {
			for queue := range t.All() {
				if !yield(queue) {
					return
				}
			}
		}
	}
}

// Topic yields the queues of one topic.
func (q *Queues) Topic(topic string) iter.Seq[*consumequeue.Queue] {
	return func(yield func(*consumequeue.Queue) bool) {
		for _, t := range q.tables() {
			for queue := range t.Topic(topic) {
				if !yield(queue) {
					return
				}
			}
		}
	}
}

// Len is the number of queues.
func (q *Queues) Len() int { return q.Simple.Len() + q.Batch.Len() }

// Fingerprint sums up which queues there are and where they end. Checkpoints
// hold it, so the formula is part of the disk format.
func (q *Queues) Fingerprint() (count, hash uint64) {
	c1, h1 := q.Simple.Fingerprint()
	c2, h2 := q.Batch.Fingerprint()
	return c1 + c2, h1 + 31*h2
}

// Sync makes all units durable.
func (q *Queues) Sync(ctx context.Context) error {
	return q.each(func(t *consumequeue.Table) error { return t.Sync(ctx) })
}

// SyncGently is Sync in the background; see consumequeue.Table.SyncGently.
func (q *Queues) SyncGently(ctx context.Context, isDiskAwaited bool) error {
	return q.each(func(t *consumequeue.Table) error { return t.SyncGently(ctx, isDiskAwaited) })
}

// MarkUnsynced makes the next Sync cover all files.
func (q *Queues) MarkUnsynced() {
	for _, t := range q.tables() {
		t.MarkUnsynced()
	}
}

// TrimAll zeroes what stands behind the end of each queue.
func (q *Queues) TrimAll(ctx context.Context) error {
	return q.each(func(t *consumequeue.Table) error { return t.TrimAll(ctx) })
}

// TruncateFrom removes the units of records from phy on.
func (q *Queues) TruncateFrom(ctx context.Context, phy message.PhysicalOffset) error {
	return q.each(func(t *consumequeue.Table) error { return t.TruncateFrom(ctx, phy) })
}

// CorrectMin tells the queues where the log begins.
func (q *Queues) CorrectMin(ctx context.Context, minPhy message.PhysicalOffset) error {
	return q.each(func(t *consumequeue.Table) error { return t.CorrectMin(ctx, minPhy) })
}

// CountLive tells the queues where the log begins, and returns how many offsets they have from there on.
func (q *Queues) CountLive(ctx context.Context, minPhy message.PhysicalOffset) (int64, error) {
	if err := q.CorrectMin(ctx, minPhy); err != nil {
		return 0, err
	}
	return q.Simple.CountLive() + q.Batch.CountLive(), nil
}

// VisitLastExpiring calls visit with the last unit of each queue that points before minPhy.
func (q *Queues) VisitLastExpiring(minPhy message.PhysicalOffset, visit func(*consumequeue.Queue, consumequeue.Place)) {
	for _, t := range q.tables() {
		t.VisitLastExpiring(minPhy, visit)
	}
}

// DeleteBefore removes files whose units all point before minPhy.
func (q *Queues) DeleteBefore(minPhy message.PhysicalOffset) (removed []consumequeue.RemovedFile, err error) {
	err = q.each(func(t *consumequeue.Table) error {
		files, err := t.DeleteBefore(minPhy)
		removed = append(removed, files...)
		return err
	})
	return removed, err
}

// RemoveTopic removes the queues of some distinct topics.
func (q *Queues) RemoveTopic(topics ...string) error {
	if err := q.each(func(t *consumequeue.Table) error { return t.RemoveTopic(topics...) }); err != nil {
		return err
	}
	for _, topic := range topics {
		q.Folders.Release(topic)
	}
	return nil
}

// RemoveAll removes every queue.
func (q *Queues) RemoveAll() error {
	topics := make(map[string]bool)
	for queue := range q.All() {
		topics[queue.Topic()] = true
	}
	return q.RemoveTopic(slices.Sorted(maps.Keys(topics))...)
}

// CloseUnused closes all files that are not in use.
func (q *Queues) CloseUnused() {
	for _, t := range q.tables() {
		t.CloseUnused()
	}
}

// Discard closes the tables without writing anything.
func (q *Queues) Discard() {
	for _, t := range q.tables() {
		t.Discard()
	}
}
