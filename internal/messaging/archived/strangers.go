package archived

import (
	"context"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
)

// The notes of other writers do not count for this group. But the tools that read an archive without its
// store know no claims. For them a copy's purge would hide messages, so the owner removes such notes.
// repair does that in the newest generation.

// removeStrangers does it for all queues at once. It leaves a damaged queue to the passes, which report it.
func (s *Store) removeStrangers(ctx context.Context) error {
	topics := s.archivedTopics()
	err := base.Parallel(ctx, viewsAtOnce, len(topics), func(_, i int) error {
		return ignoreDamage(s.eachQueue(ctx, topics[i].name, func(q *queue) error {
			q.checked = false
			if err := q.check(ctx); err != nil || len(q.view.Load().state.Strangers) == 0 {
				return ignoreDamage(err)
			}
			q.repairedAt = time.Time{}
			return ignoreDamage(q.repair(ctx))
		}))
	})
	if err != nil {
		return fmt.Errorf("this broker owns its archive, and goes on to undo what the other has noted there; repeat the command to wait for that: %w", err)
	}
	return nil
}

func ignoreDamage(err error) error {
	if archive.IsDamage(err) {
		return nil
	}
	return err
}

// removeInheritedStrangers does it in the old generations that this group has created. Their
// requests stay: a slave that has not learnt of the new generation keeps its log only for them.
func (q *queue) removeInheritedStrangers(ctx context.Context, v *view) error {
	for _, g := range q.inherited {
		notes := v.old.States[g.ID].Strangers.Of(archive.Purged, archive.Expired, archive.Restored, archive.Lost)
		if len(notes) == 0 {
			continue
		}
		d, err := g.Describe(ctx)
		if err == nil && q.s.hasCreated(g, d) {
			err = g.Queue(q.id).DeleteNotes(ctx, notes)
		}
		if ignoreDamage(err) != nil {
			return err
		}
	}
	return nil
}
