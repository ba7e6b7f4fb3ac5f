// Package retention removes old files of a store and watches its disks (RocketMQ:
// CleanCommitLogService, CleanConsumeQueueService). Policy, Options and Removal are
// described with their public forms: store.Options, CleanOptions and Removal.
package retention

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// Env is what a Cleaner gets from the store.
type Env struct {
	FS     vfs.FS
	Dirs   []string // that the store writes to
	Log    *commitlog.Log
	Queues *derive.Queues
	Index  *indexfile.Index // may be nil
	Now    func() int64     // ms
	Logger *slog.Logger
	Policy func() Policy
	// Times returns the time for which a record counts now, given its store time.
	Times func() func(at message.PhysicalOffset, stored int64) int64

	Dispatched  func() message.PhysicalOffset          // later records always stay
	Limits      func() Limits                          // only forced cleaning overrules them
	SpareFrom   func() message.PhysicalOffset          // later records stay even then
	TimersFrom  func() (message.PhysicalOffset, error) // later records stay until CopyForward has copied their timers
	CopyForward func(timer.Range)
	// CopiesAreSafe reports whether no failover undoes the copies of the timers that the log still has twice.
	CopiesAreSafe func() bool
	Checkpoint    func() error         // makes all that was derived from the log durable
	Removing      func() (done func()) // encloses a pass that removes log files
	Removed       func(Removal)
	// CheckExpiring compares the queues with the log before a position, while those records still exist.
	CheckExpiring func(before message.PhysicalOffset)
}

// Policy says which files go.
type Policy struct {
	Reserved                 time.Duration
	DeleteWhen               string
	DeleteBatch              int
	DiskMaxUsedPercent       float64
	DiskCleanForciblyPercent float64
	DiskWarningPercent       float64
	KeepUnexpired            bool
	CleanForcibly            bool
	KeepBytes                int64
}

// Limits say from where on the log is kept; see store.Limits.
type Limits struct {
	Wanted, Needed, Unexpired message.PhysicalOffset
	Movable                   message.PhysicalOffset
	Move                      func(from, to message.PhysicalOffset)
	CoversDelayed             bool
}

// Options change one pass.
type Options struct{ DryRun, AnyHour bool }

// Removal describes a log file that goes.
type Removal struct {
	File          string
	Size          int64
	LastTimestamp int64
	Reason        string
	Unread        bool
}

// Cleaner runs one pass at a time.
type Cleaner struct {
	env                   Env
	mu                    sync.Mutex
	diskFull, reserveUsed atomic.Bool
	growth                growthWatch
	// timers is what the last pass that looked at the timers has asked of CopyForward, or nil.
	timers    atomic.Pointer[timerWait]
	followers atomic.Pointer[followerShortage]
}

// New returns a cleaner that has not looked at the disks yet.
func New(env Env) *Cleaner {
	return &Cleaner{env: env, growth: growthWatch{passWanted: make(chan struct{}, 1)}}
}

// Lock waits for a running pass, and lets none begin until Unlock.
func (c *Cleaner) Lock() { c.mu.Lock() }

// Unlock undoes Lock.
func (c *Cleaner) Unlock() { c.mu.Unlock() }

// Clean runs a pass and returns the log files that it removed, or would remove.
func (c *Cleaner) Clean(opts Options) ([]Removal, error) {
	c.Lock()
	defer c.Unlock()
	use, err := c.DiskUse()
	if err != nil {
		return nil, fmt.Errorf("disk use is not known, nothing is removed: %w", err)
	}
	if !opts.DryRun {
		c.setDiskFull(use)
	}
	plan, err := c.plan(use, opts)
	if err != nil {
		return nil, err
	}
	if opts.DryRun {
		return plan, nil
	}
	if len(plan) > 0 {
		c.env.CheckExpiring(c.endOf(plan))
		defer c.env.Removing()()
	}
	removed, err := c.removeLogFiles(plan)
	// Queues and index follow in every pass: an earlier one may have failed half way.
	return removed, errors.Join(err, c.removeDerivedFiles())
}

// endOf returns where the log begins after a plan has been carried out.
func (c *Cleaner) endOf(plan []Removal) (end message.PhysicalOffset) {
	for _, f := range c.env.Log.Files() {
		if f.Path == plan[len(plan)-1].File {
			end = f.Start + message.PhysicalOffset(c.env.Log.FileSize())
		}
	}
	return end
}

func (c *Cleaner) removeLogFiles(plan []Removal) ([]Removal, error) {
	saved := false
	for i, r := range plan {
		// After a crash the queues are derived again from the log after the checkpoint. If those
		// records were gone, a queue would end too early and give its offsets out twice. A full
		// disk may need the space of a file before it can take the checkpoint.
		if !saved {
			err := c.env.Checkpoint() // step: checkpoint-before-removal
			saved = err == nil
			needsSpaceFirst := errors.Is(err, base.ErrDiskFull)
			if !saved && !needsSpaceFirst {
				return plan[:i], fmt.Errorf("remove %s: %w", r.File, err)
			}
		}
		gone, err := c.env.Log.RemoveFront(1, func(f commitlog.FileInfo) bool { return f.Path == r.File })
		if err == nil && len(gone) == 0 {
			err = errors.New("it is not flushed yet")
		}
		if err != nil {
			return plan[:i], fmt.Errorf("remove %s: %w", r.File, err)
		}
		c.env.Logger.Info("removed commit log file", "file", r.File, "size", r.Size, "lastTimestamp", r.LastTimestamp, "reason", r.Reason)
		if r.Unread {
			c.env.Logger.Warn("removed a file with messages that still waited for delivery", "file", r.File)
		}
		c.env.Removed(r)
	}
	return plan, nil
}

func (c *Cleaner) removeDerivedFiles() error {
	queueFiles, err := c.env.Queues.DeleteBefore(c.env.Log.Min())
	for _, f := range queueFiles {
		c.env.Logger.Info("removed consume queue file", "file", f.Path, "size", f.Size, "reason", "the log no longer has its messages")
	}
	if c.env.Index == nil {
		return err
	}
	indexFiles, indexErr := c.env.Index.DeleteBefore(c.env.Log.Min())
	for _, name := range indexFiles {
		c.env.Logger.Info("removed index file", "file", name, "reason", "the log no longer has its messages")
	}
	return errors.Join(err, indexErr)
}
