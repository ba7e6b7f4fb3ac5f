package archived

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/archive"
)

// A note that is absent would bring purged messages back, and so would a mark that is written again.
// So the ledger repeats the last purge of each queue for as long as the topic has its generation.
// While the archive's place has no room for the note, the ledger alone has the purge.

// rememberedPurge returns that of the queue in its own generation.
func (q *queue) rememberedPurge() (n archive.Note, ok bool) {
	q.s.ledger.use(func(c *ledgerContent) { n, ok = c.Purges[q.own.ID][q.id] })
	return n, ok && n.Kind == archive.Purged
}

// rememberPurge keeps the highest purge among some notes, or forgets one that is not among them and
// that no mark has replaced. The caller has the ledger saved.
func (q *queue) rememberPurge(state archive.State) {
	var last archive.Note
	if old, ok := q.rememberedPurge(); ok && old.To <= state.Kept {
		last = old
	}
	for _, n := range state.Notes.Of(archive.Purged) {
		if n.To > last.To || n.To == last.To && n.Ran < last.Ran {
			last = n
		}
	}
	q.s.ledger.use(func(c *ledgerContent) { c.Purges.put(q.own.ID, q.id, last, last.To > 0) })
	q.s.ledgerChanged.Store(true)
}

// endInLedger is end for a purge whose note has found no room. The caller has the ledger published.
func (q *queue) endInLedger(n archive.Note) {
	v := q.view.Load()
	n.Claim = q.s.standing().claim
	q.rememberPurge(q.setState(v.state.With(q.ending(v, n))).state)
	q.changeView(func(v *view) { v.lacksPurge = true })
	q.s.ledger.use(func(c *ledgerContent) { c.Calls++ }) // the slaves read their views again
	q.checked = false                                    // each check tries to write the note
	q.reportEnded(v, n.To)
}

// othersKnowPurge reports whether the next master will know that the purged messages have ended.
// Otherwise their segments must stay, or its readers would meet a hole.
func (q *queue) othersKnowPurge(ctx context.Context) bool {
	if !q.view.Load().lacksPurge {
		return true
	}
	err := q.s.publishLedger(ctx, func(*ledgerContent) {})
	// A lone broker's ledger may be on the same full disk, and only the segments can make room for it.
	isOnlyWayOut := errors.Is(err, base.ErrDiskFull) && !q.s.env.HasReplicas()
	return isOnlyWayOut || err == nil && q.s.env.ChangesReplicated(ctx)
}

// rewritePurge creates the note of a remembered purge, in case it is absent.
func (q *queue) rewritePurge(ctx context.Context, v *view) error {
	if n, ok := q.rememberedPurge(); ok && v.lacksPurge && slices.Contains(v.state.Notes, n) {
		return q.archive.AddNote(ctx, n)
	}
	return nil
}

// forgetGenerations drops the purges and marks of generations that neither a topic nor a deletion has.
func (s *Store) forgetGenerations(topics []*topic) {
	var ids []string
	s.ledger.use(func(c *ledgerContent) {
		ids = slices.AppendSeq(slices.Collect(maps.Keys(c.Purges)), maps.Keys(c.Marks))
	})
	if len(ids) == 0 || !s.env.MayWrite() {
		return
	}
	isOwn, isInherited := make(map[string]bool), make(map[string]bool)
	for _, t := range topics {
		isOwn[t.own.ID] = true
		for _, g := range t.inherited {
			isInherited[g.ID] = true
		}
	}
	s.ledger.use(func(c *ledgerContent) {
		for _, d := range c.Deleted {
			if isOwn[d.ID] = true; d.Config != nil { // the deletion may be undone
				_, inherited := metadata.SplitArchiveID(d.Config.Attributes[metadata.AttrArchiveID])
				for _, id := range inherited {
					isInherited[id] = true
				}
			}
		}
		before := len(c.Purges) + len(c.Marks)
		for _, id := range ids {
			if !isOwn[id] {
				delete(c.Purges, id)
			}
			if !isOwn[id] && !isInherited[id] {
				delete(c.Marks, id)
			}
		}
		if len(c.Purges)+len(c.Marks) < before {
			s.ledgerChanged.Store(true)
		}
	})
}
