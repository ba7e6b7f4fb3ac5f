package pop

import (
	"encoding/json"
	"sort"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// Times in ms.
const (
	// nearlyDue is the last part of an invisible time, in which the checkpoint's timer may already
	// have been delivered. It allows for the rounding of Java's timers.
	nearlyDue = checkPointLead + 2000
	// A groupTopic with nothing in flight is dropped idleGroupTopic after its last request, or
	// after idleNeverPopped if it never got a message or is an LMQ. The last ordered pop of
	// a queue is dropped idleOrder after it stopped blocking the queue.
	idleNeverPopped = 60 * 1000
	idleGroupTopic  = 60 * 60 * 1000
	idleOrder       = 24 * 60 * 60 * 1000
)

// maxOverdueLag is how many revive records an overdue checkpoint may add to what recovery reads.
const maxOverdueLag = 10_000

// rewriteInterval is how many bytes the log grows, for each open checkpoint, before the overdue ones
// are written again for Env.RewriteBefore. Otherwise very many would fill one file after the other.
const rewriteInterval = 1 << 10

// Compact compacts the revive log, which shortens what the next Start has to read. It rewrites open
// checkpoints as timers, saves the ordered pops, and moves the revive group's offsets past the
// records that are no longer needed. It deletes no record. It also drops the state of idle groups.
// The caller then saves the consumer offsets.
func (t *Tracker) Compact() error {
	t.lifecycleMu.Lock()
	defer t.lifecycleMu.Unlock()
	if t.reviveQueues == nil {
		return nil
	}
	// Read the ends of the revive queues first. A record is written and applied under the lock of
	// its groupTopic, so the state visited below reflects every record before these ends.
	began := t.env.Now()
	ends, needed := make(map[base.Queue]message.QueueOffset), make(map[base.Queue]message.QueueOffset)
	recent, storedTo := make(map[base.Queue]message.QueueOffset), make(map[base.Queue]int64)
	for _, q := range t.reviveQueues {
		recent[q], ends[q] = t.recentRange(q)
		needed[q], storedTo[q] = ends[q], t.lastStoreTime(q, ends[q])
	}
	// Rewriting an overdue checkpoint adds to the lag of the others, so the limit grows with their number.
	maxLag := message.QueueOffset(maxOverdueLag + 4*t.wereOpen)
	t.wereOpen = 0
	t.each(func(g *groupTopic) {
		if now := g.watchClock(); len(g.open) > 0 && g.awaitsOnlyPops() {
			g.redeliverDue(now)
		}
		g.assertAccounts()
		t.wereOpen += len(g.open)
		for _, k := range g.open {
			k.noteClock(storedTo[k.revive])
			g.advanceNeededFrom(k, recent[k.revive], ends[k.revive], maxLag)
			needed[k.revive] = min(needed[k.revive], k.neededFrom)
		}
		g.rewriteOrders()
		g.shrink()
	})
	t.passed.advance(needed[t.journal.own], reviveMark{ends[t.journal.own], began})
	t.each(func(g *groupTopic) { g.dropIdle(t.passed.before) })
	t.accounts.dropIdle(t.env.Now())
	if err := t.saveOrders(); err != nil {
		return err
	}
	for q, first := range needed {
		t.env.Offsets.Commit(metadata.ReviveGroup, q.Topic, q.ID, int64(first)-1)
	}
	return nil
}

// recentRange returns the offsets of a revive queue whose records may stay where they are.
func (t *Tracker) recentRange(q base.Queue) (from, end message.QueueOffset) {
	first, end := t.queueRange(q.Topic, q.ID)
	if t.env.RewriteBefore == nil {
		return first, end
	}
	before := t.env.RewriteBefore() - message.PhysicalOffset(t.wereOpen)*rewriteInterval
	if before <= 0 {
		return first, end
	}
	old := sort.Search(int(end-first), func(i int) bool {
		at, err := t.env.Store.PhysicalOffsetOf(q.Topic, q.ID, first+message.QueueOffset(i))
		return err == nil && at >= before
	})
	return first + message.QueueOffset(old), end
}

// A reviveMark is the end of the tracker's own revive queue at some time.
type reviveMark struct {
	end message.QueueOffset
	at  int64
}

// passedRecords tells by their time which revive records Compact has passed.
type passedRecords struct {
	before int64 // all that were written before this time
	next   reviveMark
}

// advance notes that the records before needed are passed.
func (p *passedRecords) advance(needed message.QueueOffset, now reviveMark) {
	if p.next.end <= needed {
		p.before, p.next = p.next.at, now
	}
	if now.end <= needed {
		p.before = now.at
	}
}

// advanceNeededFrom lets recovery skip as much of k's revive queue as is safe. recent and end are its
// recentRange. A direct checkpoint is rewritten as a timer, and a pending timer can only be
// delivered at or after end. A checkpoint that is nearly due is left alone: its timer may already
// lie in the queue before end, where recovery would no longer find it.
//
// An overdue checkpoint may stay open for days, while its messages are offered in place or their
// archive is away. It is written to the queue again when its record is old, or lags by more than
// maxLag records.
func (g *groupTopic) advanceNeededFrom(k *checkPoint, recent, end, maxLag message.QueueOffset) {
	mayBeOverdue := k.wasNearlyDue || k.visibleAt() <= g.tracker.env.Now()
	switch {
	case mayBeOverdue && k.neededFrom < recent, end-k.neededFrom > maxLag && (k.keptUntil != 0 || k.queue.offered[k.unacked()[0]]):
		_ = g.rewrite(k, 0) // after a failure neededFrom stays, which is safe
	case k.wasNearlyDue || k.visibleAt()-g.tracker.env.Now() <= nearlyDue:
	case k.isTimer:
		k.neededFrom = end
	default:
		_ = g.rewrite(k, k.visibleAt()-checkPointLead)
	}
}

// watchClock returns the current time. If the clock was set back since the last call, it sets
// wasNearlyDue on the checkpoints whose timers may have been delivered by then.
func (g *groupTopic) watchClock() int64 {
	now := g.tracker.env.Now()
	if now < g.lastClock {
		for _, k := range g.open {
			k.noteClock(g.lastClock)
		}
		base.ReachedIf(g.lastClock > now+farAhead && g.lastClock <= g.latestPop, "only-a-pop-has-seen-the-clock-ahead")
		g.followClockBack(now)
	}
	g.lastClock = now
	return now
}

// rewriteOrders writes a new progress record for each ordered pop that blocks its queue. Compact is
// about to pass the earlier records, and orderFile, which replaces them here, is not replicated to
// slaves.
func (g *groupTopic) rewriteOrders() {
	for _, q := range g.queues {
		if p := g.lastOrdered(q); p.blocks("", g.tracker.env.Now()) {
			// After a failure, a promoted slave may unblock the queue early; no message is lost.
			_ = g.writeQueueRecord(q, reviveRecord{tag: tagProgress, Order: p})
		}
	}
}

// dropIdle drops ordered pops that expired long ago, and removes the groupTopic from the tracker if
// it is idle. One that has popped stays until Compact has passed its records, which an overdue
// checkpoint can put off. Otherwise a reset would write no record, and recovery would undo it.
func (g *groupTopic) dropIdle(passedBefore int64) {
	now := g.tracker.env.Now()
	idle := len(g.open) == 0 && ((g.latestPop == 0 || g.isLight()) && now-g.lastRequest > idleNeverPopped || now-g.lastRequest > idleGroupTopic)
	idle = idle && (g.latestPop == 0 || g.lastRequest < passedBefore)
	for _, q := range g.queues {
		if p := g.lastOrdered(q); p != nil && now-max(p.freeAt(), p.writtenAt()) > idleOrder {
			g.setOrder(q, nil)
		}
		g.dropExpiredShortened(q, now)
		idle = idle && q.order == nil && len(q.shortened) == 0
	}
	if idle {
		g.retire()
		g.tracker.meters.queues.Add(-g.cost())
		g.tracker.mu.Lock()
		defer g.tracker.mu.Unlock()
		delete(g.tracker.groupTopics, g.groupTopicKey)
	}
}

// saveOrders writes orderFile if an ordered pop has changed.
func (t *Tracker) saveOrders() error {
	if !t.ordersChanged.Swap(false) {
		return nil
	}
	content := orders{Table: make(map[string]map[int32]*orderedPop)}
	t.each(func(g *groupTopic) {
		pops := make(map[int32]*orderedPop)
		for _, q := range g.queues {
			if q.order != nil {
				pops[q.id], content.Table[g.topic+"@"+g.group] = q.order, pops
			}
		}
	})
	data, _ := json.Marshal(content) // it has only numbers and text
	err := t.orderFile.Save(data)
	if err != nil {
		t.ordersChanged.Store(true)
	}
	return err
}
