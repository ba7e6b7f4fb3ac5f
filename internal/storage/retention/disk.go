package retention

import (
	"errors"
	iofs "io/fs"
	"math"
	"path/filepath"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/vfs"
)

// IgnoreDiskUse makes every store of the process take its disk for empty. It is only for tests
// that must keep the default limits, such as examples: the machine's disk may be above those.
var IgnoreDiskUse atomic.Bool

// DiskUse returns the used percentage of the fullest file system that the
// store writes to.
func (c *Cleaner) DiskUse() (float64, error) {
	if IgnoreDiskUse.Load() {
		return 0, nil
	}
	worst := 0.0
	for _, dir := range c.env.Dirs {
		use, err := UsedPercent(c.env.FS, dir)
		if err != nil {
			return 0, err
		}
		worst = max(worst, use)
	}
	return worst, nil
}

// UsedPercent returns the use of the disk of dir, which need not exist yet.
func UsedPercent(fs vfs.FS, dir string) (float64, error) {
	u, err := usageOf(fs, dir)
	return u.Ratio() * 100, err
}

func usageOf(fs vfs.FS, dir string) (vfs.Usage, error) {
	if _, err := fs.Stat(dir); errors.Is(err, iofs.ErrNotExist) && filepath.Dir(dir) != dir {
		return usageOf(fs, filepath.Dir(dir))
	}
	return fs.DiskUsage(dir)
}

// VolumeSize returns the size of the smallest file system of dirs. One that does not tell its size is
// taken to be as large as can be.
func VolumeSize(fs vfs.FS, dirs []string) int64 {
	smallest := int64(math.MaxInt64)
	for _, dir := range dirs {
		if u, err := usageOf(fs, dir); err == nil && u.Total > 0 {
			smallest = min(smallest, u.Total)
		}
	}
	return smallest
}

// CheckDisk decides anew whether puts are rejected for want of space. When
// disk use is unknown the decision stands, and the next Clean reports the error.
func (c *Cleaner) CheckDisk() {
	if use, err := c.DiskUse(); err == nil {
		c.setDiskFull(use)
	}
}

func (c *Cleaner) setDiskFull(use float64) {
	limit := c.env.Policy().DiskWarningPercent
	full := use > limit
	c.reserveUsed.Store(use > ReserveEnd(limit))
	if c.diskFull.Swap(full) == full {
		return
	}
	if full {
		c.env.Logger.Error("disk is nearly full, puts are rejected", "usedPercent", use, "limit", limit)
	} else {
		c.env.Logger.Info("disk has space again, puts are taken", "usedPercent", use)
	}
}

// DiskFull reports whether disk use was above DiskWarningPercent at the last look.
func (c *Cleaner) DiskFull() bool { return c.diskFull.Load() }

// ReserveEnd returns the disk use up to which a full disk still takes what consumers and a master
// write. Consumers may be all that can free the disk, and a pop or a retry is written to the log.
func ReserveEnd(warningPercent float64) float64 { return 100 - (100-warningPercent)/5 }

// ReserveUsed reports whether disk use was above ReserveEnd at the last look.
func (c *Cleaner) ReserveUsed() bool { return c.reserveUsed.Load() }
