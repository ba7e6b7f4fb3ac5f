package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// This file uploads archived messages as extents.

// extentLimits keep a segment as small as a block of the log.
var extentLimits = archive.Limits{Block: 256 << 10, Size: defaultBlockSize, RawSize: 64 << 20, Records: 128 << 10}

var errCompacted = errors.New("the archive was compacted each time that it was read; if that lasts, raise compactionScheduleInternal")

// A task is a queue that has to be uploaded.
type task struct {
	queueKey
	lineage  archive.Lineage
	compacts bool
	gaps     []offsets
}

// A result has complete extents of a queue, or an error. The extents of a compaction queue replace its old ones.
type result struct {
	queueKey
	extents []extent
	err     error
}

// A job uploads some queues, one after the other. A writer takes its results while it runs.
type job struct {
	name       string
	number     int64
	target     objects.Store
	extentSize int64
	progress   func(int64)
	cancel     context.CancelFunc

	mu       sync.Mutex
	results  []result
	finished bool
}

// begin returns the work of a new job, or nil if one runs or nothing is due.
func (c *archiveUploader) begin(ctx context.Context, b *Backup) (work func()) {
	if c.job != nil || len(c.due) == 0 {
		return nil
	}
	j := &job{
		number: 1, target: counted{b.objects, &c.objectCount, &c.byteCount}, extentSize: b.extentSize,
		progress: b.meter("copying archived messages", 0, "bytes"),
	}
	if c.head != nil {
		j.number = c.head.Number + 1
	}
	j.name = j.newName()
	ctx, j.cancel = context.WithCancel(ctx)
	c.job = j
	tasks := c.due
	return func() { j.run(ctx, tasks) }
}

func (j *job) newName() string { return formatNumber(j.number) + "-" + randomID() }

func (j *job) run(ctx context.Context, tasks []task) {
	for _, t := range tasks {
		upload := j.uploadGaps
		if t.compacts {
			upload = j.uploadWhole
		}
		if err := upload(ctx, t); err != nil {
			j.publish(result{t.queueKey, nil, err})
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.finished = true
}

func (j *job) publish(r result) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.results = append(j.results, r)
}

func (j *job) countResults() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.results)
}

// takeResults removes the first n results, and reports whether they were the last.
func (j *job) takeResults(n int) (byQueue map[queueKey][]result, finished bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	byQueue = make(map[queueKey][]result)
	for _, r := range j.results[:n] {
		byQueue[r.queueKey] = append(byQueue[r.queueKey], r)
	}
	j.results = j.results[n:]
	return byQueue, j.finished && len(j.results) == 0
}

// uploadGaps uploads what an ordinary queue lacks. It continues after corruption in the archive, and then returns that.
func (j *job) uploadGaps(ctx context.Context, t task) error {
	src, err := t.lineage.Open(ctx, t.ID)
	if err != nil {
		return err
	}
	var damage error
	for _, gap := range t.gaps {
		w := extentWriter{job: j, from: max(gap.From, src.First), closed: func(s extent) { j.publish(result{t.queueKey, []extent{s}, nil}) }}
		err := w.write(ctx, src, min(gap.To, src.End), func(g archive.Gap) error {
			damage = cmp.Or(damage, g.Err)
			err := w.close(ctx, g.From)
			w.from = g.To
			return err
		})
		if err != nil {
			return err
		}
	}
	return damage
}

// uploadWhole uploads a compaction queue, and begins again if the queue was compacted meanwhile.
// A mix of two states could lack a key, or have a deleted one.
func (j *job) uploadWhole(ctx context.Context, t task) error {
	for range readAttempts {
		before, err := t.lineage.Listing(ctx, t.ID)
		if err != nil {
			return err
		}
		var extents []extent
		src, failure := t.lineage.Open(ctx, t.ID)
		if failure == nil {
			w := extentWriter{job: j, from: src.First, closed: func(s extent) { extents = append(extents, s) }}
			failure = w.write(ctx, src, src.End, func(g archive.Gap) error { return g.Err })
		}
		after, err := t.lineage.Listing(ctx, t.ID)
		if err != nil {
			return err
		}
		if slices.Equal(before, after) {
			if failure == nil && len(extents) > 0 {
				j.publish(result{t.queueKey, extents, nil})
			}
			return failure
		}
	}
	return errCompacted
}

// An extentWriter writes consecutive extents.
type extentWriter struct {
	job    *job
	closed func(extent)

	// These describe the open extent. segments is nil until it has a directory.
	from     message.QueueOffset
	name     string
	size     int64
	segments *archive.Writer
}

// write uploads the records of src from w.from to before an offset.
func (w *extentWriter) write(ctx context.Context, src archive.Source, to message.QueueOffset, gap func(archive.Gap) error) error {
	err := src.Read(ctx, w.from, to, func(r archive.Record) error {
		w.size += int64(len(r.Bytes))
		w.job.progress(int64(len(r.Bytes)))
		if err := w.open().Append(ctx, r); err != nil || w.size < w.job.extentSize {
			return err
		}
		return w.close(ctx, r.Next())
	}, gap)
	if err != nil {
		return err
	}
	return w.close(ctx, to)
}

func (w *extentWriter) open() *archive.Writer {
	if w.segments == nil {
		w.name = extentsDir + w.job.newName() + "/"
		w.segments = archive.QueueAt(w.job.target, w.name).NewWriter(archive.State{End: w.from}, extentLimits)
	}
	return w.segments
}

// close ends the open extent before an offset.
func (w *extentWriter) close(ctx context.Context, to message.QueueOffset) error {
	if to <= w.from {
		return nil
	}
	if err := w.open().Flush(ctx, to); err != nil {
		return err
	}
	w.closed(extent{w.name, offsets{From: w.from, To: to}})
	w.from, w.size, w.segments = to, 0, nil
	return nil
}

// counted is a location that counts what is created in it.
type counted struct {
	objects.Store
	objects, bytes *atomic.Int64
}

func (c counted) Create(ctx context.Context, name string, data []byte) error {
	if err := c.Store.Create(ctx, name, data); err != nil {
		return err
	}
	c.objects.Add(1)
	c.bytes.Add(int64(len(data)))
	return nil
}
