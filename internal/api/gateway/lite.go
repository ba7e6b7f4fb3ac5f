package gateway

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// quotaSlack is by how many names a request may exceed the quota of a client, as in RocketMQ.
// Concurrent calls of a client can pass its own check together.
const quotaSlack = 300

func (gw *Gateway) checkLiteName(name string) error {
	if most := gw.opts.Lite.NameLength; name == "" || len(name) > most || !base.IsPlainName(name) || strings.ContainsAny(name, "%|") {
		return Reject(IllegalLiteTopic, "the lite topic %.100q must have 1 to %d of the characters A-Z a-z 0-9 _ -", name, most)
	}
	return nil
}

// checkBinding rejects a group that does not consume the lite topics of parent.
func checkBinding(config *remoting.GroupConfig, parent string) (metadata.LiteGroup, error) {
	g, ok := metadata.LiteGroupOf(config)
	if !ok || g.Parent != parent {
		return g, Reject(IllegalTopic, "group %s does not consume the lite topics of %s: its attribute lite.bind.topic is %q", config.GroupName, parent, g.Parent)
	}
	return g, nil
}

// NoteLite is called when c has said that it is a lite consumer.
func (c *Client) NoteLite() { c.lite.declared.Store(true) }

// CheckLiteConsumer takes whether c declares itself a lite consumer, and rejects one whose type or topics do not fit its group.
func (gw *Gateway) CheckLiteConsumer(ctx context.Context, c *Client, declared bool, group string, topics []string) error {
	c.lite.declared.Store(declared)
	config, err := gw.GroupOrDefaults(ctx, group)
	if err != nil {
		return err
	}
	switch _, bound := metadata.LiteGroupOf(config); {
	case bound && !declared:
		return Reject(IllegalConsumerGroup, "group %s has the attribute lite.bind.topic, so it is for lite consumers only", config.GroupName)
	case declared && !bound:
		return Reject(IllegalConsumerGroup, "a lite consumer needs a group with the attribute lite.bind.topic, which %s does not have", config.GroupName)
	case declared:
		for _, topic := range topics {
			if _, err := checkBinding(config, topic); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkLiteReceive reports whether a receive is for lite topics. The group decides, because the
// client's settings may have gone to another server. But a lite consumer whose group has lost its
// binding is rejected; it would get the messages of all lite topics.
func (gw *Gateway) checkLiteReceive(r *Receive, config *remoting.GroupConfig) (bool, error) {
	if _, bound := metadata.LiteGroupOf(config); !bound && !r.client.lite.declared.Load() {
		return false, nil
	}
	if !r.req.TakesLite {
		return true, Reject(Unsupported, "group %s consumes lite topics, which needs a gRPC client", r.Group)
	}
	if r.client.holdsTooManyLite() {
		base.Signal(gw.leases.wake) // some may have been settled through another server
		return true, Reject(Forbidden, "the client has more than %d unacknowledged messages (maxLiteRenewNumPerChannel)", gw.opts.Lite.Held)
	}
	_, err := checkBinding(config, r.Topic)
	return true, err
}

// SubscribeLite changes the lite topics of a client at all brokers of their parent. It fills in the client id of sub.
func (gw *Gateway) SubscribeLite(ctx context.Context, c *Client, sub *lite.Subscription) error {
	sub.ClientID = c.memberID()
	if err := gw.checkLiteChange(ctx, sub); err != nil {
		return err
	}
	return c.lite.change(sub, func() error { return gw.tellBrokers(ctx, c, sub) })
}

// checkLiteChange checks sub, and takes out the names that no lite topic can have.
func (gw *Gateway) checkLiteChange(ctx context.Context, sub *lite.Subscription) error {
	config, err := gw.GroupOrDefaults(ctx, sub.Group)
	if err != nil {
		return err
	}
	g, err := checkBinding(config, sub.Topic)
	if err != nil {
		return err
	}
	if n := len(sub.LiteTopics); n-quotaSlack > g.Quota {
		return Reject(LiteSubscriptionQuotaExceeded, "%d lite topics, but the attribute lite.sub.client.quota of group %s is %d", n, sub.Group, g.Quota)
	}
	if sub.Action != lite.PartialAdd {
		sub.LiteTopics = slices.DeleteFunc(sub.LiteTopics, func(name string) bool {
			return g.Wildcard || !metadata.ValidLightName(message.LiteQueue(sub.Topic, name))
		})
		return nil
	}
	for _, name := range sub.LiteTopics {
		if err := gw.checkLiteName(name); err != nil {
			return err
		}
	}
	if most := gw.opts.Lite.AddsPerSecond; gw.liteAdds.count() > most {
		return Reject(TooManyRequests, "more than %d subscriptions in a second (maxSyncLiteSubscriptionRate)", most)
	}
	return nil
}

// tellBrokers passes a change to the brokers of the parent. A broker without a master gets the
// whole set later, so it is waited for only if the change moves an offset.
func (gw *Gateway) tellBrokers(ctx context.Context, c *Client, sub *lite.Subscription) error {
	route, err := gw.opts.Cluster.Route(ctx, sub.Topic)
	if err != nil {
		return err
	}
	if sub.Offset == nil {
		route.Brokers = route.present(route.Brokers)
	}
	errs := make([]error, len(route.Brokers))
	var telling sync.WaitGroup
	for i, q := range route.Brokers {
		telling.Go(func() {
			errs[i] = gw.atMaster(ctx, q.BrokerName, func(b Broker) error { return b.SubscribeLite(ctx, c, sub) })
		})
	}
	telling.Wait()
	return cmp.Or(errs...)
}

// unsubscribeLite ends the subscriptions of a client that says that it ends. Those of a client that
// falls silent are left to the brokers, since it may be calling other servers.
func (gw *Gateway) unsubscribeLite(ctx context.Context, c *Client) {
	if sub := c.lite.subscriber(); sub.Group != "" {
		sub.Action = lite.CompleteRemove
		_ = gw.tellBrokers(ctx, c, &sub) // brokers forget a silent client
	}
}

// perSecond counts events in each second of the clock.
type perSecond struct {
	mu     sync.Mutex
	second int64
	n      int
}

// count adds an event and returns the number in this second.
func (p *perSecond) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now().Unix(); now != p.second {
		p.second, p.n = now, 0
	}
	p.n++
	return p.n
}
