package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	glob "path"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/keyorder"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// A topicSpread is the work for one topic on the target.
type topicSpread struct {
	config    remoting.TopicConfig // the request that creates it if it is missing; else what the target has
	missing   bool
	closed    bool  // it is to be opened
	perm      int32 // with which it is opened
	lead      time.Duration
	forbidden []string // groups
	modes     []remoting.RequestMode
	begin     []groupBegin
	ends      []Queue // if not nil, its groups begin at the ends of these queues instead of their start
}

// A groupBegin names the queues, at least one, that a group is to read from their start.
type groupBegin struct {
	group  string
	queues []int32
	// versions are its subscriptions to the topic that count at the other brokers.
	versions []metadata.Version
}

// topicPlanner plans the topics of a spread.
type topicPlanner struct {
	*SpreadPlan
	*Comparison // of the target with the sources
}

func (p topicPlanner) planTopics(ctx context.Context) error {
	names := slices.DeleteFunc(namesIn(p.others, topicsOf), func(name string) bool {
		model := p.modelOf(name)
		return model == nil || !model.isUsers(name)
	})
	if err := cmp.Or(checkChoice("--topic", p.asked.Topics, names), checkChoice("--exclude", p.asked.Exclude, names)); err != nil {
		return err
	}
	chosen := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !p.isChosen(name) || p.isOpen(name) })
	p.a.askListeners(ctx, p.others, chosen)
	var groups []string
	for _, name := range names {
		if _, exists := p.subject.topics[name]; !exists && (p.asked.NoNewTopics || p.asked.planned != nil && !p.asked.planned[name]) {
			continue
		}
		item, err := p.planTopic(ctx, name)
		if err != nil {
			return err
		}
		p.Items = append(p.Items, item)
		if item.Action != SpreadLeaveOut {
			sharing, _ := p.readers(name)
			groups = append(groups, sharing...)
		}
	}
	for _, name := range base.SortedKeys(p.subject.topics) {
		if IsUnopened(p.subject.topics[name]) && p.modelOf(name) == nil {
			p.Notes = append(p.Notes, phrase.Of("Topic %s stays closed for writing, because no other broker has it any more.", name))
		}
	}
	return p.planGroupTopics(ctx, distinct(groups, strings.Compare))
}

// checkChoice refuses a malformed pattern, and a name that no broker has. A misspelt exclusion would
// otherwise spread the topic that it was to protect.
func checkChoice(flag string, patterns, topics []string) error {
	for _, pattern := range patterns {
		if _, err := glob.Match(pattern, ""); err != nil {
			return ChoiceError{fmt.Errorf("%s %s: give a name, in which * stands for any text and ? for one character", flag, pattern)}
		}
		if !strings.ContainsAny(pattern, "*?[") && !slices.Contains(topics, pattern) {
			return ChoiceError{fmt.Errorf(`%s %s: no other broker of the cluster has such a topic; see "gantry topic list"`, flag, pattern)}
		}
	}
	return nil
}

func matchesAny(patterns []string, topic string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := glob.Match(pattern, topic) // checkChoice has seen the pattern
		return matches
	})
}

// holders returns the sources that have a topic, unless a spread has yet to open it there.
func (p topicPlanner) holders(topic string) []*holdings {
	return slices.DeleteFunc(slices.Clone(p.others), func(h *holdings) bool {
		t, ok := h.topics[topic]
		return !ok || IsUnopened(t)
	})
}

// modelOf returns the first source with the most permissions on a topic, or nil. One with fewer has
// been closed for that broker alone.
func (p topicPlanner) modelOf(topic string) *holdings {
	holders := p.holders(topic)
	if len(holders) == 0 {
		return nil
	}
	perm := func(h *holdings) int32 { return h.topics[topic].Perm & (remoting.PermRead | remoting.PermWrite) }
	return slices.MaxFunc(holders, func(x, y *holdings) int { return cmp.Compare(perm(x), perm(y)) })
}

// whyLeftOut says why more queues would harm an ordered topic.
func (o KeyOrder) whyLeftOut() phrase.Phrase {
	switch {
	case len(o.Readers) > 0:
		return phrase.Of("ordered: %s reads it in order; choose it by name to spread it", few(o.Readers))
	case o.Why == keyorder.Static:
		return phrase.Of("static: only remapping moves its queues")
	case o.Why == keyorder.Lite:
		return phrase.Of("lite: more queues would move its lite topics")
	case o.Why == keyorder.Compaction:
		return phrase.Of("compaction: more queues would change the queue of a key")
	}
	return phrase.Of("ordered: more queues would change the queue of a key")
}

func (p topicPlanner) isChosen(topic string) bool {
	return (len(p.asked.Topics) == 0 || matchesAny(p.asked.Topics, topic)) && !matchesAny(p.asked.Exclude, topic)
}

// isOpen reports whether the target has a topic that no spread has yet to open.
func (p topicPlanner) isOpen(topic string) bool {
	t, exists := p.subject.topics[topic]
	return exists && !IsUnopened(t)
}

// readers returns the groups that have offsets in a topic or are subscribed to it, and those that broadcast.
func (p topicPlanner) readers(topic string) (sharing, broadcasting []string) {
	for _, h := range p.others {
		sharing = slices.AppendSeq(sharing, maps.Keys(h.offsets[topic]))
		for group, broadcasts := range h.subscribers[topic] {
			if broadcasts {
				broadcasting = append(broadcasting, group)
			} else {
				sharing = append(sharing, group)
			}
		}
	}
	sharing = slices.DeleteFunc(sharing, func(group string) bool { return !p.hasGroup(group) })
	return distinct(sharing, strings.Compare), distinct(broadcasting, strings.Compare)
}

// hasGroup is false for the groups of tools, and for a deleted group whose offsets have stayed.
func (p topicPlanner) hasGroup(group string) bool {
	return slices.ContainsFunc(p.others, func(h *holdings) bool { return h.groups[group].GroupName != "" })
}

func (p topicPlanner) planTopic(ctx context.Context, name string) (SpreadItem, error) {
	model, order := p.modelOf(name), p.OrderOf(name)
	sharing, broadcasting := p.readers(name)
	item := SpreadItem{Kind: SpreadTopic, Name: name, Action: SpreadLeaveOut}
	// The operator may know that a group's order does not matter, but a topic's own settings stand.
	named, bound := slices.Contains(p.asked.Topics, name), order.Why != "" && len(order.Readers) == 0
	switch {
	case p.isOpen(name):
		if bound || !p.isChosen(name) {
			sharing = nil
		}
		return p.planPresent(ctx, model, name, sharing)
	case matchesAny(p.asked.Exclude, name):
		item.Why = phrase.Of("excluded")
	case !p.isChosen(name) || p.asked.NoNewTopics:
		item.Why = phrase.Of("not chosen")
	case bound && named:
		return item, ChoiceError{fmt.Errorf(`--topic %s: %v; "gantry topic create" with --broker adds such a topic`, name, order.whyLeftOut())}
	case order.Why != "" && !named:
		item.Why = order.whyLeftOut()
	default:
		// A topic with one queue in all keeps all its messages in order, whatever its type.
		oneQueue := len(p.holders(name)) == 1 && model.topics[name].WriteQueueNums == 1
		item.Action, item.MayBeOrdered, item.Groups = SpreadCreate, order.Why != "" || oneQueue, sharing
		if _, exists := p.subject.topics[name]; exists {
			item.Action, item.Why = SpreadComplete, phrase.Of("an earlier spread has not opened it")
		}
		return item, p.planClosed(model, name, sharing, broadcasting)
	}
	return item, nil
}

// planClosed plans a topic that takes no messages on the target yet. Its queues are empty, so all its
// groups get their offsets, also those that an interrupted spread may not have made durable.
func (p topicPlanner) planClosed(model *holdings, name string, sharing, broadcasting []string) error {
	t, err := p.copyOf(model, name)
	if err != nil {
		return err
	}
	if t.missing && slices.ContainsFunc(p.holders(name), func(h *holdings) bool { return len(topicDifferences(h.topics[name], model.topics[name])) > 0 }) {
		p.noteModel(name, model.Name)
	}
	t.closed, t.perm = true, model.topics[name].Perm
	t.config.Perm &^= remoting.PermWrite
	t.config.TopicSysFlag |= topicFlagSpreading
	t.begin = p.beginsIn(t.config, sharing, nil)
	p.planGroupRules(&t)
	switch {
	case p.asked.Lead != nil:
		t.lead = *p.asked.Lead
	case len(broadcasting) > 0:
		t.lead = broadcastLead
	case len(t.begin) > 0 && !IsGantry(p.subject.config):
		t.lead = javaLead
	case IsGantry(p.subject.config) && slices.ContainsFunc(p.holders(name), func(h *holdings) bool { return !IsGantry(h.config) }):
		t.lead = moveLead
	}
	if len(broadcasting) > 0 {
		p.Notes = append(p.Notes, phrase.Of("Members of %s broadcast %s and keep their own offsets. One that is not running may begin the new queues at their end.",
			strings.Join(broadcasting, ", "), name))
	}
	p.Lead, p.topics = max(p.Lead, t.lead), append(p.topics, t)
	return nil
}

// copyOf returns the target's topic, or the request that creates one like the model's.
func (p topicPlanner) copyOf(model *holdings, name string) (t topicSpread, err error) {
	have, exists := p.subject.topics[name]
	t.config, t.missing = have, !exists
	if t.missing {
		if t.config, err = (Wanted[topicConfig]{}).Like(model.topics[name])(TopicCopy{}); err != nil {
			return t, fmt.Errorf("topic %s of broker %s: %w; --exclude leaves it out", name, model.Name, err)
		}
	}
	t.config.TopicName = name
	return t, nil
}

// topicDifferences leaves out the id of the archive, which each broker has of its own.
func topicDifferences(have, want remoting.TopicConfig) []Difference {
	return slices.DeleteFunc(Differences(have, want), func(d Difference) bool { return d.Name == metadata.AttrArchiveID })
}

// planGroupRules adds the consume modes and the forbidden groups of a topic that the target lacks.
func (p topicPlanner) planGroupRules(t *topicSpread) {
	name := t.config.TopicName
	seen := make(map[string]bool)
	for _, h := range p.others {
		for group, topics := range h.forbidden {
			if topics[name]&^p.subject.forbidden[group][name]&remoting.PermRead != 0 {
				t.forbidden = append(t.forbidden, group)
			}
		}
		for _, group := range base.SortedKeys(h.modes[name]) {
			if _, has := p.subject.modes[name][group]; !has && !seen[group] && p.hasGroup(group) {
				m := h.modes[name][group]
				seen[group] = true
				t.modes = append(t.modes, remoting.RequestMode{Topic: name, ConsumerGroup: group, Mode: m.Mode, PopShareQueueNum: m.Share})
			}
		}
	}
	t.forbidden = distinct(t.forbidden, strings.Compare)
}

// beginsIn returns, for each of the groups, the queues of a topic in which it has none of the offsets.
func (p topicPlanner) beginsIn(t remoting.TopicConfig, groups []string, offsets map[string]map[int32]int64) (all []groupBegin) {
	for _, group := range groups {
		b := groupBegin{group: group}
		for _, h := range p.others {
			for _, v := range h.versions[group] {
				if v.Topic == t.TopicName && v.Left == 0 && len(b.versions) < metadata.ManyVersions &&
					!slices.ContainsFunc(b.versions, func(o metadata.Version) bool { return reflect.DeepEqual(v, o) }) {
					b.versions = append(b.versions, v)
				}
			}
		}
		for id := range max(t.ReadQueueNums, t.WriteQueueNums) {
			if _, has := offsets[group][id]; !has {
				b.queues = append(b.queues, id)
			}
		}
		if len(b.queues) > 0 {
			all = append(all, b)
		}
	}
	return all
}

// planPresent plans a topic that the target has. Its settings stay.
func (p topicPlanner) planPresent(ctx context.Context, model *holdings, name string, groups []string) (SpreadItem, error) {
	item := SpreadItem{Kind: SpreadTopic, Name: name, Action: SpreadNothing}
	t, err := p.planOpen(ctx, model, name, groups)
	item.FromEnd = t.ends != nil
	item.Groups = Map(t.begin, func(b groupBegin) string { return b.group })
	if differences := topicDifferences(p.subject.topics[name], model.topics[name]); len(differences) > 0 && !model.static[name] {
		item.Action, item.Why = SpreadKeep, phrase.Of("%s has %s", model.Name, wanted(differences))
	} else if len(t.begin) > 0 {
		item.Action, item.Why = SpreadComplete, phrase.Of("groups lack offsets")
	}
	return item, err
}

// planOpen plans a topic that may take messages before its groups have offsets. They get only those that
// they lack, and only while the queues have all their messages. Older queues are not new to anybody.
//
// A drained Java broker is the exception. A group that has begun since would take its queues at their
// end, possibly long after producers have returned. So it gets the end that they have now.
func (p topicPlanner) planOpen(ctx context.Context, model *holdings, name string, groups []string) (topicSpread, error) {
	t, err := p.copyOf(model, name)
	if err != nil {
		return t, err
	}
	t.begin = p.beginsIn(t.config, groups, p.subject.offsets[name])
	if !t.missing && len(t.begin) > 0 {
		queues, err := p.a.QueuesAt(ctx, p.subject.Addr, name)
		switch {
		case err != nil:
			return topicSpread{}, err
		case !slices.ContainsFunc(queues, func(q Queue) bool { return q.MinOffset > 0 }):
		case p.subject.isClosedJava() && !IsOfGroup(name):
			t.ends = queues
		default:
			return topicSpread{}, nil
		}
	}
	if len(t.begin) > 0 {
		p.topics = append(p.topics, t)
	}
	return t, nil
}

func (h *holdings) isClosedJava() bool { return !IsGantry(h.config) && !isOpen(h.config) }

// planGroupTopics plans the retry topics of groups, and those of their dead-letter topics that a group
// reads. The target would create them at their first use, when a consumer that starts from a time
// begins a retry topic at its end. They are never closed, since that would refuse a retry.
func (p topicPlanner) planGroupTopics(ctx context.Context, groups []string) error {
	for _, group := range groups {
		for _, name := range []string{metadata.RetryTopic(group), metadata.DLQTopic(group)} {
			model := p.modelOf(name)
			if model == nil {
				continue
			}
			readers, _ := p.readers(name)
			if name == metadata.RetryTopic(group) && !slices.Contains(readers, group) {
				readers = append(readers, group)
			}
			if _, err := p.planOpen(ctx, model, name, readers); err != nil {
				return err
			}
		}
	}
	return nil
}
