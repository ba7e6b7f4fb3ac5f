package dispatch

import (
	"context"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

const (
	retryPause = 100 * time.Millisecond
	// From busyRate records a second on, the dispatcher pauses between its rounds:
	// waking it for each record would cost more than dispatching the record. A
	// client that waits for each message to arrive stays below that rate.
	busyRate  = 15_000
	busyPause = 200 * time.Microsecond
)

// Run dispatches until ctx ends. It never skips a record because a write failed:
// it tries again, and everything behind waits.
func (d *Dispatcher) Run(ctx context.Context) {
	var pace pace
	pause := time.NewTimer(busyPause)
	defer pause.Stop()
	for ctx.Err() == nil {
		end := d.visibleEnd()
		n, err := d.round(ctx, end)
		switch busy := pace.count(n, time.Now()); {
		case ctx.Err() != nil:
		case err != nil:
			d.w.Failed("dispatch", err)
			base.Sleep(ctx, retryPause)
		case busy && n > 0:
			pause.Reset(busyPause)
			select {
			case <-pause.C:
			case <-d.hurry:
			}
		case d.awaitVisible(ctx, end) != nil:
			return
		}
	}
}

// Hurry ends the pause of a busy dispatcher.
func (d *Dispatcher) Hurry() { base.Signal(d.hurry) }

// round dispatches the records before end, and returns their number.
func (d *Dispatcher) round(ctx context.Context, end message.PhysicalOffset) (total int, err error) {
	for at := d.To(); at < end && err == nil && ctx.Err() == nil; at = d.To() {
		var n int
		if n, err = d.step(ctx, end); d.To() == at {
			break // a failure, or a record that reaches across the end
		}
		total += n
		if d.events.Moved != nil {
			d.events.Moved(d.To())
		}
		d.Progress.Wake()
	}
	return total, err
}

// awaitVisible waits until visibleEnd may have passed a position.
func (d *Dispatcher) awaitVisible(ctx context.Context, beyond message.PhysicalOffset) error {
	if err := d.w.Log.WaitConfirmed(ctx, beyond); err != nil || d.confirmed.Load() == math.MaxInt64 {
		return err
	}
	if moved := d.confirms.Wait(); d.confirmed.Load() <= int64(beyond) {
		select {
		case <-moved:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// pace measures the rate of records over at least a millisecond.
type pace struct {
	since   time.Time
	records int
	busy    bool
}

// count adds records, and reports whether the last rate has reached busyRate.
func (p *pace) count(records int, now time.Time) bool {
	p.records += records
	if d := now.Sub(p.since); d >= time.Millisecond {
		*p = pace{since: now, busy: float64(p.records) >= busyRate*d.Seconds()}
	}
	return p.busy
}
