package ops

import (
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// storedQueues implements metadata.Store.
type storedQueues struct{ store *store.Store }

func (s storedQueues) Queues(topic string) (queues []metadata.Queue) {
	formers, _ := s.store.Replication().FormerEnds()
	for _, q := range s.store.TopicQueues(topic) {
		unused := q.MaxOffset > 0 && q.MinOffset == q.MaxOffset && q.MaxOffset == formers[topic].Ends[q.QueueID]
		queues = append(queues, metadata.Queue{ID: q.QueueID, First: int64(q.MinOffset), End: int64(q.MaxOffset), Batch: q.Batch, Unused: unused})
	}
	return queues
}

func (s storedQueues) StoreTime(topic string, id int32, offset int64) int64 {
	t, err := s.store.StoreTimeAt(topic, id, message.QueueOffset(offset))
	if err != nil {
		return 0
	}
	return t
}

func (s storedQueues) ClaimTopic(topic string) error { return s.store.ClaimTopic(topic) }

// recoveredQueues are the queues as a crash has left them. A store that leads from the start delivers
// delayed messages at once, and an offset of the lost messages would then look valid and skip those.
type recoveredQueues struct {
	storedQueues
	b   *Broker
	end message.PhysicalOffset // of the log after the crash
}

func (r recoveredQueues) Queues(topic string) []metadata.Queue {
	queues := r.storedQueues.Queues(topic)
	if _, end := r.store.Range(); end == r.end {
		return queues
	}
	for i, q := range queues {
		if at, err := r.store.PhysicalOffsetOf(topic, q.ID, message.QueueOffset(q.End-1)); err == nil && at >= r.end {
			queues[i].End = int64(r.b.lookup.EndAt(topic, q.ID, r.end))
		}
	}
	return queues
}

// Reconcile corrects topics, groups and consumer offsets at startup, where they contradict the
// store. Filters need no correction: pulls evaluate the consumer's expression, not stored bit maps.
func (b *Broker) Reconcile() {
	store := storedQueues{b.env.Store}
	b.env.Topics.Attach(store)
	b.changes.ReconcileTopics()
	b.env.Groups.Reconcile(b.env.Topics, b.env.Offsets)
	opened := b.env.Store.Recovery()
	crashed, end, queues := !opened.CleanStop, opened.EndOffset, metadata.Store(store)
	if b.env.CrashedAt != nil {
		crashed, end = true, min(end, *b.env.CrashedAt)
	}
	// What a follower has added since it was opened is the lost end, which it has got back from a slave.
	if crashed && (!b.env.Store.Options().Follower || end < opened.EndOffset) {
		queues = recoveredQueues{store, b, end}
	}
	// Save corrections at once. After another crash the queues may have grown past the wrong
	// offsets, which would then look valid.
	if b.env.Offsets.Reconcile(b.env.Topics, queues, crashed) {
		if err := b.env.Offsets.Save(); err != nil {
			b.env.Log.Error("cannot save the corrected consumer offsets", "err", err)
		}
	}
	if !b.env.Store.Options().ReadOnly {
		if err := b.env.Offsets.CreateFile(); err != nil {
			b.env.Log.Error("cannot create the file of the consumer offsets", "err", err)
		}
	}
}
