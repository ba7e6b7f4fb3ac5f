package base

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Time converts ms since 1970. 0 means "none" in every stored format, and gives
// the zero Time.
func Time(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// cutoffSlack is how far the clock of an operator's machine may be ahead of a server's.
const cutoffSlack = time.Hour

// CheckCutoff rejects a time before which data is to be deleted, if it lies far ahead of now. Such a
// time would delete everything, and is more likely a slip than a wish.
func CheckCutoff(ms int64, now time.Time) error {
	if ms <= now.Add(cutoffSlack).UnixMilli() {
		return nil
	}
	return fmt.Errorf("%s is in the future, since it is now %s", time.UnixMilli(ms).In(now.Location()).Format(time.RFC3339), now.Format(time.RFC3339))
}

// NewClock returns a function that gives time.Now().UnixMilli() at half its cost:
// time.Now reads two clocks, and within a millisecond the monotonic one is enough.
func NewClock() func() int64 {
	c := &clock{start: time.Now()}
	return c.now
}

type clock struct {
	start time.Time
	mu    sync.Mutex // held to write ms and then until
	ms    atomic.Int64
	until atomic.Int64 // ns from start to the end of ms, or a little less
}

func (c *clock) now() int64 {
	since := int64(time.Since(c.start))
	if since < c.until.Load() {
		return c.ms.Load()
	}
	if !c.mu.TryLock() {
		return time.Now().UnixMilli()
	}
	defer c.mu.Unlock()
	t := time.Now()
	c.ms.Store(t.UnixMilli())
	c.until.Store(since + 1e6 - int64(t.Nanosecond()%1e6))
	return t.UnixMilli()
}
