package ops

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// An UnreadCount says how many messages of a topic have expired before a group read them.
type UnreadCount struct {
	Group, Topic string // as CountedAs gives them; both are empty for all beyond maxUnreadCounts
	Messages     int64
}

const (
	maxUnreadCounts = 1 << 14
	maxUnreadLines  = 1000 // in the log, for one expiry
)

// unreadState is what the broker remembers about messages that have ended unread.
type unreadState struct {
	incidents base.Incidents
	purging   sync.Map // has the topics that PurgeTopic is at, whose losses are no incidents

	removedAsSlave atomic.Int64

	mu      sync.Mutex
	expired map[groupTopic]int64
}

type groupTopic struct{ group, topic string }

// Expired implements store.Events.Expired.
func (b *Broker) Expired(ranges []store.Expiry) { b.reportUnread(b.queues.LeftLog(ranges)) }

// reportUnread logs and counts the messages that have ended before groups read them. A slave counts
// them apart, because its master serves the groups and may still have the messages. After a
// fail-over nobody else would tell of that loss.
func (b *Broker) reportUnread(ranges []store.Expiry) {
	isMaster := b.IsMaster()
	if len(ranges) == 0 || !isMaster && ranges[0].Purged {
		return
	}
	counts := sortedCounts(b.unreadAmong(ranges))
	text, cause := "this slave has removed messages that a group has not read; they are lost if it becomes the master", "their log file was removed"
	if ranges[0].Purged {
		cause = "purgeTopic or the topic's reserve.time"
	}
	if isMaster {
		text = "messages have ended that a group has not read"
		b.unread.add(counts, b.env.Now())
	} else {
		for _, c := range counts {
			b.unread.removedAsSlave.Add(c.Messages)
		}
	}
	for _, c := range counts[:min(len(counts), maxUnreadLines)] {
		b.env.Log.Warn(text, "group", c.Group, "topic", c.Topic, "messages", c.Messages, "cause", cause)
	}
	if more := len(counts) - maxUnreadLines; more > 0 {
		b.env.Log.Warn("further groups have lost unread messages; the master's metrics name them", "count", more)
	}
}

// unreadAmong counts the messages of ranges that each group has not read.
func (b *Broker) unreadAmong(ranges []store.Expiry) map[groupTopic]int64 {
	byTopic := make(map[string][]store.Expiry)
	for _, e := range ranges {
		byTopic[e.Topic] = append(byTopic[e.Topic], e)
	}
	lost := make(map[groupTopic]int64)
	for topic, groups := range b.keeper.Readers(func(topic string) bool { return byTopic[topic] != nil }) {
		for _, group := range groups {
			if _, exists := b.env.Groups.Get(group); !exists || metadata.IsSystemGroup(group) {
				continue
			}
			for _, e := range byTopic[topic] {
				if n := b.unreadIn(group, e); n > 0 {
					lost[groupTopic{CountedAs(group), CountedAs(topic)}] += n
				}
			}
		}
	}
	return lost
}

// unreadIn counts the messages of e that a group has not got, or has popped and not acknowledged.
// If e ends among those in flight, it may count acknowledged ones in their place.
func (b *Broker) unreadIn(group string, e store.Expiry) int64 {
	committed, _ := b.env.Offsets.Query(group, e.Topic, e.QueueID)
	next := min(max(message.QueueOffset(committed), e.From), e.To)
	popped := b.pops.InFlight(group, e.Topic, e.QueueID)
	inFlight := min(message.QueueOffset(popped.Count), min(popped.End, next)-max(popped.First, e.From))
	return int64(e.To - next + max(inFlight, 0))
}

// add counts losses, of which the largest comes first. now is in ms.
func (u *unreadState) add(lost []UnreadCount, now int64) {
	for _, c := range slices.Backward(lost) { // the last ones are remembered
		if _, wanted := u.purging.Load(c.Topic); !wanted {
			u.incidents.Note(base.Incident{Topic: c.Topic, Group: c.Group, Count: c.Messages, At: now})
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.expired == nil {
		u.expired = make(map[groupTopic]int64)
	}
	for _, c := range lost {
		k := groupTopic{c.Group, c.Topic}
		if _, known := u.expired[k]; !known && len(u.expired) >= maxUnreadCounts {
			k = groupTopic{}
		}
		u.expired[k] += c.Messages
	}
}

// UnreadExpired returns what Expired has counted since the start.
func (b *Broker) UnreadExpired() []UnreadCount {
	b.unread.mu.Lock()
	defer b.unread.mu.Unlock()
	return sortedCounts(b.unread.expired)
}

// UnreadRemovedAsSlave returns how many unread messages have left the log of this broker as a slave
// since the start. A message counts once for each group.
func (b *Broker) UnreadRemovedAsSlave() int64 { return b.unread.removedAsSlave.Load() }

// UnreadIncidents returns the newest losses of unread messages, apart from those by PurgeTopic.
func (b *Broker) UnreadIncidents() []base.Incident { return b.unread.incidents.All(b.env.Now()) }

// sortedCounts puts the largest first.
func sortedCounts(m map[groupTopic]int64) []UnreadCount {
	counts := make([]UnreadCount, 0, len(m))
	for k, n := range m {
		counts = append(counts, UnreadCount{k.group, k.topic, n})
	}
	slices.SortFunc(counts, func(x, y UnreadCount) int {
		return cmp.Or(cmp.Compare(y.Messages, x.Messages), cmp.Compare(x.Group, y.Group), cmp.Compare(x.Topic, y.Topic))
	})
	return counts
}
