package spread

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/compare"
	"github.com/gantrymq/gantry/internal/admin/phrase"
)

// A Request asks that a broker get the users, groups and topics of the other brokers of its cluster.
// Env.BrokersInScope limits the brokers that they are taken from.
type Request struct {
	Broker string // its name or an address
	// Topics and Exclude have names, or patterns of path.Match. Without Topics, all are chosen.
	Topics, Exclude []string
	// IfNew leaves a broker alone that has topics, unless a spread to it was interrupted.
	IfNew bool
	// NoNewTopics creates no topic. The broker gets the users, the groups, and their offsets in the topics that it has.
	NoNewTopics bool
	// Force continues although one of the Lacks of the plan loses something.
	Force bool
	// Lead is how long new queues can be read before they can be written; nil: as long as is needed.
	Lead *time.Duration

	planned map[string]bool // if not nil, the only topics that may be created
}

// A ChoiceError rejects the Topics or Exclude of a Request.
type ChoiceError struct{ error }

// The kinds of an Item.
const (
	KindUser  = "user"
	KindGroup = "group"
	KindTopic = "topic"
)

// The actions of an Item.
const (
	Create   = "create"
	Complete = "complete"  // the broker has a part of it
	Nothing  = "exists"    // the broker has the same
	Keep     = "keep"      // the broker has another one of that name, which stays
	LeaveOut = "leave-out" // the broker does not get it
)

// An Item says what a spread does about one user, group or topic.
type Item struct {
	Kind   string        `json:"kind"`
	Name   string        `json:"name"`
	Action string        `json:"action"`
	Why    phrase.Phrase `json:"why,omitzero"`
	// MayBeOrdered marks a topic that gets more queues, although a group reads it in order, or it has only one queue.
	MayBeOrdered bool `json:"mayBeOrdered,omitempty"`
	// Groups begin the topic's queues on the broker at their start, or with FromEnd at their present end.
	Groups  []string `json:"groups,omitempty"`
	FromEnd bool     `json:"fromEnd,omitempty"`
}

// Changes reports whether the broker is changed for the item.
func (i Item) Changes() bool { return i.Action == Create || i.Action == Complete }

// A Plan is what a Request would do.
type Plan struct {
	Target  admin.Broker
	Sources []string
	NotNew  bool // IfNew applies, so the plan is empty
	Items   []Item
	// Lacks say how the target would treat the messages of its new topics and groups differently.
	Lacks []compare.Lack
	Notes []phrase.Phrase
	Lead  time.Duration // for which the spread waits before it opens the last topics

	asked Request
	users []userChange
	work  catalog.Extension // for the groups and topics
}

// Prepare returns what a spread would do, and changes nothing. It fails unless all brokers respond,
// since any of them may know of a group that must not miss the new queues.
func Prepare(ctx context.Context, env Env, s Request) (p Plan, err error) {
	members, sources, err := findBrokers(ctx, env, s.Broker)
	if err != nil {
		return p, err
	}
	p.Target, p.asked = members[0], s
	target, err := env.HoldingsOf(ctx, p.Target, members)
	if err != nil {
		return p, fmt.Errorf("broker %s: %w", p.Target.Name, err)
	}
	if target.Runtime.Draining() || target.IsClosedJava() {
		p.Notes = append(p.Notes, phrase.Of("Broker %s is draining, so producers do not use it until `gantry cluster undrain`.", p.Target.Name))
	}
	if p.NotNew = s.IfNew && !target.IsNew(); p.NotNew || s.IfNew && len(sources) == 0 {
		return p, nil
	}
	if len(sources) == 0 {
		return p, admin.NotFoundf("cluster %s has no other broker than %s", p.Target.Cluster, p.Target.Name)
	}
	from, err := admin.FromBrokers(sources, func(b admin.Broker) ([]*catalog.Holdings, error) {
		h, err := env.HoldingsOf(ctx, b, nil)
		if err == nil {
			err = env.ReadMembers(ctx, h)
		}
		return admin.One(h, err)
	})
	if err = cmp.Or(err, env.RequireAll(ctx, admin.Reach{Brokers: members})); err != nil {
		return p, fmt.Errorf("not every broker has responded; --broker limits the command to the others:\n%v", err) // not wrapped: there is no partial result
	}
	p.Sources = admin.Map(from, func(h *catalog.Holdings) string { return h.Name })
	if len(s.Topics) > 0 && admin.IsGantry(target.Config) && slices.ContainsFunc(from, func(h *catalog.Holdings) bool { return !admin.IsGantry(h.Config) }) {
		p.Notes = append(p.Notes, phrase.Of("The Java brokers keep their share of these topics. A spread without --topic continues, and `gantry cluster drain %s` ends the trial.", admin.ShellWord(p.Target.Name)))
	}
	if err := planUsers(ctx, env, &p, members, target, from); err != nil {
		return p, err
	}
	p.work = catalog.Extension{Target: target, Sources: from, FixedLead: s.Lead}
	groups, err := p.work.PlanGroups()
	if err != nil {
		return p, err
	}
	topics, err := topicPlanner{&p.work, env, s}.planTopics(ctx)
	if err != nil {
		return p, err
	}
	env.ReadSlaves(ctx, target)
	arrival := env.ArrivalOf(ctx, &p.work)
	p.Items = slices.Concat(p.Items, admin.Map(groups, itemOfGroup), topics)
	p.Notes = slices.Concat(p.Notes, p.work.Notes, arrival.Notes)
	p.Lacks, p.Lead = arrival.Lacks, p.work.Lead
	return p, nil
}

// findBrokers returns the members of a broker, its master first, and one of each other broker of its cluster.
func findBrokers(ctx context.Context, env Env, name string) (members, sources []admin.Broker, err error) {
	all, err := env.AllBrokers(ctx)
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(all, func(b admin.Broker) bool { return b.Name == name || b.Addr == name })
	if i < 0 {
		return nil, nil, admin.NotFoundf("broker %q is not registered; start it, and see \"gantry cluster status\"", name)
	}
	target := all[i]
	members = slices.DeleteFunc(all, func(b admin.Broker) bool { return b.Name != target.Name })
	if members[0].ID != 0 {
		return nil, nil, fmt.Errorf("broker %s has no master; wait for one", target.Name)
	}
	sources, err = env.BrokersInScope(ctx)
	return members, slices.DeleteFunc(admin.Leaders(sources), func(b admin.Broker) bool { return b.Cluster != target.Cluster || b.Name == target.Name }), err
}

func itemOfGroup(g catalog.GroupExtension) Item {
	item := Item{Kind: KindGroup, Name: g.Name, Action: Create}
	switch {
	case !g.Exists:
	case len(g.Differences) == 0:
		item.Action = Nothing
	case g.IsWritten:
		item.Action, item.Why = Complete, phrase.Of("it has only the defaults here and has read nothing, so it gets %s", catalog.WantedValues(g.Differences))
	default:
		item.Action, item.Why = Keep, phrase.Of("%s has %s", g.Model, catalog.WantedValues(g.Differences))
	}
	return item
}
