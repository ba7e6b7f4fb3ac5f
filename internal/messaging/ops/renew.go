package ops

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

// Renew makes messages of one pop visible after d from now, and returns the handles of those that
// it has renewed; see pop.Tracker.Renew. It is as durable as a send.
func (b *Broker) Renew(ctx context.Context, group, topic string, handles []popwire.Handle, d, keep time.Duration) ([]popwire.Handle, error) {
	if len(handles) == 0 {
		return nil, nil
	}
	// checkHandles would reject all messages if one handle were invalid.
	if err := b.checkPoppedTopic(topic); err != nil {
		return nil, err
	}
	if err := b.checkPoppingGroup(group, topic); err != nil {
		return nil, err
	}
	held, err := b.pops.Renew(group, topic, handles, d, keep)
	if err != nil || len(held) == 0 {
		return nil, err
	}
	return held, b.awaitPopWrites(ctx)
}

// FreeLostPops ends the invisible time of pops whose responses were lost; see pop.Tracker.FreeLost. It waits
// for no disk or slave: if a crash undoes it, the messages come after their invisible time.
func (b *Broker) FreeLostPops(group string, popIDs []uint64) {
	if err := b.pops.FreeLost(group, popIDs); err != nil {
		b.env.Log.Warn("cannot free the messages of a pop whose response was lost; they come after their invisible time", "group", group, "err", err)
	}
}
