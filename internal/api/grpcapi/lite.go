package grpcapi

import (
	"context"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/lite"
)

func isLite(t pb.ClientType) bool {
	return t == pb.ClientType_LITE_PUSH_CONSUMER || t == pb.ClientType_LITE_SIMPLE_CONSUMER
}

// SyncLiteSubscription changes the lite topics of a client at all brokers of their parent.
func (s service) SyncLiteSubscription(ctx context.Context, req *pb.SyncLiteSubscriptionRequest) *pb.SyncLiteSubscriptionResponse {
	return &pb.SyncLiteSubscriptionResponse{Status: s.handle(ctx, req, func(c call) error {
		defer c.noteLiteSubscription(req.Action == pb.LiteSubscriptionAction_COMPLETE_ADD)
		group, parent, err := c.consumes(req.Group, req.Topic)
		if err != nil {
			return err
		}
		return s.gateway.SubscribeLite(ctx, c.Client, &lite.Subscription{
			Action: req.Action.String(), Group: group, Topic: parent, LiteTopics: req.LiteTopicSet, Offset: offsetOption(req.OffsetOption),
		})
	})}
}

func offsetOption(o *pb.OffsetOption) *lite.OffsetOption {
	switch o := o.GetOffsetType().(type) {
	case *pb.OffsetOption_Policy_:
		return &lite.OffsetOption{Type: lite.OffsetByPolicy, Value: int64(o.Policy)}
	case *pb.OffsetOption_Offset:
		return &lite.OffsetOption{Type: lite.OffsetByNumber, Value: o.Offset}
	case *pb.OffsetOption_TailN:
		return &lite.OffsetOption{Type: lite.OffsetByTail, Value: o.TailN}
	case *pb.OffsetOption_Timestamp:
		return &lite.OffsetOption{Type: lite.OffsetByTimestamp, Value: o.Timestamp}
	}
	return nil
}

// checkLiteSettings rejects a consumer whose type or topic does not fit its group.
func (s *Server) checkLiteSettings(ctx context.Context, c *gateway.Client, settings *pb.Settings) error {
	consumer := settings.GetSubscription()
	if consumer == nil {
		return nil
	}
	var topics []string
	for _, entry := range consumer.Subscriptions {
		topics = append(topics, entry.Topic.GetName())
	}
	return s.gateway.CheckLiteConsumer(ctx, c, isLite(settings.GetClientType()), consumer.Group.GetName(), topics)
}
