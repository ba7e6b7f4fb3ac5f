package proxy

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// Renew takes one request at a Gantry broker, and one for each message at any other.
func (b remote) Renew(ctx context.Context, held gateway.Held, d time.Duration) ([]popwire.Handle, error) {
	renewed, err := b.renewPop(ctx, held, held.Handles[0], d)
	switch {
	case errors.Is(err, errNoRenewals) && held.OnlyKeeps:
		return held.Handles, nil
	case errors.Is(err, errNoRenewals):
		return b.renewEach(ctx, held, d)
	case err != nil:
		return held.Handles, err
	}
	return renewed, nil
}

// renewPop sends GANTRY_RENEW_POP for the pop of a handle.
func (b remote) renewPop(ctx context.Context, held gateway.Held, pop popwire.Handle, d time.Duration) ([]popwire.Handle, error) {
	if b.cluster.lacksRenewals(b.addr) {
		return nil, errNoRenewals
	}
	resp, err := b.settle(ctx, held.Lite, client.RenewRequest(held.Group, held.Topic, pop, held.Handles, d, held.Keep))
	if ownreq.IsUnknown(err) {
		b.cluster.noRenewals.Store(b.addr, time.Now())
		return nil, errNoRenewals
	}
	if err != nil {
		return nil, err
	}
	return client.DecodeRenewal(resp, pop)
}

// checkHandle rejects a handle that is known to be stale. If its own time is over, another server
// may still have renewed it. A broker that renews whole pops keeps the handle valid then, and
// judges it itself. A Java broker accepts any handle, so there the time decides.
func (b remote) checkHandle(ctx context.Context, r gateway.Receipt) error {
	if !r.IsExpired() {
		return nil
	}
	_, err := b.renewPop(ctx, gateway.Held{Group: r.Group, Topic: r.Topic}, r.Handle, 0)
	if errors.Is(err, errNoRenewals) {
		return popwire.ErrStaleHandle
	}
	return err
}

func (b remote) HasConsumer(ctx context.Context, group, id string) (bool, error) {
	resp, err := b.call(ctx, remoting.NewRequest(remoting.ReqGetConsumerListByGroup, &remoting.ConsumerGroupRequest{ConsumerGroup: group}))
	if err != nil && resp != nil && resp.Code != remoting.CodeSystemBusy { // a group without members gets an error
		return false, nil
	}
	var list remoting.ConsumerList
	if err == nil {
		err = remoting.DecodeBody(resp.Body, &list)
	}
	return slices.Contains(list.ConsumerIDs, id), err
}

// HasHadMessages implements gateway.Broker.
func (b remote) HasHadMessages(ctx context.Context, topic string) (bool, error) {
	resp, err := b.call(ctx, remoting.NewRequest(remoting.ReqGetTopicStatsInfo, &remoting.TopicRequest{Topic: topic}))
	if err != nil {
		return false, err
	}
	var stats remoting.TopicStats
	err = remoting.DecodeBody(resp.Body, &stats)
	for _, q := range stats.OffsetTable {
		if q.MaxOffset > 0 {
			return true, err
		}
	}
	return false, err
}
