package readahead

import "time"

// slowRead is less than any disk needs, and far more than a read of cached bytes.
const slowRead = 50 * time.Microsecond

// A Watch tells a loop that its reads wait for the disk. It is for loops that would have to work
// to learn their next positions, and so name them only then. Time is the one sign that every file
// system gives. A goroutine that has lost its processor looks slow too, which only wastes that work.
type Watch struct {
	start time.Time
	lap   time.Duration
}

// NewWatch returns a Watch that runs.
func NewWatch() Watch { return Watch{start: time.Now()} }

// IsSlow reports whether the time since the last call, or since NewWatch, is too long for a read
// of so many cached bytes.
func (w *Watch) IsSlow(bytes int) bool {
	before := w.lap
	w.lap = time.Since(w.start)
	return w.lap-before > slowRead+time.Duration(bytes)*time.Nanosecond
}
