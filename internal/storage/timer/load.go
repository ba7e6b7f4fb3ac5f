package timer

import (
	"context"
	"errors"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// loaded returns the schedule, after restoring it from the files or rebuilding it from
// the commit log if necessary. It returns nil while the store has never had a timer.
func (e *Engine) loaded(ctx context.Context) (*schedule, error) {
	if e.closed {
		return nil, base.ErrClosed
	}
	if e.roleChanged.Swap(false) {
		e.unload()
	}
	if e.restarted.Swap(false) {
		e.unload()
		e.noteSaved(nil)
		if err := invalidateFiles(e.env.FS, e.env.Dir); err != nil {
			e.restarted.Store(true)
			return nil, err
		}
	}
	var why string
	if e.schedule == nil {
		if e.env.Log.Bounds().QueueEnd == 0 {
			return nil, nil
		}
		var err error
		if why, err = e.restore(ctx); err != nil {
			return nil, err
		}
	}
	if e.schedule != nil {
		if why = e.schedule.whyRebuild(); why == "" {
			return e.schedule, nil
		}
	}
	err := e.derive(ctx, why)
	return e.schedule, err
}

// derive replaces the schedule by one that is rebuilt from the commit log.
func (e *Engine) derive(ctx context.Context, why string) error {
	e.unload()
	e.noteSaved(nil)
	e.env.Logger.Info("deriving the timers from the commit log", "reason", why)
	return e.load(ctx, func(s *schedule) error { return s.rebuild(ctx) })
}

// restore loads the schedule from the files, or says why they cannot be used.
func (e *Engine) restore(ctx context.Context) (whyNot string, err error) {
	p, err := readProgress(e.env.FS, e.env.Dir)
	if p == nil {
		return "there is no timer checkpoint that Gantry wrote", err
	}
	e.noteSaved(p)
	err = e.load(ctx, func(s *schedule) error { return s.restore(ctx, p) })
	if errors.Is(err, base.ErrCorrupt) {
		e.env.Logger.Warn("the timer files cannot be used", "err", err)
		return "the timer files are corrupt or do not match the commit log", nil
	}
	return "", err
}

func (e *Engine) load(ctx context.Context, fill func(*schedule) error) error {
	s := newSchedule(&e.env, e.isSlave.Load())
	e.schedule, e.savedAt = s, time.Time{}
	err := fill(s)
	if err == nil {
		err = s.resume(ctx)
	}
	if err != nil {
		e.unload()
		return err
	}
	e.publish()
	e.env.Logger.Info("timers loaded", "queueOffset", s.next, "readTime", base.Time(s.wheel.readTime), "slave", s.isSlave)
	return nil
}

// unload drops the schedule without saving it.
func (e *Engine) unload() {
	if e.schedule == nil {
		return
	}
	if err := e.schedule.close(); err != nil {
		e.env.Failed(err)
	}
	e.schedule = nil
}

// caughtUp is like loaded, but also schedules all records that have been dispatched.
func (e *Engine) caughtUp(ctx context.Context) (*schedule, error) {
	s, err := e.loaded(ctx)
	if s == nil {
		return nil, err
	}
	end := e.env.Log.Bounds().End
	if s.isSlave {
		end = e.env.Log.Bounds().Dispatched
		err = s.unmatched.read(ctx, e.env.Log, end, 0, s.wheel.readTime)
	}
	if err == nil {
		err = s.enqueueAll(ctx, end)
	}
	if err != nil {
		e.unload()
		return nil, err
	}
	e.publish()
	return s, nil
}

// restore brings the schedule and the files back to the state of the checkpoint p. The
// wheel file may be newer than p after a crash, so restore does not read it but derives
// the wheel from the timer log. It returns a base.ErrCorrupt if the files cannot be used.
func (s *schedule) restore(ctx context.Context, p *progress) (err error) {
	switch b := s.env.Log.Bounds(); {
	case p.precision != s.env.Precision:
		return base.Corruptf(statefile.TimerCheckpoint.Rel(), posExtension, "written with a precision of %d ms", p.precision)
	case p.logEnd > b.End || p.QueueOffset > b.Assigned || p.firstUnit < 0 || p.firstUnit > p.Flushed:
		return base.Corruptf(statefile.TimerCheckpoint.Rel(), 0, "ahead of the log")
	}
	if s.units, err = openUnitLog(s.env, p.Flushed); err != nil {
		return err
	}
	s.wheel.readTime, s.wheel.copiedTo = p.ReadTime, p.copiedTo
	if err := s.units.walk(ctx, p.firstUnit, s.restoreUnit); err != nil {
		return err
	}
	restored := s.wheel.progress(p.Flushed)
	if restored.sum != p.sum {
		return base.Corruptf(LogDir, p.firstUnit, "the pending units are not those of the checkpoint")
	}
	// Rewrite the wheel file before truncating the timer log: it may point at units that
	// are about to be cut off.
	if err := restoreWheel(s.env, s.wheel.takeDirty()); err != nil {
		return err
	}
	s.next, s.mismatches, s.saver.last = p.QueueOffset, p.mismatches, *p
	s.saver.keepsTooMuch = restored.keepFrom > p.keepFrom
	s.unmatched.readTo = p.scanFrom
	if s.wheel.empty() {
		if s.unmatched.readTo, err = firstRecord(s.env.Log, s.next); err != nil {
			return err
		}
	}
	return s.units.files.TruncateTo(p.Flushed)
}

func (s *schedule) restoreUnit(pos int64, u Unit, raw []byte) error {
	if u.Due() < s.wheel.readTime {
		return nil
	}
	s.wheel.add(pos, u, raw)
	if u.Cancels() || u.Physical < s.wheel.copiedTo {
		return nil
	}
	one := TopicStats{Pending: 1}
	if t := s.wheel.topics[u.topic()]; t == nil || t.Topic == "" {
		// A unit has only the id of its topic, so read the name from the record. An
		// error is ignored here; it is reported when the timer is due.
		if v, _, err := s.env.Log.Read(u.Physical, nil); err == nil {
			one.Topic, _ = v.Props().Get(message.PropRealTopic)
		}
	}
	s.wheel.count(u.topic(), one)
	return nil
}

// firstRecord returns a position at or before all records of the timer topic from
// an offset on, including those not yet dispatched.
func firstRecord(log Log, from message.QueueOffset) (message.PhysicalOffset, error) {
	b := log.Bounds()
	for off := max(from, b.QueueFirst); off < b.QueueEnd; off++ {
		at, err := log.Positions(off, make([]message.PhysicalOffset, 0, 1))
		if err != nil {
			return 0, err
		}
		if len(at) == 1 && at[0] >= 0 {
			return at[0], nil
		}
	}
	return b.Dispatched, nil
}

// resume reads the delivery and roll records that the restored or rebuilt wheel does not
// reflect, so that their timers are not delivered again. A slave reads them step by step
// instead.
func (s *schedule) resume(ctx context.Context) error {
	s.deliveredTo = s.wheel.readTime - s.env.Precision // closePartialSlot may have moved timers to the next slot
	s.slotScanFrom = s.unmatched.readTo
	if s.isSlave {
		return nil
	}
	return s.unmatched.read(ctx, s.env.Log, s.env.Log.Bounds().End, 0, s.wheel.readTime)
}
