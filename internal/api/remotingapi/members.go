package remotingapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/changes"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// NotifyConsumer sends 40 NOTIFY_CONSUMER_IDS_CHANGED. It is membership.Options.Notify.
func NotifyConsumer(conn membership.Conn, group string) {
	req := remoting.NewRequest(remoting.ReqNotifyConsumerIDsChanged, &remoting.ConsumerGroupRequest{ConsumerGroup: group})
	_ = conn.(askable).InvokeOneway(req) // it fails when the connection has closed
}

// ConnectionClosed removes a client at once, so that its group can rebalance.
func (a *API) ConnectionClosed(c *remoting.Conn, _ error) {
	a.Ops.DropPulls(c.Context())
	a.Clients.ConnClosed(c)
}

// heartBeat answers 34 HEART_BEAT (upstream: ClientManageProcessor).
func (a *API) heartBeat(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var pending changes.RetryTopics
	resp, err := a.gated(func(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
		return a.applyHeartbeat(c, cmd, &pending)
	})(ctx, c, cmd)
	// The waits are outside of the gate, where they would keep other large heartbeats out.
	a.Ops.Changes().AwaitRetryTopics(ctx, pending)
	if err == nil {
		a.Ops.Subscriptions().AwaitInquiries()
	}
	return resp, err
}

// applyHeartbeat enters a client into its groups. An entry that fails is left out and reported. The
// heartbeat fails with it only if it has no other.
func (a *API) applyHeartbeat(c *remoting.Conn, cmd *remoting.Command, pending *changes.RetryTopics) (*remoting.Command, error) {
	var hb remoting.Heartbeat
	if err := remoting.DecodeBody(cmd.Body, &hb); err != nil {
		return nil, err
	}
	nameless := dropNameless(&hb)
	failure := membership.DropInvalid(&hb)
	c.SetClientID(hb.ClientID)
	asksAgain := a.noteLeftOut(c, cmd, hb.ClientID)
	if err := a.Clients.Check(c, &hb); err != nil {
		return nil, err
	}
	consumers := hb.Consumers[:0:0]
	for _, cd := range hb.Consumers {
		if hb.WithoutSub && !a.mayReadTopicsOf(c, cd.GroupName) {
			asksAgain = true
			continue
		}
		a.Ops.Changes().AdoptGroup(cd.GroupName, groupTraits(cmd))
		err := a.Ops.Changes().PrepareGroup(cd.GroupName, cd.UnitMode, pending)
		if errors.Is(err, ops.ErrNoGroup) {
			a.heartbeats.Note(a.Log, slog.LevelWarn, cd.GroupName, "heartbeat of a group that does not exist", "group", cd.GroupName, "client", hb.ClientID)
			a.noteUnknownGroup(c, hb.ClientID, &cd)
			continue
		}
		if err != nil {
			a.heartbeats.Note(a.Log, slog.LevelWarn, cd.GroupName, "a consumer is left out of its heartbeat", "group", cd.GroupName, "client", hb.ClientID, "err", err)
			failure = cmp.Or(failure, err)
			continue
		}
		if !hb.WithoutSub {
			if err := a.Filters.Register(cd.GroupName, cd.Subscriptions); err != nil {
				// Its pulls are answered with the reason.
				a.heartbeats.Note(a.Log, slog.LevelWarn, cd.GroupName+err.Error(), "filter of a consumer group", "group", cd.GroupName, "client", hb.ClientID, "err", err)
			}
		}
		for _, sub := range cd.Subscriptions[:min(len(cd.Subscriptions), maxNoted)] {
			a.noteNamespace(c, cmd, sub.Topic)
		}
		consumers = append(consumers, cd)
	}
	hb.Consumers = consumers
	if failure != nil && len(hb.Consumers)+len(hb.Producers) == 0 {
		return nil, failure
	}
	client := membership.Client{Language: cmd.Language, Version: cmd.Version, GRPC: cmd.Ext.Value(ownfield.Protocol) == "grpc"}
	if client.GRPC {
		client.Describe(cmd.Ext.Value(ownfield.ClientKind), cmd.Ext.Value(ownfield.ClientVersion))
		client.SetUser(cmd.Ext.Value(ownfield.ClientUser))
	}
	to, err := a.Clients.HeartbeatOf(c, client, &hb)
	if err != nil {
		return nil, err
	}
	for i := range consumers {
		a.Ops.AfterHeartbeat(consumers[i].GroupName)
	}
	a.noteForTunnel(c, cmd, &hb)
	// Otherwise the client would go on to heartbeats without subscriptions, which do not show what is
	// wrong with an entry.
	if asksAgain || failure != nil {
		to.SubChanged = "true"
	}
	resp := handler.HeaderResponse(&to)
	if fault := cmp.Or(nameless, markFault(failure)); fault != nil {
		resp.SetFault(fault)
	}
	return resp, nil
}

// mayReadTopicsOf reports whether a client may read the topics that a group subscribes to. Access
// control cannot tell that from a heartbeat without subscriptions.
func (a *API) mayReadTopicsOf(c *remoting.Conn, group string) bool {
	if a.Access == nil {
		return true
	}
	return !slices.ContainsFunc(a.Clients.Members.SubscribedTopics(group), func(topic string) bool {
		return a.Access.CheckClient(c, access.Topic(topic, access.Sub)) != nil
	})
}

// dropNameless removes the entries of a heartbeat that name no group or topic, so that they do not
// keep the client's other consumers out. It returns the fault to report. A producer without a
// group is none, since a send needs no group.
func dropNameless(hb *remoting.Heartbeat) (fault error) {
	drop := func(name, field string) bool {
		if name == "" {
			fault = malformed.In(field, errNameless)
		}
		return name == ""
	}
	hb.Producers = slices.DeleteFunc(hb.Producers, func(p remoting.ProducerData) bool { return p.GroupName == "" })
	hb.Consumers = slices.DeleteFunc(hb.Consumers, func(c remoting.ConsumerData) bool { return drop(c.GroupName, "consumerDataSet.groupName") })
	for i := range hb.Consumers {
		c := &hb.Consumers[i]
		c.Subscriptions = slices.DeleteFunc(c.Subscriptions, func(s remoting.Subscription) bool { return drop(s.Topic, "subscriptionDataSet.topic") })
	}
	return fault
}

var errNameless = errors.New("an entry of the heartbeat is left out, since this name is missing")

// unregisterClient answers 35 UNREGISTER_CLIENT.
func (a *API) unregisterClient(_ context.Context, c *remoting.Conn, _ *remoting.Command, h *remoting.UnregisterClientRequest) (*remoting.Command, error) {
	a.Clients.Unregister(c, h)
	return handler.Success(), nil
}

// consumerList answers 38 GET_CONSUMER_LIST_BY_GROUP, from which each member
// computes which queues are its own.
func (a *API) consumerList(_ context.Context, h *remoting.ConsumerGroupRequest) (*remoting.Command, error) {
	ids := a.Clients.Members.ClientIDs(h.ConsumerGroup)
	if len(ids) == 0 {
		return nil, remoting.Errorf(remoting.CodeSystemError, "no consumer for this group, %s", h.ConsumerGroup)
	}
	return handler.BodyResponse(&remoting.ConsumerList{ConsumerIDs: ids}), nil
}

// checkClientConfig answers 46 CHECK_CLIENT_CONFIG, which validates a filter
// expression.
func (a *API) checkClientConfig(_ context.Context, body *remoting.CheckClient) (*remoting.Command, error) {
	return handler.Success(), a.Ops.CheckExpression(body.Subscription.ExpressionType, body.Subscription.SubString)
}

// lockQueues answers 41 LOCK_BATCH_MQ.
func (a *API) lockQueues(_ context.Context, body *remoting.LockBatch) (*remoting.Command, error) {
	got, err := a.Clients.Locks.TryLock(body)
	return bodyOrError(&remoting.LockBatchResult{Locked: got}, err)
}

// unlockQueues answers 42 UNLOCK_BATCH_MQ.
func (a *API) unlockQueues(_ context.Context, body *remoting.LockBatch) (*remoting.Command, error) {
	return handler.Success(), a.Clients.Locks.Unlock(body)
}

// groupTraits returns what a request says about a group that the broker may have to create.
func groupTraits(cmd *remoting.Command) metadata.GroupTraits {
	byKey := cmd.Ext.Value(ownfield.OrderedByKey) == "true"
	return metadata.GroupTraits{
		Ordered: cmd.Ext.Value(ownfield.Ordered) == "true" && !byKey, ByKey: byKey, ByTopic: cmd.Ext.Value(ownfield.OrderedByKey) == metadata.OrderOfTopic,
	}
}
