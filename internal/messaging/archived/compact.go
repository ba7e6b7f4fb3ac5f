package archived

import (
	"context"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
)

const (
	// memoryOfKey is what a compaction needs for a key, with the slack of a growing map.
	memoryOfKey = 64
	// maxDirtyAge is how long a large queue waits for enough new messages to be worth a run.
	maxDirtyAge = 24 * time.Hour
)

// compactTopics compacts the queues that are due, one after the other.
func (p *pass) compactTopics(ctx context.Context, queues []*queue) {
	for _, q := range queues {
		if q.compacts && q.copies && settings.Compaction.Of(p.env.Settings()) {
			p.try(ctx, &q.progress, q.name, func() error { return q.step(ctx, q.compact) })
		}
	}
}

// compact is a step of the queue.
func (q *queue) compact(ctx context.Context) error {
	s, v := q.s, q.currentView()
	now := s.trustedNow()
	if v == nil || !q.checked || now < q.compactAt || len(q.knownHoles()) > 0 || !s.mayErase() || !q.isCurrent() {
		return nil
	}
	cfg := s.env.Settings()
	c := archive.Compaction{
		Limits: s.env.Limits, DirtyBefore: now - maxDirtyAge.Milliseconds(),
		MaxKeys: int(min(settings.CompactionMemory.Of(cfg), s.env.Memory) / memoryOfKey),
	}
	// A message that a fail-over may lose must not replace its key's older value, or the new master
	// would have neither. A slave that stays away holds compaction up only as long as the log lasts.
	logStart, _ := s.Store.Range()
	c.DirtyFrom = new(max(s.env.Replicated(ctx), logStart))
	// An old generation is never compacted, so a record that deletes its key must stay while one is read.
	reserved := s.Tuning().Reserved
	dropsEmpty := reserved >= 0 && v.state.Kept >= v.state.Began
	if dropsEmpty {
		c.EmptyBefore, c.KeepEmptyFrom = now-reserved.Milliseconds(), s.env.KeptFrom(q.name, q.id)
	}
	result, err := q.archive.Compact(ctx, v.state, c)
	s.cache.Forget(q.archive)
	if err != nil {
		return err
	}
	q.compactAt = math.MaxInt64 // until the next copy
	soonest := now + settings.CompactionInterval.Of(cfg).Milliseconds()
	switch {
	case result.Dirty:
		q.compactAt = soonest
	case dropsEmpty && result.OldestEmpty > 0:
		q.compactAt = max(result.OldestEmpty+reserved.Milliseconds()+1, soonest)
	}
	q.changeView(func(v *view) { v.findFirstKept(ctx) })
	return nil
}
