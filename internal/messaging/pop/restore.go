package pop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Start recovers the tracker's state from the store and the consumer offsets, and starts serving.
// javaCrashed says that the last writer was a Java broker that crashed, so its saved offsets may
// lag behind its checkpoints. Start may correct consumer offsets; the caller then saves them.
func (t *Tracker) Start(ctx context.Context, javaCrashed bool) error {
	t.Stop()
	t.lifecycleMu.Lock()
	defer t.lifecycleMu.Unlock()
	t.journal.restart()
	t.passed = passedRecords{}
	for _, topic := range t.env.ReviveTopics() {
		t.clampReviveOffsets(topic)
	}
	s, err := t.readRecoveredState(ctx, javaCrashed)
	if err != nil {
		return fmt.Errorf("recover the POP state: %w", err)
	}
	r := restorer{s, make(map[groupTopicKey]*groupTopic)}
	for at, p := range s.progress {
		r.restoreProgress(at, p)
	}
	// Oldest first: if two checkpoints have the same message, the later one takes it over.
	stored := s.checkPoints(olderFirst)
	base.ReachedIf(len(stored) > 0, "pops-in-flight-are-recovered")
	for i, k := range stored {
		r.restoreCheckPoint(k)
		// With each message in memory twice, a start would need more than the broker had when it stopped.
		if !s.keepDone && len(s.pops[k.popID].checkPoints) == 1 {
			delete(s.pops, k.popID)
			stored[i] = nil
		}
	}
	for _, rec := range s.shortened {
		g, q := r.queue(rec.groupQueue())
		g.addShortened(q, rec)
	}
	if javaCrashed {
		r.followCheckPoints()
	}
	for _, g := range r.groupTopics {
		for id := range max(t.env.Queues(g.topics[popwire.RetriedV1]), 1) {
			g.findLastCopy(id)
		}
	}
	t.mu.Lock()
	t.groupTopics, t.reviveQueues = r.groupTopics, slices.Collect(maps.Keys(s.reviveQueues))
	t.mu.Unlock()
	t.each(func(g *groupTopic) {
		g.separateChanges()
		g.setAlarm(g.lastRequest)
	})
	return nil
}

func olderFirst(a, b *storedCheckPoint) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Invisible, b.Invisible))
}

// clampReviveOffsets lowers offsets of the revive group that point past the end of their queue, as
// they can after the log was truncated. Recovery would otherwise skip the records that are written
// next.
func (t *Tracker) clampReviveOffsets(topic string) {
	offsets, wrong := t.env.Offsets.Queues(metadata.ReviveGroup, topic), false
	for id, off := range offsets {
		if _, end := t.queueRange(topic, id); off >= int64(end) {
			offsets[id], wrong = int64(end)-1, true
		}
	}
	if wrong {
		t.env.Offsets.DeleteTopic(topic) // an empty queue needs -1, which only a missing offset expresses
		for id, off := range offsets {
			t.env.Offsets.Commit(metadata.ReviveGroup, topic, id, off)
		}
	}
}

// restorer builds the groupTopics from a recoveredState. They are not shared yet and need no lock.
type restorer struct {
	*recoveredState
	groupTopics map[groupTopicKey]*groupTopic
}

func (r restorer) queue(at metadata.GroupQueue) (*groupTopic, *queue) {
	topic, retry := popwire.Origin(at.Group, at.Topic)
	key := groupTopicKey{at.Group, topic}
	g := r.groupTopics[key]
	if g == nil {
		g = r.tracker.newGroupTopic(key)
		g.latestPop, r.groupTopics[key] = g.lastRequest, g
	}
	return g, g.queue(source{retry, at.ID})
}

// restoreProgress raises a consumer offset to that of the revive records, or lowers it after a
// reset, and restores the last ordered pop. A higher offset and an ordered pop count only if they
// were written after the messages that they cover. Otherwise they belong to a deleted topic of the
// same name, or to a lost part of the log, and would skip new messages.
func (r restorer) restoreProgress(at metadata.GroupQueue, p progress) {
	g, q := r.queue(at)
	if off, _ := g.committed(q); off > p.next && p.exact || off < p.next && r.storedBefore(q, p.next-1, p.at) {
		_ = g.commit(q, p.next) // if the offset table is full, the next pop reports it
	}
	o := p.order
	if o == nil || len(o.Offsets) == 0 || len(o.Offsets) > popwire.MaxMessages {
		return
	}
	if last := o.lastOffset(); r.storedBefore(q, last, p.orderAt) || p.orderAt == 0 && r.storedBy(q, last, o.Written) {
		o.custody, o.holder.ClientID = g.restoreCustody(o.claim, false), o.Consumer
		g.setOrder(q, o)
		if _, ok := g.committed(q); !ok && p.orderAt > 0 && !o.Leftover { // it was the group's first pop there
			_ = g.commit(q, o.Offsets[0])
		}
	}
}

// storedBefore reports whether the message at off was stored before at in the commit log.
func (r restorer) storedBefore(q *queue, off message.QueueOffset, at message.PhysicalOffset) bool {
	stored, err := r.tracker.env.Store.PhysicalOffsetOf(q.topic, q.id, off)
	return err == nil && stored < at || r.hasLeftLog(q, off)
}

// storedBy reports whether the message at off was stored no later than time.
func (r restorer) storedBy(q *queue, off message.QueueOffset, time int64) bool {
	if r.hasLeftLog(q, off) {
		return true
	}
	stored, err := r.tracker.env.Store.StoreTimeAt(q.topic, q.id, off)
	return err == nil && stored <= time
}

// hasLeftLog reports whether the message at off has ended or is only in the archive. It counts as
// stored before any record: an offset after an ended message skips only ended ones, and an archived
// message is older than all of the log.
func (r restorer) hasLeftLog(q *queue, off message.QueueOffset) bool {
	_, err := r.tracker.env.Store.PhysicalOffsetOf(q.topic, q.id, off)
	first, _ := r.tracker.queueRange(q.topic, q.id)
	return off < first && errors.Is(err, store.ErrNotFound) || errors.Is(err, archived.ErrArchived)
}

// keyOf returns the key of message i of a checkpoint. If the record has only the lower half, the message is read.
func (r restorer) keyOf(s *storedCheckPoint, i int) keyHash {
	if i < len(s.UpperKeys) {
		return joinKey(s.Keys[i], s.UpperKeys[i])
	}
	if group, ok := r.tracker.MessageGroupAt(s.Topic, s.QueueID, s.Start+s.Distances[i]); ok {
		return hashKey([]byte(group))
	}
	return joinKey(s.Keys[i], 0)
}

// restoreCheckPoint puts the unacknowledged messages of a recovered checkpoint in flight, except
// those past the end of their queue, which no longer exist.
func (r restorer) restoreCheckPoint(s *storedCheckPoint) {
	g, q := r.queue(s.groupQueue())
	k := g.newCheckPoint(q, s.Start, s.Time, s.Invisible)
	k.broker, k.since, k.distances = cmp.Or(s.Broker, k.broker), s.Since, s.Distances
	k.until, k.repeats, k.renewed, k.suspended, k.givenBack = s.Until, s.Repeats, s.Renewed, s.Suspended, s.Back
	k.revive, k.isTimer, k.hasTimer, k.neededFrom = s.revive, s.isTimer, s.isTimer, s.neededFrom
	k.custody, k.holder.ClientID = g.restoreCustody(s.claim, s.Back), s.Consumer
	k.sharesID = r.pops[k.popID].isOpenChange(s)
	_, end := r.tracker.queueRange(q.topic, q.id)
	for i, d := range k.distances {
		off := k.Start + d
		if off >= end || r.pops[k.popID].isAcked(s, off) {
			continue
		}
		if i < len(s.Keys) {
			g.enterGate(q, off, r.keyOf(s, i))
		}
		k.account.add(1, k.Losses)
		g.track(k, off)
		if k.isAdmission() {
			g.offerInPlace(q, off)
		}
	}
}

// separateChanges replaces each checkpoint that shares its popID (see storedPop) by one with a
// later pop time, so that future acks, ours or a Java broker's, name only one checkpoint.
func (g *groupTopic) separateChanges() {
	for _, k := range slices.Clone(g.open) {
		if k.sharesID {
			_, _ = g.change(k, k.unacked()[0], k.Time, k.invisible, purpose{k.givenBack, k.suspended}) // after a failure k still redelivers the message
		}
	}
}

// followCheckPoints raises the consumer offsets past the pops that a Java broker made after it last
// saved them; Java's checkpoints do not carry the offset. It stops at a gap between checkpoints,
// because the gap may hold messages that were never popped.
func (r restorer) followCheckPoints() {
	byStart := func(a, b *storedCheckPoint) int { return cmp.Compare(a.Start, b.Start) }
	for _, k := range r.checkPoints(byStart) {
		if k.Count == 0 {
			continue
		}
		g, q := r.queue(k.groupQueue())
		last := k.Start + k.Distances[k.Count-1]
		if off, _ := g.committed(q); k.Start <= off && off <= last && r.storedBy(q, last, k.written) {
			_ = g.commit(q, last+1) // if the offset table is full, the next pop reports it
		}
	}
}

// findLastCopy completes a redelivery that crashed between the copy and its ack, by writing the
// ack. redeliver acknowledges each copy before it makes the next, so only the last message of a
// retry queue is examined. If that cannot be read, the message is redelivered twice.
func (g *groupTopic) findLastCopy(id int32) {
	_, end := g.tracker.queueRange(g.topics[popwire.RetriedV1], id)
	if len(g.open) == 0 || end == 0 {
		return
	}
	got, _ := g.tracker.env.Store.Get(g.topics[popwire.RetriedV1], id, end-1, store.GetOptions{Filter: ownRetries{g.group}})
	copies, _ := got.Messages()
	for _, m := range copies {
		text, _ := m.Properties.Get(popwire.PropCopyOf)
		h, err := popwire.ParseHandle(text)
		if k := g.checkPointOf(h); err == nil && k != nil {
			_ = g.endCopied(k, h.Offset) // the redelivery tries again
		}
	}
}
