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
	expiry := lite.Expiry{TTL: b.liteTTL, LastStoreTime: b.env.Store.LastStoreTime, IsUnread: b.isUnread}
	for b.light && base.Sleep(ctx, settings.LiteExpiryInterval.Of(b.env.Settings())) {
		if b.pops.CheckStarted() != nil || b.uptime() < settings.MinLiteTTL.Of(b.env.Settings()) {
			continue
		}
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

// isUnread reports whether a bound group has not reached the end of a lite topic in which it has an
// offset or a subscriber.
func (b *Broker) isUnread(parent string, q store.QueueInfo) bool {
	groups := b.env.Offsets.Groups(q.Topic)
	for _, c := range b.lites.Subscribers(q.Topic) {
		groups = append(groups, c.Group)
	}
	return slices.ContainsFunc(groups, func(group string) bool {
		g, err := b.LiteGroup(group)
		off, _ := b.env.Offsets.Query(group, q.Topic, 0)
		return err == nil && g.Parent == parent && off < int64(q.MaxOffset)
	})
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
