package catalog

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/keyorder"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// A TopicCopy is what one broker has of a topic.
type TopicCopy = Copy[remoting.TopicConfig]

// TopicCopies returns what each broker has of a topic.
func TopicCopies(ctx context.Context, a *admin.Admin, topic string) ([]TopicCopy, error) {
	brokers, err := a.LeadersFor(ctx, topic, metadata.TemplateTopic)
	if err != nil {
		return nil, err
	}
	return copiesAt(brokers, admin.NewTopicConfig(topic), func(addr string) (topicConfig, bool, error) { return a.TopicConfigAt(ctx, addr, topic) })
}

// TopicNames returns the topics that are not the brokers' own, sorted.
func TopicNames(ctx context.Context, a *admin.Admin) (names []string, err error) {
	all, err := a.Topics(ctx)
	for _, t := range all {
		if t.IsUsers() {
			names = append(names, t.Name)
		}
	}
	return names, err
}

func writeTopic(ctx context.Context, a *admin.Admin, s Revision[topicConfig]) (finish func() error, err error) {
	if s.beginsGroups {
		return extendTopic(ctx, a, s)
	}
	return nil, writeTopicAtOnce(ctx, a, s)
}

func writeTopicAtOnce(ctx context.Context, a *admin.Admin, s Revision[topicConfig]) error {
	if err := a.WriteTopic(ctx, s.Broker.Addr, s.Request, s.isForced); err != nil {
		return err
	}
	return updateOrder(ctx, a, s)
}

// updateOrder updates the list in the name servers from which producers take the queues of an ordered topic.
func updateOrder(ctx context.Context, a *admin.Admin, s Revision[topicConfig]) error {
	if s.After.Order && (!s.Exists || IsUnopened(s.Config) || s.After.WriteQueueNums != s.Config.WriteQueueNums) {
		return a.AddToOrder(ctx, s.Broker, s.After)
	}
	return nil
}

// held returns what the topic of a weighing holds on its broker. It asks at most once.
func held(w *topicWeighing) harms.Stock {
	if !w.Exists {
		return harms.Stock{}
	}
	if w.stock == nil {
		w.stock = new(harms.StockAt(w.ctx, w.a, w.Broker, w.Config.TopicName))
	}
	return *w.stock
}

func weighReadQueues(w *topicWeighing) {
	if before, after := w.Config.ReadQueueNums, w.After.ReadQueueNums; after < before {
		w.stake(phrase.Of("fewer queues would hide %s in the queues that are dropped"), held(w).Between(after, before).Tally())
	}
}

func weighWriteQueues(w *topicWeighing) {
	before, after := w.Config, w.After
	if after.WriteQueueNums > after.ReadQueueNums && (after.WriteQueueNums > before.WriteQueueNums || after.ReadQueueNums < before.ReadQueueNums) {
		w.stakeAlways(phrase.Of("more write queues than read queues would hide what is sent to the extra queues, which hold %s now"),
			held(w).Between(after.ReadQueueNums, after.WriteQueueNums).Tally())
	}
	if w.Exists && after.WriteQueueNums != before.WriteQueueNums { // a broker cannot see that a consumer's listener is orderly
		w.plan.note(phrase.Of("producers that choose the queue by a key will choose other queues"))
	}
}

func weighPermission(w *topicWeighing) {
	before, after := w.Config, w.After
	if writable(before) > 0 && writable(after) == 0 {
		w.plan.note(phrase.Of("producers cannot send to the topic on %s", w.Broker.Name))
	}
	if before.Perm&^after.Perm&remoting.PermRead == 0 {
		return
	}
	w.plan.note(phrase.Of("consumers cannot read the topic on %s", w.Broker.Name))
	if w.Exists && after.Perm&remoting.PermWrite != 0 {
		w.stakeAlways(phrase.Of("the loss of the read permission would hide %s and all that is sent later"), held(w).Tally())
	} else {
		w.stake(phrase.Of("the loss of the read permission would hide %s"), held(w).Tally())
	}
}

// writable returns the number of queues that producers can write.
func writable(t topicConfig) int32 { return t.WriteQueueNums * min(t.Perm&remoting.PermWrite, 1) }

var disorder = phrase.Of("a topic that is no longer ordered could deliver %s out of order")

func weighType(w *topicWeighing) {
	was, is := metadata.MessageType(&w.Config), metadata.MessageType(&w.After)
	if was == metadata.TypeFIFO && is != was && !losesFixedOrder(w) { // otherwise weighFixedOrder counts the messages
		w.stake(disorder, held(w).Tally())
	}
	if was != is && (was == metadata.TypeLite || is == metadata.TypeLite) {
		w.stake(phrase.Of("lite topics have other readers than ordinary ones, so the new type would hide %s"), held(w).Tally())
	}
}

func losesFixedOrder(w *topicWeighing) bool { return w.Config.Order && !w.After.Order }

func weighFixedOrder(w *topicWeighing) {
	if losesFixedOrder(w) {
		w.stake(disorder, held(w).Tally())
	}
}

func weighCompaction(w *topicWeighing) {
	if lifetime.IsCompacted(&w.After) && !lifetime.IsCompacted(&w.Config) {
		w.stake(phrase.Of("compaction would delete all but the newest of each key among %s"), held(w).Tally())
	}
}

func weighTopicAttributes(w *topicWeighing) {
	if archiveID(w.Config) != "" && archiveID(w.After) == "" {
		w.stake(phrase.Of("a new archive would hide up to %s"), held(w).Tally())
	}
	old, now := metadata.LiteExpiration(&w.Config), metadata.LiteExpiration(&w.After)
	if metadata.MessageType(&w.After) == metadata.TypeLite && now > 0 && (old == 0 || now < old) {
		w.stake(phrase.Of("the shorter life of lite topics would delete up to %s"), harms.StoredBefore(w.ctx, w.a, held(w), time.Now().Add(-now)).Tally())
	}
}

// RetentionAt returns the policy of a topic on its broker. honoured is false for a Java broker,
// which keeps every topic for fileReservedTime.
func RetentionAt(ctx context.Context, a *admin.Admin, c TopicCopy) (p lifetime.Policy, honoured bool, err error) {
	reserved, honoured, err := reservedAt(ctx, a, c.Broker)
	return effectivePolicy(&c.Config, reserved, honoured), honoured, err
}

func effectivePolicy(t *topicConfig, reserved time.Duration, isGantry bool) lifetime.Policy {
	if !isGantry {
		return lifetime.Policy{Hours: lifetime.Hours(reserved)}
	}
	return lifetime.PolicyOf(t, reserved)
}

// KeptHours returns, by topic, the effective retention at each of its brokers that responds.
func KeptHours(ctx context.Context, a *admin.Admin, topics []admin.Topic) (map[string][]int64, error) {
	byBroker := make(map[admin.Broker][]topicConfig)
	for _, t := range topics {
		for i, b := range t.Brokers {
			byBroker[b] = append(byBroker[b], t.Configs[i])
		}
	}
	hours := make(map[string][]int64)
	var errs []error
	for b, configs := range byBroker {
		reserved, isGantry, err := reservedAt(ctx, a, b)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		for _, t := range configs {
			hours[t.TopicName] = append(hours[t.TopicName], effectivePolicy(&t, reserved, isGantry).Hours)
		}
	}
	return hours, admin.JoinDistinct(errs...)
}

func reservedAt(ctx context.Context, a *admin.Admin, b admin.Broker) (reserved time.Duration, isGantry bool, err error) {
	config, err := a.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig)
	if err != nil {
		return 0, false, err
	}
	hours, err := strconv.ParseInt(config["fileReservedTime"], 10, 32)
	return time.Duration(min(hours, MaxHours)) * time.Hour, err == nil && admin.IsGantry(config), admin.BadAnswer(b.Addr, remoting.ReqGetBrokerConfig, err)
}

// MaxHours is a number of hours that is longer than any message's age, and fits a Duration.
const MaxHours = 1 << 20

// weighRetention finds the messages that a new retention time ends at once.
func weighRetention(w *topicWeighing) {
	// Setting the stored value again counts too: that puts a value into effect which Java has stored.
	if !changesAttribute(w.Request.Attributes, metadata.AttrReserveTime) {
		return
	}
	asked := lifetime.PolicyOf(&w.After, lifetime.AnyBroker).Asked
	reserved, isGantry, err := reservedAt(w.ctx, w.a, w.Broker)
	if err == nil && !isGantry {
		w.plan.note(phrase.Of("%s is RocketMQ, which stores a topic's retention but keeps its log for fileReservedTime", w.Broker.Name))
		return
	}
	hours, before := min(asked, lifetime.ForEver), lifetime.PolicyOf(&w.Config, reserved)
	if w.Exists && before.Shorter && (asked == 0 || hours > before.Own) {
		w.plan.note(phrase.Of(`messages that the shorter retention has deleted come back only with "gantry topic restore %s"`, admin.ShellWord(w.After.TopicName)))
	}
	switch {
	case asked == 0 && (before.Compacted || !w.Exists):
		return
	case err != nil && asked == 0:
		w.stake(phrase.Of("the broker's own retention time may delete %s"), harms.Tally{Err: err})
		return
	case err != nil: // the new time may be the shorter one
	case asked == 0 && before.Longer:
		hours = lifetime.Hours(reserved)
	case asked == 0, before.Own > 0 && hours >= before.Own:
		return
	}
	if hours < before.Hours {
		if err != nil || hours < lifetime.Hours(reserved) {
			w.plan.note(phrase.Of("%s deletes the topic's messages when they are %s old, consumed or not", w.Broker.Name, HoursText(hours)))
		} else {
			w.plan.note(phrase.Of("%s deletes the topic's messages when they are %s old, unless it keeps them for a group", w.Broker.Name, HoursText(hours)))
		}
		if w.Exists {
			w.plan.note(phrase.Of(`"gantry topic restore %s" takes this back within a day, for the messages that the log or the archive still has`, admin.ShellWord(w.After.TopicName)))
		}
	}
	if hours < MaxHours {
		old := harms.StoredBefore(w.ctx, w.a, held(w), time.Now().Add(-time.Duration(hours)*time.Hour))
		w.stake(phrase.Of("a retention of %s would delete %s at once", HoursText(hours)), old.Tally())
	}
}

// changesAttribute reports whether the attributes of a request set or remove one.
func changesAttribute(changes map[string]string, name string) bool {
	_, sets := changes["+"+name]
	_, removes := changes["-"+name]
	return sets || removes
}

// reviewQueues weighs the queues of all brokers together, and rejects more than a route may have.
func reviewQueues(ctx context.Context, a *admin.Admin, p *Plan[topicConfig]) error {
	var before, after int
	for _, s := range p.Steps {
		if s.Exists {
			before += int(max(s.Config.ReadQueueNums, s.Config.WriteQueueNums))
		}
		after += int(max(s.After.ReadQueueNums, s.After.WriteQueueNums))
	}
	if after > max(before, client.MaxTopicQueues) {
		return phrase.Errorf("the brokers would have %d queues together, and a topic has at most %d", after, client.MaxTopicQueues)
	}
	weighOrder(ctx, a, p)
	weighExtensions(ctx, a, p)
	for i, s := range p.Steps {
		hidesQueues := s.After.ReadQueueNums < max(s.Config.ReadQueueNums, s.After.WriteQueueNums)
		p.Steps[i].isForced = len(p.Stakes) > 0 && hidesQueues
	}
	return nil
}

// weighOrder finds the messages that later ones could overtake. A producer chooses the queue of a key
// from the writable queues of all brokers, so a change on one broker moves the keys of every broker.
func weighOrder(ctx context.Context, a *admin.Admin, p *Plan[topicConfig]) {
	var gained, left int32
	changed := make(map[string]bool)
	for _, s := range p.Steps {
		before, after := writable(s.Config), writable(s.After)
		if !s.Exists {
			before = 0
		}
		if before != after {
			changed[s.Broker.Name], gained, left = true, gained+after-before, left+after
		}
	}
	if len(changed) == 0 {
		return
	}
	first := p.Steps[0]
	topic := first.Config.TopicName
	copies, err := TopicCopies(ctx, a.Everywhere(), topic)
	copies = Existing(copies)
	for _, c := range copies {
		if !changed[c.Broker.Name] {
			left += writable(c.Config)
		}
	}
	// No key moves when the whole topic is closed for writing, or opened again with the queues that it had.
	resized := slices.ContainsFunc(p.Steps, func(s Revision[topicConfig]) bool { return s.Config.WriteQueueNums != s.After.WriteQueueNums })
	if err == nil && !resized && (left == 0 || left == gained) {
		return
	}
	brokers := BrokersOf(copies)
	harm := phrase.Of("other queues would send keys elsewhere, so new messages could overtake %s")
	switch {
	case slices.ContainsFunc(p.Steps, func(s Revision[topicConfig]) bool { return lifetime.IsCompacted(&s.After) }):
		harm = phrase.Of("other queues would send keys elsewhere, so compaction would keep outdated values among %s")
	case slices.ContainsFunc(p.Steps, func(s Revision[topicConfig]) bool { return isOrdered(&s.Config) || isOrdered(&s.After) }):
	case !isReadInOrder(ctx, a, brokers, topic):
		return
	}
	p.Stakes.Add(first.Broker, harm, harms.Tally{Err: err})
	for _, b := range brokers {
		p.Stakes.Add(b, harm, harms.StockAt(ctx, a, b, topic).Tally())
	}
}

func isOrdered(t *remoting.TopicConfig) bool { return keyorder.Of(t, false, false) != "" }
