package ops

import (
	"context"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/store"
)

// ExpireLiteTopics removes expired lite topics while the broker is the master, until ctx ends.
// Their subscriptions stay, so the message that creates one again is delivered at once.
func (b *Broker) ExpireLiteTopics(ctx context.Context) {
	expiry := lite.Expiry{TTL: b.liteTTL, LastStoreTime: b.env.Store.LastStoreTime}
	for b.light && base.Sleep(ctx, settings.LiteExpiryInterval.Of(b.env.Settings())) {
		if b.pops.CheckStarted() != nil || b.uptime() < settings.MinLiteTTL.Of(b.env.Settings()) {
			continue
		}
		expiry.IsUnread = b.unreadTest()
		expired := expiry.Check(ctx, b.env.Store.LightQueues(""), b.env.Now())
		if len(expired) == 0 {
			continue
		}
		err := b.Administer(ctx, func() error {
			return b.env.Store.RemoveIdleLightQueues(ctx, expired, func(names []string) error {
				b.env.Log.Info("expired lite topics removed", "count", len(names))
				return b.forgetLight(names)
			})
		})
		if err != nil && ctx.Err() == nil {
			b.env.Log.Warn("the removal of expired lite topics is incomplete", "err", err)
		}
	}
}

func (b *Broker) liteTTL(parent string) time.Duration {
	t, err := b.LiteParent(parent)
	if err != nil || metadata.LiteExpiration(t) <= 0 {
		return 0
	}
	return max(metadata.LiteExpiration(t), settings.MinLiteTTL.Of(b.env.Settings()))
}

// unreadTest returns a lite.Expiry.IsUnread for one check. It reports whether a bound group has not
// reached the end of a lite topic in which it has an offset or a subscriber. It asks the few bound
// groups, because finding the groups of an LMQ takes a walk through the offsets of many others.
func (b *Broker) unreadTest() func(parent string, q store.QueueInfo) bool {
	bound := make(map[string][]string)
	return func(parent string, q store.QueueInfo) bool {
		if _, known := bound[parent]; !known {
			bound[parent] = b.env.Groups.BoundTo(parent)
		}
		subscribers := b.lites.Subscribers(q.Topic)
		return slices.ContainsFunc(bound[parent], func(group string) bool {
			off, reads := b.env.Offsets.Query(group, q.Topic, 0)
			reads = reads || slices.ContainsFunc(subscribers, func(c lite.Client) bool { return c.Group == group })
			return reads && off < int64(q.MaxOffset)
		})
	}
}

// ExpireLiteClients forgets silent lite consumers until ctx ends. It also has wildcard groups look
// at all lite topics again, as other clients do whenever they repeat their set. That finds an
// offset which a commit has lowered.
func (b *Broker) ExpireLiteClients(ctx context.Context) {
	for b.light && base.Sleep(ctx, settings.LiteClientInterval.Of(b.env.Settings())) {
		b.lites.DropSilent(b.env.Now() - settings.LiteClientTimeout.Of(b.env.Settings()).Milliseconds())
		b.lites.Rescan(func(c lite.Client) bool { return c.ID == lite.Everyone })
	}
}
