// Package bench puts a load on a broker and measures rate and latency.
package bench

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/gantrymq/gantry/internal/base"
)

// A Load says how many messages are sent, and how.
type Load struct {
	Topic    string
	Messages int
	Size     int // of a body
	Callers  int
	Rate     float64 // messages a second; 0: as fast as the broker answers
}

// A Result is one measurement. Latencies are those of calls.
type Result struct {
	Messages  int     `json:"messages"`
	PerSecond float64 `json:"perSecond"`
	P50       float64 `json:"p50Ms"`
	P99       float64 `json:"p99Ms"`
	P999      float64 `json:"p999Ms"`
	Max       float64 `json:"maxMs"`
}

// A call sends n messages, numbered from first on, and calls done once.
type call func(ctx context.Context, first, n int, done func(error))

// run makes calls for perCall messages each, and stops at the first error. With a
// rate, latency counts from the time at which a call was due, so a stall shows in
// every call that it holds up.
func (l Load) run(ctx context.Context, perCall int, send call) (Result, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var (
		running sync.WaitGroup
		taken   atomic.Int64
		mu      sync.Mutex
		micros  = hdrhistogram.New(1, time.Hour.Microseconds(), 3)
		began   = time.Now()
	)
	caller := func() {
		for ctx.Err() == nil {
			first, due := int(taken.Add(int64(perCall)))-perCall, time.Now()
			if first >= l.Messages {
				return
			}
			if l.Rate > 0 {
				due = began.Add(time.Duration(float64(first) * float64(time.Second) / l.Rate))
				base.Sleep(ctx, time.Until(due))
			}
			running.Add(1)
			send(ctx, first, min(perCall, l.Messages-first), func(err error) {
				defer running.Done()
				if err != nil {
					fail(err)
				}
				took := min(time.Since(due), time.Hour)
				mu.Lock()
				defer mu.Unlock()
				_ = micros.RecordValue(took.Microseconds()) // within its range
			})
		}
	}
	for range l.Callers {
		running.Go(caller)
	}
	running.Wait()
	at := func(percent float64) float64 { return float64(micros.ValueAtPercentile(percent)) / 1000 }
	return Result{l.Messages, float64(l.Messages) / time.Since(began).Seconds(), at(50), at(99), at(99.9), at(100)}, context.Cause(ctx)
}
