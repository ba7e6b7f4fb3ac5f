package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// An Extension gives a broker topics and groups of other brokers in such a way that no group skips a
// message in the new queues. Package spread makes one for a whole cluster, and the plan of a topic makes
// one when the topic gets a further broker.
//
// The methods whose names begin with Plan add to the work and change nothing. Create, BeginGroups and
// Open then carry it out.
type Extension struct {
	Target  *Holdings
	Sources []*Holdings // with their members; see Holdings.ReadMembers
	// FixedLead is how long new queues can be read before they can be written; nil: as long as is needed.
	FixedLead *time.Duration

	// The work that is planned so far.
	Groups []remoting.GroupConfig // as requests
	Topics []TopicExtension
	Lead   time.Duration // for which Open waits before it opens the last topics
	Notes  []phrase.Phrase
}

// A GroupExtension says what the target has of one group of the sources.
type GroupExtension struct {
	Name        string
	Model       string             // the broker whose settings count
	Exists      bool               // on the target
	Differences []admin.Difference // between the target's settings and the model's
	IsWritten   bool               // the target gets the model's settings
}

// PlanGroups plans the groups that the target lacks, and returns all groups of the sources. A broker creates
// a group with the defaults at its first heartbeat, and clients send those to a new broker as soon as any
// route names it. Such a group counts as missing until it has read something there.
func (e *Extension) PlanGroups() (all []GroupExtension, _ error) {
	served := e.Target.ServedGroups()
	for _, name := range NamesIn(e.Sources, GroupsOf) {
		holders, model := HoldersOf(e.Sources, GroupsOf, name), ModelOfGroup(e.Sources, name)
		want := model.Groups[name]
		have, exists := e.Target.Groups[name]
		g := GroupExtension{Name: name, Model: model.Name, Exists: exists, Differences: Differences(have, want)}
		isIncomplete := len(g.Differences) > 0 && HasDefaults(have) && !served[name]
		g.IsWritten = !exists || isIncomplete
		all = append(all, g)
		if !g.IsWritten {
			continue
		}
		if slices.ContainsFunc(holders, func(h *Holdings) bool { return len(Differences(h.Groups[name], want)) > 0 }) {
			e.Notes = append(e.Notes, NoteOnModel(name, model.Name))
		}
		request, err := Wanted[groupConfig]{}.Like(want)(GroupCopy{})
		if err != nil {
			return all, fmt.Errorf("group %s of broker %s: %w", name, model.Name, err)
		}
		e.Groups = append(e.Groups, request)
	}
	return all, nil
}

// NoteOnModel says from which broker a user, group or topic is copied when the brokers disagree about it.
func NoteOnModel(name, broker string) phrase.Phrase {
	return phrase.Of("The brokers differ about %s. It is copied from %s.", name, broker)
}

// A TopicExtension is the work for one topic on the target.
type TopicExtension struct {
	config    remoting.TopicConfig // the request that creates it if it is missing; else what the target has
	missing   bool
	IsClosed  bool  // it is to be opened
	perm      int32 // with which it is opened
	lead      time.Duration
	forbidden []string // groups
	modes     []remoting.RequestMode
	begin     []groupBegin
	ends      []admin.Queue // if not nil, its groups begin at the ends of these queues instead of their start
}

// A groupBegin names the queues, at least one, that a group is to read from their start.
type groupBegin struct {
	group  string
	queues []int32
	// versions are its subscriptions to the topic that count at the other brokers.
	versions []metadata.Version
}

// Name returns the name of the topic.
func (t TopicExtension) Name() string { return t.config.TopicName }

// BeginningGroups returns the groups that get first offsets in the topic.
func (t TopicExtension) BeginningGroups() []string {
	return admin.Map(t.begin, func(b groupBegin) string { return b.group })
}

// BeginsAtEnd reports whether those offsets are the present ends of the queues instead of their start.
func (t TopicExtension) BeginsAtEnd() bool { return t.ends != nil }

// Holders returns the sources that have a topic, unless a spread has yet to open it there.
func (e *Extension) Holders(topic string) []*Holdings {
	return slices.DeleteFunc(slices.Clone(e.Sources), func(h *Holdings) bool {
		t, ok := h.Topics[topic]
		return !ok || IsUnopened(t)
	})
}

// ModelOf returns the first source with the most permissions on a topic, or nil. One with fewer has
// been closed for that broker alone.
func (e *Extension) ModelOf(topic string) *Holdings {
	holders := e.Holders(topic)
	if len(holders) == 0 {
		return nil
	}
	perm := func(h *Holdings) int32 { return h.Topics[topic].Perm & (remoting.PermRead | remoting.PermWrite) }
	return slices.MaxFunc(holders, func(x, y *Holdings) int { return cmp.Compare(perm(x), perm(y)) })
}

// Readers returns the groups that have offsets in a topic or are subscribed to it, and those that broadcast.
func (e *Extension) Readers(topic string) (sharing, broadcasting []string) {
	for _, h := range e.Sources {
		sharing = slices.AppendSeq(sharing, maps.Keys(h.Offsets[topic]))
		for group, broadcasts := range h.Subscribers[topic] {
			if broadcasts {
				broadcasting = append(broadcasting, group)
			} else {
				sharing = append(sharing, group)
			}
		}
	}
	sharing = slices.DeleteFunc(sharing, func(group string) bool { return !e.hasGroup(group) })
	return admin.Distinct(sharing, strings.Compare), admin.Distinct(broadcasting, strings.Compare)
}

// hasGroup is false for the groups of tools, and for a deleted group whose offsets have stayed.
func (e *Extension) hasGroup(group string) bool {
	return slices.ContainsFunc(e.Sources, func(h *Holdings) bool { return h.Groups[group].GroupName != "" })
}

// PlanClosed plans a topic that takes no messages on the target yet. Its queues are empty, so all its
// groups get their offsets, also those that an interrupted spread may not have made durable.
func (e *Extension) PlanClosed(model *Holdings, name string, sharing, broadcasting []string) error {
	t, err := e.copyOf(model, name)
	if err != nil {
		return err
	}
	if t.missing && slices.ContainsFunc(e.Holders(name), func(h *Holdings) bool { return len(TopicDifferences(h.Topics[name], model.Topics[name])) > 0 }) {
		e.Notes = append(e.Notes, NoteOnModel(name, model.Name))
	}
	t.IsClosed, t.perm = true, model.Topics[name].Perm
	t.config.Perm &^= remoting.PermWrite
	t.config.TopicSysFlag |= admin.TopicFlagSpreading
	t.begin = e.beginsIn(t.config, sharing, nil)
	e.planGroupRules(&t)
	switch {
	case e.FixedLead != nil:
		t.lead = *e.FixedLead
	case len(broadcasting) > 0:
		t.lead = broadcastLead
	case len(t.begin) > 0 && !admin.IsGantry(e.Target.Config):
		t.lead = javaLead
	case admin.IsGantry(e.Target.Config) && slices.ContainsFunc(e.Holders(name), func(h *Holdings) bool { return !admin.IsGantry(h.Config) }):
		t.lead = moveLead
	}
	if len(broadcasting) > 0 {
		e.Notes = append(e.Notes, phrase.Of("Members of %s broadcast %s and keep their own offsets. One that is not running may begin the new queues at their end.",
			strings.Join(broadcasting, ", "), name))
	}
	e.Lead, e.Topics = max(e.Lead, t.lead), append(e.Topics, t)
	return nil
}

// copyOf returns the target's topic, or the request that creates one like the model's.
func (e *Extension) copyOf(model *Holdings, name string) (t TopicExtension, err error) {
	have, exists := e.Target.Topics[name]
	t.config, t.missing = have, !exists
	if t.missing {
		if t.config, err = (Wanted[remoting.TopicConfig]{}).Like(model.Topics[name])(TopicCopy{}); err != nil {
			return t, fmt.Errorf("topic %s of broker %s: %w; --exclude leaves it out", name, model.Name, err)
		}
	}
	t.config.TopicName = name
	return t, nil
}

// TopicDifferences leaves out the id of the archive, which each broker has of its own.
func TopicDifferences(have, want remoting.TopicConfig) []admin.Difference {
	return slices.DeleteFunc(Differences(have, want), func(d admin.Difference) bool { return d.Name == metadata.AttrArchiveID })
}

// planGroupRules adds the consume modes and the forbidden groups of a topic that the target lacks.
func (e *Extension) planGroupRules(t *TopicExtension) {
	name := t.config.TopicName
	seen := make(map[string]bool)
	for _, h := range e.Sources {
		for group, topics := range h.Forbidden {
			if topics[name]&^e.Target.Forbidden[group][name]&remoting.PermRead != 0 {
				t.forbidden = append(t.forbidden, group)
			}
		}
		for _, group := range slices.Sorted(maps.Keys(h.Modes[name])) {
			if _, has := e.Target.Modes[name][group]; !has && !seen[group] && e.hasGroup(group) {
				m := h.Modes[name][group]
				seen[group] = true
				t.modes = append(t.modes, remoting.RequestMode{Topic: name, ConsumerGroup: group, Mode: m.Mode, PopShareQueueNum: m.Share})
			}
		}
	}
	t.forbidden = admin.Distinct(t.forbidden, strings.Compare)
}

// beginsIn returns, for each of the groups, the queues of a topic in which it has none of the offsets.
func (e *Extension) beginsIn(t remoting.TopicConfig, groups []string, offsets map[string]map[int32]int64) (all []groupBegin) {
	for _, group := range groups {
		b := groupBegin{group: group}
		for _, h := range e.Sources {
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

// PlanOpen plans a topic that may take messages before its groups have offsets. They get only those that
// they lack, and only while the queues have all their messages. Older queues are not new to anybody.
//
// A drained Java broker is the exception. A group that has begun since would take its queues at their
// end, possibly long after producers have returned. So it gets the end that they have now.
func (e *Extension) PlanOpen(ctx context.Context, a *admin.Admin, model *Holdings, name string, groups []string) (TopicExtension, error) {
	t, err := e.copyOf(model, name)
	if err != nil {
		return t, err
	}
	t.begin = e.beginsIn(t.config, groups, e.Target.Offsets[name])
	if !t.missing && len(t.begin) > 0 {
		queues, err := a.QueuesAt(ctx, e.Target.Addr, name)
		switch {
		case err != nil:
			return TopicExtension{}, err
		case !slices.ContainsFunc(queues, func(q admin.Queue) bool { return q.MinOffset > 0 }):
		case e.Target.IsClosedJava() && !admin.IsOfGroup(name):
			t.ends = queues
		default:
			return TopicExtension{}, nil
		}
	}
	if len(t.begin) > 0 {
		e.Topics = append(e.Topics, t)
	}
	return t, nil
}

// PlanGroupTopics plans the retry topics of groups, and those of their dead-letter topics that a group
// reads. The target would create them at their first use, when a consumer that starts from a time
// begins a retry topic at its end. They are never closed, since that would reject a retry.
func (e *Extension) PlanGroupTopics(ctx context.Context, a *admin.Admin, groups []string) error {
	for _, group := range groups {
		for _, name := range []string{metadata.RetryTopic(group), metadata.DLQTopic(group)} {
			model := e.ModelOf(name)
			if model == nil {
				continue
			}
			readers, _ := e.Readers(name)
			if name == metadata.RetryTopic(group) && !slices.Contains(readers, group) {
				readers = append(readers, group)
			}
			if _, err := e.PlanOpen(ctx, a, model, name, readers); err != nil {
				return err
			}
		}
	}
	return nil
}

// SkippingGroup returns the first group that lacks an offset in a queue whose first messages are gone, and
// that queue's topic. Such a group would begin at the end of the queue. ok is false if there is none.
func (e *Extension) SkippingGroup() (group, topic string, ok bool) {
	for _, t := range e.Topics {
		for _, b := range t.begin {
			isOldAndUnknown := func(q admin.Queue) bool { return q.MinOffset > 0 && slices.Contains(b.queues, q.QueueID) }
			if slices.ContainsFunc(t.ends, isOldAndUnknown) {
				return b.group, t.Name(), true
			}
		}
	}
	return "", "", false
}
