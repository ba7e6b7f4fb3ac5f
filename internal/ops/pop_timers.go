package ops

import (
	"context"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/timer"
	"github.com/gantrymq/gantry/message"
)

// withTimers is a store with the timers that a Java broker left in it.
type withTimers struct{ *gantry.Store }

func (s withTimers) PendingTimers(ctx context.Context, topic string, visit func(*message.Ext) error) error {
	records := &timer.Records{Store: s.Store}
	timers, err := timer.Pending(ctx, s.Options().FS, s.Dir(), records)
	for _, t := range timers {
		if m, ok := records.At(ctx, t.Physical); ok && err == nil && t.To.Topic == topic {
			err = visit(&m)
		}
	}
	return err
}
