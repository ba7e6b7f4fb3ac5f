//go:build linux && (amd64 || arm64)

package main

import "time"

const (
	requestsPerSecond = 3000
	bytesPerSecond    = 125_000_000
	// The way through the loop device and FUSE adds about a tenth of a millisecond to latency.
	latency = 900 * time.Microsecond
	// A disk that was idle may catch up on so much time at once.
	burst = 20 * time.Millisecond
)

// limits has the times up to which the requests so far have used the disk's two rates.
type limits struct{ requests, bytes time.Duration }

// admit returns when a request that arrives now is complete. Requests overlap in their latency, and complete in order.
func (l *limits) admit(now time.Duration, size uint32) time.Duration {
	l.requests = max(l.requests, now-burst) + time.Second/requestsPerSecond
	l.bytes = max(l.bytes, now-burst) + time.Duration(size)*time.Second/bytesPerSecond
	return max(now, l.requests, l.bytes) + latency
}
