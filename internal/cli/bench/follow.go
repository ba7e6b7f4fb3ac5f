package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// ErrMissing says that messages have not arrived in time. The Result beside it counts the others.
var ErrMissing = errors.New("messages are missing")

// A Follower receives messages while they are sent.
type Follower struct {
	// Patience is how long Measure waits for messages after the last send. 0 means a minute.
	Patience time.Duration

	consumers []wire.Consumer
	receiving sync.WaitGroup
	arrived   chan struct{}
	ended     chan struct{} // is closed when the first consumer fails
	err       error         // of that consumer

	mu    sync.Mutex
	began int64     // the current measurement, as a stamp
	waits latencies // one for each of its messages
}

// Follow receives until Close. The consumers must get only the messages of Measure, and each message once.
func Follow(consumers ...wire.Consumer) *Follower {
	f := &Follower{consumers: consumers, arrived: make(chan struct{}, 1), ended: make(chan struct{}), waits: newLatencies()}
	var first sync.Once
	for _, c := range consumers {
		f.receiving.Go(func() {
			err := f.receive(c)
			first.Do(func() {
				f.err = err
				close(f.ended)
			})
		})
	}
	return f
}

// receive returns when c fails.
func (f *Follower) receive(c wire.Consumer) (err error) {
	note := func(body []byte) {
		f.mu.Lock()
		defer f.mu.Unlock()
		// A message that was missing in an earlier measurement does not count for this one.
		if stamp := wire.StampOf(body); stamp >= f.began || stamp == 0 {
			f.waits.add(c.LastRead().Sub(origin) - time.Duration(stamp))
		}
	}
	for err == nil {
		err = c.Receive(note)
		base.Signal(f.arrived)
	}
	return err
}

// Close closes the consumers.
func (f *Follower) Close() {
	for _, c := range f.consumers {
		_ = c.Close() // this ends Receive
	}
	f.receiving.Wait()
}

// Measure runs the sends, and is timed until the last message has arrived. A latency
// lasts from the time at which a message was due until the consumer has read it. One that
// retention has deleted before has no stamp, and so counts as later than all others.
func (f *Follower) Measure(ctx context.Context, s Sends, p wire.Producer) (Result, error) {
	before := usageOf(s.PIDs...)
	f.mu.Lock()
	f.began = int64(before.at.Sub(origin))
	f.waits.Reset()
	f.mu.Unlock()
	sent, err := s.Run(ctx, p)
	if err != nil {
		return Result{}, err
	}
	late := time.After(cmp.Or(f.Patience, time.Minute))
	for err == nil && f.received() < sent.Messages {
		select {
		case <-f.arrived:
		case <-f.ended:
			return Result{}, f.err
		case <-late:
			err = fmt.Errorf("%w: only %d of %d have arrived", ErrMissing, f.received(), sent.Messages)
		case <-ctx.Done():
			return Result{}, context.Cause(ctx)
		}
	}
	r := before.result(min(f.received(), sent.Messages))
	f.mu.Lock()
	defer f.mu.Unlock()
	r.setLatencies(f.waits)
	r.Pause, r.Missing = sent.Pause, sent.Messages-r.Messages
	return r, err
}

func (f *Follower) received() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return int(f.waits.TotalCount())
}
