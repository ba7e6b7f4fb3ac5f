package convert

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// verifyWorkers bounds the memory of the verification, whatever the number of processors.
const verifyWorkers = 4

// newStoreOptions returns options under which the new store does nothing of its own accord.
// Its clock stands at the last record, so that the result does not depend on the day of the conversion.
func (c *conversion) newStoreOptions() store.Options {
	o := c.store
	o.CommitLogDirs, o.ReadOnlyCommitLogDirs, o.CommitLogFileSize = nil, nil, c.fileSize()
	o.ReadOnly, o.Flush, o.WriteWithoutMmap, o.VerifyPropertyCRC = false, store.FlushAsync, true, false
	o.CleanInterval, o.ScrubRate, o.NoDelay, o.NoDelivery = -1, 0, true, true
	if last := c.log.lastTime; last > 0 {
		o.Now = func() int64 { return last }
	}
	return o
}

// withStore opens the store in dir for the time of work.
func withStore(ctx context.Context, dir string, o store.Options, work func(*store.Store) error) error {
	s, err := store.Open(ctx, dir, &o)
	if err != nil {
		return err
	}
	return cmp.Or(work(s), s.Close(), ctx.Err())
}

// amend appends the records that stand for state in the databases.
func (c *conversion) amend(ctx context.Context, dir string) error {
	return withStore(ctx, dir, c.newStoreOptions(), func(s *store.Store) error { return c.rocks.amend(ctx, dir, s) })
}

// buildTimerWheel derives the timer files from the new log. Gantry would do that at startup,
// but a Java broker without them delivers every timer in the log again.
func (c *conversion) buildTimerWheel(ctx context.Context, dir string) error {
	if c.queues.topics[message.TimerTopic] == nil {
		return nil
	}
	o := c.newStoreOptions()
	o.Timers, o.NoDelay, o.NoDelivery = true, false, false
	o.Follower = true // it schedules timers, but delivers none
	o.Events.DerivingTimers = func(done, total int64) {
		c.store.Progress(store.Progress{Step: "building the timer wheel", Done: done, Total: total, Unit: "bytes"})
	}
	l := lister{fs: c.fs}
	files := logwalk.List([]string{filepath.Join(c.dir, timer.LogDir)}, l.list, nil)
	if l.err != nil {
		return l.err
	}
	o.TimerLogFileSize = cmp.Or(o.TimerLogFileSize, logwalk.FileSize(1, files))
	return withStore(ctx, dir, o, func(s *store.Store) error {
		// Listing waits until the wheel is built, which closing does only for a limited time.
		// No timer is for this topic, so none is read again.
		return s.PendingTimers(ctx, message.TimerTopic, func(*message.Ext) error { return nil })
	})
}

// verify reads the new store back with the checker, which shares no code with the writers.
func (c *conversion) verify(ctx context.Context, dir string) error {
	o := check.Options{FS: c.fs, Dir: dir, Workers: verifyWorkers, IndexSlots: c.store.IndexSlots, IndexEntries: c.store.IndexEntries}
	o.Progress = func(done, total int64) {
		c.store.Progress(store.Progress{Step: "verifying", Done: done, Total: total, Unit: "bytes"})
	}
	warnings := 0
	sum, err := check.Run(ctx, o, func(f check.Finding) {
		if f.Severity == check.Error {
			c.report.obstacle(obstacleFindings, "the new store does not pass verification: %s", f)
		}
		// A follower may have messages of a topic that its copy of the table lacks.
		if f.Severity == check.Warning && strings.HasPrefix(f.Rule, "config.") && warnings < maxListed {
			warnings++
			c.report.note("Verification: %s.", f)
		}
	})
	if err != nil {
		return err
	}
	if sum.Messages < c.report.Messages {
		return base.Corruptf(filepath.Join(dir, logDir), 0, "%d of %d messages were read back; check the disk", sum.Messages, c.report.Messages)
	}
	return c.report.blocked()
}
