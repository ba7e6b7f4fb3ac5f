package gantry

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/consumequeue"
	"github.com/gantrymq/gantry/internal/derive"
	"github.com/gantrymq/gantry/message"
)

// queueDir names the consume queues in errors.
const queueDir = derive.QueueDir

// openQueues opens the consume queues without the units of records from
// discardFrom on. misfits says that a file had another length than the others.
func (s *Store) openQueues(ctx context.Context, discardFrom message.PhysicalOffset) (misfits bool, err error) {
	// Existing extensions are read whatever the options say.
	_, err = s.fs.Stat(filepath.Join(s.dir, derive.QueueExtDir))
	form := derive.Form{
		FileSize: s.opts.ConsumeQueueFileSize, BatchFileSize: s.opts.BatchConsumeQueueFileSize,
		ExtFileSize: s.opts.ConsumeQueueExtFileSize, Ext: s.opts.QueueExt || err == nil,
	}
	var reports []consumequeue.Report
	s.queues, reports, err = derive.OpenQueues(ctx, s.dir, form, consumequeue.Options{
		FS: s.fs, MaxOpenFiles: s.opts.MaxOpenQueueFiles, Logger: s.opts.Logger,
		OnGap: func(topic string, id int32, from, to message.QueueOffset) {
			s.reportDamage(fmt.Errorf("consume queue %s/%d: no messages at offsets %d to %d", topic, id, from, to-1))
		},
		Progress: func(done, total int) {
			s.opts.Progress(Progress{"opening consume queues", int64(done), int64(total), "queues"})
		},
	}, discardFrom)
	for _, report := range reports {
		s.strayNames = s.strayNames || len(report.Foreign) > 0
		for _, name := range report.Foreign {
			s.warn("%s is not part of a consume queue and is ignored", name)
		}
		for _, name := range report.Gaps {
			s.warn("consume queue file %s is missing", name)
		}
		misfits = misfits || len(report.Short)+len(report.Long) > 0
		for _, name := range report.Short {
			s.warn("consume queue file %s is shorter than its queue's files", name)
		}
		for _, name := range report.Long {
			s.warn("consume queue file %s is longer than its queue's files", name)
		}
		if report.ConfiguredSize != 0 {
			s.warn("consume queue files have %d bytes, not the %d configured: theirs is used", report.FileSize, report.ConfiguredSize)
		}
	}
	return misfits, err
}

// place is one unit of a queue of either kind.
type place struct {
	consumequeue.Unit
	offset message.QueueOffset // of the unit's first message
	count  int                 // messages: 1, or those of an inner batch
}

func (p place) next() message.QueueOffset { return p.offset + message.QueueOffset(p.count) }

// placeReader reads a queue's units in order, a portion at a time.
type placeReader struct {
	queue  *consumequeue.Queue
	next   message.QueueOffset
	units  [64]consumequeue.Unit
	batch  []consumequeue.BatchUnit
	at, n  int
	single bool // read one unit at a time
}

// read returns the next unit; ok is false at the end of the queue. An error
// for which errors.Is(err, ErrNotFound) holds means that the offset is below
// the queue's minimum by now.
func (r *placeReader) read() (p place, ok bool, err error) {
	if r.at == r.n {
		if err := r.fill(); err != nil || r.n == 0 {
			return place{}, false, err
		}
	}
	if r.queue.Kind() == consumequeue.Batch {
		u := r.batch[r.at]
		p = place{u.Simple(), u.Base, int(u.Count)}
	} else {
		p = place{r.units[r.at], r.next, 1}
	}
	r.at++
	r.next = p.next()
	return p, true, nil
}

func (r *placeReader) fill() (err error) {
	want := len(r.units)
	if r.single {
		want = 1
	}
	r.at = 0
	if r.queue.Kind() == consumequeue.Batch {
		if r.batch == nil {
			r.batch = make([]consumequeue.BatchUnit, want)
		}
		r.n, err = r.queue.ReadBatch(r.next, r.batch[:want])
		return err
	}
	r.n, err = r.queue.Read(r.next, r.units[:want])
	return err
}

// placeAt returns the unit of one queue offset. ErrNotFound: the queue has
// none there.
func placeAt(q *consumequeue.Queue, off message.QueueOffset) (place, error) {
	r := placeReader{queue: q, next: off, single: true}
	p, ok, err := r.read()
	if err == nil && !ok {
		err = ErrNotFound
	}
	return p, err
}
