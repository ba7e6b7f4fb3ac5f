package archived

import (
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A restored broker may read its original's archive, in which messages go on ending. Its readers skip
// those too, although no rule of its own has ended them. So it reports them once, as it reports a purge.
// The ledger has the offsets that need no further report. A restore notes those before each queue's first offset.

// An offsetRange is a first offset and an end.
type offsetRange [2]message.QueueOffset

// NoteShared gives a restored directory the first offsets that its queues had, by topic and queue id.
func NoteShared(fsys vfs.FS, dir string, firsts map[string]map[int32]message.QueueOffset) error {
	l, err := loadLedger(fsys, dir)
	if err != nil {
		return err
	}
	return l.change(func(c *ledgerContent) {
		for topic, queues := range firsts {
			for id, first := range queues {
				if first > 0 {
					c.setWithdrawn(topic, id, []offsetRange{{0, first}})
				}
			}
		}
	})
}

func (g *groupLedger) setWithdrawn(topic string, queueID int32, ranges []offsetRange) {
	if len(ranges) == 0 {
		if delete(g.Withdrawn[topic], queueID); len(g.Withdrawn[topic]) == 0 {
			delete(g.Withdrawn, topic)
		}
		return
	}
	if g.Withdrawn == nil {
		g.Withdrawn = make(map[string]map[int32][]offsetRange)
	}
	if g.Withdrawn[topic] == nil {
		g.Withdrawn[topic] = make(map[int32][]offsetRange)
	}
	g.Withdrawn[topic][queueID] = ranges
}

// sharedViewAge is how long a master takes at most to notice what has ended in the original's archive.
const sharedViewAge = 10 * time.Minute

// mayLagOriginal reports whether a master has to read its view again. The original also goes on compacting.
func (q *queue) mayLagOriginal(v *view) bool {
	age := time.Since(v.readAt)
	return v.old.AnyBorrowed && age > sharedViewAge || q.compacts && v.old.Borrowed && age > borrowedViewAge
}

// reportWithdrawn has a master report what is new among withdrawn, which is the part of old.Withdrawn that it would read.
func (q *queue) reportWithdrawn(old archive.Inheritance, withdrawn archive.History) {
	if !old.AnyBorrowed || !q.s.env.IsMaster() {
		return
	}
	var now []offsetRange
	for _, p := range withdrawn {
		now = append(now, offsetRange{p.From, p.To})
	}
	q.s.ledger.use(func(c *ledgerContent) {
		known := c.Withdrawn[q.name][q.id]
		for _, r := range known {
			withdrawn = withdrawn.Without(r[0], r[1])
		}
		// What an absent generation skips is not known, and must not be reported again when it is back.
		if len(withdrawn) > 0 || len(old.History.Absences()) == 0 && !slices.Equal(known, now) {
			c.setWithdrawn(q.name, q.id, now)
			q.s.ledgerChanged.Store(true)
		}
	})
	for _, p := range withdrawn {
		q.s.env.Expired([]store.Expiry{{Topic: q.name, QueueID: q.id, From: p.From, To: p.To, Purged: true}})
	}
	for _, state := range old.States { // what is too old for this broker too needs no warning
		for _, n := range slices.DeleteFunc(state.Notes.Of(archive.Expired), q.isPremature) {
			withdrawn = withdrawn.Without(0, n.To)
		}
	}
	for _, p := range withdrawn {
		q.s.env.Log.Warn("readers skip messages that have ended in the original's archive; a restore without --share-archive brings back those that the back-up has",
			"topic", q.name, "queueID", q.id, "queueOffset", p.From, "messages", p.To-p.From)
		q.s.wantsHelp.Store(true) // this takes the ledger to the slaves, which would report them again
	}
}
