package proxy

import (
	"context"

	"github.com/gantrymq/gantry/internal/api/grpcapi"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// A liteClient names a lite consumer as brokers do.
type liteClient struct{ group, id string }

func (b remote) PopLite(ctx context.Context, req ops.LitePopRequest) (popwire.Result, error) {
	cmd := remoting.NewRequest(remoting.ReqPopLiteMessage, &remoting.PopLiteRequest{
		ClientID: req.ClientID, ConsumerGroup: req.Group, Topic: req.Topic, MaxMsgNum: int32(req.MaxMessages),
		InvisibleTime: req.Invisible.Milliseconds(), PollTime: req.Wait.Milliseconds(), AttemptID: req.AttemptID,
	})
	// A Java broker ignores the following fields.
	cmd.Ext.Set("expType", req.ExpressionType)
	cmd.Ext.Set("exp", req.Expression)
	if req.CanResubscribe {
		cmd.Ext.Set(ownfield.CanResubscribe, "true")
	}
	return b.pop(ctx, cmd, req.Group, req.Wait, func(resp *remoting.Command) (popwire.Result, error) {
		return client.DecodeLitePop(resp, b.name, req.Topic)
	})
}

func (b remote) SubscribeLite(ctx context.Context, c *grpcapi.Client, sub *lite.Subscription) error {
	key, clients := liteClient{sub.Group, sub.ClientID}, &b.cluster.liteClients
	if former, _ := clients.Swap(key, c); former != c {
		context.AfterFunc(c.Context(), func() { clients.CompareAndDelete(key, c) })
	}
	req := remoting.NewRequest(remoting.ReqLiteSubscriptionCtl, nil)
	req.Body = remoting.EncodeBody(&remoting.LiteSubscriptions{Changes: []remoting.LiteSubscription{{
		Action: sub.Action, ClientID: sub.ClientID, Group: sub.Group, Topic: sub.Topic, LiteTopics: sub.LiteTopics, Offset: (*remoting.OffsetOption)(sub.Offset),
	}}})
	_, err := b.call(ctx, req)
	return err
}

// takingNotices returns opts with a handler for 200073 NOTIFY_UNSUBSCRIBE_LITE, which a broker
// sends on the connection that the subscription came from.
func (c *Cluster) takingNotices(opts remoting.ClientOptions) remoting.ClientOptions {
	opts.Mux = remoting.NewMux()
	opts.Mux.Handle(handler.WithHeader(func(_ context.Context, h *remoting.UnsubscribeLiteRequest) (*remoting.Command, error) {
		if consumer, ok := c.liteClients.Load(liteClient{h.ConsumerGroup, h.ClientID}); ok {
			consumer.(*grpcapi.Client).Displace(h.LiteTopic)
		}
		return handler.Success(), nil
	}), remoting.ReqNotifyUnsubscribeLite)
	return opts
}
