package gantry

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/commitlog"
	"github.com/gantrymq/gantry/internal/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// CleanOptions say how Clean works.
type CleanOptions struct {
	// DryRun removes nothing and returns what would go and why.
	DryRun bool
	// AnyHour removes for age without regard to Options.DeleteWhen.
	AnyHour bool
}

// runCleaner looks at age and disk every CleanInterval until ctx ends.
func (s *Store) runCleaner(ctx context.Context) {
	if s.opts.CleanInterval < 0 {
		return
	}
	s.checkDiskFull() // a store that is opened on a full disk refuses puts at once
	base.Every(ctx.Done(), s.opts.CleanInterval, func() {
		if _, err := s.Clean(ctx, CleanOptions{}); err != nil && ctx.Err() == nil {
			s.reportWriteError("cleaning", err)
		}
	})
}

// Clean removes commit log files that are older than Options.Reserved, in the
// hours of DeleteWhen or when the disk is used beyond DiskMaxUsedPercent, and
// files of any age when it is used beyond DiskCleanForciblyPercent; at most
// DeleteBatch of them, oldest first, never the newest, never one with records
// that have not been dispatched, never one with a pending timer: such timers are
// copied to the end of the log, and a later pass removes the file. Queue and index
// files that only refer to removed records follow.
// It also decides whether puts are refused for want of
// space. Age is that of the records, not of the file.
func (s *Store) Clean(ctx context.Context, opts CleanOptions) ([]Removal, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	if s.opts.ReadOnly && !opts.DryRun {
		return nil, fmt.Errorf("clean: %w", ErrReadOnly)
	}
	s.cleanMu.Lock()
	defer s.cleanMu.Unlock()
	use, err := s.diskUse()
	if err != nil {
		return nil, fmt.Errorf("disk use is not known, nothing is removed: %w", err)
	}
	if !opts.DryRun {
		s.setDiskFull(use)
	}
	plan, err := s.planRemoval(use, opts)
	if err != nil {
		return nil, err
	}
	if opts.DryRun {
		return plan, nil
	}
	var errs []error
	for i, r := range plan {
		gone, err := s.log.RemoveFront(1, func(f commitlog.FileInfo) bool { return f.Path == r.File })
		if err == nil && len(gone) == 0 {
			err = errors.New("it is not flushed yet")
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("remove %s: %w", r.File, err))
			plan = plan[:i]
			break
		}
		s.opts.Logger.Info("removed commit log file", "file", r.File, "size", r.Size, "lastTimestamp", r.LastTimestamp, "reason", r.Reason)
		if r.Unread {
			s.opts.Logger.Warn("removed a file with messages that still waited for delivery", "file", r.File)
		}
		if s.opts.Events.Removed != nil {
			s.opts.Events.Removed(r)
		}
	}
	// Always, not only when something was removed: an earlier pass may have
	// failed half way.
	queueFiles, err := s.queues.DeleteBefore(s.log.Min())
	for _, f := range queueFiles {
		s.opts.Logger.Info("removed consume queue file", "file", f.Path, "size", f.Size, "reason", "the log no longer has its messages")
	}
	errs = append(errs, err)
	if s.index != nil {
		indexFiles, err := s.index.DeleteBefore(s.log.Min())
		for _, name := range indexFiles {
			s.opts.Logger.Info("removed index file", "file", name, "reason", "the log no longer has its messages")
		}
		errs = append(errs, err)
	}
	return plan, errors.Join(errs...)
}

// diskUse returns the used percentage of the fullest file system that the
// store writes to.
func (s *Store) diskUse() (float64, error) {
	worst := 0.0
	for _, dir := range append([]string{s.dir}, s.opts.CommitLogDirs...) {
		u, err := s.diskUsage(dir)
		if err != nil {
			return 0, err
		}
		worst = max(worst, u.Ratio()*100)
	}
	return worst, nil
}

// diskUsage asks about dir or, when it does not exist yet, its parent.
func (s *Store) diskUsage(dir string) (vfs.Usage, error) {
	if _, err := s.fs.Stat(dir); err != nil {
		dir = filepath.Dir(dir)
	}
	return s.fs.DiskUsage(dir)
}

// checkDiskFull decides anew whether puts are refused for want of space. When
// disk use is unknown the decision stands, and the next Clean reports the error.
func (s *Store) checkDiskFull() {
	if use, err := s.diskUse(); err == nil {
		s.setDiskFull(use)
	}
}

func (s *Store) setDiskFull(use float64) {
	limit := s.Tuning().DiskWarningPercent
	full := use > limit
	if s.diskFull.Swap(full) == full {
		return
	}
	if full {
		s.opts.Logger.Error("disk is nearly full, puts are refused", "usedPercent", use, "limit", limit)
	} else {
		s.opts.Logger.Info("disk has space again, puts are taken", "usedPercent", use)
	}
}

// planRemoval lists the commit log files to remove, oldest first.
func (s *Store) planRemoval(use float64, opts CleanOptions) ([]Removal, error) {
	t := s.Tuning()
	hours, err := parseHours(t.DeleteWhen)
	if err != nil {
		return nil, err
	}
	now := s.opts.Now()
	byAge := t.Reserved >= 0 && (opts.AnyHour || hours[time.UnixMilli(now).Hour()] || use > t.DiskMaxUsedPercent)
	forced := !t.KeepUnexpired && use > t.DiskCleanForciblyPercent
	if !byAge && !forced {
		return nil, nil
	}
	files := s.log.Files()
	pending := message.PhysicalOffset(math.MaxInt64)
	if !s.opts.NoDelay && !s.opts.NoDelivery { // otherwise the scheduler does not run
		pending = s.scheduler.pendingFrom()
	}
	if s.opts.KeepFrom != nil {
		pending = min(pending, s.opts.KeepFrom())
	}
	var plan []Removal
	for i := 0; i+1 < len(files) && len(plan) < t.DeleteBatch; i++ {
		f, next := files[i], files[i+1]
		if s.dispatchedPosition() < next.Start {
			break // queues and index have not seen it yet
		}
		last, err := s.log.NewestStoreTime(f.Start)
		if err != nil {
			return plan, fmt.Errorf("store time of %s: %w", f.Path, err)
		}
		r := Removal{File: f.Path, Size: int64(f.End - f.Start), LastTimestamp: last, Unread: pending < next.Start}
		age := time.Duration(now-last) * time.Millisecond
		switch {
		case byAge && last > 0 && age >= t.Reserved && !r.Unread:
			r.Reason = fmt.Sprintf("its records are %v old, kept are %v", age.Truncate(time.Second), t.Reserved)
		case forced && int64(s.log.End()-next.Start) >= t.KeepBytes:
			r.Reason = fmt.Sprintf("the disk is %.2f %% used, the limit is %g %%", use, t.DiskCleanForciblyPercent)
		default:
			return s.spareTimers(plan, files, opts.DryRun)
		}
		plan = append(plan, r)
	}
	return s.spareTimers(plan, files, opts.DryRun)
}

// spareTimers ends a plan for the first of files before one that holds a pending
// timer, and has the timers copied out of the rest.
func (s *Store) spareTimers(plan []Removal, files []commitlog.FileInfo, dryRun bool) ([]Removal, error) {
	from, err := s.timersFrom()
	if err != nil {
		return nil, fmt.Errorf("the oldest pending timer is not known: %w", err)
	}
	i := slices.IndexFunc(files[:len(plan)], func(f commitlog.FileInfo) bool { return from < f.End })
	if i < 0 {
		return plan, nil
	}
	if !dryRun {
		s.timers.Vacate(timer.Range{From: files[i].Start, To: files[len(plan)].Start})
	}
	return plan[:i], nil
}

// parseHours reads a list of hours like "04" or "04;16".
func parseHours(list string) ([24]bool, error) {
	var hours [24]bool
	for _, part := range strings.Split(strings.TrimRight(list, "; "), ";") {
		h, err := strconv.Atoi(strings.TrimSpace(part))
		if err != nil || h < 0 || h > 23 {
			return hours, fmt.Errorf("%q is not an hour from 0 to 23 in %q", part, list)
		}
		hours[h] = true
	}
	return hours, nil
}
