package pop

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Start restores the account from the store and the consumer offsets, and serves.
// javaCrashed says that a Java broker wrote last and did not save its offsets. The
// caller then saves the offsets, which Start may have corrected.
func (a *Account) Start(ctx context.Context, javaCrashed bool) error {
	a.Stop()
	a.life.Lock()
	defer a.life.Unlock()
	a.journal.restart()
	for _, topic := range a.env.ReviveTopics() {
		a.correctSettled(topic)
	}
	l, err := a.readLedger(ctx, javaCrashed)
	if err != nil {
		return fmt.Errorf("read the account of popped messages: %w", err)
	}
	r := restorer{l, make(map[pair]*consumer)}
	for at, p := range l.progress {
		r.restoreProgress(at, p)
	}
	for _, k := range l.checkPoints(olderFirst) {
		r.restoreCheckPoint(k)
	}
	if javaCrashed {
		r.followCheckPoints()
	}
	for _, c := range r.consumers {
		c.findLastCopy()
	}
	a.mu.Lock()
	a.consumers, a.revive = r.consumers, slices.Collect(maps.Keys(l.revive))
	a.mu.Unlock()
	a.each(func(c *consumer) {
		c.separateChanges()
		c.setAlarm(c.used)
	})
	return nil
}

func olderFirst(a, b *storedCheckPoint) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Invisible, b.Invisible))
}

// correctSettled sets back offsets of the revive group that a shortened log has left
// too high. They would hide the next notes.
func (a *Account) correctSettled(topic string) {
	offsets, wrong := a.env.Offsets.Queues(metadata.ReviveGroup, topic), false
	for id, off := range offsets {
		if _, end := a.queueRange(topic, id); off >= int64(end) {
			offsets[id], wrong = int64(end)-1, true
		}
	}
	if wrong {
		a.env.Offsets.DeleteTopic(topic) // -1 cannot be committed
		for id, off := range offsets {
			a.env.Offsets.Commit(metadata.ReviveGroup, topic, id, off)
		}
	}
}

// restorer builds the consumers from a ledger. They are not shared yet and need no lock.
type restorer struct {
	*ledger
	consumers map[pair]*consumer
}

func (r restorer) queue(at place) (*consumer, *queue) {
	topic, retry := popwire.Origin(at.group, at.topic)
	p := pair{at.group, topic}
	c := r.consumers[p]
	if c == nil {
		c = r.a.newConsumer(p)
		c.latest, r.consumers[p] = c.used, c
	}
	return c, c.queue(source{retry, at.id})
}

// restoreProgress raises a consumer offset to what the notes say, or lowers it after a
// reset, and sets the last ordered pop. Both must be younger than their messages; otherwise
// they belong to a deleted topic of the same name, or to a part of the log that was lost.
func (r restorer) restoreProgress(at place, p progress) {
	c, q := r.queue(at)
	if off, _ := c.committed(q); off > p.next && p.exact || off < p.next && r.storedBefore(q, p.next-1, p.at) {
		_ = c.commit(q, p.next) // a full table refuses the next pop
	}
	o := p.order
	if o == nil || len(o.Offsets) == 0 || len(o.Offsets) > popwire.MaxMessages {
		return
	}
	if last := o.end() - 1; r.storedBefore(q, last, p.orderAt) || p.orderAt == 0 && r.storedBy(q, last, o.Written) {
		c.setOrder(q, o)
	}
}

// storedBefore reports whether a queue has a message that lies before a position of the log.
func (r restorer) storedBefore(q *queue, off message.QueueOffset, at message.PhysicalOffset) bool {
	stored, err := r.a.env.Store.PhysicalOffsetOf(q.topic, q.id, off)
	return err == nil && stored < at
}

// storedBy reports whether a queue has a message that was stored at a time or before.
func (r restorer) storedBy(q *queue, off message.QueueOffset, time int64) bool {
	stored, err := r.a.env.Store.StoreTimeAt(q.topic, q.id, off)
	return err == nil && stored <= time
}

func (r restorer) restoreCheckPoint(s *storedCheckPoint) {
	c, q := r.queue(s.place())
	k := c.newCheckPoint(q, s.Start, s.Time, s.Invisible)
	k.broker, k.since, k.distances = cmp.Or(s.Broker, k.broker), s.Since, s.Distances
	k.revive, k.parked, k.pin = s.revive, s.parked, s.pin
	k.sharesID = r.pops[k.popID].isOpenChange(s)
	_, end := r.a.queueRange(q.topic, q.id)
	for _, d := range k.distances {
		if off := k.Start + d; off < end && !r.pops[k.popID].isAcked(s, off) {
			c.hold(k, off)
		}
	}
}

// separateChanges replaces the check points that share their id, so that later notes and
// a Java broker do not confuse them.
func (c *consumer) separateChanges() {
	for _, k := range slices.Clone(c.open) {
		if k.sharesID {
			_, _ = c.change(k, k.unacked()[0], k.Time, k.invisible) // after a failure k still brings the message back
		}
	}
}

// followCheckPoints raises the consumer offsets past the pops that a Java broker made
// after it saved them. It stops at a gap, which may hold messages that were not popped.
func (r restorer) followCheckPoints() {
	byStart := func(a, b *storedCheckPoint) int { return cmp.Compare(a.Start, b.Start) }
	for _, k := range r.checkPoints(byStart) {
		if k.Count == 0 {
			continue
		}
		c, q := r.queue(k.place())
		last := k.Start + k.Distances[k.Count-1]
		if off, _ := c.committed(q); k.Start <= off && off <= last && r.storedBy(q, last, k.written) {
			_ = c.commit(q, last+1) // a full table refuses the next pop
		}
	}
}

// findLastCopy notices a crash between a copy and its ack. Only the last message of
// the retry topic can be such a copy. If that cannot be read, the message comes twice.
func (c *consumer) findLastCopy() {
	_, end := c.a.queueRange(c.stored[popwire.RetriedV1], 0)
	if len(c.open) == 0 || end == 0 {
		return
	}
	got, _ := c.a.env.Store.Get(c.stored[popwire.RetriedV1], 0, end-1, store.GetOptions{Filter: ownRetries{c.group}})
	copies, _ := got.Messages()
	for _, m := range copies {
		text, _ := m.Properties.Get(popwire.PropCopyOf)
		h, err := popwire.ParseHandle(text)
		if k := c.holder(h); err == nil && k != nil && c.acknowledge(k, h.Offset) != nil {
			k.copied = map[message.QueueOffset]bool{h.Offset: true}
		}
	}
}
