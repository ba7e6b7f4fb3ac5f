package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/overlayfs"
	"github.com/gantrymq/gantry/message"
)

// runsTimers reports whether this store delivers timers and writes their files.
func (s *Store) runsTimers() bool {
	return s.opts.Timers && !s.opts.NoDelay && !s.opts.NoDelivery && !s.opts.ReadOnly
}

// openTimers follows recovery, which may have shortened the log. The engine loads in the background.
func (s *Store) openTimers() (err error) {
	b := timerLog{s}.Bounds()
	if err = timer.Shorten(s.fs, s.dir, b.End, b.QueueEnd); err == nil {
		s.timers, err = s.newTimerEngine(s.fs)
	}
	if err != nil {
		return fmt.Errorf("checkpoint of the timers: %w", err)
	}
	s.timers.SetSlave(s.opts.Follower)
	return nil
}

func (s *Store) newTimerEngine(fsys vfs.FS) (*timer.Engine, error) {
	return timer.New(timer.Env{
		FS: fsys, Dir: s.dir, Log: timerLog{s}, Ahead: s.log.Ahead(), IsErased: s.isErasedTimer,
		Precision: s.opts.TimerPrecision.Milliseconds(), RollSlots: int64(s.opts.TimerRollSlots), LogFileSize: s.opts.TimerLogFileSize,
		Now: s.opts.Now, Logger: s.opts.Logger, Damage: s.reportDamage, Deleted: s.reportDeletedDelays, Deriving: s.opts.Events.DerivingTimers,
		Failed: func(err error) { s.reportWriteError("timers", err) },
		Scheduled: func(topic string, delay int64) {
			if s.opts.Events.Scheduled != nil && s.runsTimers() {
				s.opts.Events.Scheduled(topic, time.Duration(delay)*time.Millisecond)
			}
		},
	})
}

// peekTimers is PendingTimers with an engine whose writes are discarded.
func (s *Store) peekTimers(ctx context.Context, topic string, visit func(*message.Ext) error) error {
	e, err := s.newTimerEngine(overlayfs.New(s.fs))
	if err != nil {
		return err
	}
	defer e.Close()
	return e.Pending(ctx, topic, visit)
}

// timersFrom returns the position from which pending timers need the log. A store
// that does not run them respects those that an earlier opening has left.
func (s *Store) timersFrom() (message.PhysicalOffset, error) {
	if !s.opts.Timers && !s.timers.HasCheckpoint() {
		return math.MaxInt64, nil
	}
	return s.timers.KeepFrom()
}

func (s *Store) timerCopiesAreSafe() bool {
	originals, copies := s.timers.Copied()
	return originals <= s.log.Min() || s.opts.IsReplicated == nil || s.opts.IsReplicated(copies)
}

// timerLog implements timer.Log. It works while the store closes.
type timerLog struct{ s *Store }

func (l timerLog) Bounds() timer.Bounds {
	s := l.s
	b := timer.Bounds{Dispatched: s.dispatcher.To(), End: s.log.End()}
	// The end that a queue without units has got from another store may still move back, and the
	// engine would then skip the timers before it.
	if q := s.queues.Get(message.TimerTopic, 0); q != nil && q.HasUnits() {
		b.QueueFirst, b.QueueEnd = q.Min(), q.Max()
	}
	b.Assigned = b.QueueEnd
	if q := s.dispatcher.Table.Find(message.TimerTopic, 0); q != nil && !s.role.IsFollowing() {
		b.Assigned = max(b.Assigned, q.Next())
	}
	return b
}

func (l timerLog) Positions(from message.QueueOffset, dst []message.PhysicalOffset) ([]message.PhysicalOffset, error) {
	q := l.s.queues.Get(message.TimerTopic, 0)
	if q == nil || from >= q.Max() {
		return dst, nil
	}
	r := consumequeue.Cursor{Queue: q, Next: from}
	for len(dst) < cap(dst) {
		p, ok, err := r.Read()
		if !ok {
			return dst, err
		}
		if p.Valid() && l.s.pointsBehindLog(q, p) {
			if err := q.Discard(p); err != nil {
				return dst, err
			}
		}
		if !p.Valid() || p.Physical >= l.s.log.End() { // the engine would wait for the log to get there
			p.Physical = -1
		}
		dst = append(dst, p.Physical)
	}
	return dst, nil
}

func (l timerLog) Read(at message.PhysicalOffset, buf []byte) (message.View, []byte, error) {
	return l.s.readRestored(at, buf)
}

func (l timerLog) ReadQueued(off message.QueueOffset, at message.PhysicalOffset, buf []byte) (message.View, []byte, error) {
	v, buf, err := l.s.log.ReadRecord(at, buf, l.s.readCheck())
	q := l.s.queues.Get(message.TimerTopic, 0)
	if q == nil || (err == nil && !l.s.isForeign(q, off, &v)) {
		return v, buf, err
	}
	p, err := q.PlaceAt(off)
	if err != nil {
		return v, buf, err
	}
	return l.s.readQueued(q, p, buf)
}

func (l timerLog) Scan(ctx context.Context, from, to message.PhysicalOffset, visit func(*message.View) bool) (message.PhysicalOffset, error) {
	log := l.s.log
	if log.Confirmed() < to {
		if err := log.Flush(ctx); err != nil {
			return from, err
		}
	}
	retried := message.PhysicalOffset(-1)
	for from = max(from, log.Min()); from < to; {
		end, err := log.Scan(ctx, from, to, commitlog.ScanOptions{}, func(v *message.View) error {
			if from = v.PhysicalOffset + message.PhysicalOffset(v.Size); !visit(v) {
				return errEnough
			}
			return nil
		})
		if errors.Is(err, errEnough) {
			return from, nil
		}
		isRestored := false
		if end != retried {
			err = l.s.restorer.Reread(end, err, func() error { isRestored = true; return nil })
		}
		switch {
		case isRestored:
			from, retried = end, end
		case errors.Is(err, ErrCorrupt):
			l.s.reportDamage(err)
			if from, err = log.NextRecord(end, to); err != nil {
				return to, err
			}
		case errors.Is(err, ErrNotFound) && log.Min() > end: // removed meanwhile
			from = log.Min()
		default:
			return to, err
		}
	}
	return from, nil
}

func (l timerLog) Put(ctx context.Context, m *message.Message) error {
	return l.s.putDelayed(ctx, m)
}

func (l timerLog) Flush(ctx context.Context) error          { return l.s.log.Flush(ctx) }
func (l timerLog) WaitDispatched(ctx context.Context) error { return l.s.WaitDispatched(ctx) }
