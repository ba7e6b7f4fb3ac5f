// Package bench measures stores and brokers, and what the machine does with the
// same bytes. docs/project/performance.md describes the method.
package bench

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/gantrymq/gantry/internal/base"
)

// A Result is one measurement of Gantry, a peer or the machine. A figure that was
// not measured is 0.
type Result struct {
	Name      string  `json:"name"`
	Mode      string  `json:"mode"`
	Messages  int     `json:"messages"`        // or queries, queues, topics, groups
	Bytes     int64   `json:"bytes,omitempty"` // of their records
	Seconds   float64 `json:"seconds"`
	PerSecond float64 `json:"perSecond"`
	Offered   float64 `json:"offeredPerSecond,omitempty"` // the fixed rate at which the messages were due

	// A latency is that of one call, or of InARow messages if that is set.
	InARow int     `json:"inARow,omitempty"`
	P50    float64 `json:"p50Ms,omitempty"`
	P99    float64 `json:"p99Ms,omitempty"`
	P999   float64 `json:"p999Ms,omitempty"`
	Max    float64 `json:"maxMs,omitempty"`
	// Pause is the longest time by which a punctual client itself has woken too late: the machine stood still.
	Pause float64 `json:"pauseMs,omitempty"`
	// Missing is the number of confirmed messages that have not arrived in time; see ErrMissing.
	Missing int `json:"missing,omitempty"`
	// Growth is the time of the last tenth of the calls over that of the first.
	Growth float64 `json:"growth,omitempty"`

	// These belong to the whole process of the store or broker.
	CPU         float64 `json:"cpuMicrosPerMessage,omitempty"`
	Allocations float64 `json:"allocationsPerMessage,omitempty"`
	Syscalls    float64 `json:"ioCallsPerMessage,omitempty"` // reads and writes only
	Memory      int64   `json:"memoryBytes,omitempty"`       // resident at the end, without mapped files
	Disk        int64   `json:"diskBytes,omitempty"`         // the most that its directory took
	Deleted     int64   `json:"deletedBytes,omitempty"`      // of the files that its retention deleted

	// These count all that reaches the broker's disk, and the syncs of all files on it.
	DiskWrites  int64 `json:"diskWrites,omitempty"`
	DiskWritten int64 `json:"diskWrittenBytes,omitempty"`
	Syncs       int64 `json:"syncs,omitempty"`

	// These are measured only in a store that is larger than the memory.
	DiskRead     int64     `json:"diskReadBytes,omitempty"`
	DiskRequests int64     `json:"diskReadRequests,omitempty"`
	Replayed     int64     `json:"replayedBytes,omitempty"` // by a group beside the measured load
	Footprint    Footprint `json:"footprint,omitzero"`

	Limits []Result `json:"limits,omitempty"`
}

// latencies is a histogram of nanoseconds.
type latencies struct{ *hdrhistogram.Histogram }

func newLatencies() latencies { return latencies{hdrhistogram.New(1, int64(time.Hour), 3)} }

func (l latencies) add(d time.Duration) {
	_ = l.RecordValue(int64(min(max(d, 1), time.Hour))) // within its range
}

func (r *Result) setLatencies(l latencies) {
	at := func(percent float64) float64 { return float64(l.ValueAtPercentile(percent)) / 1e6 }
	r.P50, r.P99, r.P999, r.Max = at(50), at(99), at(99.9), at(100)
}

// usage is what some processes have used up to a moment.
type usage struct {
	pids                  []int // a 0 is an unknown process, which adds nothing
	at                    time.Time
	cpu                   time.Duration
	allocations, syscalls int64
}

func ownUsage() usage { return usageOf(os.Getpid()) }

func usageOf(pids ...int) usage {
	u := usage{pids: pids}
	for _, pid := range pids {
		if pid == os.Getpid() {
			var stats runtime.MemStats
			runtime.ReadMemStats(&stats)
			u.allocations = int64(stats.Mallocs)
		}
		if pid != 0 {
			io := fmt.Sprintf("/proc/%d/io", pid)
			u.syscalls += procNumber(io, "syscr") + procNumber(io, "syscw")
			u.cpu += CPUTime(pid)
		}
	}
	u.at = time.Now()
	return u
}

// AwaitIdle waits until a process uses less than a tenth of a core, but not for longer than patience.
func AwaitIdle(ctx context.Context, pid int, patience time.Duration) {
	const look = 40 * time.Millisecond
	for ; patience > 0; patience -= look {
		before := CPUTime(pid)
		if !base.Sleep(ctx, look) || CPUTime(pid)-before < look/10 {
			return
		}
	}
}

// result divides what the processes have used since u among the messages.
func (u usage) result(messages int) Result {
	seconds := max(time.Since(u.at), 1).Seconds()
	now, n := usageOf(u.pids...), float64(max(messages, 1))
	return Result{
		Messages: messages, Seconds: seconds, PerSecond: float64(messages) / seconds,
		CPU:         (now.cpu - u.cpu).Seconds() * 1e6 / n,
		Allocations: float64(now.allocations-u.allocations) / n,
		Syscalls:    float64(now.syscalls-u.syscalls) / n,
	}
}
