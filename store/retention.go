package store

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/retention"
	"github.com/gantrymq/gantry/message"
)

// CleanOptions say how Clean works.
type CleanOptions struct {
	// DryRun removes nothing and returns what would go and why.
	DryRun bool
	// AnyHour removes for age without regard to Options.DeleteWhen.
	AnyHour bool
}

// DiskUsedPercent returns the use of the fullest file system that the store writes to, which
// Options.DiskCleanForciblyPercent and the other limits are compared with.
func (s *Store) DiskUsedPercent() (float64, error) { return s.cleaner.DiskUse() }

// runCleaner looks at age and disk until ctx ends: every CleanInterval, and whenever puts find the disk filling up.
func (s *Store) runCleaner(ctx context.Context) {
	if s.opts.CleanInterval < 0 {
		return
	}
	s.watchTimes()
	s.cleaner.Watch(ctx, s.opts.CleanInterval, func() {
		if _, err := s.Clean(ctx, CleanOptions{}); err != nil && ctx.Err() == nil {
			s.reportWriteError("cleaning", err)
		}
	})
}

// Clean removes commit log files that are older than Options.Reserved, in the
// hours of DeleteWhen or when the disk is used beyond DiskMaxUsedPercent. Younger
// files go only by Options.Limits or CleanForcibly. It removes at most
// DeleteBatch of them, oldest first, never the newest, never one with records
// that have not been dispatched, never one with a pending timer: such timers are
// copied to the end of the log, and a later pass removes the file. Queue and index
// files that only refer to removed records follow.
// It also decides whether puts are rejected for want of
// space. Age is that of the records, not of the file.
func (s *Store) Clean(ctx context.Context, opts CleanOptions) ([]Removal, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	if s.opts.ReadOnly && !opts.DryRun {
		return nil, fmt.Errorf("clean: %w", ErrReadOnly)
	}
	if !opts.DryRun {
		s.watchTimes()
	}
	plan, err := s.cleaner.Clean(retention.Options(opts))
	if !opts.DryRun {
		err = errors.Join(err, s.topics.Ends.SaveAfterRetention())
	}
	var removed []Removal
	for _, r := range plan {
		removed = append(removed, Removal(r))
	}
	return removed, err
}

func (s *Store) newCleaner() *retention.Cleaner {
	return retention.New(retention.Env{
		FS: s.fs, Dirs: append([]string{s.dir}, s.opts.CommitLogDirs...),
		Log: s.log, Queues: s.queues, Index: s.index, Now: s.opts.Now, Logger: s.opts.Logger,
		Times:      func() func(message.PhysicalOffset, int64) int64 { return s.ExpiryTimes() },
		Policy:     func() retention.Policy { return s.tuning.Load().retention() },
		Dispatched: s.dispatcher.To, Limits: s.limits, TimersFrom: s.timersFrom, CopyForward: s.timers.CopyForward,
		CopiesAreSafe: s.timerCopiesAreSafe, SpareFrom: s.spareFrom,
		Checkpoint: s.checkpointBeforeRemoval, CheckExpiring: s.checkExpiring,
		Removing: func() func() { return s.watchExpiry(s.queues.All(), false) },
		Removed: func(r retention.Removal) {
			if s.opts.Events.Removed != nil {
				s.opts.Events.Removed(Removal(r))
			}
		},
	})
}

// watchExpiry notes where queues begin. The func that it returns reports those that begin later by then.
func (s *Store) watchExpiry(queues iter.Seq[*consumequeue.Queue], purged bool) (report func()) {
	events := &s.opts.Events
	if events.Expired == nil && events.Expiring == nil {
		return func() {}
	}
	var watched []*consumequeue.Queue
	var atMost []Expiry
	for q := range queues {
		if first, err := s.topics.Purges.QueueMin(q); err == nil {
			watched, atMost = append(watched, q), append(atMost, Expiry{q.Topic(), q.ID(), first, q.Max(), purged})
		}
	}
	listeners := []func([]Expiry){nil, events.Expired}
	if events.Expiring != nil {
		listeners[0] = events.Expiring(atMost)
	}
	return func() {
		var expired []Expiry
		for i, q := range watched {
			e := atMost[i]
			if to, err := s.topics.Purges.QueueMin(q); err == nil && to > e.From && s.queues.Get(q.Topic(), q.ID()) == q {
				e.To = to
				expired = append(expired, e)
			}
		}
		for _, tell := range listeners {
			if tell != nil && len(expired) > 0 {
				tell(expired)
			}
		}
	}
}

func (t *Tuning) retention() retention.Policy {
	return retention.Policy{
		Reserved: t.Reserved, DeleteWhen: t.DeleteWhen, DeleteBatch: t.DeleteBatch,
		DiskMaxUsedPercent: t.DiskMaxUsedPercent, DiskCleanForciblyPercent: t.DiskCleanForciblyPercent, DiskWarningPercent: t.DiskWarningPercent,
		KeepUnexpired: t.KeepUnexpired, CleanForcibly: t.CleanForcibly, KeepBytes: t.KeepBytes,
	}
}

// spareFrom returns the position from which not even forced cleaning removes the log.
func (s *Store) spareFrom() message.PhysicalOffset {
	if s.opts.SpareFrom == nil {
		return s.log.End()
	}
	return s.opts.SpareFrom()
}
