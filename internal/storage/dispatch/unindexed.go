package dispatch

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
)

const (
	// indexAtOnce is the number of records and keys at which the indexer is woken.
	indexAtOnce = 1 << 11
	// maxUnindexed is the number at which the dispatcher waits for it.
	maxUnindexed = 1 << 16
)

// unindexed holds the records that are in their queues and not yet in the index.
//
// An entry goes to a random page of the index. After each checkpoint all those pages fault again, and
// no delivery should wait for that. So a goroutine of its own writes them, many at once. Whoever needs
// the index to be complete calls CatchUpIndex first.
type unindexed struct {
	count atomic.Int32  // of the records and keys in filling
	due   chan struct{} // of capacity 1

	writing sync.Mutex // comes after Dispatcher.mu, and guards taken
	taken   indexRun

	mu      sync.Mutex
	filling indexRun
}

// An indexRun is what the index keeps of some records.
type indexRun struct {
	records []indexfile.Record
	hashes  []int32 // the memory of their Hashes
}

// add appends items, whose keys are at the start of hashes.
func (r *indexRun) add(items []Item, hashes []int32) {
	keys := 0
	for i := range items {
		keys += int(items[i].Keys)
	}
	r.hashes = append(r.hashes, hashes[:keys]...)
	hashes = r.hashes[len(r.hashes)-keys:]
	for i := range items {
		it := &items[i]
		r.records = append(r.records, indexfile.Record{Physical: it.Physical, StoreTime: it.StoreTime, Hashes: hashes[:it.Keys]})
		hashes = hashes[it.Keys:]
	}
}

// writeIndex puts the records into the index, and empties r. An index that cannot be written
// never holds up the queues. It catches up from the log later.
func (e *Env) writeIndex(r *indexRun) {
	for rest := r.records; len(rest) > 0; rest = rest[min(len(rest), maxRun):] {
		if err := e.Index.PutAll(rest[:min(len(rest), maxRun)]); err != nil {
			e.Failed("index", err)
		}
	}
	clear(r.records) // they may point into memory that hashes has outgrown
	if r.records, r.hashes = r.records[:0], r.hashes[:0]; cap(r.hashes) > 2*maxUnindexed {
		r.hashes = nil
	}
}

// indexLater implements writer.index. The dispatcher is held.
func (d *Dispatcher) indexLater(items []Item, hashes []int32) {
	u := &d.unindexed
	u.mu.Lock()
	u.filling.add(items, hashes)
	n := int32(len(u.filling.records) + len(u.filling.hashes))
	u.count.Store(n)
	u.mu.Unlock()
	if n >= maxUnindexed {
		d.CatchUpIndex()
	} else if n >= indexAtOnce {
		base.Signal(u.due)
	}
}

// CatchUpIndex returns when the index has all records before To.
func (d *Dispatcher) CatchUpIndex() {
	u := &d.unindexed
	u.writing.Lock()
	defer u.writing.Unlock()
	u.mu.Lock()
	u.filling, u.taken = u.taken, u.filling
	u.count.Store(0)
	u.mu.Unlock()
	d.w.writeIndex(&u.taken)
}

// runIndexer writes the index until ctx ends.
func (d *Dispatcher) runIndexer(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.unindexed.due:
			if d.unindexed.count.Load() >= indexAtOnce {
				d.CatchUpIndex()
			}
		}
	}
}
