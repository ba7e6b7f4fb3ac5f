package ops

import (
	"context"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A group's offset has passed a message whose retry waits in a retry topic. A purge ends that retry, and a restore
// brings back only the original. So the purge records where the originals are, and the restore names a seek to them.

// retriedOriginals collects the first purged message of each queue that a group was still retrying.
type retriedOriginals struct {
	b     *Broker
	topic string
	first map[string]map[int32]int64 // by group and queue id
}

func newRetriedOriginals(b *Broker, topic string) *retriedOriginals {
	return &retriedOriginals{b, topic, make(map[string]map[int32]int64)}
}

// add looks up the original of a group's retry by its unique key. An original that is not found may be
// anywhere, so the seek then begins with the first restored message.
func (o *retriedOriginals) add(ctx context.Context, group, uniqKey string) {
	var originals []message.Ext
	var err error
	if uniqKey != "" {
		originals, err = o.b.env.Store.Query(ctx, o.topic, uniqKey, store.QueryOptions{UniqueKey: true, WithPurged: true})
	}
	if err != nil || len(originals) == 0 {
		for id := range o.b.env.Offsets.Queues(group, o.topic) {
			o.lower(group, id, 0)
		}
	}
	for _, m := range originals {
		if o.b.env.Store.IsPurged(o.topic, m.PhysicalOffset) {
			o.lower(group, m.QueueID, int64(m.QueueOffset))
		}
	}
}

func (o *retriedOriginals) lower(group string, queueID int32, offset int64) {
	if o.first[group] == nil {
		o.first[group] = make(map[int32]int64)
	}
	if earlier, ok := o.first[group][queueID]; !ok || offset < earlier {
		o.first[group][queueID] = offset
	}
}

// addPopped adds the copies in a group's POP retry topics that the group has not finished.
func (o *retriedOriginals) addPopped(ctx context.Context, group string) {
	b := o.b
	for _, name := range popwire.RetryTopics(group, o.topic) {
		for _, q := range b.env.Store.TopicQueues(name) {
			p := b.progressIn(group, store.Expiry{Topic: name, QueueID: q.QueueID})
			for off := max(p.unconsumed(), q.MinOffset); off < q.MaxOffset; off++ {
				if isFinished := off < p.committed && b.pops.StandingOf(group, name, q.QueueID, off).State == ""; isFinished {
					continue
				}
				m, _ := b.queued(metadata.GroupQueueOf(group, name, q.QueueID), off) // one that cannot be read has no key
				o.add(ctx, group, m.UniqKey())
			}
		}
	}
}
