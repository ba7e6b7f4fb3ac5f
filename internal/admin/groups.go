package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// GroupConfigs returns the groups of the broker at addr.
func (a *Admin) GroupConfigs(ctx context.Context, addr string) (remoting.GroupConfigTable, error) {
	return remembered(a, question{addr: addr, code: remoting.ReqGetAllSubscriptionGroupConfig}, func() (table remoting.GroupConfigTable, err error) {
		table.Groups, table.DataVersion, err = allPages(func(from int32, version string) (map[string]remoting.GroupConfig, remoting.DataVersion, error) {
			page, err := Ask[remoting.GroupConfigTable](ctx, a, addr, remoting.ReqGetAllSubscriptionGroupConfig,
				&remoting.AllGroupConfigRequest{GroupSeq: from, MaxGroupNum: tablePage, DataVersion: version})
			table.ForbiddenTable = page.ForbiddenTable // every page has all of it
			return page.Groups, page.DataVersion, err
		})
		return table, err
	})
}

// GroupConfigAt returns a group of the broker at addr; ok is false if it has none of that name.
func (a *Admin) GroupConfigAt(ctx context.Context, addr, group string) (g remoting.GroupConfig, ok bool, err error) {
	if !message.IsLight(group) && a.IsGantryAt(ctx, addr) {
		g, err = Ask[remoting.GroupConfig](ctx, a, addr, remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: group})
		if err == nil || HasCode(err, remoting.CodeSubscriptionGroupNotExist) {
			return g, err == nil, nil
		}
	}
	table, err := a.GroupConfigs(ctx, addr) // asking a Java broker for one group would create it
	g, ok = table.Groups[group]
	return g, ok, err
}

// GroupBrokers returns one broker of each name. For a user whom the name server does not
// tell all brokers, it returns those that have the group's retry topic, as mqadmin does,
// and those that create topics. A group that pops may have no such topic.
func (a *Admin) GroupBrokers(ctx context.Context, group string) ([]Broker, error) {
	return a.LeadersFor(ctx, message.RetryPrefix+group, metadata.TemplateTopic)
}

// Consumers are the connected members of a group, ordered by client id.
type Consumers struct {
	Group string
	Addr  string // a broker that they are connected to
	remoting.ConsumerConnection
}

// Consumers returns the members of a group on all brokers. A group that is offline
// has no Connections.
func (a *Admin) Consumers(ctx context.Context, group string) (Consumers, error) {
	brokers, err := a.GroupBrokers(ctx, group)
	if err != nil {
		return Consumers{Group: group}, err
	}
	parts, err := FromBrokers(brokers, func(b Broker) ([]Consumers, error) { return a.ConsumersAt(ctx, b.Addr, group) })
	if len(parts) == 0 {
		return Consumers{Group: group}, err
	}
	return MergeConsumers(parts)[0], err
}

// AllConsumers returns the groups that are online, ordered by name.
func (a *Admin) AllConsumers(ctx context.Context) ([]Consumers, error) {
	parts, err := FromLeaders(ctx, a, func(b Broker) ([]Consumers, error) {
		table, err := a.GroupConfigs(ctx, b.Addr)
		if err != nil {
			return nil, err
		}
		return a.ConsumersAt(ctx, b.Addr, slices.DeleteFunc(slices.Collect(maps.Keys(table.Groups)), metadata.IsBuiltInGroup)...)
	})
	return MergeConsumers(parts), err
}

// ConsumersAt returns those of the groups that are connected to the broker at addr.
func (a *Admin) ConsumersAt(ctx context.Context, addr string, groups ...string) ([]Consumers, error) {
	online, err := Gather(groups, func(group string) ([]Consumers, error) {
		body, err := Ask[remoting.ConsumerConnection](ctx, a, addr, remoting.ReqGetConsumerConnectionList, &remoting.ConsumerGroupRequest{ConsumerGroup: group})
		if err != nil || len(body.Connections) == 0 {
			return nil, IgnoreNotFound(err)
		}
		return []Consumers{{group, addr, body}}, nil
	})
	return MergeConsumers(online), err
}

// MergeConsumers joins what several brokers have told of the same groups.
func MergeConsumers(parts []Consumers) []Consumers {
	var all []Consumers
	for _, same := range RunsOf(parts, func(a, b Consumers) int { return cmp.Compare(a.Group, b.Group) }) {
		c := same[0]
		for _, part := range same[1:] {
			c.Connections = append(c.Connections, part.Connections...)
		}
		c.Connections = Distinct(c.Connections, func(a, b remoting.Connection) int { return cmp.Compare(a.ClientID, b.ClientID) })
		all = append(all, c)
	}
	return all
}

// Distinct sorts items and keeps the first of equal ones.
func Distinct[T any](items []T, compare func(a, b T) int) []T {
	slices.SortStableFunc(items, compare)
	return slices.CompactFunc(items, func(a, b T) bool { return compare(a, b) == 0 })
}

// A Producer is a connected member of a producer group.
type Producer struct {
	Group string
	remoting.Connection
}

// Producers returns the producers on all brokers, ordered by group and client id.
func (a *Admin) Producers(ctx context.Context) ([]Producer, error) {
	all, err := FromLeaders(ctx, a, func(b Broker) (found []Producer, err error) {
		table, err := Ask[remoting.ProducerTable](ctx, a, b.Addr, remoting.ReqGetAllProducerInfo, nil)
		for group, members := range table.Data {
			for _, m := range members {
				found = append(found, Producer{group, remoting.Connection{
					ClientID: m.ClientID, ClientAddr: strings.TrimPrefix(m.RemoteIP, "/"), Language: m.Language, Version: m.Version, Library: m.Library,
				}})
			}
		}
		return found, err
	})
	return Distinct(all, func(a, b Producer) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.ClientID, b.ClientID))
	}), err
}

// KeepersAt returns by topic the groups of a broker that name it in keep.unread.topics.
func (a *Admin) KeepersAt(ctx context.Context, addr string) map[string][]string {
	// The error is dropped, because the owner of a topic may have no permission to list groups.
	byTopic, _ := remembered(a, question{addr: addr, derived: "keepers"}, func() (map[string][]string, error) {
		byTopic := make(map[string][]string)
		table, err := a.GroupConfigs(ctx, addr)
		for name, g := range table.Groups {
			only, _ := metadata.KeepsUnread(&g)
			for _, topic := range only {
				byTopic[topic] = append(byTopic[topic], name)
			}
		}
		return byTopic, err
	})
	return byTopic
}
