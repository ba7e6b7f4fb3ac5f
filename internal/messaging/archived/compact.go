package archived

import (
	"context"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
)

const (
	// memoryOfKey is what a compaction needs for a key, with the slack of a growing map.
	memoryOfKey = 64
	// maxDirtyAge is how long a large queue waits for enough new messages to be worth a run.
	maxDirtyAge = 24 * time.Hour
	// oldSegmentsPerInterval is how many full segments of old generations are read, on average, in each
	// interval of compaction. A run reads all of them, however few messages are new.
	oldSegmentsPerInterval = 4
)

// compactTopics compacts the queues that are due, one after the other.
func (p *pass) compactTopics(ctx context.Context, queues []*queue) {
	for _, q := range queues {
		if q.compacts && q.copies && settings.Compaction.Of(p.env.Settings()) {
			p.try(ctx, &q.progress, q.name, func() error { return q.step(ctx, q.compact) })
		}
	}
}

// compact runs one compaction of the queue, if that is due. The caller holds q.work.
func (q *queue) compact(ctx context.Context) error {
	s, v := q.s, q.currentView()
	now := s.trustedNow()
	if !q.mayCompact(v, now) || !s.standbyHasPassed(&q.compactBarrier, q) {
		return nil
	}
	cfg := s.env.Settings()
	c := archive.Compaction{
		Limits: s.env.Limits, DirtyBefore: now - maxDirtyAge.Milliseconds(),
		MaxKeys: int(min(settings.CompactionMemory.Of(cfg), s.env.Memory) / memoryOfKey),
	}
	// A message that a failover may lose must not replace its key's older value, or the new master
	// would have neither. A slave that stays away holds compaction up only as long as the log lasts.
	logStart, _ := s.Store.Range()
	c.DirtyFrom = new(max(s.env.Replicated(ctx), logStart))
	if len(s.env.Sites().Standbys()) > 0 { // a standby site holds it up for any time
		*c.DirtyFrom = min(*c.DirtyFrom, q.compactBarrier.logEnd)
	}
	q.compactBarrier = barrier{}
	// An old generation may keep or bring back a value, so a record that deletes its key must stay while one is read.
	reserved := s.Tuning().Reserved
	dropsEmpty := reserved >= 0 && !readsOldGenerations(v.state)
	if dropsEmpty {
		c.EmptyBefore, c.KeepEmptyFrom = now-reserved.Milliseconds(), s.env.KeptFrom(q.name, q.id)
	}
	result, err := q.archive.Compact(ctx, v.state, c)
	s.cache.Forget(q.archive)
	oldIsLeft := false
	if err == nil {
		oldIsLeft, err = q.compactOld(ctx, v, c, max(result.To, v.state.Began))
	}
	if err != nil {
		return err
	}
	q.compactAt = math.MaxInt64 // until the next copy
	soonest := now + settings.CompactionInterval.Of(cfg).Milliseconds()
	switch {
	case result.Dirty, oldIsLeft:
		q.compactAt = soonest
	case dropsEmpty && result.OldestEmpty > 0:
		q.compactAt = max(result.OldestEmpty+reserved.Milliseconds()+1, soonest)
	}
	q.changeView(func(v *view) { v.findFirstRecord(ctx) })
	return nil
}

// mayCompact reports whether a compaction is due and allowed. It deletes segments, so it needs mayErase. It waits for
// holes to close: a segment that is put back could have a value whose deletion was dropped meanwhile.
func (q *queue) mayCompact(v *view, now int64) bool {
	return v != nil && q.checked && now >= q.compactAt && len(q.knownHoles()) == 0 && !q.awaitsReturns(v) && q.s.mayErase() && q.isCurrent()
}

// compactOld drops the values in old generations that the messages before an offset replace. It
// reports whether that is left for a later run. The caller holds q.work.
func (q *queue) compactOld(ctx context.Context, v *view, c archive.Compaction, to message.QueueOffset) (isLeft bool, _ error) {
	if !readsOldGenerations(v.state) || to <= q.oldCompactedTo {
		return false, nil
	}
	now := q.s.trustedNow()
	// A promoted slave may have to copy from the old generations, and could not if newer values had thinned them.
	if _, pending := q.pendingCommon(v.state); pending || now < q.compactOldAt {
		return true, nil
	}
	old, err := q.changeableOldQueues(ctx, v)
	if err != nil || len(old) == 0 {
		return false, err
	}
	size, err := v.history.Within(0, to).CompactOld(ctx, old, c)
	for _, o := range old {
		q.s.cache.Forget(o.Queue)
	}
	if err != nil {
		return true, ignoreDamage(err) // the scan for holes reports corruption, and copies must continue
	}
	base.ReachedIf(size > 0, "old-generation-is-compacted")
	intervals := time.Duration(size / (oldSegmentsPerInterval * c.Limits.Size))
	q.oldCompactedTo = to
	q.compactOldAt = now + min(intervals*min(settings.CompactionInterval.Of(q.s.env.Settings()), maxDirtyAge), maxDirtyAge).Milliseconds()
	return false, nil
}

// changeableOldQueues returns the queue in the old generations that this group has created.
func (q *queue) changeableOldQueues(ctx context.Context, v *view) (old []archive.OldQueue, _ error) {
	for _, g := range q.oldGenerations {
		state, begun := v.old.States[g.ID]
		if !begun {
			continue
		}
		isOwn, err := q.s.hasCreated(ctx, g)
		if err != nil {
			return nil, err
		}
		if isOwn {
			old = append(old, archive.OldQueue{Queue: g.Queue(q.id), State: state})
		}
	}
	return old, nil
}
