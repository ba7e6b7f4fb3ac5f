package repair

import (
	"context"

	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// DeriverOptions describe a new store whose log another tool writes.
type DeriverOptions struct {
	Source string // the new queues and index get the file sizes of this store
	Out    string
	Store  store.Options // as in Options

	LogMin      message.PhysicalOffset
	LogFileSize int64
	// Moved says that records have other positions than in Source, so that its units prove nothing.
	Moved bool
	// Removed names the records that get no unit. The caller may add to it between calls.
	Removed removals.Table
	// Misplaced is told of a record that gets no unit because it contradicts its queue.
	Misplaced func(topic string, id int32, u derive.Unit)
}

// A Deriver builds queues, index and checkpoint as Rebuild does, but from records that its
// caller passes in. That saves reading a log that has just been written.
type Deriver struct {
	d   *derivation
	out string
}

// NewDeriver creates empty queues and an empty index. The caller must call Close.
func NewDeriver(ctx context.Context, o DeriverOptions) (*Deriver, error) {
	j := &job{fs: o.Store.FS, dir: o.Source, store: o.Store, reported: map[string]bool{}}
	s, err := j.readShape(ctx, nil)
	if err != nil {
		return nil, err
	}
	s.removed = o.Removed
	if o.Moved {
		s.old, s.oldNames = nil, nil
	}
	d := &derivation{job: j, shape: s, logMin: o.LogMin, logFileSize: o.LogFileSize, end: o.LogMin}
	d.drop = func(q queueName, u derive.Unit) { o.Misplaced(q.Topic, q.ID, u) }
	if err := d.begin(ctx, o.Out, true, !o.Store.NoIndex); err != nil {
		d.discard()
		return nil, err
	}
	return &Deriver{d, o.Out}, nil
}

// Add takes the next record of the log.
func (x *Deriver) Add(v *message.View) error {
	x.d.end = v.PhysicalOffset + message.PhysicalOffset(v.Size)
	return x.d.take(v)
}

// AddExpired gives a queue without records its last unit, which points before the log, so
// that the queue keeps its next offset.
func (x *Deriver) AddExpired(topic string, id int32, u derive.Unit) error {
	q, err := x.d.state(topic, id, x.d.isBatch(topic))
	if q == nil {
		return err
	}
	return x.d.put(q, u)
}

// Finish syncs queues and index, and writes the checkpoint of a clean stop.
func (x *Deriver) Finish(ctx context.Context) error {
	if err := x.d.settleAll(); err != nil {
		return err
	}
	v, ext, err := x.d.finish(ctx)
	if err != nil {
		return err
	}
	return x.d.saveCheckpoint(x.out, v, ext)
}

// Close releases the files.
func (x *Deriver) Close() {
	x.d.discard()
	x.d.reader.Close()
}
