package archive

import "slices"

// This file has what the objects of earlier releases need.

// MayHideAbsence reports whether a queue of the generation could be absent without a trace. An
// earlier release named no group and wrote no begin notes.
func (g *Surveyed) MayHideAbsence() bool {
	return g.Damage == nil && g.Group == "" && !slices.ContainsFunc(g.Queues, func(e *Extent) bool { return e.noted })
}
