package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

const retryPause = 100 * time.Millisecond

// Run dispatches until ctx ends. It never skips a record because a write failed:
// it tries again, and everything behind waits.
func (d *Dispatcher) Run(ctx context.Context) {
	var indexer sync.WaitGroup
	defer indexer.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	indexer.Go(func() { d.runIndexer(ctx) })
	var pace pace
	pause := time.NewTimer(busyPause)
	defer pause.Stop()
	for ctx.Err() == nil {
		end := d.visibleEnd()
		n, err := d.round(ctx, end)
		switch wait := pace.after(n, d.followed.Swap(false), time.Now()); {
		case ctx.Err() != nil:
		case err != nil:
			d.w.Failed("dispatch", err)
			base.Sleep(ctx, retryPause)
		case wait > 0 && n > 0:
			pause.Reset(wait)
			select {
			case <-pause.C:
			case <-d.hurry:
			}
		case d.awaitVisible(ctx, end) != nil:
			return
		}
	}
}

// Hurry ends the pause of a busy dispatcher, and wakes one that has slept through a quiet append.
func (d *Dispatcher) Hurry() {
	base.Signal(d.hurry)
	d.w.Log.Announce()
}

// Followed notes that a reader is at the end of a queue, and so may wait for the next record.
func (d *Dispatcher) Followed() {
	if !d.followed.Load() {
		d.followed.Store(true)
	}
}

// round dispatches the records before end, and returns their number.
func (d *Dispatcher) round(ctx context.Context, end message.PhysicalOffset) (total int, err error) {
	for at := d.To(); at < end && err == nil && ctx.Err() == nil; at = d.To() {
		var n int
		if n, err = d.step(ctx, end); d.To() == at {
			break // a failure, or a record that reaches across the end
		}
		total += n
		d.moved()
	}
	return total, err
}

func (d *Dispatcher) moved() {
	d.released()
	if d.events.Moved != nil {
		d.moving.Lock()
		defer d.moving.Unlock()
		d.events.Moved(d.To())
	}
	d.Progress.Wake()
}

func (d *Dispatcher) released() {
	if d.events.Released != nil {
		d.events.Released()
	}
}

// awaitVisible waits until visibleEnd may have passed a position.
func (d *Dispatcher) awaitVisible(ctx context.Context, beyond message.PhysicalOffset) error {
	if d.confirmed.Load() <= int64(beyond) { // the log grows before a replica group confirms that
		if moved := d.confirms.Wait(); d.confirmed.Load() <= int64(beyond) {
			select {
			case <-moved:
			case <-ctx.Done():
			}
			return ctx.Err()
		}
	}
	return d.w.Log.WaitAnnounced(ctx, beyond)
}
