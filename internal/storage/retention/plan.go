package retention

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

// A pass has what decides about each file in one run of Clean.
type pass struct {
	Policy
	use      float64  // of this disk, in percent
	shortage Shortage // of this disk or a follower's
	byAge    bool     // it is the time to delete expired files
	// These ask the broker, so they are called only for a file that might go.
	limits func() Limits
	spared func() message.PhysicalOffset
}

// isForced reports whether forced cleaning runs, which deletes messages of any age, also those that are still needed.
func (p *pass) isForced() bool { return p.CleanForcibly && p.use > p.DiskCleanForciblyPercent }

// reasonFor returns why the file that ends at a position goes, or "" if it stays.
func (p *pass) reasonFor(end message.PhysicalOffset, age time.Duration, hasExpired, leavesKeepBytes bool) string {
	isShort, isVeryShort := end <= p.shortage.ExpiredTo, end <= p.shortage.UnexpiredTo
	switch {
	case hasExpired && (p.byAge || isShort) && end <= p.limits().Wanted:
		return fmt.Sprintf("its records are %v old, kept are %v", age.Truncate(time.Second), p.Reserved.Truncate(time.Millisecond))
	case hasExpired && (isShort || isVeryShort) && end <= p.limits().Needed:
		return fmt.Sprintf("it has expired, no group in use needs it, and a disk is above its limit of %g %%", p.DiskMaxUsedPercent)
	case p.KeepUnexpired || !leavesKeepBytes:
		return ""
	case isVeryShort && end <= p.limits().Unexpired:
		return fmt.Sprintf("all groups in use have consumed it, and a disk is above its limit of %g %%", p.DiskCleanForciblyPercent)
	case p.isForced() && end <= p.spared():
		return fmt.Sprintf("the disk is %.2f %% used, the limit is %g %%", p.use, p.DiskCleanForciblyPercent)
	}
	base.ReachedIf(p.isForced(), "forced-cleaning-spares-a-file")
	return ""
}

// plan lists the commit log files to remove, oldest first.
func (c *Cleaner) plan(use float64, opts Options) ([]Removal, error) {
	p := pass{Policy: c.env.Policy(), use: use, limits: sync.OnceValue(c.env.Limits), spared: sync.OnceValue(c.env.SpareFrom)}
	hours, err := ParseHours(p.DeleteWhen)
	if err != nil {
		return nil, err
	}
	if p.shortage, err = c.Shortage(); err != nil {
		return nil, fmt.Errorf("disk use is not known, nothing is removed: %w", err)
	}
	p.shortage = p.shortage.Join(c.ofFollowers())
	// The times hold for one state of the clock. If it is set in between, the earlier state expires less.
	now := c.env.Now()
	timeOf := c.env.Times()
	now = min(now, c.env.Now())
	// Expired files wait for the hours of DeleteWhen, unless the disk needs their space.
	p.byAge = opts.AnyHour || hours[time.UnixMilli(now).Hour()] || use > p.DiskMaxUsedPercent
	if !p.byAge && p.shortage == (Shortage{}) {
		return nil, nil
	}
	files := c.env.Log.Files()
	dispatched := c.env.Dispatched() // read first: the limits know only records that have been dispatched
	var plan []Removal
	for i := 0; i+1 < len(files) && len(plan) < p.DeleteBatch; i++ {
		f, next := files[i], files[i+1]
		if dispatched < next.Start { // step: spare-undispatched
			break // queues and index have not seen it yet
		}
		last, err := c.env.Log.NewestStoreTime(f.Start, timeOf)
		if err != nil {
			return plan, fmt.Errorf("store time of %s: %w", f.Path, err)
		}
		age := time.Duration(now-last) * time.Millisecond
		// A file whose time is not known would otherwise count as older than any limit.
		hasExpired := last > 0 && p.Reserved >= 0 && age >= p.Reserved
		// A disk that something else has filled would otherwise cost the whole log.
		leavesKeepBytes := int64(c.env.Log.End()-next.Start) >= p.KeepBytes
		reason := p.reasonFor(f.End, age, hasExpired, leavesKeepBytes)
		if reason == "" {
			break
		}
		isWanted := min(p.limits().Wanted, p.limits().Movable) < f.End
		plan = append(plan, Removal{File: f.Path, Size: int64(f.End - f.Start), LastTimestamp: last, Reason: reason, Unread: isWanted})
	}
	return c.spareTimers(p.spareMovable(plan, files, opts.DryRun), files, p.isForced(), opts.DryRun)
}

// spareMovable ends a plan for the first of files before one with records that have to be copied forward, and asks for that.
func (p *pass) spareMovable(plan []Removal, files []commitlog.FileInfo, dryRun bool) []Removal {
	i := slices.IndexFunc(files[:len(plan)], func(f commitlog.FileInfo) bool { return p.limits().Movable < f.End })
	if i < 0 || p.isForced() {
		return plan
	}
	if move := p.limits().Move; move != nil && !dryRun {
		move(files[i].Start, files[len(plan)].Start)
	}
	return plan[:i]
}

// spareTimers ends a plan for the first of files before one that holds a pending
// timer, and has the timers copied out of the rest. A failover may cut the copies off, and this
// member would then lack those timers. So their originals wait for the slaves, except under forced cleaning.
func (c *Cleaner) spareTimers(plan []Removal, files []commitlog.FileInfo, isForced, dryRun bool) ([]Removal, error) {
	from, err := c.env.TimersFrom()
	if err != nil {
		return nil, fmt.Errorf("the oldest pending timer is not known: %w", err)
	}
	// CopiesAreSafe is asked after TimersFrom, so that it knows of every copy.
	waitsForReplicas := len(plan) > 0 && !isForced && !c.env.CopiesAreSafe()
	if waitsForReplicas {
		c.env.Logger.Info("expired commit log files stay until the other replicas have the copies of their timers", "file", plan[0].File)
		return nil, nil
	}
	i := slices.IndexFunc(files[:len(plan)], func(f commitlog.FileInfo) bool { return from < f.End })
	if i < 0 {
		if !dryRun {
			c.timers.Store(nil)
		}
		return plan, nil
	}
	if !dryRun {
		c.waitForTimers(timer.Range{From: files[i].Start, To: files[len(plan)].Start})
	}
	return plan[:i], nil
}

// A timerWait is a part of the log that only its timers keep, and since when, in ms.
type timerWait struct {
	timer.Range
	since int64
}

func (c *Cleaner) waitForTimers(r timer.Range) {
	wait := timerWait{r, c.env.Now()}
	if last := c.timers.Load(); last != nil && last.From == r.From {
		wait.since = last.since
	}
	c.timers.Store(&wait)
	c.env.CopyForward(r)
}

// WaitsForTimersSince returns since when, in ms, the timers from a position on keep files that a
// pass would have removed, or 0 if they keep none.
func (c *Cleaner) WaitsForTimersSince(from message.PhysicalOffset) int64 {
	if wait := c.timers.Load(); wait != nil && from < wait.To {
		return wait.since
	}
	return 0
}

// ParseHours reads a list of hours like "04" or "04;16".
func ParseHours(list string) ([24]bool, error) {
	var hours [24]bool
	for part := range strings.SplitSeq(strings.TrimRight(list, "; "), ";") {
		h, err := strconv.Atoi(strings.TrimSpace(part))
		if err != nil || h < 0 || h > 23 {
			return hours, fmt.Errorf("%q is not an hour from 0 to 23 in %q", part, list)
		}
		hours[h] = true
	}
	return hours, nil
}
