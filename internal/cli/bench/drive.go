package bench

import (
	"context"
	"sync"
	"time"
)

// inARow is how many messages are timed together where reading the clock for each
// would change the result.
const inARow = 64

// A step writes n messages, numbered from first on.
type step func(first, n int) error

// A writer is one goroutine's share of a case. Unlike the callers of a Load, writers
// share nothing, since a put takes little longer than a contended lock.
type writer struct {
	step     step
	messages int
	waits    []time.Duration
}

// drive measures the writers of c, each with its own step, and then finish, which
// may be nil. It stops at the first error.
func (c Case) drive(ctx context.Context, finish func() error, newStep func() step) (Result, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	writers := make([]writer, c.Writers)
	for i := range writers {
		writers[i] = writer{step: newStep(), waits: make([]time.Duration, 0, c.Messages/c.Writers/max(c.timedTogether(), c.Batch)+1)}
	}
	var running sync.WaitGroup
	before := ownUsage()
	for i := range writers {
		running.Go(func() {
			if err := writers[i].run(ctx, c, i, before.at); err != nil {
				fail(err)
			}
		})
	}
	running.Wait()
	err := context.Cause(ctx)
	if err == nil && finish != nil {
		err = finish()
	}
	return c.sumUp(before, writers), err
}

// timedTogether returns how many messages make one latency; 0: those of one step.
func (c Case) timedTogether() int {
	if c.Sync || c.Rate > 0 {
		return 0
	}
	return (inARow + c.Batch - 1) / c.Batch * c.Batch
}

// run takes the steps of the writer with that index. With a rate, latency counts
// from the time at which a step was due.
func (w *writer) run(ctx context.Context, c Case, index int, began time.Time) error {
	share := func(i int) int { return int(int64(c.Messages) * int64(i) / int64(c.Writers)) }
	first, end, together := share(index), share(index+1), c.timedTogether()
	last, untimed := time.Since(began), 0
	for i := first; i < end; i += c.Batch {
		if c.Rate > 0 {
			last = time.Duration(float64((i-first)*c.Writers+index*c.Batch) * float64(time.Second) / c.Rate)
			awaitExactly(ctx, began.Add(last))
		}
		n := min(c.Batch, end-i)
		if err := w.step(i, n); err != nil {
			return err
		}
		if untimed += n; untimed < together && i+n < end {
			continue
		}
		now := time.Since(began)
		w.waits, w.messages = append(w.waits, now-last), w.messages+untimed
		last, untimed = now, 0
		if ctx.Err() != nil || c.For > 0 && now > c.For {
			break
		}
	}
	return nil
}

// awaitExactly spins until due, because a sleep may end a millisecond late.
func awaitExactly(ctx context.Context, due time.Time) {
	for time.Until(due) > 0 && ctx.Err() == nil {
	}
}

func (c Case) sumUp(before usage, writers []writer) Result {
	messages := 0
	for _, w := range writers {
		messages += w.messages
	}
	r, all := before.result(messages), newLatencies()
	for _, w := range writers {
		for _, wait := range w.waits {
			all.add(wait)
		}
	}
	r.setLatencies(all)
	r.Bytes, r.InARow = int64(messages)*int64(c.recordSize()), c.timedTogether()
	if c.Rate > 0 {
		r.CPU = 0 // mostly that of awaitExactly
	}
	return r
}
