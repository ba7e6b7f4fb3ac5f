package archived

import (
	"context"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/archive"
)

// A note that is absent would bring purged messages back, and so would a mark that is written again.
// So the ledger repeats the last purge of each queue for as long as the topic has its generation.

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
