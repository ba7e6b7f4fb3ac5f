package forks

import (
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// A fork ends after a day, and a restart after an hour or with its process. But a running consumer may be
// suspended or cut off for longer. So a group is absent from a queue until it has pulled there after the
// fork. The master saves where the queue ended, its slaves copy that, and no time ends it.

// absentees has the absent groups. Guard.mu guards returned, listed and size.
type absentees struct {
	// The table has the offset after which a running consumer of the group may be ahead.
	table
	// readers has at least the groups and topics of the table and of returned, so that the pulls of others take no lock.
	readers base.Atomic[*map[reader]bool]
	// isListStale says that readers lacks some, until the next save.
	isListStale atomic.Bool
	// returned has those that have pulled within the overlap. A commit from before their set-back may still come.
	returned map[metadata.GroupQueue]returnee
	listed   int // the entries of both when readers was made
	size     int // of the table in bytes, at most
	refusals base.RefusalLog
}

type returnee struct {
	end message.QueueOffset
	at  time.Time
}

type reader struct{ group, topic string }

// size is at least what a reader adds to a table, apart from its queues.
func (r reader) size() int { return len(r.group) + len(r.topic) + queueSize }

func (a *absentees) listReadersLocked() {
	readers := make(map[reader]bool)
	for q := range a.offsets {
		readers[reader{q.Group, q.Topic}] = true
	}
	for q := range a.returned {
		readers[reader{q.Group, q.Topic}] = true
	}
	a.readers.Store(&readers)
	a.isListStale.Store(false)
	a.listed, a.size = len(a.offsets)+len(a.returned), len(a.offsets)*queueSize
	for r := range readers {
		a.size += r.size()
	}
}

func (a *absentees) isListed(q metadata.GroupQueue) bool {
	return (*a.readers.Load())[reader{q.Group, q.Topic}]
}

func (a *absentees) mayHave(q metadata.GroupQueue) bool { return a.isListStale.Load() || a.isListed(q) }

func (a *absentees) mayHaveAny() bool { return a.isListStale.Load() || len(*a.readers.Load()) > 0 }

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
	end, ok = g.absent.offsets[q]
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
	earlier := maps.Clone(g.absent.offsets)
	g.mu.Unlock()
	all, ends, size := offsets(), make(queueOffsets), 0
	for _, key := range slices.Backward(base.SortedKeys(all)) { // LMQs come late, because there may be millions
		if size += len(key) + (1+len(all[key]))*queueSize; size > maxTableSize {
			g.env.Log.Warn(tooManyAbsent, "remembered", len(ends))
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

func (g *Guard) setAbsent(ends queueOffsets) {
	g.lock()
	defer g.mu.Unlock()
	g.absent.setLocked(ends)
	g.absent.listReadersLocked()
}

// NoteAbsentIfLost is called before a consumer's request can store a first offset. If MayBeLost holds, it returns
// where the group would begin.
//
// A lost group had no offset at the fork, so NoteAbsent has missed it. It becomes absent now, from that beginning.
// Once it has an offset it looks like any other, and its consumer may commit before it pulls.
func (g *Guard) NoteAbsentIfLost(q metadata.GroupQueue) (beginning message.QueueOffset, mayBeLost bool) {
	if !g.MayBeLost(q) {
		return 0, false
	}
	beginning = g.EndForNewGroup(q, math.MaxInt64)
	g.lock()
	fits := g.absent.addLocked(q, beginning)
	g.mu.Unlock()
	if !fits {
		g.absent.refusals.Note(g.env.Log, slog.LevelWarn, "", tooManyAbsent, "group", q.Group, "topic", q.Topic)
	}
	return beginning, true
}

// addLocked makes a group absent from a queue, unless it has just returned.
func (a *absentees) addLocked(q metadata.GroupQueue, end message.QueueOffset) (fits bool) {
	_, hasReturned := a.returned[q]
	if was, ok := a.offsets[q]; ok && was == end || hasReturned {
		return true
	}
	size := a.size + queueSize
	if !a.isListed(q) {
		size += reader{q.Group, q.Topic}.size()
	}
	if size > maxTableSize {
		return false
	}
	q.Group, q.Topic = strings.Clone(q.Group), strings.Clone(q.Topic) // they may be parts of a request
	a.offsets[q], a.size = end, size
	a.noteChangeLocked()
	if !a.isListed(q) {
		a.isListStale.Store(true) // a new list for each of many groups would hold up all pulls
	}
	return true
}

const (
	cannotSaveAbsent = "cannot save which groups have not pulled since the last start"
	tooManyAbsent    = "there are too many consumer offsets to remember which groups have not pulled since this start"
)

// SaveAbsentIfLost is called before first offsets are saved, so that no crash leaves one without its entry.
func (g *Guard) SaveAbsentIfLost() {
	if g.MayLackFirstOffsets() {
		g.save(&g.absent.table, cannotSaveAbsent)
	}
}

// Returned notes that the master has accepted a pull of a running consumer. Like Served, it does not ask the store.
func (g *Guard) Returned(q metadata.GroupQueue) {
	g.lock()
	defer g.mu.Unlock()
	if end, ok := g.absent.offsets[q]; ok {
		q.Group, q.Topic = strings.Clone(q.Group), strings.Clone(q.Topic)
		g.absent.returned[q] = returnee{end, time.Now()}
		delete(g.absent.offsets, q)
		g.absent.noteChangeLocked()
	}
}

// AbsentChanges counts the changes of the absent groups, from 1.
func (g *Guard) AbsentChanges() uint64 { return g.changesOf(&g.absent.table) }

// Absent returns AbsentChanges and, unless that count is known, the table of the absent groups.
func (g *Guard) Absent(known uint64) (metadata.OffsetTable, uint64) {
	return g.contentOf(&g.absent.table, known)
}

// TakeAbsent replaces the absent groups by those of another member.
func (g *Guard) TakeAbsent(content metadata.OffsetTable) { g.setAbsent(byQueue(content)) }

func (a *absentees) expireLocked() {
	maps.DeleteFunc(a.returned, func(_ metadata.GroupQueue, r returnee) bool { return time.Since(r.at) >= overlap })
	if len(a.offsets)+len(a.returned) != a.listed || a.isListStale.Load() {
		a.listReadersLocked()
	}
}
