package ops

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	maxUnreadCounts = 1 << 14
	maxUnreadLines  = 1000 // in the log, for one expiry
	maxIdleLines    = 5    // beyond these, the losses of idle groups share one line
)

// unreadState is what the broker remembers about messages that have ended unread.
type unreadState struct {
	// The losses of groups with members have a list of their own, so that no number of other groups can push them out.
	ofOnline, ofOffline base.Incidents
	ofIdle              base.Incidents // by topic; only the largest losses name their groups
	ofMissing           base.Incidents // of groups that have only their offsets here
	purging             sync.Map       // has progressAtPurge for the topics that Purge is at, whose losses are no incidents

	removedAsSlave, expiredOfIdle atomic.Int64

	mu      sync.Mutex
	expired map[groupTopic]int64
}

type groupTopic struct{ group, topic string }

// Expiring implements store.Events.Expiring.
func (b *Broker) Expiring(atMost []store.Expiry) (expired func([]store.Expiry)) {
	report := b.watchUnread(atMost)
	return func(ranges []store.Expiry) { report(b.queues.LeftLog(ranges)) }
}

// watchUnread is called before messages end, at most these. The func that it returns gets those that have.
//
// A consumer that reads in between is moved past them, and its offset then looks as if it had got them.
// So the report goes by where the groups were before.
func (b *Broker) watchUnread(atMost []store.Expiry) (report func([]store.Expiry)) {
	return b.progressBefore(atMost).report
}

// ReportUnread reports messages that have ended, by where the groups are now.
func (b *Broker) ReportUnread(ranges []store.Expiry) { progressTable{b: b}.report(ranges) }

// report logs and counts the messages that have ended before groups read them. A slave counts
// them apart, because its master serves the groups and may still have the messages. After a
// failover nobody else would tell of that loss.
func (t progressTable) report(ranges []store.Expiry) {
	b := t.b
	isMaster := b.IsMaster()
	if len(ranges) == 0 || !isMaster && ranges[0].Purged {
		return
	}
	t.noteRemovedUncommitted(ranges)
	ranges, ofOwners := b.lostDeadLetters(ranges)
	lost, ofMissing := t.unreadAmong(ranges)
	for k, n := range ofOwners {
		lost[k] = max(lost[k], n) // the owner may be a reader too
	}
	hasLosses := len(lost) > 0
	idle := sortedCounts(t.takeIdle(lost))
	counts, missing := b.inUseFirst(sortedCounts(lost)), sortedCounts(ofMissing)
	text, cause := "this slave has removed messages that a group has not read; they are lost if it becomes the master", "their log file was removed"
	if ranges[0].Purged {
		cause = "a purge or the topic's reserve.time"
	}
	if ranges[0].Purged && hasLosses {
		b.undo.NoteEnded(ranges, func(group string, e store.Expiry) message.QueueOffset { return t.of(group, e).unconsumed() })
	}
	if isMaster {
		text = "messages were deleted that a group has not read"
		b.unread.add(counts, b.hasMembers, b.env.Now())
		b.unread.addIdle(idle, b.env.Now())
		b.unread.note(&b.unread.ofMissing, missing, b.env.Now())
	} else {
		for _, c := range slices.Concat(counts, idle) {
			b.unread.removedAsSlave.Add(c.Messages)
		}
	}
	b.logUnread(slog.LevelWarn, text, counts, cause)
	b.logIdle(slog.LevelWarn, text, idle, cause)
	// Most missing groups were deleted, so they stay out of the metrics, on which operators are called.
	b.logUnread(slog.LevelWarn, "unread messages were deleted for a group that has only its offsets here; if the group is still needed, start its consumer; otherwise delete its offsets too", missing, cause)
}

// LogUnreadAtStart logs the groups that are behind the start of their queues.
//
// Losses are reported only after their log files are gone, so a crash in between would leave them
// untold. A clean stop proves nothing, because a tool may have recovered or cleaned the store since.
// A topic with an archive keeps a record of its own.
func (b *Broker) LogUnreadAtStart() {
	behind, withoutOffset := make(map[groupTopic]int64), make(map[groupTopic]int64)
	for topic, groups := range b.keeper.Readers(func(string) bool { return true }) {
		if t, _ := b.env.Topics.Get(topic); t != nil && t.Attributes[metadata.AttrArchiveID] != "" {
			continue
		}
		for _, q := range b.env.Store.TopicQueues(topic) {
			for _, group := range groups {
				if q.MinOffset == 0 || metadata.IsSystemGroup(group) {
					continue
				}
				counts := behind
				if _, ok := b.env.Offsets.Query(group, topic, q.QueueID); !ok {
					counts = withoutOffset
				}
				e := store.Expiry{Topic: topic, QueueID: q.QueueID, To: q.MinOffset}
				if n := b.progressIn(group, e).unreadIn(e); n > 0 {
					counts[groupTopic{traffic.CountedAs(group), traffic.CountedAs(topic)}] += n
				}
			}
		}
	}
	const cause = "they have expired or were purged"
	level, prefix := slog.LevelInfo, ""
	if !b.env.Store.Recovery().CleanStop {
		level, prefix = slog.LevelWarn, "after a crash, "
	}
	log := func(text string, counts map[groupTopic]int64) {
		idle := sortedCounts(progressTable{b: b}.takeIdle(counts))
		b.logUnread(level, prefix+text, sortedCounts(counts), cause)
		b.logIdle(level, prefix+text, idle, cause)
	}
	log("a group is behind the start of its queues; the loss may have been reported before", behind)
	log("a group has no offset in queues whose first messages were deleted; they may be older than the group", withoutOffset)
}

// inUseFirst sorts losses by the last use of their groups, and those of groups with members to the
// front. The log and the incidents keep only the first ones. A small loss of a group that runs matters
// more than the large ones of groups that were named after pods.
func (b *Broker) inUseFirst(counts []traffic.UnreadCount) []traffic.UnreadCount {
	unusedFor := make(map[string]time.Duration, len(counts))
	for _, c := range counts {
		switch since, wasUsed := b.env.Groups.SinceUse(c.Group); {
		case b.hasMembers(c.Group):
			unusedFor[c.Group] = -1
		case wasUsed:
			unusedFor[c.Group] = since
		default:
			unusedFor[c.Group] = math.MaxInt64
		}
	}
	slices.SortStableFunc(counts, func(x, y traffic.UnreadCount) int { return cmp.Compare(unusedFor[x.Group], unusedFor[y.Group]) })
	return counts
}

// logIdle is logUnread for the losses of idle groups.
func (b *Broker) logIdle(level slog.Level, text string, counts []traffic.UnreadCount, cause string) {
	if len(counts) <= maxIdleLines {
		b.logUnread(level, text, counts, cause)
		return
	}
	groups, messages := make(map[string]bool), int64(0)
	for _, c := range counts {
		groups[c.Group], messages = true, messages+c.Messages
	}
	b.env.Log.Log(context.Background(), level, "idle groups have lost unread messages",
		"groups", len(groups), "messages", messages, "cause", cause, "names", slices.Sorted(maps.Keys(groups))[:min(len(groups), maxUnreadLines)])
}

func (b *Broker) logUnread(level slog.Level, text string, counts []traffic.UnreadCount, cause string) {
	ctx := context.Background()
	for _, c := range counts[:min(len(counts), maxUnreadLines)] {
		b.env.Log.Log(ctx, level, text, "group", c.Group, "topic", c.Topic, "messages", c.Messages, "cause", cause)
	}
	if more := len(counts) - maxUnreadLines; more > 0 {
		b.env.Log.Log(ctx, level, "further groups have lost unread messages; the master's metrics name those that exist", "count", more)
	}
}

// note remembers losses, of which the most important comes first, unless they were asked for. now is in ms.
func (u *unreadState) note(incidents *base.Incidents, lost []traffic.UnreadCount, now int64) {
	for _, c := range slices.Backward(lost) { // the last ones are remembered
		if _, wanted := u.purging.Load(c.Topic); !wanted {
			incidents.Note(base.Incident{Topic: c.Topic, Group: c.Group, Count: c.Messages, At: now})
		}
	}
}

// add notes and counts losses.
func (u *unreadState) add(lost []traffic.UnreadCount, hasMembers func(group string) bool, now int64) {
	var online, offline []traffic.UnreadCount
	for _, c := range lost {
		if hasMembers(c.Group) {
			online = append(online, c)
		} else {
			offline = append(offline, c)
		}
	}
	u.note(&u.ofOnline, online, now)
	u.note(&u.ofOffline, offline, now)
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

// addIdle notes and counts the losses of idle groups, of which the largest comes first. The small ones are
// summed up by topic, because a cluster may have thousands of such groups.
func (u *unreadState) addIdle(lost []traffic.UnreadCount, now int64) {
	sums := make(map[groupTopic]int64)
	for i, c := range lost {
		k := groupTopic{topic: c.Topic}
		if i < maxIdleLines {
			k.group = c.Group
		}
		sums[k] += c.Messages
		u.expiredOfIdle.Add(c.Messages)
	}
	u.note(&u.ofIdle, sortedCounts(sums), now)
}

// UnreadExpiredOfIdle returns how many unread messages idle groups have lost since the start.
func (b *Broker) UnreadExpiredOfIdle() int64 { return b.unread.expiredOfIdle.Load() }

// UnreadOfIdleGroups is UnreadIncidents for idle groups. An incident without a group sums up several.
func (b *Broker) UnreadOfIdleGroups() []base.Incident { return b.unread.ofIdle.All(b.env.Now()) }

// UnreadExpired returns what Expiring has counted since the start, apart from the losses of idle groups.
// It forgets the groups that were deleted.
func (b *Broker) UnreadExpired() []traffic.UnreadCount {
	b.unread.mu.Lock()
	defer b.unread.mu.Unlock()
	maps.DeleteFunc(b.unread.expired, func(k groupTopic, _ int64) bool {
		_, exists := b.env.Groups.Get(k.group)
		isSum := k.group == "" || k.group == message.LightPrefix
		return !exists && !isSum
	})
	return sortedCounts(b.unread.expired)
}

// UnreadRemovedAsSlave returns how many unread messages have left the log of this broker as a slave
// since the start. A message counts once for each group.
func (b *Broker) UnreadRemovedAsSlave() int64 { return b.unread.removedAsSlave.Load() }

// UnreadIncidents returns the newest losses of unread messages, apart from those by Purge and those of
// idle groups. The most important ones come last.
func (b *Broker) UnreadIncidents() []base.Incident {
	return append(b.unread.ofOffline.All(b.env.Now()), b.unread.ofOnline.All(b.env.Now())...)
}

// UnreadOfMissingGroups is UnreadIncidents for groups that had only their offsets on this broker.
func (b *Broker) UnreadOfMissingGroups() []base.Incident { return b.unread.ofMissing.All(b.env.Now()) }

// sortedCounts puts the largest first.
func sortedCounts(m map[groupTopic]int64) []traffic.UnreadCount {
	counts := make([]traffic.UnreadCount, 0, len(m))
	for k, n := range m {
		counts = append(counts, traffic.UnreadCount{Group: k.group, Topic: k.topic, Messages: n})
	}
	slices.SortFunc(counts, func(x, y traffic.UnreadCount) int {
		return cmp.Or(cmp.Compare(y.Messages, x.Messages), cmp.Compare(x.Group, y.Group), cmp.Compare(x.Topic, y.Topic))
	})
	return counts
}
