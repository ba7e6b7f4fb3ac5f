package compare

import (
	"context"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/remoting"
)

// A Departure is what the comparison says of a broker that is to leave its cluster.
type Departure struct {
	Topics []drainwire.Item // that the other brokers would not serve, or not in order
	Orders map[string]catalog.KeyOrder
	Lacks  []Lack
	// HandOvers has, by topic, the commands that give it to another broker.
	HandOvers map[string][]string
}

// DepartureOf compares one of the brokers with those that take sends. After an error, the result has what is known.
func DepartureOf(ctx context.Context, env Env, name string, brokers []admin.Broker) (d Departure, _ error) {
	// The route of a topic that all brokers have tells which of them take sends at all.
	route, err := env.Route(ctx, metadata.SelfTestTopic)
	if err != nil {
		return d, err
	}
	var open []string
	for _, q := range route.QueueDatas {
		if q.Perm&remoting.PermWrite != 0 {
			open = append(open, q.BrokerName)
		}
	}
	comparisons, err := Brokers(ctx, env, brokers)
	if err != nil {
		return d, err
	}
	c := comparisons[name]
	env.ReadSlaves(ctx, c.subject)
	var membersErr error
	if slices.Contains(open, name) { // otherwise its keys have moved, and each look would ask the consumers again
		membersErr = c.AskMembers(ctx, c.Topics())
	}
	d.Topics, d.Orders = c.neededTopics(open), c.OrderedTopics()
	d.HandOvers = make(map[string][]string)
	for _, item := range d.Topics {
		if item.Kind == drainwire.SoleTopic {
			d.HandOvers[item.Topic] = c.handOver(item.Topic, open)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(d.Orders)) {
		d.Topics = append(d.Topics, drainwire.Item{Kind: drainwire.KeyedTopic, Topic: topic, Why: string(d.Orders[topic].Why)})
	}
	d.Lacks, err = c.LeftBehind(ctx, open)
	if c.IsGantry() {
		d.Lacks = append(d.Lacks, unsupported(catalog.UnkeptBy(c.subject.Slaves, []catalog.Wish{catalog.WishToDrain}))...)
	}
	return d, admin.JoinDistinct(membersErr, err)
}

// neededTopics returns the topics that the open brokers would not serve without the subject.
func (c *Comparison) neededTopics(open []string) (needed []drainwire.Item) {
	heirs := catalog.HoldingsWith(c.others, func(h *catalog.Holdings) bool { return slices.Contains(open, h.Name) })
	if len(heirs) == 0 {
		needed = append(needed, drainwire.Item{Kind: drainwire.LastBroker})
	}
	for _, name := range catalog.NamesIn(c.others, func(h *catalog.Holdings) map[string]*statictopic.Mapping { return h.Mappings }) {
		if slices.ContainsFunc(c.others, func(h *catalog.Holdings) bool { return hasOlderPartAt(h.Mappings[name], c.subject.Name) }) {
			needed = append(needed, drainwire.Item{Kind: drainwire.SealedPart, Topic: name})
		}
	}
	for _, name := range c.subject.ApplicationsTopics() {
		if !slices.ContainsFunc(catalog.HoldersOf(heirs, catalog.TopicsOf, name), func(h *catalog.Holdings) bool {
			return takesSends(h.Topics[name]) || !takesSends(c.subject.Topics[name])
		}) {
			needed = append(needed, drainwire.Item{Kind: drainwire.SoleTopic, Topic: name})
		}
	}
	return needed
}

// handOver returns the commands that make an open broker of the subject's cluster take a topic, or none if there
// is no such broker. Creating the topic is not enough: a group that is stopped would begin the new queues at their end.
func (c *Comparison) handOver(topic string, open []string) []string {
	heirs := catalog.HoldingsWith(c.others, func(h *catalog.Holdings) bool { return slices.Contains(open, h.Name) && h.Cluster == c.subject.Cluster })
	if len(heirs) == 0 {
		return nil
	}
	heir, order := heirs[0], c.OrderOf(topic)
	if t, exists := heir.Topics[topic]; exists && !catalog.IsUnopened(t) {
		return []string{admin.CommandLine("topic update", topic, "--permission", "read-write", "--broker", heir.Name)}
	}
	if order.Why == "" || len(order.Readers) > 0 {
		return []string{admin.CommandLine("cluster spread", heir.Name, "--topic", topic)}
	}
	commands := []string{admin.CommandLine("topic create", topic, "-c", heir.Cluster)} // a spread rejects an ordered topic
	for _, group := range catalog.GroupsReading([]*catalog.Holdings{c.subject}, topic) {
		for _, h := range catalog.HoldingsWith(heirs, func(h *catalog.Holdings) bool { return h.Topics[topic].TopicName == "" }) {
			commands = append(commands, admin.CommandLine("group seek", group, "--topic", topic, "--to", "earliest", "--broker", h.Name))
		}
	}
	return commands
}

// hasOlderPartAt reports whether the owner of a mapping, which may be nil, leads a queue with an older part at
// broker. The leader asks that broker for the queue's first offset, and for the offset of a group that
// has none in the newer parts. It cannot even drop an expired part while that broker is away.
func hasOlderPartAt(m *statictopic.Mapping, broker string) bool {
	if m == nil {
		return false
	}
	for id := range m.Leads {
		if slices.ContainsFunc(m.Queues[id], func(s statictopic.Segment) bool { return s.Broker == broker }) {
			return true
		}
	}
	return false
}
