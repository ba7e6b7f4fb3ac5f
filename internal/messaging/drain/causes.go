package drain

import (
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// waitingFor returns the item for messages that a group has yet to consume.
func (v *inventory) waitingFor(kind drainwire.Kind, topic, group string) drainwire.Item {
	_, online := v.env.Clients.Members.Group(group)
	static := v.env.Static.Get(topic)
	return drainwire.Item{
		Kind: kind, Topic: topic, Group: group, Abandoned: !online, Paused: v.env.Limits.Group(group).Status().Paused,
		Cause: v.whyRefused(group, topic), NoSeek: static != nil && static.HasMoved(),
	}
}

// whyRefused says why the broker would not let a group read a topic, or returns "".
func (v *inventory) whyRefused(group, topic string) drainwire.Cause {
	g, hasGroup := v.env.Groups.Get(group)
	t, hasTopic := v.env.Topics.Get(topic)
	switch {
	case !v.env.IsReadable():
		return drainwire.BrokerUnreadable
	case !hasGroup:
		return drainwire.NoGroup
	case !g.ConsumeEnable:
		return drainwire.GroupDisabled
	case v.env.Groups.IsForbidden(group, topic, remoting.PermRead):
		return drainwire.GroupForbidden
	case !hasTopic || t.Perm&remoting.PermRead != 0:
		return ""
	case t.Perm&remoting.PermWrite != 0:
		return drainwire.TopicWriteOnly
	}
	return drainwire.TopicClosed
}

// addUnread adds what the group of an item has not read in the queues of its topic.
func (v *inventory) addUnread(item drainwire.Item, queues []storedQueue) {
	count := v.unread(item.Group, item.Topic, queues)
	if count == 0 {
		return
	}
	needed, rate := v.readQueuesNeeded(item.Group, item.Topic, queues), int64(v.env.Limits.Group(item.Group).Status().Rate)
	switch {
	case item.Cause != "":
	case needed > 0:
		item.Cause, item.Queues = drainwire.BeyondReadQueues, needed
	case rate > 0 && !item.Abandoned && count*1000/rate >= drainwire.Far.Milliseconds():
		item.Cause, item.WaitMs = drainwire.GroupRate, count*1000/rate
	}
	v.add(item, count)
}

// readQueuesNeeded returns how many read queues a topic needs for a group to reach all its unread
// messages, or 0 if it has enough. Neither a consumer nor a seek reaches a queue beyond them.
func (v *inventory) readQueuesNeeded(group, topic string, queues []storedQueue) (needed int32) {
	t, exists := v.env.Topics.Get(topic)
	for i, q := range queues {
		if exists && q.id >= t.ReadQueueNums && v.unread(group, topic, queues[i:i+1]) > 0 {
			needed = max(needed, q.id+1)
		}
	}
	return needed
}

// isPlainLight reports whether a name is that of an LMQ without a parent topic, which has no route.
func isPlainLight(name string) bool {
	_, _, isLite := message.ParseLiteQueue(name)
	return message.IsLight(name) && !isLite
}
