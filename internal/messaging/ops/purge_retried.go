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
	// lookUps counts the originals that were looked for. unlocated has the groups whose seek begins at offset 0.
	lookUps   int
	unlocated map[string]bool
}

// maxOriginalLookUps limits the reads of the log and the index, because the retries end only after them.
const maxOriginalLookUps = 1000

func newRetriedOriginals(b *Broker, topic string) *retriedOriginals {
	return &retriedOriginals{b: b, topic: topic, first: make(map[string]map[int32]int64), unlocated: make(map[string]bool)}
}

// add looks up the original of a group's retry by its unique key. An original that is not found may be
// anywhere, so the seek then begins with the first restored message.
func (o *retriedOriginals) add(ctx context.Context, group, uniqKey string) {
	if o.givesUp(ctx, group) {
		return
	}
	o.lookUps++
	var originals []message.Ext
	var err error
	if uniqKey != "" {
		originals, err = o.b.env.Store.Query(ctx, o.topic, uniqKey, store.QueryOptions{UniqueKey: true, WithPurged: true})
	}
	if err != nil || len(originals) == 0 {
		o.seekToStart(group)
	}
	for _, m := range originals {
		if o.b.env.Store.IsPurged(o.topic, m.PhysicalOffset) {
			o.lower(group, m.QueueID, int64(m.QueueOffset))
		}
	}
}

// givesUp is asked for each retry of a group, and reports whether the original is not to be looked for.
func (o *retriedOriginals) givesUp(ctx context.Context, group string) bool {
	if !o.unlocated[group] && (o.lookUps >= maxOriginalLookUps || ctx.Err() != nil) {
		o.seekToStart(group)
	}
	return o.unlocated[group]
}

func (o *retriedOriginals) seekToStart(group string) {
	o.unlocated[group] = true
	for id := range o.b.env.Offsets.Queues(group, o.topic) {
		o.lower(group, id, 0)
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
				if o.givesUp(ctx, group) {
					return
				}
				m, _ := b.queued(metadata.GroupQueueOf(group, name, q.QueueID), off) // one that cannot be read has no key
				o.add(ctx, group, m.UniqKey())
			}
		}
	}
}
