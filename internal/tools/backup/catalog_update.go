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

// This file builds the catalog of a new restore point, and decides which archived messages are uploaded next.

const (
	// uploadRetryDelay is how long a queue waits after its upload has failed.
	uploadRetryDelay = 30 * time.Second
	// javaCompactionDir has a Java broker's compaction logs, by topic.
	javaCompactionDir = "compaction/compactionLog"
)

var errArchiveAhead = errors.New("the archive has been compacted with messages that this store is missing; back up the master")

// An archiveUploader tracks which archived messages the backup has, and uploads the others.
type archiveUploader struct {
	head    *Point  // the restore point that the catalog continues, or nil
	catalog catalog // head's, with what has been uploaded since
	table   Table   // of the catalog; zero if it has not been encoded
	job     *job    // nil unless a job runs or has results that no catalog names yet
	due     []task
	paused  map[queueKey]time.Time
	damaged map[string][]offsets // by extent; the next catalog leaves these ranges out

	objectCount, byteCount atomic.Int64
}

// A queueKey names a queue in one state of its topic's archive.id.
type queueKey struct {
	base.Queue
	ids string
}

// follow continues from head, the newest restore point. If another writer has added head, pruning may
// delete the extents that head does not name, so the running job and its results are dropped.
func (c *archiveUploader) follow(ctx context.Context, b *Backup, head *Point) error {
	switch {
	case head == nil && c.head == nil, head != nil && c.head != nil && head.ID == c.head.ID:
	case head != nil && c.job != nil && head.Uploading == c.job.name: // the response was lost
	default:
		cat, err := b.catalogOf(ctx, head)
		if err != nil && !isDamage(err) { // without a catalog, every queue is uploaded again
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

// abandon cancels the job, and drops its results.
func (c *archiveUploader) abandon() {
	if c.job != nil {
		c.job.cancel()
	}
	c.job = nil
}

// An archiveSnapshot is what the broker knows of its archive just before the moment of a draft.
type archiveSnapshot struct {
	store      *store.Store
	logStart   message.PhysicalOffset
	dispatched message.PhysicalOffset // the holdings know of the messages before it
	results    int                    // how many the job had before the holdings were read
	holdings   []archive.Holding
}

func (c *archiveUploader) snapshot(s *store.Store, holdings func() []archive.Holding) archiveSnapshot {
	snapshot := archiveSnapshot{store: s, dispatched: s.Stats().DispatchedTo}
	snapshot.logStart, _ = s.Range()
	if c.job != nil {
		snapshot.results = c.job.countResults()
	}
	snapshot.holdings = holdings()
	return snapshot
}

// updateCatalog adds the catalog to a draft. It sets c.due to the queues whose oldest archived message
// without an extent is before the log position dueBefore. It returns the errors of failed uploads.
func (c *archiveUploader) updateCatalog(m *draft, snapshot archiveSnapshot, dueBefore int64) (failures []error, err error) {
	if start, _ := snapshot.store.Range(); start != snapshot.logStart && len(snapshot.holdings) > 0 {
		return nil, fmt.Errorf("the log at %d: %w", snapshot.logStart, errExpired)
	}
	d := catalogUpdate{archiveUploader: c, archiveSnapshot: snapshot, forks: m.forks, pointStart: m.LogStart, dueBefore: dueBefore, keepFrom: int64(snapshot.dispatched)}
	if c.job != nil {
		var finished bool
		d.uploaded, finished = c.job.takeResults(snapshot.results)
		if finished {
			c.abandon()
		} else {
			m.Uploading = c.job.name
		}
	}
	c.due = nil
	maps.DeleteFunc(c.paused, func(_ queueKey, until time.Time) bool { return !time.Now().Before(until) })
	next := catalog{Broker: c.catalog.Broker, Claims: c.catalog.Claims, Topics: make(map[string]catalogTopic)}
	var claims archive.Claims
	for _, h := range snapshot.holdings {
		t := catalogTopic{h.IDs, h.Compacts, make(map[int32]catalogQueue)}
		for _, held := range h.Queues {
			t.Queues[held.ID] = d.queue(h, held)
		}
		next.Topics[h.Topic] = t
		if len(h.Lineage) > 0 {
			next.Broker, claims = h.Lineage[0].Broker, h.Lineage[0].Claims
		}
	}
	if claims != nil {
		next.Claims = claims.IDs()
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

// setCatalog sets c.catalog and c.table. An unchanged catalog keeps the frame that head names.
func (c *archiveUploader) setCatalog(next catalog) {
	if old := c.head.table(catalogFile); old != nil && old.SHA256 == c.table.SHA256 && reflect.DeepEqual(next, c.catalog) {
		c.table = *old
		return
	}
	content, _ := json.Marshal(next) // it has only numbers and text
	c.catalog, c.table = next, newTable(catalogFile, content)
}

// A catalogUpdate is the state of one call of updateCatalog.
type catalogUpdate struct {
	*archiveUploader
	archiveSnapshot
	uploaded                        map[queueKey][]result
	pointStart, dueBefore, keepFrom int64
	forks                           bool
	failures                        []error
}

func (d *catalogUpdate) queue(h archive.Holding, held archive.HeldQueue) catalogQueue {
	key := queueKey{base.Queue{Topic: h.Topic, ID: held.ID}, h.IDs}
	inPoint := held.InLog
	if d.pointStart > int64(d.logStart) {
		inPoint += message.QueueOffset(sort.Search(int(held.LogEnd-held.InLog), func(i int) bool {
			return d.position(key, offsets{From: held.InLog + message.QueueOffset(i), To: held.LogEnd}) >= d.pointStart
		}))
	}
	var q catalogQueue
	if old := d.catalog.Topics[h.Topic]; old.precedes(h.IDs) {
		q = old.Queues[held.ID]
		q.Extents = d.withoutDamage(q.Extents)
		switch {
		case d.forks && h.Compacts && len(within(q.Extents, held.InLog, math.MaxInt64)) > 0:
			q.Extents = nil // messages of the lost log may have replaced earlier ones
		case d.forks || old.IDs != h.IDs: // the extents may continue with another log
			q.Extents = within(q.Extents, 0, held.InLog)
		}
	}
	for _, r := range d.uploaded[key] {
		q.Extents = d.apply(r, q.Extents, h.Compacts, held.LogEnd)
	}
	if held.Known { // First falls when a purge or an expiry is undone, and the gap that this opens is uploaded
		q.First, q.Restored = held.First, held.Restored
	}
	q.Extents, q.Departed = within(q.Extents, q.First, held.LogEnd), held.Departed

	// Where the archive ends before the log, the broker lacks those messages too, unless Java has left them.
	had, willHave := inPoint, held.LogEnd
	if held.Known && held.End < inPoint && (!h.Compacts || !d.hasJavaLog(key)) {
		had = held.End
	}
	if held.Known && !h.Grows {
		willHave = min(willHave, held.End)
	}
	q.Lacks = q.gaps(0, had)
	if gaps := q.gaps(inPoint, willHave); len(gaps) > 0 {
		d.keepFrom = min(d.keepFrom, d.position(key, gaps[0]))
	}
	gaps := q.gaps(0, min(held.End, held.LogEnd))
	if _, paused := d.paused[key]; !paused && len(gaps) > 0 && (gaps[0].From < inPoint || d.position(key, gaps[0]) < d.dueBefore) {
		d.due = append(d.due, task{key, h.Lineage, h.Compacts, gaps})
	}
	return q
}

// withoutDamage leaves the corrupt ranges out of some extents, so that they are uploaded again.
func (d *catalogUpdate) withoutDamage(extents []extent) (intact []extent) {
	for _, e := range extents {
		intact = append(intact, e.without(d.damaged[e.Name])...)
	}
	return intact
}

// apply returns the extents of a queue after an upload. end is the queue's next offset.
func (d *catalogUpdate) apply(r result, old []extent, compacts bool, end message.QueueOffset) []extent {
	if compacts && slices.ContainsFunc(r.extents, func(s extent) bool { return s.To > end }) {
		r.err = errArchiveAhead
	}
	switch {
	case r.err != nil:
		if d.paused == nil {
			d.paused = make(map[queueKey]time.Time)
		}
		d.paused[r.queueKey] = time.Now().Add(uploadRetryDelay)
		d.failures = append(d.failures, fmt.Errorf("topic %s, queue %d: %w", r.Topic, r.ID, r.err))
		return old
	case compacts:
		return r.extents
	}
	all := slices.Concat(old, r.extents)
	slices.SortFunc(all, func(a, b extent) int { return cmp.Compare(a.From, b.From) })
	return all
}

// position returns where the log has the first message of a range. After an error it is 0.
func (s archiveSnapshot) position(q queueKey, of offsets) int64 {
	for off := of.From; off < of.To; off++ {
		if at, err := s.store.PhysicalOffsetOf(q.Topic, q.ID, off); !errors.Is(err, store.ErrNotFound) {
			return int64(at)
		}
	}
	return int64(s.dispatched)
}

func (s archiveSnapshot) hasJavaLog(q queueKey) bool {
	return hasEntries(s.store.Options().FS, filepath.Join(s.store.Dir(), javaCompactionDir, q.Topic, fmt.Sprint(q.ID)))
}
