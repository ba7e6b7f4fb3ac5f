package timer

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/message"
)

const (
	// idleSave is how far, in ms, the read time alone moves before it is saved. It is
	// also the pause between two writes of MetricsFile.
	idleSave = 60_000
	// maxTail bounds the bytes of the timer log that wait in memory.
	maxTail = 8 << 20
)

// snapshot is what one save writes.
type snapshot struct {
	progress
	units   []byte
	pages   map[int64][]byte
	metrics []byte // nil: the file stays
}

// saver writes snapshots on a goroutine of its own, so that no sync delays a timer.
type saver struct {
	running   chan error // nil unless a snapshot is being written
	last      progress   // of the newest snapshot
	metricsAt int64      // the read time when MetricsFile was last written
}

// saveWhenDue begins a save once in a tick.
func (e *Engine) saveWhenDue() error {
	s := e.schedule
	if time.Since(e.savedAt) < tick || s.saving() {
		return nil
	}
	e.savedAt = time.Now()
	s.doubts += s.outcomes.expire(s.wheel.readTime)
	err := s.endSave()
	if err == nil && s.changed() {
		e.beginSave(false)
	}
	return err
}

func (e *Engine) beginSave(withMetrics bool) {
	x := e.schedule.snapshot(withMetrics)
	if !e.roleChanged.Load() { // otherwise x may take another store's records for its own
		e.schedule.beginSave(x, e.saved.Store)
	}
}

// saveAndUnload waits until the schedule is on stable storage, and drops it.
func (e *Engine) saveAndUnload() error {
	defer e.unload()
	if err := e.schedule.endSave(); err != nil {
		return err
	}
	e.beginSave(true)
	return e.schedule.endSave()
}

// changed reports whether a save is worth its syncs.
func (s *schedule) changed() bool {
	last := &s.saver.last
	return len(s.wheel.dirty) > 0 || s.next != last.QueueOffset || s.doubts != last.doubts ||
		s.scanFrom() != last.scanFrom && !s.wheel.empty() || s.wheel.readTime-last.ReadTime >= idleSave
}

func (s *schedule) scanFrom() message.PhysicalOffset { return min(s.slotBegan, s.outcomes.oldest()) }

// markNewest makes the last unit of the timer log name the newest scheduled record: a
// Java broker schedules all records behind that unit's again. After settle or a rebuild
// this takes an extra unit, for a slot that has passed. Without it Java only repeats
// timers, so errors are left to the reads that deliver.
func (s *schedule) markNewest() {
	last, err := s.units.unit(s.units.end() - UnitSize)
	if err != nil { // with an empty log Java follows the checkpoint
		return
	}
	at, _ := s.env.Log.Positions(s.next-1, s.positions[:0:1])
	if len(at) == 0 || at[0] == last.Physical {
		return
	}
	if v, _, err := s.env.Log.Read(at[0], nil); err == nil {
		s.units.append(Unit{Prev: -1, Magic: magicUnit, Written: s.wheel.readTime - s.env.Precision, Physical: at[0], Size: v.Size})
	}
}

// snapshot takes what has changed. No save may be running.
func (s *schedule) snapshot(withMetrics bool) snapshot {
	s.markNewest()
	p := s.wheel.progress(s.units.end())
	p.QueueOffset, p.MasterOffset = s.next, s.next
	p.doubts, p.logEnd, p.scanFrom = s.doubts, s.knownTo(), s.scanFrom()
	if s.following { // it may not have read as far as before a restart
		p.logEnd = max(p.logEnd, s.saver.last.logEnd)
	}
	x := snapshot{progress: p, units: s.units.tail, pages: s.wheel.takeDirty()}
	if withMetrics || p.ReadTime-s.saver.metricsAt >= idleSave {
		x.metrics, s.saver.metricsAt = EncodeMetrics(s.wheel.topicStats(), s.env.Now()), p.ReadTime
	}
	s.saver.last = p
	return x
}

// beginSave starts to write x and calls saved when it is on stable storage.
func (s *schedule) beginSave(x snapshot, saved func(*progress)) {
	result := make(chan error, 1)
	s.saver.running = result
	go func() {
		err := s.write(x)
		if err == nil {
			saved(new(x.progress))
		}
		result <- err
	}()
}

// saving reports whether endSave would wait.
func (s *schedule) saving() bool { return s.saver.running != nil && len(s.saver.running) == 0 }

// endSave waits for the running save, if there is one.
func (s *schedule) endSave() error {
	if s.saver.running == nil {
		return nil
	}
	err := <-s.saver.running
	s.saver.running = nil
	if err != nil {
		return fmt.Errorf("save the timers: %w", err)
	}
	s.units.wrote(s.saver.last.Flushed)
	return nil
}

// write syncs each file before the one that refers to it: commit log, timer log,
// wheel, checkpoint.
func (s *schedule) write(x snapshot) error {
	if err := s.writeUnits(context.Background(), x.units); err != nil {
		return err
	}
	if err := writePages(s.env, x.pages); err != nil {
		return err
	}
	if err := writeCheckpoint(s.env.FS, s.env.Dir, x.encode(s.env.Now())); err != nil {
		return err
	}
	if err := s.units.removeBefore(x.firstUnit); err != nil || x.metrics == nil {
		return err
	}
	return javajson.Save(s.env.FS, filepath.Join(s.env.Dir, MetricsFile), x.metrics)
}

func (s *schedule) writeUnits(ctx context.Context, units []byte) error {
	if err := s.env.Log.Flush(ctx); err != nil {
		return err
	}
	return s.units.write(units)
}

// spill writes the tail of the timer log if it has outgrown maxTail.
func (s *schedule) spill(ctx context.Context) error {
	if len(s.units.tail) < maxTail {
		return nil
	}
	if err := s.endSave(); err != nil || len(s.units.tail) < maxTail {
		return err
	}
	if err := s.writeUnits(ctx, s.units.tail); err != nil {
		return err
	}
	s.units.wrote(s.units.end())
	return nil
}

// close releases the files without saving.
func (s *schedule) close() error {
	if s.units == nil {
		return nil
	}
	return errors.Join(s.endSave(), s.units.files.Close())
}
