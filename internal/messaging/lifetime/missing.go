package lifetime

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Missing messages follow the rule of the archive's holes. Their readers get an error until a member that has them is
// the master, until a purge or retention ends them, or until an operator gives them up. In a topic with
// an archive they are a hole, which package archived handles.

// ErrMissing is the error of a reader that would skip messages which this master has never had.
var ErrMissing = errors.New("this master joined its replica group after these messages were stored; promote a replica that has them, or run gantry admin giveUpArchive")

// WaitingTopic is the name under which an operator sees and gives up the kinds in LeftOut.Waiting.
const WaitingTopic = message.TimerTopic

// Possibly is put before those kinds if the part is untold.
const Possibly = "possibly "

// maxMissingTopics bounds the result of MissingTopics.
const maxMissingTopics = 20

// parentOf returns the parent of a lite topic, whose rules hold for it, and any other name as it is.
func parentOf(name string) string {
	if parent, _, ok := message.ParseLiteQueue(name); ok {
		return parent
	}
	return name
}

func (k *Keeper) hasEnded(topic string) bool {
	k.leftOut.mu.Lock()
	defer k.leftOut.mu.Unlock()
	return k.leftOut.ended[topic]
}

// LeftOutOf returns the offsets of a queue that this member has never had, and that have not been
// ended. An archive that has yet to begin needs them.
func (k *Keeper) LeftOutOf(topic string, queueID int32) base.Range[message.QueueOffset] {
	return k.offsetsIn(k.LeftOut(), topic, queueID)
}

// awaitsArchive reports whether a topic with messages in a part needs an archive that has not begun.
func (k *Keeper) awaitsArchive(p *LeftOut) bool {
	return slices.ContainsFunc(k.env.Topics.WithRetention(), func(topic string) bool {
		config, ok := k.env.Topics.Get(topic)
		return ok && (p.Queues == nil || p.Queues[topic] != nil) && k.env.IsCopied(config) && config.Attributes[metadata.AttrArchiveID] == ""
	})
}

// missingIn is offsetsIn for a topic without an archive, and empty for any other.
func (k *Keeper) missingIn(p *LeftOut, topic string, queueID int32) base.Range[message.QueueOffset] {
	if p == nil || k.env.HasArchive(parentOf(topic)) {
		return base.Range[message.QueueOffset]{}
	}
	return k.offsetsIn(p, topic, queueID)
}

// offsetsIn returns the offsets of a queue that are in a part, and that have not been ended.
func (k *Keeper) offsetsIn(p *LeftOut, topic string, queueID int32) base.Range[message.QueueOffset] {
	parent := parentOf(topic)
	if p == nil || k.env.Topics.IsSystem(parent) || k.hasEnded(parent) || k.env.Store.IsPurged(parent, p.To-1) {
		return base.Range[message.QueueOffset]{}
	}
	first, _, _ := k.env.Store.QueueRange(topic, queueID) // a missing queue is empty
	if p.Queues == nil || message.IsLight(topic) {
		// The offsets are not known, so all before the queue's first count. Once retention has passed the part, that offset
		// does not tell where the part ended.
		if k.retentionHasPassed(p) {
			return base.Range[message.QueueOffset]{}
		}
		return base.Range[message.QueueOffset]{To: first}
	}
	if s := p.Queues[topic][queueID]; s.To <= first { // otherwise the topic was deleted, and this is a new one
		return s
	}
	return base.Range[message.QueueOffset]{}
}

// retentionHasPassed reports whether retention has removed a later file, and so would have removed the part.
func (k *Keeper) retentionHasPassed(p *LeftOut) bool {
	first, _ := k.env.Store.Range()
	return first > p.To
}

// isOlder reports whether all messages of a part have reached an age. A negative age is never reached.
func (k *Keeper) isOlder(p *LeftOut, age time.Duration) bool {
	return age >= 0 && k.trustedNow()-p.Stored >= age.Milliseconds()
}

// hasExpired reports whether retention would have ended the messages of a topic in a part, so that readers may skip
// them. Like retention, it waits for the groups that need them.
func (k *Keeper) hasExpired(p *LeftOut, topic string) bool {
	if k.retentionHasPassed(p) {
		return true
	}
	age := k.env.Store.Tuning().Reserved
	if config, ok := k.env.Topics.Get(topic); ok {
		if policy := PolicyOf(config, age); policy.Shorter {
			age = time.Duration(policy.Hours) * time.Hour
		}
	}
	isOfTopic := func(name string) bool { return parentOf(name) == topic }
	return k.isOlder(p, age) && len(k.groupsNeeding(p, k.keepingGroups(isOfTopic))[topic]) == 0
}

// stillWaiting returns the Waiting of a part. It returns nil if an operator has given that up, or if the part is so
// old that all of it would have been delivered. Timers may wait longer than the log is kept.
func (k *Keeper) stillWaiting(p *LeftOut) []Kind {
	if k.hasEnded(WaitingTopic) {
		return nil
	}
	isPastRetention := k.isOlder(p, k.env.Store.Tuning().Reserved)
	timersMayWait := slices.Contains(p.Waiting, Timers) && !k.isOlder(p, k.env.Store.Options().TimerMaxDelay)
	if isPastRetention && !timersMayWait {
		return nil
	}
	return slices.Clone(p.Waiting)
}

// isNewReader reports whether a group has begun to read a topic only under this master. Such a group begins at the
// first message that there is, and misses nothing.
func (k *Keeper) isNewReader(group, topic string) bool {
	since, ok := k.env.Offsets.ConsumesSince(group, topic)
	return !ok || since > 0 || metadata.IsSystemGroup(group)
}

// groupNeeds reports whether a group has yet to consume an offset of a queue that is in a part.
func (k *Keeper) groupNeeds(p *LeftOut, group, topic string, queueID int32) bool {
	s := k.missingIn(p, topic, queueID)
	if s.From >= s.To || k.isNewReader(group, topic) {
		return false
	}
	_, exists := k.env.Groups.Get(group)
	return exists && k.Unconsumed(group, topic, queueID) < s.To
}

// groupsNeeding returns the groups among readers that need a message of a part, sorted, by parent topic.
func (k *Keeper) groupsNeeding(p *LeftOut, readers map[string][]string) map[string][]string {
	waiting := make(map[string][]string)
	for topic, groups := range readers {
		parent, queues := parentOf(topic), k.env.Store.TopicQueues(topic)
		for _, group := range groups {
			i, listed := slices.BinarySearch(waiting[parent], group)
			if !listed && slices.ContainsFunc(queues, func(q store.QueueInfo) bool { return k.groupNeeds(p, group, topic, q.QueueID) }) {
				waiting[parent] = slices.Insert(waiting[parent], i, group)
			}
		}
	}
	return waiting
}

// FirstMissing returns the first offset of a queue that this master lacks, unless the group is a new reader.
func (k *Keeper) FirstMissing(group, topic string, queueID int32) (_ message.QueueOffset, ok bool) {
	s := k.missingIn(k.LeftOut(), topic, queueID)
	return s.From, s.From < s.To && k.env.IsMaster() && !k.isNewReader(group, topic)
}

// CheckSkip returns an error that wraps ErrMissing if a group would skip missing messages on its way from an offset to
// the first message of a queue. The caller may hold the lock of a popped topic.
func (k *Keeper) CheckSkip(group, topic string, queueID int32, off message.QueueOffset) error {
	s := k.missingIn(k.LeftOut(), topic, queueID)
	skipsMissing := max(off, s.From) < s.To
	if !skipsMissing {
		return nil
	}
	// A new group asks for 0 to begin at the first message, whichever that is.
	if off == 0 && k.isNewReader(group, topic) {
		return nil
	}
	l := &k.leftOut
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refused == nil {
		l.refused = make(map[string]bool)
	}
	base.Reached("reader-meets-left-out-messages")
	l.refused[parentOf(topic)] = true
	return fmt.Errorf("the offsets %d to %d of %s/%d are missing: %w", max(off, s.From), s.To-1, topic, queueID, ErrMissing)
}

// CheckSearch returns an error that wraps ErrMissing if a master lacks messages of a topic that may
// have been stored at a time in ms or later. A client would take the result of its search for all.
func (k *Keeper) CheckSearch(topic string, from int64) error {
	p := k.LeftOut()
	if p == nil || from > p.Stored || !k.env.IsMaster() || len(k.missingOf(p, parentOf(topic))) == 0 {
		return nil
	}
	return fmt.Errorf("messages of %s from before %s are missing, so only a search that begins later is complete: %w",
		topic, time.UnixMilli(p.Stored).Format(time.RFC3339), ErrMissing)
}

// IsMissing reports whether a position of the log may be that of a missing message for which a reader waits.
func (k *Keeper) IsMissing(at message.PhysicalOffset) bool {
	p := k.LeftOut()
	return p != nil && p.From <= at && at < p.To && len(k.MissingTopics()) > 0
}

// missingOf returns the missing offsets of a topic and its lite topics.
func (k *Keeper) missingOf(p *LeftOut, topic string) (ranges []store.Expiry) {
	for _, q := range slices.Concat(k.env.Store.TopicQueues(topic), k.env.Store.LightQueues(message.LiteQueue(topic, ""))) {
		if s := k.missingIn(p, q.Topic, q.QueueID); s.From < s.To {
			ranges = append(ranges, store.Expiry{Topic: q.Topic, QueueID: q.QueueID, From: s.From, To: s.To})
		}
	}
	return ranges
}

// blockedTopics returns the topics whose readers wait for missing messages, with the groups that are known to need
// them.
func (k *Keeper) blockedTopics(p *LeftOut) map[string][]string {
	topics := k.groupsNeeding(p, k.Readers(func(string) bool { return true }))
	k.leftOut.mu.Lock()
	defer k.leftOut.mu.Unlock()
	for topic := range k.leftOut.refused { // a broadcasting consumer has no offset here
		if topics[topic] == nil {
			topics[topic] = []string{}
		}
	}
	return topics
}

// MissingTopics returns the first topics whose readers wait for missing messages, each with the
// number of those offsets and one such group. WaitingTopic has the kinds that wait as its Error.
func (k *Keeper) MissingTopics() (all []base.Incident) {
	p := k.LeftOut()
	if p == nil || !k.env.IsMaster() {
		return nil
	}
	if kinds := k.stillWaiting(p); len(kinds) > 0 {
		all = append(all, base.Incident{Topic: WaitingTopic, At: k.env.Now(), Error: p.joinKinds(kinds)})
	}
	blocked := k.blockedTopics(p)
	for _, topic := range slices.Sorted(maps.Keys(blocked)) {
		ranges := k.missingOf(p, topic)
		if len(ranges) == 0 {
			continue
		}
		first := ranges[0]
		n := base.Incident{Topic: topic, At: k.env.Now(), Error: fmt.Sprintf("%s/%d, offsets %d to %d", first.Topic, first.QueueID, first.From, first.To-1)}
		for _, r := range ranges {
			n.Count += int64(r.To - r.From)
		}
		if groups := blocked[topic]; len(groups) > 0 {
			n.Group = groups[0]
		}
		all = append(all, n)
		if len(all) == maxMissingTopics {
			break
		}
	}
	return all
}

func (p *LeftOut) joinKinds(kinds []Kind) string {
	names := make([]string, len(kinds))
	for i, kind := range kinds {
		names[i] = string(kind)
	}
	if p.Untold {
		return Possibly + strings.Join(names, ", ")
	}
	return strings.Join(names, ", ")
}

// GiveUp returns the messages of a topic that this master has never had. With confirm, readers
// skip them from now on. Members that have them are not told, and serve them as the master.
func (k *Keeper) GiveUp(topic string, confirm bool) (ranges []archivewire.Part, _ error) {
	p := k.LeftOut()
	if p == nil {
		return nil, nil
	}
	if kinds := k.stillWaiting(p); topic == WaitingTopic && len(kinds) > 0 {
		ranges = append(ranges, archivewire.Part{Why: "this master has joined after messages that still waited, and does not deliver them: " + p.joinKinds(kinds)})
	}
	readers := k.Readers(func(name string) bool { return parentOf(name) == topic })
	for _, r := range k.missingOf(p, topic) {
		why := "this master has joined after them"
		if r.Topic != topic {
			why += ", in " + r.Topic
		}
		if groups := slices.DeleteFunc(slices.Clone(readers[r.Topic]), func(g string) bool { return !k.groupNeeds(p, g, r.Topic, r.QueueID) }); len(groups) > 0 {
			slices.Sort(groups)
			why += "; not all are consumed by " + strings.Join(groups, ", ")
		}
		ranges = append(ranges, archivewire.PartOf(r.QueueID, int64(r.From), int64(r.To), why))
	}
	if !confirm {
		return ranges, nil
	}
	if len(ranges) > 0 {
		k.env.Log.Warn("an operator abandons what this master has left out when it joined", "topic", topic)
		k.endMissing(p, topic)
	}
	return ranges, k.saveLeftOut()
}

// endMissing lets readers skip the messages of a topic in a part. It counts the unread ones first, because the offsets
// of their groups move afterwards.
func (k *Keeper) endMissing(p *LeftOut, topic string) {
	l := &k.leftOut
	l.saving.Lock()
	defer l.saving.Unlock()
	k.env.Expired(k.missingOf(p, topic))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended[topic], l.unsaved = true, true
}

// isSpent reports whether a part can be forgotten as far as the broker itself is concerned: retention would have
// removed it, nothing in it waits for delivery, and no archive has yet to record it as a hole. Without the
// description, readers would skip its messages unnoticed.
func (k *Keeper) isSpent(p *LeftOut) bool {
	wouldBeRemoved := k.retentionHasPassed(p) || k.isOlder(p, k.env.Store.Tuning().Reserved)
	return wouldBeRemoved && len(k.stillWaiting(p)) == 0 && !k.awaitsArchive(p)
}

// expireLeftOut ends, at a master, the missing messages that retention would have ended by now. It forgets the part
// once that is spent and no reader waits for it.
func (k *Keeper) expireLeftOut() error {
	p := k.LeftOut()
	if p == nil || !k.env.IsMaster() || !k.env.KnowsInFlight() {
		return k.saveLeftOut()
	}
	isOver := k.isSpent(p)
	for _, topic := range slices.Sorted(maps.Keys(k.blockedTopics(p))) {
		switch {
		case k.hasEnded(topic):
		case k.hasExpired(p, topic):
			k.endMissing(p, topic)
		default:
			isOver = false
		}
	}
	l := &k.leftOut
	l.mu.Lock()
	if isOver && l.part == p {
		l.part, l.unsaved = nil, true
	}
	l.mu.Unlock()
	return k.saveLeftOut()
}
