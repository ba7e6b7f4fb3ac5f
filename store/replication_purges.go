package store

import (
	"context"
	"maps"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
)

// Purges returns, for each topic that was purged, the position before which its messages have
// ended. A purge is not in the log, so a follower needs this table besides.
func (r *Replication) Purges() map[string]message.PhysicalOffset { return maps.Clone(r.s.purges()) }

// AddPurges makes a follower repeat the Purges of a store whose log begins with its own. A purge
// beyond the log's end takes effect up to that end; call again when the log has reached it.
func (r *Replication) AddPurges(ctx context.Context, theirs map[string]message.PhysicalOffset) error {
	return r.movePurges(ctx, func(own, moved removals.Table) {
		for topic, at := range theirs {
			if at = min(at, r.s.log.End()); at > own[topic] && r.s.checkPurgeable(topic) == nil {
				moved[topic] = at
			}
		}
	})
}

// UndoPurges takes back the purges that a follower has beyond those of its leader, whose log
// begins at first. They were made under an earlier leader and never reached this one, whose
// readers still get the messages.
func (r *Replication) UndoPurges(ctx context.Context, theirs map[string]message.PhysicalOffset, first message.PhysicalOffset) error {
	var undone []string
	err := r.movePurges(ctx, func(own, moved removals.Table) {
		for topic, at := range own {
			if to := max(theirs[topic], first); to < at {
				moved[topic] = to
			}
		}
		undone = base.SortedKeys(moved)
	})
	if err == nil && len(undone) > 0 {
		r.s.opts.Logger.Warn("a purge never reached the present master, so its messages are back", "topic", describeTopics(undone))
	}
	return err
}

// movePurges gives topics the positions that choose puts into moved.
func (r *Replication) movePurges(ctx context.Context, choose func(own, moved removals.Table)) error {
	s, moved := r.s, make(removals.Table)
	if choose(s.purges(), moved); len(moved) == 0 {
		return nil // without waiting for a retention pass
	}
	s.cleaner.Lock() // also keeps the log from being cut
	defer s.cleaner.Unlock()
	if err := s.mayChange(); err != nil {
		return err
	}
	if !r.following.Load() {
		return errLeading
	}
	clear(moved)
	choose(s.purges(), moved)
	return s.movePurgesLocked(ctx, moved)
}
