package undo

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// A Keeper keeps the records, and restores topics. The calls that purge, delete or restore one topic
// must not overlap.
type Keeper struct {
	env              Env
	shared           atomic.Pointer[encoded]
	hasNewBeginnings atomic.Bool

	// purging is held from the change of a purge in the store until its record has that position.
	purging base.Semaphore

	saving    sync.Mutex // held across a write of the file; taken before mu
	file      *statefile.File
	isUnsaved bool

	mu      sync.Mutex // held across no call that waits
	records map[string]record
}

// New reads the records. Without them, all that has ended counts as unrecorded.
func New(env Env) *Keeper {
	k := &Keeper{env: env, file: env.File, records: make(map[string]record)}
	k.purging = make(base.Semaphore, 1)
	_ = statefile.Load(k.file, env.Log, func(c content) { maps.Copy(k.records, c.Topics) }) // it logs corruption
	k.share(encode(k.records))
	return k
}

// saveOrWarn is save for a change that must succeed also on a full disk.
func (k *Keeper) saveOrWarn() {
	if err := k.save(); err != nil {
		k.env.Log.Warn("after a restart, gantry topic restore may be missing the settings and offsets of this change", "err", err)
	}
}

func (k *Keeper) policyOf(c *remoting.TopicConfig) lifetime.Policy {
	return lifetime.PolicyOf(c, k.env.Reserved())
}

// An Update is an administrator's change of a topic.
type Update struct{ Before, After *remoting.TopicConfig }

// NoteUpdates is called after an administrator has changed topics.
func (k *Keeper) NoteUpdates(updates ...Update) {
	hasShortened := false
	for _, u := range updates {
		if k.policyOf(u.After).Hours >= k.policyOf(u.Before).Hours {
			continue
		}
		hasShortened = true
		k.change(u.After.TopicName, k.recordOf(u.After.TopicName), func(r *record) {
			next := shortening{k.env.Now(), metadata.RetentionOf(u.Before), metadata.RetentionOf(u.After)}
			if last := r.Shortening; last != nil && k.isRecent(last.Time) && last.To == next.From {
				next.From = last.From
			}
			r.Shortening = &next
		})
	}
	if hasShortened {
		k.saveOrWarn()
	}
}

// Purge is store.Store.Purge for messages that a restore may bring back. A purge beyond the position in
// its topic's record may have been made with --erase. So the records cover the whole log until the
// positions are known, and a crash leaves no doubt.
func (k *Keeper) Purge(ctx context.Context, purges ...store.Purge) (messages int64, err error) {
	k.purging.Acquire(nil)
	defer k.purging.Release()
	_, end := k.env.Store.Range()
	before := make([]record, len(purges))
	for i, p := range purges {
		before[i] = k.recordOf(p.Topic)
		k.changeKeepingTime(p.Topic, before[i], func(r *record) { r.Purge, r.UnrecordedPurge = end, before[i].UnrecordedPurge })
	}
	k.saveOrWarn()
	messages, err = k.env.Store.Purge(ctx, purges...)
	for i, p := range purges {
		_, purged := k.env.Replication.Ended(p.Topic)
		k.changeKeepingTime(p.Topic, before[i], func(r *record) { r.Purge = purged })
	}
	k.saveOrWarn()
	return messages, err
}

// BeginPurge is called before an operator's purge. The topic's record then counts as recent.
func (k *Keeper) BeginPurge(topic string) { k.change(topic, k.recordOf(topic), func(*record) {}) }

// Erase is Purge for good. After a crash before the record is saved, the purge counts as unrecorded.
func (k *Keeper) Erase(ctx context.Context, p store.Purge) (messages int64, err error) {
	k.purging.Acquire(nil)
	defer k.purging.Release()
	before := k.recordOf(p.Topic)
	_, was := k.env.Replication.Ended(p.Topic)
	if messages, err = k.env.Store.Purge(ctx, p); err != nil {
		return 0, err
	}
	removed, purged := k.env.Replication.Ended(p.Topic)
	k.change(p.Topic, before, func(r *record) {
		r.Purge, r.UnrecordedPurge = purged, before.UnrecordedPurge
		if p.Before == math.MaxInt64 {
			r.ErasedTo = max(r.ErasedTo, removed, purged)
			return
		}
		// An earlier purge may have gone further, so the position alone does not tell.
		r.ErasedBefore = max(r.ErasedBefore, min(p.Before, k.env.Now()+1))
		if purged > was {
			r.ErasedTo = max(r.ErasedTo, purged)
		}
	})
	return messages, k.save()
}

// NoteEnded is told of messages that a purge or a retention has ended on the master. unconsumed is
// Env.Unconsumed as it was before.
func (k *Keeper) NoteEnded(ranges []store.Expiry, unconsumed func(group string, e store.Expiry) message.QueueOffset) {
	unread, groups := make(map[string]groupOffsets), make(map[string][]string)
	for _, e := range ranges {
		if message.IsLight(e.Topic) {
			continue
		}
		if unread[e.Topic] == nil {
			unread[e.Topic], groups[e.Topic] = make(groupOffsets), k.env.Offsets.Groups(e.Topic)
		}
		for _, group := range groups[e.Topic] {
			if from := max(unconsumed(group, e), e.From); from < e.To {
				if unread[e.Topic][group] == nil {
					unread[e.Topic][group] = make(map[int32]int64)
				}
				unread[e.Topic][group][e.QueueID] = int64(from)
			}
		}
	}
	isChanged := false
	for topic, offsets := range unread {
		r := k.recordOf(topic)
		if !k.isRecent(r.Time) {
			r.Unread, r.Retrying = nil, nil
		}
		if all := r.Unread.with(offsets, lower); !maps.EqualFunc(all, r.Unread, maps.Equal) {
			k.change(topic, r, func(changed *record) { changed.Unread, changed.Retrying = all, r.Retrying })
			isChanged = true
		}
	}
	if isChanged {
		k.saveOrWarn()
	}
}

// NoteRetried is told of purged messages whose retries end with them. first has, by group and queue id, the
// lowest offset of such a message. The groups have passed those offsets, so a restore must name a seek to them.
func (k *Keeper) NoteRetried(topic string, first map[string]map[int32]int64) {
	if len(first) == 0 {
		return
	}
	err := k.env.Change(func() error {
		k.change(topic, k.recordOf(topic), func(r *record) {
			r.Unread = r.Unread.with(first, lower)
			r.Retrying = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Retrying, slices.Collect(maps.Keys(first))))))
		})
		return k.save()
	})
	if err != nil { // the purge may be what frees the disk
		k.env.Log.Warn("after a restart, gantry topic restore may not name the groups whose retries this purge has ended", "topic", topic, "err", err)
	}
}

// NoteBeginning is told of a group's first offset in a queue. A group that has lost its offsets with a
// deleted topic may begin the newer topic at its end, and a restore must name what it has skipped.
// NoteBeginning does not wait; SaveBeginnings follows.
func (k *Keeper) NoteBeginning(q metadata.GroupQueue, offset int64) {
	hasSkipped := func(d *deletion) bool { return d != nil && d.Offsets[q.Group] != nil && offset > int64(d.Ends[q.ID]) }
	k.mu.Lock()
	first := k.records[q.Topic]
	k.mu.Unlock()
	if !hasSkipped(first.Deletion) {
		return
	}
	k.change(q.Topic, first, func(r *record) {
		if hasSkipped(r.Deletion) {
			d := *r.Deletion
			d.Began = d.Began.with(groupOffsets{q.Group: {q.ID: offset}}, lower)
			r.Deletion, r.Unread = &d, r.Unread.with(groupOffsets{q.Group: {q.ID: int64(d.Ends[q.ID])}}, lower)
		}
	})
	k.hasNewBeginnings.Store(true)
}

// SaveBeginnings saves what NoteBeginning has recorded, if anything.
func (k *Keeper) SaveBeginnings() {
	if k.hasNewBeginnings.Swap(false) {
		k.saveOrWarn()
	}
}

func lower(a, b int64) int64 { return min(a, b) }

// BeginDeletion is called before topics are deleted. The func that it returns is called when their
// queues are removed, and before the table of topics is saved.
func (k *Keeper) BeginDeletion(topics []string, erase bool) (end func() error) {
	before, deleted := make(map[string]record), make(map[string]*deletion)
	for _, topic := range topics {
		if message.IsLight(topic) {
			continue
		}
		before[topic], deleted[topic] = k.recordOf(topic), k.describe(topic)
		if d := deleted[topic]; d != nil {
			for _, group := range slices.Sorted(maps.Keys(d.Offsets)) {
				for _, retries := range popwire.RetryTopics(group, topic) {
					if d := k.describe(retries); d != nil && (erase || k.hasUnconsumed(group, retries)) {
						before[retries], deleted[retries] = k.recordOf(retries), d
						deleted[topic].Retries = append(deleted[topic].Retries, retries)
					}
				}
			}
		} else if earlier := before[topic].Deletion; earlier != nil && erase {
			for _, retries := range earlier.Retries {
				before[retries] = k.recordOf(retries)
			}
		}
	}
	return func() error {
		for topic, r := range before {
			k.noteDeleted(topic, r, deleted[topic], erase)
		}
		if erase {
			return k.save()
		}
		k.saveOrWarn()
		return nil
	}
}

// HasDeleted reports whether the deletion of a topic is recorded, and was not final.
func (k *Keeper) HasDeleted(topic string) bool { return k.recordOf(topic).Deletion != nil }

// describe returns a topic as it is about to be deleted, or nil if it does not exist.
func (k *Keeper) describe(topic string) *deletion {
	config, exists := k.env.Topics.Get(topic)
	if !exists {
		return nil
	}
	d := &deletion{Time: k.env.Now(), Config: *config, Offsets: make(groupOffsets), IsStatic: k.env.IsStatic(topic)}
	for _, group := range k.env.Offsets.Groups(topic) {
		queues := make(map[int32]int64)
		for id := range k.env.Offsets.Queues(group, topic) {
			queues[id] = int64(k.env.Unconsumed(group, topic, id)) // the deletion forgets what is in flight
		}
		d.Offsets[group] = queues
	}
	formers, _ := k.env.Replication.FormerEnds()
	d.Ends = formers[topic].Ends // those that this topic has continued; noteDeleted replaces them
	return d
}

func (k *Keeper) hasUnconsumed(group, topic string) bool {
	return slices.ContainsFunc(k.env.Store.TopicQueues(topic), func(q store.QueueInfo) bool {
		return k.env.Unconsumed(group, topic, q.QueueID) < q.MaxOffset
	})
}

// noteDeleted changes the record of a topic that was before until its deletion. d is nil if the topic did not exist.
func (k *Keeper) noteDeleted(topic string, before record, d *deletion, erase bool) {
	removed, purged := k.env.Replication.Ended(topic)
	if _, exists := k.env.Topics.Get(topic); exists && removed <= max(before.Removal, before.UnrecordedRemoval) {
		return // it was not deleted
	}
	if d == nil && !erase && removed == 0 {
		return
	}
	formers, _ := k.env.Replication.FormerEnds()
	k.change(topic, before, func(r *record) {
		r.Removal, r.IsUnfinished = max(r.Removal, removed), false
		r.UnrecordedRemoval, r.UnrecordedPurge = before.UnrecordedRemoval, before.UnrecordedPurge
		switch earlier := before.Deletion; {
		case erase:
			r.ErasedTo, r.Deletion, r.Shortening = max(r.ErasedTo, removed, purged), nil, nil
			r.Unread, r.Retrying = nil, nil
		case d != nil:
			r.Deletion = k.joined(earlier, *d, formers[topic].Ends)
			r.Unread = r.Unread.with(unreadAt(d.Offsets, r.Deletion.Ends), lower)
		case earlier != nil && len(formers[topic].Ends) > 0: // a timer may have gone to the queues since
			again := *earlier
			again.Ends = formers[topic].Ends
			r.Deletion = &again
		default:
			r.Deletion = earlier
		}
	})
}

// joined returns d with the ends of its queues. If it has continued an earlier deleted topic, or has
// had no message, a restore brings back both as one.
func (k *Keeper) joined(earlier *deletion, d deletion, ends map[int32]message.QueueOffset) *deletion {
	hasContinued := len(d.Ends) > 0
	d.Ends = ends
	hasBegunAnew := !hasContinued && len(ends) > 0
	if earlier == nil || hasBegunAnew || whyAnotherKind(&earlier.Config, &d.Config) != "" {
		return &d
	}
	if len(ends) == 0 {
		d.Ends = earlier.Ends
	}
	d.Config = k.merged(&earlier.Config, &d.Config)
	d.Offsets = earlier.Offsets.with(d.Offsets, func(a, b int64) int64 { return max(a, b) })
	d.Retries = slices.Compact(slices.Sorted(slices.Values(slices.Concat(earlier.Retries, d.Retries))))
	d.IsStatic = d.IsStatic || earlier.IsStatic
	return &d
}

// unreadAt returns those of the offsets that are before the ends of their queues.
func unreadAt(offsets groupOffsets, ends map[int32]message.QueueOffset) groupOffsets {
	unread := make(groupOffsets)
	for group, queues := range offsets {
		queues = maps.Clone(queues)
		maps.DeleteFunc(queues, func(id int32, offset int64) bool { return offset >= int64(ends[id]) })
		if len(queues) > 0 {
			unread[group] = queues
		}
	}
	return unread
}
