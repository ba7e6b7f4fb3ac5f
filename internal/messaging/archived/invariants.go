package archived

import (
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
)

// assertValid checks a view before it is published. Retention releases the log up to its end, and
// the sweep deletes the segments before its mark.
func (q *queue) assertValid(v *view) {
	if !base.Asserting() {
		return
	}
	own := v.own
	base.Assert(len(q.work) > 0, "the view of %s changes without the work lock", q)
	base.Assert(own.Begun || own == archive.State{}, "the archive of %s has the extent %+v, but no mark", q, own)
	base.Assert(own.First <= own.End && own.Began <= own.End, "the archive of %s ends before its mark: %+v", q, own)
	for i, p := range v.history {
		base.Assert(p.From < p.To && (i == 0 || v.history[i-1].To <= p.From), "part %d of the history of %s, from %d to %d, is out of order", i, q, p.From, p.To)
		base.Assert(!own.Begun || p.From >= own.First, "the history of %s has offset %d, which ended with the mark at %d", q, p.From, own.First)
	}
}

// assertAdvances checks a change that this broker has made to its generation. Only reading the
// archive again may show less than before, when objects were lost.
func (q *queue) assertAdvances(from, to archive.State) {
	if from.Begun && (to.First < from.First || to.End < from.End || to.Began != from.Began) {
		base.Assert(false, "the archive of %s goes back from %+v to %+v", q, from, to)
	}
}
