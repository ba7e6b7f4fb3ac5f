package repair

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// indexer fills a new index. It collects the keys of many records and puts them
// on another goroutine, so that index and queues are written side by side.
type indexer struct {
	index  *indexfile.Index
	files  []indexfile.FileInfo // set by finish
	latest int64                // later store times are corrupt, ms
	now    int64                // store time of the current record; it names new files
	full   int64                // end time of the newest full file

	collected, putting indexBatch
	busy               sync.WaitGroup // putting, now and err are in use
	err                error
}

// indexBatch is the keys of a run of records.
type indexBatch struct {
	records []indexfile.Record
	hashes  []int32 // the memory of the records' hashes
}

const indexBatchSize = 1 << 14 // hashes

func newIndexer(ctx context.Context, dir string, g indexfile.Geometry, o *store.Options) (_ *indexer, err error) {
	now := time.Now().UnixMilli()
	if o.Now != nil {
		now = o.Now()
	}
	x := &indexer{latest: now + 24*time.Hour.Milliseconds()} // the clock may have been set back by a day
	x.index, _, _, err = indexfile.Open(ctx, indexfile.Options{
		FS: withIndexMemory(o.FS, g), Dir: dir, Slots: g.Slots, Entries: g.Entries, Location: o.IndexLocation,
		Now:    func() int64 { return x.now },
		OnFull: func(t int64) { x.full = max(x.full, t) },
	}, indexfile.OpenState{Clean: true, LogEnd: logwalk.MaxPosition})
	if err != nil {
		return nil, err
	}
	return x, nil
}

// add indexes the keys of a record. The error may be that of an earlier record.
func (x *indexer) add(v *message.View, tags bool) error {
	b := &x.collected
	from := len(b.hashes)
	if b.hashes = v.IndexHashes(b.hashes, tags); len(b.hashes) > from {
		b.records = append(b.records, indexfile.Record{Physical: v.PhysicalOffset, StoreTime: v.StoreTimestamp, Hashes: b.hashes[from:]})
	}
	if len(b.hashes) < indexBatchSize {
		return nil
	}
	if x.busy.Wait(); x.err != nil {
		return x.err
	}
	x.putting, x.collected = x.collected, indexBatch{x.putting.records[:0], x.putting.hashes[:0]}
	x.busy.Go(func() { x.err = x.put(x.putting) })
	return nil
}

// put indexes the records of each millisecond together.
func (x *indexer) put(b indexBatch) error {
	for rest := b.records; len(rest) > 0; {
		at, n := rest[0].StoreTime, 1
		for n < len(rest) && rest[n].StoreTime == at {
			n++
		}
		if at > 0 && at <= x.latest {
			x.now = at
		}
		if err := x.index.PutAll(rest[:n]); err != nil {
			return fmt.Errorf("index the records from %d on: %w", rest[0].Physical, err)
		}
		rest = rest[n:]
	}
	return nil
}

// finish syncs and closes the index, and returns what a checkpoint holds of it.
func (x *indexer) finish() (_ checkpoint.IndexState, full int64, err error) {
	x.busy.Wait()
	putErr := cmp.Or(x.err, x.put(x.collected))
	state, err := x.index.Sync()
	x.files = x.index.Files()
	err = cmp.Or(putErr, err, x.index.Close()) // Close waits for OnFull
	return checkpoint.IndexState(state), x.full, err
}

// discard closes the index without syncing it.
func (x *indexer) discard() {
	x.busy.Wait()
	_ = x.index.Close() // finish has reported the error, or the files are removed
}
