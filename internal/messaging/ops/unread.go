package ops

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// An unreadMessage is the oldest message that a group has not consumed in a queue.
type unreadMessage struct {
	group, topic string
	queueID      int32
	offset       message.QueueOffset
	at           message.PhysicalOffset
}

// keptUnread has the oldest unread message for which expiry waits, by the name that CountedAs gives its topic.
type keptUnread map[string]unreadMessage

// of returns the position from which the messages of a topic must stay. An LMQ that is no lite
// topic can have messages of any topic.
func (k keptUnread) of(topic string) message.PhysicalOffset {
	from := message.PhysicalOffset(math.MaxInt64)
	for _, name := range [...]string{topic, message.LightPrefix} {
		if m, ok := k[name]; ok {
			from = min(from, m.at)
		}
	}
	return from
}

// keptUnread looks at the groups that have the attribute keep.unread.
func (b *Broker) keptUnread() keptUnread {
	kept := make(keptUnread)
	for topic, groups := range b.keepers(func(string) bool { return true }) {
		name := CountedAs(topic)
		for _, q := range b.env.Store.TopicQueues(topic) {
			for _, group := range groups {
				if m, ok := b.oldestUnread(group, q); ok {
					if other, ok := kept[name]; !ok || m.at < other.at {
						kept[name] = m
					}
				}
			}
		}
	}
	return kept
}

// keepers returns, by topic, the groups for which expiry waits. It may leave out topics that are not wanted.
func (b *Broker) keepers(wanted func(topic string) bool) map[string][]string {
	groups := b.env.Groups.KeepingUnread()
	if len(groups) == 0 {
		return nil
	}
	readers := b.env.Offsets.Readers(func(group, topic string) bool {
		only, keeps := groups[group]
		origin, _ := popwire.Origin(group, topic)
		return keeps && wanted(topic) && (len(only) == 0 || slices.Contains(only, parentOf(origin)) || slices.Contains(only, topic))
	})
	b.addKeepers(readers, groups)
	return readers
}

// addKeepers adds groups with keep.unread to the readers of the topics that are kept for them even
// without an offset: their retry topics, and those that they name.
func (b *Broker) addKeepers(readers, keepers map[string][]string) {
	for group, only := range keepers {
		bound, _ := b.LiteGroup(group) // it reads lite topics, never the queues of their parent
		for _, topic := range append(only, message.RetryPrefix+group) {
			if topic != bound.Parent && !slices.Contains(readers[topic], group) {
				readers[topic] = append(readers[topic], group)
			}
		}
	}
}

// keepsByName reports whether a group names a topic in keep.unread.topics.
func (b *Broker) keepsByName(group, topic string) bool {
	g, ok := b.env.Groups.Get(group)
	if !ok {
		return false
	}
	only, _ := metadata.KeepsUnread(g)
	return slices.Contains(only, topic)
}

// unconsumed returns the first offset of a queue that a group has not consumed, or 0 if it has no offset.
func (b *Broker) unconsumed(group, topic string, queueID int32) message.QueueOffset {
	// A pop moves messages from after the offset into flight, so the offset is read first.
	committed, _ := b.env.Offsets.Query(group, topic, queueID)
	if popped := b.pops.InFlight(group, topic, queueID); popped.Count > 0 {
		return min(message.QueueOffset(committed), popped.First)
	}
	return message.QueueOffset(committed)
}

// oldestUnread returns the first message in the log that a group has not consumed.
func (b *Broker) oldestUnread(group string, q store.QueueInfo) (m unreadMessage, ok bool) {
	for next := max(b.unconsumed(group, q.Topic, q.QueueID), q.MinOffset); next < q.MaxOffset; next++ {
		at, err := b.env.Store.PhysicalOffsetOf(q.Topic, q.QueueID, next)
		if !errors.Is(err, store.ErrNotFound) { // after another error the position is 0, and all stays
			return unreadMessage{group, q.Topic, q.QueueID, next, at}, true
		}
	}
	return m, false
}

// holdWarningInterval is the least time between two warnings that a group holds up expiry.
const holdWarningInterval = time.Hour

// keepUnreadFrom returns the position from which retention must keep the log for groups.
func (b *Broker) keepUnreadFrom() message.PhysicalOffset {
	from := message.PhysicalOffset(math.MaxInt64)
	kept := slices.DeleteFunc(slices.Collect(maps.Values(b.keptUnread())), func(m unreadMessage) bool {
		topic, ok := b.env.Topics.Get(m.topic)
		return ok && b.queues.Copies(topic) // the archive keeps them
	})
	if len(kept) > 0 {
		m := slices.MinFunc(kept, func(x, y unreadMessage) int { return cmp.Compare(x.at, y.at) })
		b.warnOfHold(m)
		from = m.at
	}
	if theirs := b.unread.ofMaster.Load(); theirs != nil && !b.IsMaster() {
		from = min(from, *theirs)
	}
	return from
}

// KeepForSlaves returns the position from which slaves must keep the log for groups with keep.unread,
// or nil if there is no such group. A slave does not know the messages in flight, and its copy of
// the offsets has passed them. The position may be reserveInterval old, which only keeps more.
func (b *Broker) KeepForSlaves() *message.PhysicalOffset {
	u, now, groups := &b.unread, b.uptime(), b.env.Groups.Changes()
	if last := u.forSlaves.Load(); last != nil && last.groups == groups && now-last.at < reserveInterval {
		return last.from
	}
	var from *message.PhysicalOffset
	if len(b.env.Groups.KeepingUnread()) > 0 {
		if b.pops.CheckStarted() != nil {
			return new(message.PhysicalOffset) // any message may be in flight
		}
		dispatched := b.env.Store.Stats().DispatchedTo
		from = new(min(dispatched, b.keepUnreadFrom()))
	}
	u.forSlaves.Store(&keptForSlaves{from, now, groups})
	return from
}

// keptForSlaves is a result of KeepForSlaves, with the uptime and Groups.Changes of that call.
type keptForSlaves struct {
	from   *message.PhysicalOffset
	at     time.Duration
	groups uint64
}

// KeepForMaster gives a slave the result of its master's KeepForSlaves.
func (b *Broker) KeepForMaster(from *message.PhysicalOffset) { b.unread.ofMaster.Store(from) }

// warnOfHold says who makes the log grow, if m is older than fileReservedTime.
func (b *Broker) warnOfHold(m unreadMessage) {
	u, now := &b.unread, b.env.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	if now-u.warnedAt < holdWarningInterval.Milliseconds() {
		return
	}
	stored := b.TimeAt(m.topic, m.queueID, m.offset)
	if stored > 0 && (now-stored)/time.Hour.Milliseconds() >= b.reservedHours() {
		u.warnedAt = now
		b.env.Log.Warn("expiry waits for a group with keep.unread, so the log grows", "group", m.group, "topic", m.topic, "queueID", m.queueID,
			"storedAt", time.UnixMilli(stored))
	}
}

// An UnreadCount says how many messages of a topic have expired before a group read them.
type UnreadCount struct {
	Group, Topic string // as CountedAs gives them; both are empty for all beyond maxUnreadCounts
	Messages     int64
}

const (
	maxUnreadCounts = 1 << 14
	maxUnreadLines  = 1000 // in the log, for one expiry
)

// unreadState is what the broker remembers about unread messages.
type unreadState struct {
	forSlaves atomic.Pointer[keptForSlaves]
	ofMaster  atomic.Pointer[message.PhysicalOffset]
	incidents base.Incidents
	purging   sync.Map // has the topics that PurgeTopic is at, whose losses are no incidents

	mu       sync.Mutex
	expired  map[groupTopic]int64
	warnedAt int64 // ms; see warnOfHold
}

type groupTopic struct{ group, topic string }

// Expired implements store.Events.Expired.
func (b *Broker) Expired(ranges []store.Expiry) { b.reportUnread(b.queues.LeftLog(ranges)) }

// reportUnread logs and counts the messages that have ended before groups read them. A slave
// leaves that to its master, which serves the groups.
func (b *Broker) reportUnread(ranges []store.Expiry) {
	if !b.IsMaster() || len(ranges) == 0 {
		return
	}
	byTopic := make(map[string][]store.Expiry)
	for _, e := range ranges {
		byTopic[e.Topic] = append(byTopic[e.Topic], e)
	}
	lost := make(map[groupTopic]int64)
	readers := b.env.Offsets.Readers(func(_, topic string) bool { return byTopic[topic] != nil })
	b.addKeepers(readers, b.env.Groups.KeepingUnread())
	for topic, groups := range readers {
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
	b.unread.add(lost)
	cause := "their log file was removed"
	if ranges[0].Purged {
		cause = "purgeTopic or the topic's reserve.time"
	}
	counts := sortedCounts(lost)
	for _, c := range slices.Backward(counts) { // the last ones are remembered
		if _, wanted := b.unread.purging.Load(c.Topic); !wanted {
			b.unread.incidents.Note(base.Incident{Topic: c.Topic, Group: c.Group, Count: c.Messages, At: b.env.Now()})
		}
	}
	for _, c := range counts[:min(len(counts), maxUnreadLines)] {
		b.env.Log.Warn("messages have ended that a group has not read", "group", c.Group, "topic", c.Topic, "messages", c.Messages, "cause", cause)
	}
	if more := len(counts) - maxUnreadLines; more > 0 {
		b.env.Log.Warn("further groups have lost unread messages; the metrics name them", "count", more)
	}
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

func (u *unreadState) add(lost map[groupTopic]int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.expired == nil {
		u.expired = make(map[groupTopic]int64)
	}
	for k, n := range lost {
		if _, known := u.expired[k]; !known && len(u.expired) >= maxUnreadCounts {
			k = groupTopic{}
		}
		u.expired[k] += n
	}
}

// UnreadExpired returns what Expired has counted since the start.
func (b *Broker) UnreadExpired() []UnreadCount {
	b.unread.mu.Lock()
	defer b.unread.mu.Unlock()
	return sortedCounts(b.unread.expired)
}

// UnreadIncidents returns the newest losses of unread messages, apart from those by PurgeTopic.
func (b *Broker) UnreadIncidents() []base.Incident { return b.unread.incidents.All() }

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
