package grpcapi

import (
	"context"
	"math"
	"slices"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// checkClientType rejects the kinds of clients that are not served.
func checkClientType(t pb.ClientType) error {
	switch t {
	case pb.ClientType_CLIENT_TYPE_UNSPECIFIED, pb.ClientType_PRODUCER, pb.ClientType_PUSH_CONSUMER, pb.ClientType_SIMPLE_CONSUMER,
		pb.ClientType_LITE_PUSH_CONSUMER, pb.ClientType_LITE_SIMPLE_CONSUMER:
		return nil
	}
	return gateway.Reject(gateway.UnrecognizedClientType, "client type %v is not supported; producers, push consumers and simple consumers are", t)
}

func isPush(t pb.ClientType) bool {
	return t == pb.ClientType_PUSH_CONSUMER || t == pb.ClientType_LITE_PUSH_CONSUMER
}

// languageOf returns the language that a header or the settings name.
func languageOf(name string) remoting.Language {
	switch l := remoting.ParseLanguage(name); {
	case name == pb.Language_GOLANG.String():
		return remoting.LanguageGo
	case name == pb.Language_DOT_NET.String():
		return remoting.LanguageDotNet
	case l == remoting.LanguageUnknown:
		return remoting.LanguageOther
	default:
		return l
	}
}

// declarationOf checks the topics and the group in the settings of a client. A producer
// is rejected only if it may send to none of its topics: the Go client also lists those
// to which a send has failed, and needs its stream for the transactions of the others.
func (s *Server) declarationOf(c call, settings *pb.Settings) (d gateway.Declaration, err error) {
	if err := checkClientType(settings.GetClientType()); err != nil {
		return d, err
	}
	var denial error
	for _, resource := range settings.GetPublishing().GetTopics() {
		if topic, err := c.topic(resource, access.Pub); err == nil {
			d.Publishes = append(d.Publishes, topic)
		} else {
			denial = err
		}
	}
	if denial != nil && len(d.Publishes) == 0 {
		return d, denial
	}
	if len(d.Publishes) > 0 { // it has asked for their routes just before
		s.shared.Refused.NoteProducer(c.From, refused.NoQueue)
	}
	consumer := settings.GetSubscription()
	if consumer == nil {
		return d, nil
	}
	group, err := c.group(consumer.Group)
	if err != nil {
		return d, err
	}
	d.Group, d.Push = group, isPush(settings.GetClientType())
	for _, entry := range consumer.Subscriptions {
		topic, err := c.topic(entry.Topic, access.Sub)
		if err != nil {
			return d, err
		}
		if sub, err := membership.NewSubscription(topic, entry.Expression.GetExpression(), expressionType(entry.Expression)); err == nil { // a receive reports the error
			d.Subscriptions = append(d.Subscriptions, sub.Data())
		}
	}
	return d, nil
}

// completeSettings returns the settings of a client with the server's part filled in.
func (s *Server) completeSettings(ctx context.Context, c *gateway.Client, own *pb.Settings) (*pb.Settings, error) {
	settings := proto.CloneOf(own)
	settings.Metric = new(pb.Metric)
	if p := settings.GetPublishing(); p != nil {
		p.MaxBodySize, p.ValidateMessageType = int32(s.gateway.MaxBodySize()), true
		settings.BackoffPolicy = &pb.RetryPolicy{MaxAttempts: 3, Strategy: exponential(10*time.Millisecond, time.Second, 2)}
		return settings, nil
	}
	consumer, language := settings.GetSubscription(), settings.UserAgent.GetLanguage()
	group, err := s.gateway.GroupOf(ctx, c, consumer.Group.GetName(), "")
	if err != nil {
		return nil, err
	}
	consumer.Fifo = new(group.ConsumeMessageOrderly)
	consumer.LongPollingTimeout = durationpb.New(gateway.MaxPollingTime)
	consumer.ReceiveBatchSize = new(int32(gateway.MaxReceived))
	if !consumer.GetFifo() && language == pb.Language_JAVA { // it asks for no more than its cache has room for
		*consumer.ReceiveBatchSize = gateway.MaxPushReceived
	}
	if group.ConsumeMessageOrderly && language == pb.Language_GOLANG {
		// After a failure the Go client continues with the rest of the batch.
		*consumer.ReceiveBatchSize = 1
	}
	if g, ok := metadata.LiteGroupOf(group); ok {
		consumer.LiteSubscriptionQuota, consumer.MaxLiteTopicSize = new(int32(g.Quota)), new(int32(s.shared.Lite.NameLength))
	}
	settings.BackoffPolicy = backoff(group, c)
	return settings, nil
}

// backoff returns the retry policy of a group in the form that a client obeys. Given an
// exponential policy, the Python client ignores the number of attempts.
func backoff(g *remoting.GroupConfig, c *gateway.Client) *pb.RetryPolicy {
	p, policy := metadata.RetryPolicyOf(g), &pb.RetryPolicy{MaxAttempts: gateway.MaxAttempts(g)}
	switch {
	case c.IsUpTo(remoting.LanguageNodeJS, 1, 0, 8):
		policy.Strategy = backoffOfOldNode(g)
	case p.IsExponential && c.Language() != remoting.LanguagePython:
		policy.Strategy = exponential(gateway.RetryTime(p.Initial), gateway.RetryTime(p.Max), p.Multiplier)
	default:
		list := new(pb.CustomizedBackoff)
		for _, ms := range gateway.RetryTimes(g) {
			list.Next = append(list.Next, durationpb.New(gateway.RetryTime(ms)))
		}
		policy.Strategy = &pb.RetryPolicy_CustomizedBackoff{CustomizedBackoff: list}
	}
	return policy
}

// backoffOfOldNode works around two bugs of Node's client up to 1.0.8. Given a list of times, it makes one
// attempt only, so a list becomes the exponential policy that has the same first time, and reaches the
// longest at the same retry. And it takes the seconds of that policy for milliseconds.
func backoffOfOldNode(g *remoting.GroupConfig) *pb.RetryPolicy_ExponentialBackoff {
	p := metadata.RetryPolicyOf(g)
	if !p.IsExponential {
		times := gateway.RetryTimes(g)
		longest := slices.Max(times)
		p.Initial, p.Max, p.Multiplier = max(times[0], 1), longest, 1 // 0 would never grow
		if steps := slices.Index(times, longest); steps > 0 {
			p.Multiplier = math.Pow(float64(p.Max)/float64(p.Initial), 1/float64(steps))
		}
	}
	return exponential(1000*gateway.RetryTime(p.Initial), 1000*gateway.RetryTime(p.Max), p.Multiplier)
}

func exponential(initial, most time.Duration, multiplier float64) *pb.RetryPolicy_ExponentialBackoff {
	return &pb.RetryPolicy_ExponentialBackoff{ExponentialBackoff: &pb.ExponentialBackoff{
		Initial: durationpb.New(initial), Max: durationpb.New(most), Multiplier: float32(multiplier),
	}}
}
