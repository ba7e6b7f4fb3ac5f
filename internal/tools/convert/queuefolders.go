package convert

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// sourceQueue is the two ends of a queue of the source. Their messages may have expired.
type sourceQueue struct {
	next        message.QueueOffset
	last        message.PhysicalOffset // of the unit before next
	first       message.PhysicalOffset
	firstOffset message.QueueOffset
}

// sourceQueues are the queues that have ever had a message.
type sourceQueues struct {
	queues     map[base.Queue]sourceQueue
	dispatched message.PhysicalOffset // the records before it have got their units
}

// queueFolders reads the ordinary queues of the source.
type queueFolders struct {
	sourceQueues
	raw    map[base.Queue]*consumequeue.RawQueue
	reader consumequeue.RawReader
	lister // its error is also that of the first failed read
}

func readQueueFolders(ctx context.Context, s *source) (*queueFolders, error) {
	f := &queueFolders{raw: map[base.Queue]*consumequeue.RawQueue{}, lister: lister{fs: s.fs}}
	defer f.close()
	f.queues = map[base.Queue]sourceQueue{}
	f.reader.Open = func(path string) *logwalk.File {
		file, err := logwalk.Open(s.fs, path, func(_, _ int64, err error) { f.err = cmp.Or(f.err, err) })
		f.err = cmp.Or(f.err, err)
		return file
	}
	for kind, dir := range []string{consumequeue.Simple: derive.QueueDir, consumequeue.Batch: derive.BatchQueueDir} {
		for _, q := range consumequeue.ListRaw(filepath.Join(s.dir, dir), consumequeue.Kind(kind), f.list) {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			f.readEnds(q)
		}
	}
	return f, f.err
}

func (f *queueFolders) readEnds(q *consumequeue.RawQueue) {
	file, n := f.reader.Tail(q)
	if n == 0 {
		return
	}
	last := f.reader.In(q, file, n-1)
	if !last.Valid() {
		return
	}
	first := f.reader.At(q, f.reader.Search(q, func(derive.Unit) bool { return false }))
	key := base.Queue{Topic: q.Topic, ID: q.ID}
	f.raw[key] = q
	f.queues[key] = sourceQueue{next: last.Next(), last: last.Physical, first: first.Physical, firstOffset: first.Base}
	f.dispatched = max(f.dispatched, last.End())
}

// find returns the first unit of q at or after a position. hint is the slot that probably has it.
func (f *queueFolders) find(q *consumequeue.RawQueue, at message.PhysicalOffset, hint message.QueueOffset) (derive.Unit, error) {
	u := f.reader.At(q, int64(hint))
	if !u.Valid() || u.Physical != at {
		u = f.reader.At(q, f.reader.Search(q, func(u derive.Unit) bool { return u.Physical < at }))
	}
	return u, f.err
}

// close closes the open file. The folders stay readable.
func (f *queueFolders) close() { f.reader.Close() }
