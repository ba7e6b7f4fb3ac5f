package dispatch

import (
	"context"
	"errors"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/message"
)

// Refill writes the units of some topics or light queues again, for the dispatched records from
// a position on. The dispatcher is held, and the topics have no queues.
func (d *Dispatcher) Refill(topics []string, from message.PhysicalOffset) error {
	w := &d.w
	wanted := base.SetOf(topics)
	refill := func(v *message.View) error {
		own := wanted[borrow(v.TopicBytes())]
		if !own && !v.HasLightQueues() {
			return nil
		}
		w.read.Reset()
		w.collect(v)
		it := &w.read.Items[0]
		if !own {
			it.Queue = removedQueue // its unit is there
		}
		it.Light = slices.DeleteFunc(it.Light, func(l Light) bool { return !wanted[l.Queue.Topic] })
		_, err := w.writeQueues(w.read.Items)
		return err
	}
	for from < w.at.To {
		var writeErr error
		end, err := w.Log.Scan(context.Background(), max(from, w.Log.Min()), w.at.To, commitlog.ForUnits, func(v *message.View) error {
			writeErr = refill(v)
			return writeErr
		})
		if writeErr != nil || !errors.Is(err, base.ErrCorrupt) {
			return err
		}
		w.Damage(err)
		if from, err = w.Log.NextRecord(end, w.at.To); err != nil {
			return err
		}
	}
	return nil
}
