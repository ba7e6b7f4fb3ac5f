package archived

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
)

const (
	passInterval = 2 * time.Second
	// A pass skips a queue that a compaction holds, and the reverse. With equal intervals they
	// could meet every time.
	compactInterval = passInterval - 70*time.Millisecond
	// retryInterval is the pause of a queue after an error.
	retryInterval = 5 * time.Second
	// requestTimeout bounds a few small requests.
	requestTimeout = time.Minute
	// A slave reads a view this often while its master's copy is due, and otherwise every viewInterval.
	dueViewInterval = 3 * time.Second
	viewInterval    = time.Hour

	viewsAtOnce = 8
	// memoryOfWriter is what a copy or a compaction needs for a segment.
	memoryOfWriter = 48 << 20
	maxWriters     = 4
)

// progress is what the background work remembers about a queue, until its view is read again.
type progress struct {
	checked bool  // the archive continues this log, and has begun
	oldest  int64 // the store time of the first message, or 0
	// compactAt is when compaction looks at the queue next, in ms; 0 is at once.
	compactAt int64
}

// Run keeps the archive up to date until ctx ends. After that it cannot be read.
func (s *Store) Run(ctx context.Context) {
	p := &pass{Store: s, writers: make(base.Semaphore, min(max(s.env.Memory/memoryOfWriter, 1), maxWriters))}
	// Compactions and deletions may take long or fail, and must not hold up the copies that retention waits for.
	var tidying sync.WaitGroup
	tidying.Go(func() { base.Every(ctx.Done(), compactInterval, func() { p.compactTopics(ctx) }) })
	tidying.Go(func() { base.Every(ctx.Done(), passInterval, func() { p.sweep(ctx) }) })
	timer := time.NewTimer(0)
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-s.wake:
		}
		for ctx.Err() == nil && p.run(ctx) {
		}
		timer.Reset(passInterval)
	}
	tidying.Wait()
	s.startMu.Lock()
	s.stop()
	s.startMu.Unlock()
	s.cache.Close()
	s.started.Wait()
}

// A pass looks at every queue once.
type pass struct {
	*Store
	writers base.Semaphore
	pauses  sync.Map // the time.Time until which a piece of work is left alone
}

// run reports whether work is left.
func (p *pass) run(ctx context.Context) bool {
	p.cache.ForgetIdle()
	topics := p.archivedTopics()
	p.topics.Range(func(name, t any) bool {
		if !t.(*topic).isCurrent() {
			p.topics.CompareAndDelete(name, t)
		}
		return true
	})
	p.pauses.Range(func(key, until any) bool {
		if time.Now().After(until.(time.Time)) {
			p.pauses.Delete(key)
		}
		return true
	})
	var more atomic.Bool
	var queues []*queue
	for _, t := range topics {
		if p.env.MayWrite() && !p.try(ctx, t, t.name, func() error { return t.prepare(ctx) }) {
			continue
		}
		queues = append(queues, t.storedQueues()...)
	}
	_ = base.Parallel(ctx, viewsAtOnce, len(queues), func(_, i int) error { // the tasks report their own errors
		q := queues[i]
		p.try(ctx, q, q.name, func() error {
			return q.step(ctx, func(ctx context.Context) error {
				left, err := q.advance(ctx, p.writers)
				more.CompareAndSwap(false, left)
				return err
			})
		})
		return nil
	})
	return more.Load()
}

// sweep deletes the objects of messages that have ended, and of deleted topics.
func (p *pass) sweep(ctx context.Context) {
	for _, q := range p.writableQueues() {
		if v := q.currentView(); v != nil {
			p.try(ctx, &q.swept, q.name, func() error { return q.sweep(ctx, v.own) })
		}
	}
	p.try(ctx, &p.deleted, "", func() error { return p.deleteGenerations(ctx) })
}

func (q *queue) sweep(ctx context.Context, own archive.State) (err error) {
	if own.First > q.swept.First {
		err = q.archive.Sweep(ctx, own.First)
	}
	if err == nil && own.End > q.swept.End {
		err = q.archive.SweepEndNotes(ctx)
	}
	if err == nil {
		q.swept = own
	}
	return err
}

// writableQueues returns the queues whose archives this broker may change.
func (s *Store) writableQueues() (queues []*queue) {
	for _, t := range s.archivedTopics() {
		if t.writable.Load() && s.env.MayWrite() {
			queues = append(queues, t.storedQueues()...)
		}
	}
	return queues
}

// errReplaced ends the work on a topic that has got another generation.
var errReplaced = errors.New("the topic's archive has changed")

// try calls f unless the work on key has just failed, and reports whether it has succeeded.
func (p *pass) try(ctx context.Context, key any, topic string, f func() error) bool {
	if _, paused := p.pauses.Load(key); paused {
		return false
	}
	err := f()
	switch {
	case errors.Is(err, errReplaced):
		p.TopicsChanged()
	case err != nil && ctx.Err() == nil:
		p.fail(topic, err)
		p.pauses.Store(key, time.Now().Add(retryInterval))
	}
	return err == nil
}

// step calls f with q.work, unless that is held. A purge interrupts it.
func (q *queue) step(ctx context.Context, f func(context.Context) error) error {
	if !q.work.TryAcquire() {
		return nil
	}
	defer q.work.Release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	q.mu.Lock()
	q.interrupt = cancel
	q.mu.Unlock()
	err := f(ctx)
	if err != nil {
		q.checked = false // the archive may have changed all the same
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// prepare makes sure that the topic has a generation which this broker may write. If it begins one,
// it returns errReplaced.
func (t *topic) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if t.own.ID != "" {
		restoredAt, err := t.s.restoredAt()
		if err := cmp.Or(err, t.findGeneration(ctx)); err != nil {
			return err
		}
		if t.created.Load() >= restoredAt {
			if !t.writable.Load() {
				err = t.s.env.Topics.Commit() // if a crash lost the id, it would lose all that was copied under it
			}
			t.writable.Store(err == nil)
			return err
		}
	}
	t.writable.Store(false)
	if err := t.beginGeneration(ctx); err != nil {
		return err
	}
	return errReplaced
}

// advance does what is due for a queue, and reports whether more is. The caller holds q.work.
func (q *queue) advance(ctx context.Context, writers base.Semaphore) (more bool, err error) {
	if !q.isCurrent() {
		return false, nil
	}
	if !q.s.env.MayWrite() || !q.writable.Load() {
		if v := q.view.Load(); v == nil || time.Since(v.readAt) > q.viewInterval(v) {
			_, err = q.readView(ctx)
		}
		return false, err
	}
	if err := q.check(ctx); err != nil {
		return false, err
	}
	if q.copies {
		if more, err = q.copy(ctx, writers); more || err != nil {
			return more, err
		}
	}
	return false, q.expire(ctx)
}

func (q *queue) viewInterval(v *view) time.Duration {
	if _, end, _ := q.s.Store.QueueRange(q.name, q.id); v.ahead || q.copies && q.due(v, end) != nil {
		return dueViewInterval
	}
	return viewInterval
}

// check makes sure that the view is that of the archive, that the archive continues this broker's
// log, and that the queue has begun. The caller holds q.work, and has prepared the topic.
func (q *queue) check(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	v := q.currentView()
	if v == nil || !q.checked || q.doubted.Load() {
		if v, err = q.readView(ctx); err != nil {
			return err
		}
	}
	inLog, end, err := q.s.Store.QueueRange(q.name, q.id)
	if err != nil {
		return err
	}
	if v.own.End > end || v.foreign {
		q.s.env.Log.Warn("the archive has other messages than this log: another broker writes there, or this one has lost its last messages; it begins a new generation",
			"topic", q.name, "queueID", q.id, "archiveEnd", v.own.End, "queueEnd", end)
		if err := q.beginGeneration(ctx); err != nil {
			return err
		}
		return errReplaced
	}
	if !v.own.Begun {
		began, err := q.inheritedTo(ctx, v, inLog)
		if err != nil {
			return err
		}
		if v.hasJava && v.missing == nil && !q.s.HasPurged(q.name) {
			began = min(v.inheritedEnd, inLog)
		}
		mark := archive.Mark{First: began, Began: began}
		if first, _ := v.inherited.Range(); v.missing != nil {
			mark.First = 0
		} else if len(v.inherited) > 0 {
			mark.First = min(first, began)
		}
		if err := q.archive.SetMark(ctx, mark); err != nil {
			return fmt.Errorf("begin the archive of %s: %w", q, err)
		}
		q.setOwn(archive.State{Begun: true, Mark: mark, End: mark.Began})
	}
	if !q.checked && v.own.End > max(v.own.First, v.own.Began) { // a crash or a restore leaves segments without a note
		if err := q.archive.NoteEnd(ctx, v.own.End); err != nil {
			return err
		}
	}
	q.checked = true
	q.settle()
	return nil
}

// isForeign reports whether the own generation of a view continues another log than this broker's.
func (q *queue) isForeign(v *view) bool {
	own := v.own
	if !q.logHas(own.Seal) {
		return true
	}
	if !q.s.env.IsMaster() { // a slave may lag behind the archive, or have more log than its master
		return false
	}
	// An archive that ends with offsets which its writer had lost has no record to compare. If this
	// log has a message there, that message would count as copied. Only Java's are left out on purpose.
	endsEmpty := own.Seal.Time == 0 && own.End > max(own.First, own.Began) && !v.hasJava
	endsWithLoss := endsEmpty || own.Seal == lostSeal(own.End-1)
	_, end, _ := q.s.Store.QueueRange(q.name, q.id)
	return own.End > end || endsWithLoss && q.sealAt(own.End-1).Time != 0
}

// logHas is false if the log has another record at the seal's offset.
func (q *queue) logHas(seal archive.Seal) bool {
	own := q.sealAt(seal.Offset)
	return seal.Time == 0 || seal.Position < 0 || own.Time == 0 || own == seal
}

// sealAt returns the seal of the log's record at an offset, or none if that cannot be read.
func (q *queue) sealAt(off message.QueueOffset) archive.Seal {
	at, err := q.s.Store.PhysicalOffsetOf(q.name, q.id, off)
	stored, timeErr := q.s.Store.StoreTimeAt(q.name, q.id, off)
	if err != nil || timeErr != nil {
		return archive.Seal{}
	}
	return archive.Seal{Offset: off, Position: at, Time: stored}
}

// lostSeal stands in a mark for a record that has left the log without a copy.
func lostSeal(off message.QueueOffset) archive.Seal { return archive.Seal{Offset: off, Position: -1} }

// lastFileStart returns the position of the log file that is being written.
func (s *Store) lastFileStart() message.PhysicalOffset {
	_, end := s.Store.Range()
	return end - end%message.PhysicalOffset(s.Replication().FileSize())
}
