package archived

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A restoreCache caches the file statefile.Restored.
type restoreCache struct {
	loading sync.Mutex // keeps a read of the old file from outlasting a change
	content atomic.Pointer[archive.Restore]
	changes atomic.Uint64
}

// restore returns how the directory was restored from a backup, or the zero value.
func (s *Store) restore() (r archive.Restore, err error) {
	m := &s.restored
	if known := m.content.Load(); known != nil {
		return *known, nil
	}
	m.loading.Lock()
	defer m.loading.Unlock()
	_, _, err = javajson.Load(s.fs, statefile.Restored.PathIn(s.Dir()), func(c archive.Restore) { r = c })
	if err == nil {
		m.content.Store(new(r))
	}
	return r, err
}

// RestoredAt returns when the directory was restored, in ms, or 0.
func (s *Store) RestoredAt() (ms int64, err error) {
	r, err := s.restore()
	return r.RestoredAt, err
}

// RestoredMarkChanged has a slave read config/restored.json again, which it has taken from its master.
// With the old one it would disagree with its master on which generations are another broker's.
func (s *Store) RestoredMarkChanged() {
	m := &s.restored
	m.loading.Lock()
	defer m.loading.Unlock()
	m.content.Store(nil)
	m.changes.Add(1)
	s.TopicsChanged()
}

// The original is the broker whose backup was restored. A restored broker may read the original's archive, in which
// messages continue ending. Its readers skip those too, although no rule of its own has ended them. So it reports them
// once, as it reports a purge.

// An offsetRange is a first offset and an end.
type offsetRange [2]message.QueueOffset

// NoteShared gives a restored directory the first offsets that its queues had, by topic and queue id. What has ended
// before those needs no report.
func NoteShared(fsys vfs.FS, dir string, firsts map[string]map[int32]message.QueueOffset) error {
	l, err := loadLedger(fsys, dir)
	if err != nil {
		return err
	}
	return l.change(func(c *ledgerContent) {
		for topic, queues := range firsts {
			for id, first := range queues {
				if first > 0 {
					c.EndedAtOriginal.put(topic, id, []offsetRange{{0, first}}, true)
				}
			}
		}
	})
}

// originalViewAge is how long a master takes at most to notice what has ended in the original's archive.
const originalViewAge = 10 * time.Minute

// mayLagOriginal reports whether a master has to read its view again, because the original may have ended or compacted
// messages since.
func (q *queue) mayLagOriginal(v *view) bool {
	age := time.Since(v.readAt)
	mayHaveEnded := v.old.AnyOfOriginal && age > originalViewAge
	mayHaveCompacted := q.compacts && v.old.OfOriginal && age > readOnlyViewAge
	return mayHaveEnded || mayHaveCompacted
}

// reportEndedAtOriginal reports the offsets of ended that are not reported yet. ended is the part of
// old.EndedAtOriginal that this broker would read. A slave only warns. It cannot leave that to its master, which
// misses a purge that is undone before it reads the view.
func (q *queue) reportEndedAtOriginal(old archive.Inheritance, ended archive.History) {
	if !old.AnyOfOriginal {
		return
	}
	isMaster := q.s.env.IsMaster()
	var now []offsetRange
	for _, p := range ended {
		now = append(now, offsetRange{p.From, p.To})
	}
	q.s.ledger.use(func(c *ledgerContent) {
		known := c.EndedAtOriginal[q.name][q.id]
		if !isMaster {
			known = slices.Concat(known, q.warnedAsSlave)
		}
		for _, r := range known {
			ended = ended.Without(r[0], r[1])
		}
		switch {
		case len(ended) == 0 && len(old.History.Absences()) > 0:
			// What an absent generation skips is not known, and must not be reported again when it is back.
		case !isMaster:
			q.warnedAsSlave = now
		case !slices.Equal(known, now):
			c.EndedAtOriginal.put(q.name, q.id, now, len(now) > 0)
			q.s.ledgerChanged.Store(true)
		}
	})
	if isMaster {
		for _, p := range ended {
			q.s.env.Expired([]store.Expiry{{Topic: q.name, QueueID: q.id, From: p.From, To: p.To, Purged: true}})
		}
	}
	for _, state := range old.States { // what is too old for this broker too needs no warning
		for _, n := range slices.DeleteFunc(state.Notes.Of(archive.Expired), q.isPremature) {
			ended = ended.Without(0, n.To)
		}
	}
	for _, p := range ended {
		q.s.env.Log.Warn("readers skip messages that were deleted from the original's archive; a restore without --share-archive brings back those that the backup has",
			"topic", q.name, "queueID", q.id, "queueOffset", p.From, "messages", p.To-p.From)
	}
	if isMaster && len(ended) > 0 {
		q.s.mustNotifySlaves.Store(true) // this takes the ledger to the slaves, which would report them again
	}
}
