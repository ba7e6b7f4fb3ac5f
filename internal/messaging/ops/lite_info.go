package ops

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// maxListed bounds the lite topics in one report.
const maxListed = 10_000

func listedPart[T any](list []T, n int32) []T {
	return list[:min(len(list), max(int(n), 0), maxListed)]
}

// expirationMinutes returns the attribute lite.topic.expiration, with -1 for never.
func expirationMinutes(t *remoting.TopicConfig) int32 {
	return cmp.Or(int32(metadata.LiteExpiration(t)/time.Minute), -1)
}

// BrokerLiteInfo reports on all lite topics of the broker.
func (b *Broker) BrokerLiteInfo() *remoting.BrokerLiteInfo {
	clients, pairs := b.lites.Len()
	info := &remoting.BrokerLiteInfo{
		StoreType: "default", MaxLMQs: int32(settings.MaxLMQs.Of(b.env.Settings())), LMQs: int32(b.env.Store.LightQueueCount()),
		Subscriptions: int32(pairs), EventMapSize: int32(clients), OrderInfos: int32(b.pops.LiteBatches()),
		QueueTableSize: int32(len(b.storedTopics())), OffsetTableSize: int32(len(b.env.Offsets.Table().OffsetTable)),
		Expirations: make(map[string]int64), Groups: make(map[string][]string),
	}
	for _, name := range b.env.Topics.LiteParents() {
		if t, err := b.liteParent(name); err == nil {
			info.Expirations[name] = int64(expirationMinutes(t))
		}
	}
	for _, name := range b.env.Groups.Names() {
		if g, err := b.liteGroup(name); err == nil {
			info.Groups[g.Parent] = append(info.Groups[g.Parent], name)
		}
	}
	return info
}

// ParentTopicInfo reports on a topic that has lite topics.
func (b *Broker) ParentTopicInfo(parent string) (*remoting.ParentTopicInfo, error) {
	t, err := b.liteParent(parent)
	if err != nil {
		return nil, err
	}
	return &remoting.ParentTopicInfo{
		Topic: parent, TTL: expirationMinutes(t), Groups: b.env.Groups.BoundTo(parent),
		LMQs: int32(b.env.Store.LightQueueCount()), LiteTopics: int32(len(b.liteTopics(parent))),
	}, nil
}

// LiteTopicInfo reports on a lite topic, which need not exist. ShardingToBroker depends on the
// route, and is left to the caller.
func (b *Broker) LiteTopicInfo(parent, name string) (*remoting.LiteTopicInfo, error) {
	_, parentErr := b.liteParent(parent)
	queue, err := liteQueue(parent, name)
	if err := cmp.Or(parentErr, err); err != nil {
		return nil, err
	}
	first, end := b.QueueRange(queue, 0)
	info := &remoting.LiteTopicInfo{ParentTopic: parent, LiteTopic: name, Offset: remoting.TopicOffset{
		MinOffset: int64(first), MaxOffset: int64(end), LastUpdateTimestamp: b.TimeAt(queue, 0, end-1),
	}}
	for _, c := range b.lites.Subscribers(queue) {
		info.Subscribers = append(info.Subscribers, remoting.LiteSubscriber{ClientID: cmp.Or(c.ID, "*"), Group: c.Group})
	}
	slices.SortFunc(info.Subscribers, func(x, y remoting.LiteSubscriber) int {
		return cmp.Or(cmp.Compare(x.Group, y.Group), cmp.Compare(x.ClientID, y.ClientID))
	})
	return info, nil
}

// LiteClientInfo reports on a client, with up to most of its lite topics.
func (b *Broker) LiteClientInfo(parent, group, id string, most int32) (*remoting.LiteClientInfo, error) {
	_, parentErr := b.liteParent(parent)
	c, _, err := b.liteClient(group, parent, id)
	if err := cmp.Or(parentErr, err); err != nil {
		return nil, err
	}
	info := &remoting.LiteClientInfo{ParentTopic: parent, Group: group, ClientID: id, LiteTopicCount: -1}
	if known, ok := b.lites.Describe(c); ok {
		slices.Sort(known.Queues)
		info.LastAccessTime, info.LastConsumeTime = known.Popped, known.Consumed
		info.LiteTopicCount, info.Queues = int32(len(known.Queues)), listedPart(known.Queues, most)
	}
	return info, nil
}

// LiteGroupInfo reports the lag of a group in one lite topic. If name is empty, it covers all in
// which the group has an offset, and lists the topK largest and oldest lags.
func (b *Broker) LiteGroupInfo(ctx context.Context, group, name string, topK int32) (*remoting.LiteGroupInfo, error) {
	g, err := b.liteGroup(group)
	if err != nil {
		return nil, err
	}
	info := &remoting.LiteGroupInfo{Group: group, ParentTopic: g.Parent, LiteTopic: name, EarliestUnconsumed: -1}
	if name != "" {
		b.addLiteOffset(info, message.LiteQueue(g.Parent, name))
		return info, nil
	}
	var lags []remoting.LiteLag
	for _, q := range b.liteTopics(g.Parent) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if lag := b.liteLag(group, q.Topic); lag.Lag > 0 {
			lags = append(lags, lag)
			info.TotalLag += lag.Lag
		}
	}
	slices.SortStableFunc(lags, func(x, y remoting.LiteLag) int { return cmp.Compare(y.Lag, x.Lag) })
	info.MostLagging = slices.Clone(listedPart(lags, topK))
	slices.SortStableFunc(lags, func(x, y remoting.LiteLag) int { return cmp.Compare(x.EarliestUnconsumed, y.EarliestUnconsumed) })
	info.LongestLagging = listedPart(lags, topK)
	if len(lags) > 0 {
		info.EarliestUnconsumed = lags[0].EarliestUnconsumed
	}
	return info, nil
}

func (b *Broker) liteLag(group, queue string) remoting.LiteLag {
	_, name, _ := message.ParseLiteQueue(queue)
	first, end := b.QueueRange(queue, 0)
	off, ok := b.env.Offsets.Query(group, queue, 0)
	if next := max(message.QueueOffset(off), first); ok && next < end {
		return remoting.LiteLag{LiteTopic: name, Lag: int64(end - next), EarliestUnconsumed: b.TimeAt(queue, 0, next)}
	}
	return remoting.LiteLag{LiteTopic: name, EarliestUnconsumed: -1}
}

func (b *Broker) addLiteOffset(info *remoting.LiteGroupInfo, queue string) {
	_, end := b.QueueRange(queue, 0)
	off, ok := b.env.Offsets.Query(info.Group, queue, 0)
	switch {
	case end == 0:
		info.TotalLag = -1
	case ok:
		lag := b.liteLag(info.Group, queue)
		info.TotalLag, info.EarliestUnconsumed = lag.Lag, lag.EarliestUnconsumed
		info.Offset = &remoting.ConsumeOffset{
			BrokerOffset: int64(end), ConsumerOffset: off, PullOffset: max(off, int64(b.InFlight(info.Group, queue, 0).End)),
			LastTimestamp: b.TimeAt(queue, 0, message.QueueOffset(off-1)),
		}
	}
}

// RescanLite has a client, or all of a group if id is empty, look at all its lite topics.
func (b *Broker) RescanLite(group, id string) error {
	g, err := b.liteGroup(group)
	if err == nil {
		b.lites.Rescan(func(c lite.Client) bool { return c.Group == group && (id == "" || c.ID == id || g.Wildcard) })
	}
	return err
}
