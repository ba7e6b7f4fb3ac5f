package broker

import (
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// newRegistry makes the registry of clients.
func (b *Broker) newRegistry() *membership.Registry {
	return membership.New(membership.Options{
		Notify: func(conn membership.Conn, group string) {
			req := remoting.NewRequest(remoting.ReqNotifyConsumerIDsChanged, &remoting.ConsumerGroupRequest{ConsumerGroup: group})
			_ = conn.(askable).InvokeOneway(req) // it fails when the connection has closed
		},
		NotifyEnabled: func(group string) bool {
			g, ok := b.groups.Get(group)
			return !ok || g.NotifyConsumerIDsChanged
		},
		OnChange: func(c membership.Change) {
			if c.Role == membership.Consumer && c.Kind == membership.Gone {
				b.filters.Unregister(c.Group)
			}
		},
		Logger: b.log,
	})
}

// connectionClosed removes a client at once, so that its group can rebalance.
func (b *Broker) connectionClosed(c *remoting.Conn, _ error) {
	b.ops.DropPulls(c.Context())
	b.clients.ConnClosed(c)
}

// heartBeat answers 34 HEART_BEAT (upstream: ClientManageProcessor).
func (b *Broker) heartBeat(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var pending ops.RetryTopics
	resp, err := b.gated(func(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
		return b.applyHeartbeat(c, cmd, &pending)
	})(ctx, c, cmd)
	// The wait is outside of the gate, where it would keep other large heartbeats out.
	b.ops.AwaitRetryTopics(ctx, pending)
	return resp, err
}

// applyHeartbeat enters a client into its groups.
func (b *Broker) applyHeartbeat(c *remoting.Conn, cmd *remoting.Command, pending *ops.RetryTopics) (*remoting.Command, error) {
	var hb remoting.Heartbeat
	if err := remoting.DecodeBody(cmd.Body, &hb); err != nil {
		return nil, err
	}
	if err := b.clients.Check(c, &hb); err != nil {
		return nil, err
	}
	consumers := hb.Consumers[:0:0]
	for _, cd := range hb.Consumers {
		err := b.ops.PrepareGroup(cd.GroupName, cd.UnitMode, pending)
		if errors.Is(err, ops.ErrNoGroup) {
			b.log.Warn("heartbeat of a group that does not exist", "group", cd.GroupName, "client", hb.ClientID)
			continue
		}
		if err != nil {
			return nil, err
		}
		if !hb.WithoutSub {
			if err := b.filters.Register(cd.GroupName, cd.Subscriptions); err != nil {
				// Its pulls are answered with the reason.
				b.log.Warn("filter of a consumer group", "group", cd.GroupName, "client", hb.ClientID, "err", err)
			}
		}
		consumers = append(consumers, cd)
	}
	hb.Consumers = consumers
	to, err := b.clients.Heartbeat(c, cmd.Language, cmd.Version, &hb)
	if err != nil {
		return nil, err
	}
	return handler.HeaderResponse(&to), nil
}

// unregisterClient answers 35 UNREGISTER_CLIENT.
func (b *Broker) unregisterClient(_ context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var h remoting.UnregisterClientRequest
	if err := remoting.DecodeHeader(cmd.Ext, &h); err != nil {
		return nil, err
	}
	b.clients.Unregister(c, &h)
	return handler.Success(), nil
}

// consumerList answers 38 GET_CONSUMER_LIST_BY_GROUP, from which each member
// computes which queues are its own.
func (b *Broker) consumerList(_ context.Context, h *remoting.ConsumerGroupRequest) (*remoting.Command, error) {
	ids := b.clients.Members.ClientIDs(h.ConsumerGroup)
	if len(ids) == 0 {
		return nil, remoting.Errorf(remoting.CodeSystemError, "no consumer for this group, %s", h.ConsumerGroup)
	}
	return handler.BodyResponse(&remoting.ConsumerList{ConsumerIDs: ids}), nil
}

// checkClientConfig answers 46 CHECK_CLIENT_CONFIG, which validates a filter
// expression.
func (b *Broker) checkClientConfig(_ context.Context, body *remoting.CheckClient) (*remoting.Command, error) {
	return handler.Success(), b.ops.CheckExpression(body.Subscription.ExpressionType, body.Subscription.SubString)
}

// lockQueues answers 41 LOCK_BATCH_MQ.
func (b *Broker) lockQueues(_ context.Context, body *remoting.LockBatch) (*remoting.Command, error) {
	got, err := b.clients.Locks.TryLock(body)
	if err != nil {
		return nil, err
	}
	return handler.BodyResponse(&remoting.LockBatchResult{Locked: got}), nil
}

// unlockQueues answers 42 UNLOCK_BATCH_MQ.
func (b *Broker) unlockQueues(_ context.Context, body *remoting.LockBatch) (*remoting.Command, error) {
	if err := b.clients.Locks.Unlock(body); err != nil {
		return nil, err
	}
	return handler.Success(), nil
}
