package outdir

import (
	"cmp"
	"context"

	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// verifyWorkers bounds the memory of a verification, whatever the number of processors.
const verifyWorkers = 4

// StoreOptions returns o for a new store that does nothing of its own accord. Its clock stands
// at now, in ms, unless that is 0, so that the result does not depend on the day of the work.
func StoreOptions(o store.Options, logFileSize, now int64) store.Options {
	o.CommitLogDirs, o.ReadOnlyCommitLogDirs, o.CommitLogFileSize = nil, nil, logFileSize
	o.ReadOnly, o.Flush, o.WriteWithoutMmap, o.VerifyPropertyCRC = false, store.FlushAsync, true, false
	o.CleanInterval, o.ScrubRate, o.NoDelay, o.NoDelivery = -1, 0, true, true
	if now > 0 {
		o.Now = func() int64 { return now }
	}
	return o
}

// WithStore opens the store in dir for the time of work.
func WithStore(ctx context.Context, dir string, o store.Options, work func(*store.Store) error) error {
	s, err := store.Open(ctx, dir, &o)
	if err != nil {
		return err
	}
	return cmp.Or(work(s), s.Close(), ctx.Err())
}

// BuildTimerWheel opens the store in dir and derives the timer files from its log. Gantry would do
// that at startup, but a Java broker without them delivers every timer in the log again.
func BuildTimerWheel(ctx context.Context, dir string, o store.Options) error {
	o.Timers, o.NoDelay, o.NoDelivery = true, false, false
	o.Follower = true // it schedules timers, but delivers none
	o.Events.DerivingTimers = func(done, total int64) {
		o.Progress(store.Progress{Step: "building the timer wheel", Done: done, Total: total, Unit: "bytes"})
	}
	return WithStore(ctx, dir, o, func(s *store.Store) error {
		// Listing waits until the wheel is built, which closing does only for a limited time.
		// No timer is for this topic, so none is read again.
		return s.PendingTimers(ctx, message.TimerTopic, func(*message.Ext) error { return nil })
	})
}

// Verify reads the new store back with the checker, which shares no code with the writers.
func Verify(ctx context.Context, dir string, o store.Options, report func(check.Finding)) (check.Summary, error) {
	return check.Run(ctx, check.Options{
		FS: o.FS, Dir: dir, Workers: verifyWorkers, IndexSlots: o.IndexSlots, IndexEntries: o.IndexEntries,
		Progress: func(done, total int64) {
			o.Progress(store.Progress{Step: "verifying", Done: done, Total: total, Unit: "bytes"})
		},
	}, report)
}
