package archived

import (
	"context"
	"maps"
	"slices"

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

// forgetPurges drops those of generations that neither a topic nor a deletion has.
func (s *Store) forgetPurges(topics []*topic) {
	var ids []string
	s.ledger.use(func(c *ledgerContent) { ids = slices.Collect(maps.Keys(c.Purges)) })
	if len(ids) == 0 || !s.env.MayWrite() {
		return
	}
	inUse := make(map[string]bool)
	for _, t := range topics {
		inUse[t.own.ID] = true
	}
	s.ledger.use(func(c *ledgerContent) {
		for _, d := range c.Deleted {
			inUse[d.ID] = true
		}
		for _, id := range ids {
			if !inUse[id] {
				delete(c.Purges, id)
				s.ledgerChanged.Store(true)
			}
		}
	})
}
