package ops

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/waitwire"
)

// ReleasePops has popped messages redelivered at once. It is as durable as a send.
func (b *Broker) ReleasePops(ctx context.Context, r waitwire.Release) (waitwire.Ended, error) {
	if r.Group == "" {
		return waitwire.Ended{}, errorf(ErrInvalid, "name the group whose messages are to be released")
	}
	ended, err := b.pops.Release(r)
	if err != nil || r.DryRun || ended.Count == 0 {
		return ended, err
	}
	return ended, b.awaitPopWrites(ctx)
}

// GiveUpTransactions is transaction.Coordinator.GiveUp for the group and the topic of a query.
func (b *Broker) GiveUpTransactions(ctx context.Context, q waitwire.Query) (waitwire.Ended, error) {
	if q.Group == "" || q.Topic == "" {
		return waitwire.Ended{}, errorf(ErrInvalid, "name the producer group and the topic whose transactions are to be abandoned")
	}
	return b.transactions.GiveUp(ctx, q.Group, q.Topic)
}
