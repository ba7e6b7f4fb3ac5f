package forks

import (
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// A fork ends after a day, and a restart after an hour or with its process. But a running consumer may be
// suspended or cut off for longer. So a group is absent from a queue until it has pulled there after the
// fork. The master saves where the queue ended, its slaves copy that, and no time ends it.

// maxAbsentSize bounds the table of absent groups in bytes, so that a slave gets it in one response.
// That is some 300 000 queues.
const maxAbsentSize = 8 << 20

// queueSize is at least what a queue adds to that table.
const queueSize = 26

// absentees has the absent groups. Guard.mu guards the maps and changes.
type absentees struct {
	// readers has at least the groups and topics of both maps, so that the pulls of others take no lock.
	readers base.Atomic[*map[reader]bool]
	// ends has the offset after which a running consumer of the group may be ahead.
	ends map[metadata.GroupQueue]message.QueueOffset
	// returned has those that have pulled within the overlap. A commit from before their set-back may still come.
	returned map[metadata.GroupQueue]returnee
	changes  uint64 // of ends
	listed   int    // the entries of both maps when readers was made

	saving   base.Mutex // guards the rest; before Guard.mu
	saved    uint64
	failures base.RefusalLog
}

type returnee struct {
	end message.QueueOffset
	at  time.Time
}

type reader struct{ group, topic string }

func (a *absentees) listReadersLocked() {
	readers := make(map[reader]bool)
	for q := range a.ends {
		readers[reader{q.Group, q.Topic}] = true
	}
	for q := range a.returned {
		readers[reader{q.Group, q.Topic}] = true
	}
	a.readers.Store(&readers)
	a.listed = len(a.ends) + len(a.returned)
}

func (a *absentees) mayHave(q metadata.GroupQueue) bool {
	return (*a.readers.Load())[reader{q.Group, q.Topic}]
}

func (a *absentees) mayHaveAny() bool { return len(*a.readers.Load()) > 0 }

// absentEnd returns where a queue ended at the fork since which a group is absent, or has only just returned.
func (g *Guard) absentEnd(q metadata.GroupQueue, stored message.QueueOffset) (end message.QueueOffset, ok bool) {
	if !g.absent.mayHave(q) {
		return 0, false
	}
	g.lock()
	defer g.mu.Unlock()
	if r, ok := g.absent.returned[q]; ok {
		return r.end, true
	}
	end, ok = g.absent.ends[q]
	return end, ok && stored <= end
}

// NoteAbsent is called at a promotion. If that is a fork or a restart, all groups with offsets become absent.
func (g *Guard) NoteAbsent(offsets func() metadata.OffsetTable) {
	var fork replica.Fork
	switch forks := g.env.Forks(); {
	case forks.Restart != nil:
		fork.At = forks.Restart.At
	case !forks.Began.IsZero():
		fork = forks.List[len(forks.List)-1]
	default:
		return
	}
	g.lock()
	earlier := maps.Clone(g.absent.ends)
	g.mu.Unlock()
	all, ends, size := offsets(), make(map[metadata.GroupQueue]message.QueueOffset), 0
	for _, key := range slices.Backward(base.SortedKeys(all)) { // LMQs come late, because there may be millions
		if size += len(key) + (1+len(all[key]))*queueSize; size > maxAbsentSize {
			g.env.Log.Warn("there are too many consumer offsets to remember which groups have not pulled since this start", "remembered", len(ends))
			break
		}
		topic, group, _ := base.SplitOffsetKey(key)
		for _, id := range base.SortedKeys(all[key]) {
			q, stored := metadata.GroupQueueOf(group, topic, id), message.QueueOffset(all[key][id])
			end := g.endAt(queueAt{q.Queue, fork.At})
			if fork.MayBeEarlier {
				end = stored
			}
			if was, ok := earlier[q]; ok && stored <= was {
				end = min(end, was)
			}
			ends[q] = end
		}
	}
	g.setAbsent(ends)
	g.Save()
}

func (g *Guard) setAbsent(ends map[metadata.GroupQueue]message.QueueOffset) {
	g.lock()
	defer g.mu.Unlock()
	if !maps.Equal(ends, g.absent.ends) {
		g.absent.ends = ends
		g.absent.changes++
	}
	g.absent.listReadersLocked()
}

// Returned notes that the master has accepted a pull of a running consumer. Like Served, it does not ask the store.
func (g *Guard) Returned(q metadata.GroupQueue) {
	g.lock()
	defer g.mu.Unlock()
	if end, ok := g.absent.ends[q]; ok {
		q.Group, q.Topic = strings.Clone(q.Group), strings.Clone(q.Topic)
		g.absent.returned[q] = returnee{end, time.Now()}
		delete(g.absent.ends, q)
		g.absent.changes++
	}
}

// AbsentChanges counts the changes of the absent groups, from 1.
func (g *Guard) AbsentChanges() uint64 {
	g.lock()
	defer g.mu.Unlock()
	return 1 + g.absent.changes
}

// Absent returns AbsentChanges and, unless that count is known, the table of the absent groups.
func (g *Guard) Absent(known uint64) (table metadata.OffsetTable, changes uint64) {
	g.lock()
	if changes = 1 + g.absent.changes; changes == known {
		g.mu.Unlock()
		return nil, changes
	}
	ends := maps.Clone(g.absent.ends)
	g.mu.Unlock()
	table = make(metadata.OffsetTable)
	for q, end := range ends {
		key := q.Topic + "@" + q.Group
		if table[key] == nil {
			table[key] = make(map[int32]int64)
		}
		table[key][q.ID] = int64(end)
	}
	return table, changes
}

// TakeAbsent replaces the absent groups by those of another member.
func (g *Guard) TakeAbsent(table metadata.OffsetTable) {
	ends := make(map[metadata.GroupQueue]message.QueueOffset)
	for key, queues := range table {
		topic, group, _ := base.SplitOffsetKey(key)
		for id, end := range queues {
			ends[metadata.GroupQueueOf(group, topic, id)] = message.QueueOffset(end)
		}
	}
	g.setAbsent(ends)
}

func (g *Guard) loadAbsent() {
	var table metadata.OffsetTable
	_ = g.env.File.Read(g.env.Log, func(data []byte) error { return json.Unmarshal(data, &table) }) // it logs the damage
	if g.TakeAbsent(table); !g.env.File.Damaged {
		g.absent.saved = 1 + g.absent.changes
	}
}

// Save forgets what has had its time, and writes the absent groups if they have changed. A full disk must not
// prevent a start or a stop, so a failure is only logged, and the next call tries again.
func (g *Guard) Save() {
	a := &g.absent
	a.saving.Lock()
	defer a.saving.Unlock()
	g.lock()
	g.expireChoosersLocked()
	maps.DeleteFunc(a.returned, func(_ metadata.GroupQueue, r returnee) bool { return time.Since(r.at) >= overlap })
	if len(a.ends)+len(a.returned) != a.listed {
		a.listReadersLocked()
	}
	g.mu.Unlock()
	if g.env.IsReadOnly {
		return
	}
	table, changes := g.Absent(a.saved)
	var err error
	if len(table) > 0 {
		data, _ := json.Marshal(table) // numbers and text cannot fail
		err = g.env.File.Save(data)
	} else if table != nil {
		err = g.env.File.Remove()
	}
	if err != nil {
		a.failures.Note(g.env.Log, slog.LevelWarn, "", "cannot save which groups have not pulled since the last start", "err", err)
		return
	}
	a.saved = changes
}
