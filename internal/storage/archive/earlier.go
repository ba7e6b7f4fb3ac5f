package archive

import (
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/objects"
)

// This file has what earlier releases and their objects need.

// MayHideAbsence reports whether a queue of the generation could be absent without a trace. An
// earlier release named no group and wrote no begin notes.
func (g *Surveyed) MayHideAbsence() bool {
	return g.Damage == nil && g.Group == "" && !slices.ContainsFunc(g.Queues, func(e *Extent) bool { return e.noted })
}

// CheckWantsListed fails with ErrUnlisted while listings lack a wanted note. An earlier release reads no index.
func (q Queue) CheckWantsListed(ctx context.Context) error {
	if !objects.MayListLate(q.objects) {
		return nil
	}
	notes, err := q.notes(ctx)
	for _, n := range notes.Of(Wanted) {
		if err == nil {
			err = q.checkListed(ctx, q.noteName(n))
		}
	}
	return err
}
