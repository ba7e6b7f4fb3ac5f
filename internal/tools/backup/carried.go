package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// This file makes the catalog of a moment, and decides which archived messages are carried next.

const (
	// carryPause is for how long a queue is left alone after it could not be carried.
	carryPause = 30 * time.Second
	// javaCompactionDir has a Java broker's compaction logs, by topic.
	javaCompactionDir = "compaction/compactionLog"
)

var errArchiveAhead = errors.New("the archive has been compacted with messages that this store lacks; back up the master")

// carried is what a writer knows of the archived messages in its back-up.
type carried struct {
	head    *Copy   // the copy that the catalog continues, or nil
	catalog catalog // head's, with what has been uploaded since
	table   Table   // of the catalog; zero if it has not been encoded
	job     *job    // nil: none runs, and none has results left
	due     []task
	paused  map[queueKey]time.Time

	objectCount, byteCount atomic.Int64
}

// A queueKey names a queue in one state of its topic's archive.id.
type queueKey struct {
	topic, ids string
	id         int32
}

// follow is told of the newest copy. Unless that is the writer's own, pruning may take what it does not name.
func (c *carried) follow(ctx context.Context, b *Backup, head *Copy) error {
	switch {
	case head == nil && c.head == nil, head != nil && c.head != nil && head.ID == c.head.ID:
	case head != nil && c.job != nil && head.Carrying == c.job.name: // the response was lost
	default:
		cat, err := b.catalogOf(ctx, head)
		if err != nil && !errors.Is(err, base.ErrCorrupt) { // after damage, all is carried again
			return err
		}
		c.abandon()
		c.catalog, c.table = cat, Table{}
		if t := head.table(catalogFile); t != nil && err == nil {
			c.table = *t
		}
	}
	c.head = head
	return nil
}

// abandon ends the job, and forgets its results.
func (c *carried) abandon() {
	if c.job != nil {
		c.job.cancel()
	}
	c.job = nil
}

// A sighting is the state of the archive just before a moment.
type sighting struct {
	store      *store.Store
	logStart   message.PhysicalOffset
	dispatched message.PhysicalOffset // the holdings know of the messages before it
	results    int                    // how many the job had before the holdings were read
	holdings   []archive.Holding
}

func (c *carried) sight(s *store.Store, holdings func() []archive.Holding) sighting {
	seen := sighting{store: s, dispatched: s.Stats().DispatchedTo}
	seen.logStart, _ = s.Range()
	if c.job != nil {
		seen.results = c.job.countResults()
	}
	seen.holdings = holdings()
	return seen
}

// describe gives a moment its catalog, and sets c.due to the queues with uncarried archived
// messages before a position of the log. It returns why queues could not be carried.
func (c *carried) describe(m *moment, seen sighting, dueBefore int64) (failures []error, err error) {
	if start, _ := seen.store.Range(); start != seen.logStart && len(seen.holdings) > 0 {
		return nil, fmt.Errorf("the log at %d: %w", seen.logStart, errExpired)
	}
	d := description{carried: c, sighting: seen, forks: m.forks, copyStart: m.LogStart, dueBefore: dueBefore, keepFrom: int64(seen.dispatched)}
	if c.job != nil {
		var finished bool
		d.uploaded, finished = c.job.takeResults(seen.results)
		if finished {
			c.abandon()
		} else {
			m.Carrying = c.job.name
		}
	}
	c.due = nil
	maps.DeleteFunc(c.paused, func(_ queueKey, until time.Time) bool { return !time.Now().Before(until) })
	next := catalog{c.catalog.Broker, make(map[string]catalogTopic)}
	for _, h := range seen.holdings {
		t := catalogTopic{h.IDs, h.Compacts, make(map[int32]catalogQueue)}
		for _, held := range h.Queues {
			t.Queues[held.ID] = d.queue(h, held)
		}
		next.Topics[h.Topic] = t
		if len(h.Lineage) > 0 {
			next.Broker = h.Lineage[0].Broker
		}
	}
	c.setCatalog(next)
	if len(next.Topics) > 0 {
		m.Tables = append(m.Tables, c.table)
		if d.keepFrom < m.Last.Position {
			m.KeepFrom = new(d.keepFrom)
		}
	}
	return d.failures, nil
}

// setCatalog also sets c.table, which has head's frame if the catalog is head's.
func (c *carried) setCatalog(next catalog) {
	if old := c.head.table(catalogFile); old != nil && old.SHA256 == c.table.SHA256 && reflect.DeepEqual(next, c.catalog) {
		c.table = *old
		return
	}
	content, _ := json.Marshal(next) // it has only numbers and text
	c.catalog, c.table = next, newTable(catalogFile, content)
}

// A description is one call of describe.
type description struct {
	*carried
	sighting
	uploaded                       map[queueKey][]result
	copyStart, dueBefore, keepFrom int64
	forks                          bool
	failures                       []error
}

func (d *description) queue(h archive.Holding, held archive.HeldQueue) catalogQueue {
	key := queueKey{h.Topic, h.IDs, held.ID}
	inCopy := held.InLog
	if d.copyStart > int64(d.logStart) {
		inCopy += message.QueueOffset(sort.Search(int(held.LogEnd-held.InLog), func(i int) bool {
			return d.position(key, offsets{held.InLog + message.QueueOffset(i), held.LogEnd}) >= d.copyStart
		}))
	}
	var q catalogQueue
	if old := d.catalog.Topics[h.Topic]; old.precedes(h.IDs) {
		q = old.Queues[held.ID]
		switch {
		case d.forks && h.Compacts && len(within(q.Stretches, held.InLog, math.MaxInt64)) > 0:
			q.Stretches = nil // messages of the lost log may have replaced earlier ones
		case d.forks || old.IDs != h.IDs: // the stretches may go on with another log
			q.Stretches = within(q.Stretches, 0, held.InLog)
		}
	}
	for _, r := range d.uploaded[key] {
		q.Stretches = d.apply(r, q.Stretches, h.Compacts, held.LogEnd)
	}
	if held.Known {
		q.First = held.First
	}
	q.Stretches = within(q.Stretches, q.First, held.LogEnd)

	// Where the archive ends before the log, the broker lacks those messages too, unless Java has left them.
	had, willHave := inCopy, held.LogEnd
	if held.Known && held.End < inCopy && (!h.Compacts || !d.hasJavaLog(key)) {
		had = held.End
	}
	if held.Known && !h.Grows {
		willHave = min(willHave, held.End)
	}
	q.Lacks = q.gaps(0, had)
	if gaps := q.gaps(inCopy, willHave); len(gaps) > 0 {
		d.keepFrom = min(d.keepFrom, d.position(key, gaps[0]))
	}
	gaps := q.gaps(0, min(held.End, held.LogEnd))
	if _, paused := d.paused[key]; !paused && len(gaps) > 0 && (gaps[0].From < inCopy || d.position(key, gaps[0]) < d.dueBefore) {
		d.due = append(d.due, task{key, h.Lineage, h.Compacts, gaps})
	}
	return q
}

// apply returns the stretches of a queue that ends at end, after an upload.
func (d *description) apply(r result, old []stretch, compacts bool, end message.QueueOffset) []stretch {
	if compacts && slices.ContainsFunc(r.stretches, func(s stretch) bool { return s.To > end }) {
		r.err = errArchiveAhead
	}
	switch {
	case r.err != nil:
		if d.paused == nil {
			d.paused = make(map[queueKey]time.Time)
		}
		d.paused[r.queueKey] = time.Now().Add(carryPause)
		d.failures = append(d.failures, fmt.Errorf("topic %s, queue %d: %w", r.topic, r.id, r.err))
		return old
	case compacts:
		return r.stretches
	}
	all := slices.Concat(old, r.stretches)
	slices.SortFunc(all, func(a, b stretch) int { return cmp.Compare(a.From, b.From) })
	return all
}

// position returns where the log has the first message of a range. After an error it is 0.
func (s sighting) position(q queueKey, of offsets) int64 {
	for off := of.From; off < of.To; off++ {
		if at, err := s.store.PhysicalOffsetOf(q.topic, q.id, off); !errors.Is(err, store.ErrNotFound) {
			return int64(at)
		}
	}
	return int64(s.dispatched)
}

func (s sighting) hasJavaLog(q queueKey) bool {
	return hasEntries(s.store.Options().FS, filepath.Join(s.store.Dir(), javaCompactionDir, q.topic, fmt.Sprint(q.id)))
}
