package archived

import (
	"slices"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/vfs"
)

// Holdings tells a backup what is known of the archive. It makes no request.
func (s *Store) Holdings() (all []archive.Holding) {
	for _, t := range s.archivedTopics() {
		h := archive.Holding{Topic: t.name, IDs: t.ids, Compacts: t.compacts, Grows: t.copies, Lineage: append(slices.Clone(t.oldGenerations), t.generation)}
		for _, info := range s.Store.TopicQueues(t.name) {
			held := archive.HeldQueue{ID: info.QueueID, InLog: info.MinOffset, LogEnd: info.MaxOffset}
			q := t.queue(info.QueueID)
			held.Departed = forBackup(q.evictions())
			switch v := q.currentView(); {
			case v != nil && v.state.Begun:
				held.Known, held.First, held.End, held.Restored = true, v.state.First, v.state.End, v.old.RestoredTo(v.state)
			case !t.hasArchive(), v != nil && len(t.oldGenerations) == 0 && v.absent == nil: // nothing is archived yet
				held.Known = true
			}
			h.Queues = append(h.Queues, held)
		}
		all = append(all, h)
	}
	return all
}

// forBackup converts evictions to the form that a backup's catalog has.
func forBackup(evictions []eviction) (all []archive.Departed) {
	for _, d := range evictions {
		all = append(all, archive.Departed{From: d.From, To: d.To, Settled: d.Settled})
	}
	return all
}

// AddDeparted adds the evictions of the store in dir to its holdings, for a backup that no broker makes.
func AddDeparted(fsys vfs.FS, dir string, holdings []archive.Holding) {
	l, _ := loadLedger(fsys, dir) // without them, a restored broker leaves those holes to an operator
	for _, h := range holdings {
		t := topic{policy: policy{ids: h.IDs}}
		for i, held := range h.Queues {
			h.Queues[i].Departed = forBackup(t.withoutEarlierTopics(slices.Clone(l.content.Member.Evictions[h.Topic][held.ID])))
		}
	}
}

// NoteDeparted gives a restored directory its original's evictions, by topic and queue id. The archive may have no
// note of them yet, and the broker could not tell that loss from absent segments.
func NoteDeparted(fsys vfs.FS, dir string, evicted map[string]map[int32][]archive.Departed) error {
	l, err := loadLedger(fsys, dir)
	if err != nil {
		return err
	}
	return l.change(func(c *ledgerContent) {
		for topic, queues := range evicted {
			for id, ranges := range queues {
				var all []eviction
				for _, d := range ranges {
					all = append(all, eviction{From: d.From, To: d.To, Settled: d.Settled})
				}
				c.Member.Evictions.put(topic, id, all, len(all) > 0)
			}
		}
	})
}
