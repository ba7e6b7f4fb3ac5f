package ops

import (
	"log/slog"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// HasLeft reports whether a group is online and subscribes to other topics only.
// The group keeps its offsets in such a topic, but they do not count as lag. Retries that are unread
// or in flight always count: the group has failed on these messages, and has not given them up.
func (b *Broker) HasLeft(group, topic string) bool {
	if metadata.IsRetryTopic(topic) && popwire.IsRetryTopicOf(group, topic) && (b.retries.HasUnread(group, topic) || b.hasInFlight(group, topic)) {
		return false
	}
	topic, _ = popwire.Origin(group, b.subscribedAs(group, topic))
	g, online := b.env.Clients.Members.Group(group)
	return online && g.Subscriptions > 0 && b.env.Clients.Members.Subscription(group, topic) == nil
}

func (b *Broker) hasInFlight(group, topic string) bool {
	config, ok := b.env.Topics.Get(topic)
	if !ok {
		return false
	}
	for id := range config.ReadQueueNums {
		if b.Pops().InFlight(group, topic, id).Count > 0 {
			return true
		}
	}
	return false
}

// UnorderedFIFO is the warning for a group that takes the messages of a FIFO topic in any order.
const UnorderedFIFO = `a group that is not ordered consumes a FIFO topic, and gets its messages in any order; see "gantry group update --order key"`

// IsOrderedByKey reports whether a group gets the messages of a topic in order by key.
func (b *Broker) IsOrderedByKey(group *remoting.GroupConfig, topic string) bool {
	if !metadata.FollowsTopics(group) {
		return metadata.IsOrderedByKey(group)
	}
	config, ok := b.env.Topics.Get(topic)
	return ok && metadata.IsFIFO(config)
}

// warnOfDisorder logs an unordered pop of a FIFO topic.
func (b *Broker) warnOfDisorder(group *remoting.GroupConfig, topic string) {
	if !metadata.KeepsOrder(group) && !metadata.IsBuiltInGroup(group.GroupName) {
		b.disorders.Note(b.env.Log, slog.LevelWarn, group.GroupName+"@"+topic, UnorderedFIFO, "group", group.GroupName, "topic", topic)
	}
}

// dropReaders forgets what the broker keeps in memory about the reads of deleted groups or topics.
func (b *Broker) dropReaders(match func(group, topic string) bool) {
	b.subs.Forget(match)
	b.dropPops(match)
	b.reads.Drop(match)
}
