package metadata

import (
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/remoting"
)

// AttrReserveTime is the attribute that says for how many hours a topic keeps its messages.
const AttrReserveTime = "reserve.time"

// The attributes of a group for which expiry waits. RocketMQ does not have them.
const (
	attrKeepUnread       = "keep.unread"
	attrKeepUnreadTopics = "keep.unread.topics"
	topicSeparator       = ":" // a comma separates attributes
)

// topicFlagReserveTime is the bit of a topic's system flag that puts its reserve.time into effect.
//
// Java brokers and early releases stored that attribute and ignored it. Honouring such a value
// would delete messages at an upgrade, so only an update that sets the attribute sets the bit.
// The bit is saved and replicated with the attribute, and those programs clear it with an update.
const topicFlagReserveTime = 1 << 16

// ReserveHours returns the reserve.time of a topic, or 0 if none is in effect.
func ReserveHours(c *remoting.TopicConfig) int64 {
	if c.TopicSysFlag&topicFlagReserveTime == 0 {
		return 0
	}
	return HoursOf(c.Attributes[AttrReserveTime])
}

// OwnHours returns after how many hours a topic's messages end at a broker with this
// fileReservedTime, or 0 if its reserve.time does not say. Unlike ReserveHours it honours a value
// that was stored without effect, if that only keeps messages for longer.
func OwnHours(c *remoting.TopicConfig, reserved int64) int64 {
	if asked := HoursOf(c.Attributes[AttrReserveTime]); asked > reserved && !IsCompacted(c) {
		return asked
	}
	return ReserveHours(c)
}

// HoursOf returns the hours that a value of reserve.time asks for, or 0 for the broker's time.
func HoursOf(value string) int64 {
	hours, err := strconv.ParseInt(value, 10, 64)
	if err != nil {
		return 0
	}
	return max(hours, 0)
}

// markReserveTime decides about topicFlagReserveTime, whatever a request has said about it.
func markReserveTime(c *remoting.TopicConfig, wasSetHere bool) {
	c.TopicSysFlag &^= topicFlagReserveTime
	if wasSetHere && HoursOf(c.Attributes[AttrReserveTime]) > 0 {
		c.TopicSysFlag |= topicFlagReserveTime
	}
}

// ReserveTimes returns the ReserveHours of the topics that have some.
func (t *Topics) ReserveTimes() map[string]int64 {
	all := make(map[string]int64)
	for name, e := range t.table.all() {
		if hours := ReserveHours(&e.config); hours > 0 && !t.IsSystem(name) {
			all[name] = hours
		}
	}
	return all
}

// KeepingUnread returns the groups for which expiry waits, each with the topics to which it
// limits that, or with none.
func (g *Groups) KeepingUnread() map[string][]string {
	all := make(map[string][]string)
	for name, e := range g.table.all() {
		if only, keeps := KeepsUnread(&e.config); keeps {
			all[name] = only
		}
	}
	return all
}

// KeepsUnread is KeepingUnread for one group.
func KeepsUnread(g *remoting.GroupConfig) (only []string, keeps bool) {
	said := g.Attributes[attrKeepUnread]
	if implied := said == "" && g.Attributes[attrKeepUnreadTopics] != ""; !implied && !strings.EqualFold(said, "true") {
		return nil, false
	}
	return slices.DeleteFunc(strings.Split(g.Attributes[attrKeepUnreadTopics], topicSeparator), func(topic string) bool { return topic == "" }), true
}

func checkTopicList(value string) error {
	for topic := range strings.SplitSeq(value, topicSeparator) {
		if err := ValidTopic(topic); err != nil {
			return invalid(err.Error(), "; separate topics by ", strconv.Quote(topicSeparator))
		}
	}
	return nil
}

// Readers returns, by topic, the groups with offsets there for which match is true.
func (o *Offsets) Readers(match func(group, topic string) bool) map[string][]string {
	readers := make(map[string][]string)
	for i := range o.shards {
		s := &o.shards[i]
		s.RLock()
		for p := range s.pairs {
			if match(p.group, p.topic) {
				readers[p.topic] = append(readers[p.topic], p.group)
			}
		}
		s.RUnlock()
	}
	return readers
}
