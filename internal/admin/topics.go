package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// tablePage is the number of topics or groups in one request. Older brokers
// ignore it and answer with all.
const tablePage = 10_000

// A Topic is a topic on all brokers that have it.
type Topic struct {
	Name                    string
	Brokers                 []Broker
	ReadQueues, WriteQueues int   // of all brokers together
	Perm                    int32 // the bits that any broker grants
	System                  bool  // a broker's own; false for retry and dead-letter topics
	// Configs has the configuration on each of Brokers.
	Configs []remoting.TopicConfig `json:"-"`
}

// IsUsers reports whether a topic is neither a broker's own nor one that it keeps for a group.
func (t Topic) IsUsers() bool {
	return !t.System && !metadata.IsSystemTopic(t.Name) && !IsOfGroup(t.Name)
}

// IsOfGroup reports whether a topic has retries or dead letters, of which each broker has its own.
func IsOfGroup(topic string) bool {
	return strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DLQPrefix)
}

// Topics returns all topics, ordered by name. It takes two requests per broker.
func (a *Admin) Topics(ctx context.Context) ([]Topic, error) {
	parts, err := FromLeaders(ctx, a, func(b Broker) (topics []Topic, err error) {
		table, err := a.TopicConfigs(ctx, b.Addr)
		if err != nil {
			return nil, err
		}
		isSystem, err := a.SystemTopics(ctx, b.Addr)
		for name, t := range table.Topics {
			topics = append(topics, Topic{name, []Broker{b}, int(t.ReadQueueNums), int(t.WriteQueueNums), t.Perm, isSystem(name), []remoting.TopicConfig{t}})
		}
		return topics, err
	})
	var all []Topic
	for _, same := range RunsOf(parts, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) }) {
		t := same[0]
		for _, part := range same[1:] {
			t.Brokers, t.Configs = append(t.Brokers, part.Brokers...), append(t.Configs, part.Configs...)
			t.ReadQueues += part.ReadQueues
			t.WriteQueues += part.WriteQueues
			t.Perm |= part.Perm
		}
		all = append(all, t)
	}
	return all, err
}

// SystemTopics returns a test for the topics that the broker at addr keeps for itself.
func (a *Admin) SystemTopics(ctx context.Context, addr string) (func(topic string) bool, error) {
	list, err := Ask[remoting.TopicList](ctx, a, addr, remoting.ReqGetSystemTopicListFromBroker, nil)
	return func(topic string) bool {
		return strings.HasPrefix(topic, "rmq_sys_") || slices.Contains(list.TopicList, topic)
	}, err
}

// TopicConfigs returns the topics of the broker at addr.
func (a *Admin) TopicConfigs(ctx context.Context, addr string) (table remoting.TopicConfigTable, err error) {
	table.Topics, table.DataVersion, err = allPages(func(from int32, version string) (map[string]remoting.TopicConfig, remoting.DataVersion, error) {
		page, err := Ask[remoting.TopicConfigTable](ctx, a, addr, remoting.ReqGetAllTopicConfig,
			&remoting.AllTopicConfigRequest{TopicSeq: from, MaxTopicNum: tablePage, DataVersion: version})
		table.MappingDetails = page.MappingDetails // every page has all of them
		return page.Topics, page.DataVersion, err
	})
	return table, err
}

// TopicConfigAt returns a topic of the broker at addr; ok is false if it has none of that name.
func (a *Admin) TopicConfigAt(ctx context.Context, addr, topic string) (t remoting.TopicConfig, ok bool, err error) {
	return a.TopicConfigForSender(ctx, addr, topic, "")
}

// TopicConfigForSender is TopicConfigAt. A producer gives the name of the broker that it sends to, which a relay
// needs. The right to send is then enough for a Gantry broker.
func (a *Admin) TopicConfigForSender(ctx context.Context, addr, topic, sendsTo string) (t remoting.TopicConfig, ok bool, err error) {
	_, err = a.Fetch(ctx, addr, topicConfigRequest(topic, sendsTo), &t)
	if HasCode(err, remoting.CodeRequestCodeNotSupported) || HasCode(err, remoting.CodeSystemError) { // 4.x; early 5.x for a missing topic
		table, err := a.TopicConfigs(ctx, addr)
		t, ok = table.Topics[topic]
		return t, ok, err
	}
	return t, err == nil, IgnoreNotFound(err)
}

// KeepsSendOrder reports whether the broker at addr is known to store a connection's sends to a topic in their order.
func (a *Admin) KeepsSendOrder(ctx context.Context, addr, topic, sendsTo string) bool {
	resp, err := a.Invoke(ctx, addr, topicConfigRequest(topic, sendsTo))
	return err == nil && resp.Ext.Value(ownfield.KeepsSendOrder) == "true"
}

func topicConfigRequest(topic, sendsTo string) *remoting.Command {
	req := remoting.NewRequest(remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: topic})
	if sendsTo != "" {
		req.Ext.Set("bname", sendsTo)
		req.Ext.Set(ownfield.WantsOwn, "true")
	}
	return req
}

// allPages reads a table until a page is short or adds nothing. A broker whose table
// has changed starts over with a new version.
func allPages[T any](read func(from int32, version string) (map[string]T, remoting.DataVersion, error)) (map[string]T, remoting.DataVersion, error) {
	all, version, err := read(0, "")
	for more := len(all) == tablePage; more && err == nil; {
		var page map[string]T
		asked := version
		page, version, err = read(int32(len(all)), string(remoting.EncodeBody(&asked)))
		if version != asked {
			clear(all)
		}
		before := len(all)
		maps.Copy(all, page)
		more = len(page) == tablePage && len(all) > before
	}
	return all, version, err
}

// UpdateTopic creates or replaces a topic on the broker at addr. The attributes of t
// are changes: "+name" sets one and "-name" removes one.
func (a *Admin) UpdateTopic(ctx context.Context, addr string, t remoting.TopicConfig) error {
	return a.WriteTopic(ctx, addr, t, false)
}

// WriteTopic is UpdateTopic. With force, the broker also accepts numbers of queues that hide messages.
func (a *Admin) WriteTopic(ctx context.Context, addr string, t remoting.TopicConfig, force bool) error {
	var changes []string
	for name, value := range t.Attributes {
		if value != "" {
			name += "=" + value
		}
		changes = append(changes, name)
	}
	t = endSpreading(t)
	_, err := a.Invoke(ctx, addr, NewUpdate(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
		Topic: t.TopicName, DefaultTopic: "TBW102", ReadQueueNums: t.ReadQueueNums, WriteQueueNums: t.WriteQueueNums, Perm: t.Perm,
		TopicFilterType: t.TopicFilterType, TopicSysFlag: t.TopicSysFlag, Order: t.Order, Attributes: strings.Join(changes, ","), Force: force,
	}))
	return err
}

// NewUpdate returns a request that updates topics or groups, and tells the broker that all its values are meant.
func NewUpdate(code int32, h remoting.Header) *remoting.Command {
	req := remoting.NewRequest(code, h)
	req.Ext.Set(ownfield.Deliberate, "true")
	return req
}

// endSpreading keeps a spread from opening a topic again after an operator has closed it.
func endSpreading(t remoting.TopicConfig) remoting.TopicConfig {
	if t.Perm&remoting.PermWrite != 0 {
		t.TopicSysFlag &^= TopicFlagSpreading
	}
	return t
}

// UpdateTopics is UpdateTopic in one request. The broker stops at the first topic that it rejects.
func (a *Admin) UpdateTopics(ctx context.Context, addr string, topics []remoting.TopicConfig) error {
	return a.updateList(ctx, addr, remoting.ReqUpdateAndCreateTopicList, &remoting.TopicConfigList{Topics: Map(topics, endSpreading)})
}

func (a *Admin) updateList(ctx context.Context, addr string, code int32, list remoting.Body) error {
	req := NewUpdate(code, nil)
	req.Body = remoting.EncodeBody(list)
	_, err := a.InvokePatiently(ctx, addr, req)
	return err
}

// Route returns the name server's present route of a topic.
func (a *Admin) Route(ctx context.Context, topic string) (remoting.TopicRouteData, error) {
	var route remoting.TopicRouteData
	_, err := a.Fetch(ctx, AnyNameServer, nameservers.RouteRequest(topic), &route)
	route.BrokerDatas = a.inScope(route.BrokerDatas)
	return route, NoSuchTopic(topic, err)
}

// NoSuchTopic returns an error that matches ErrNotFound if err says that the topic has no route, and otherwise err.
func NoSuchTopic(topic string, err error) error {
	if HasCode(err, remoting.CodeTopicNotExist) {
		return NotFoundf("topic %q does not exist", topic)
	}
	return err
}

// TopicBrokers returns one broker of each name that has the topic; see Leaders.
func (a *Admin) TopicBrokers(ctx context.Context, topic string) ([]Broker, error) {
	route, err := a.Route(ctx, topic)
	return Leaders(BrokersOfSets(route.BrokerDatas)), err
}

func FromTopicBrokers[T any](ctx context.Context, a *Admin, topic string, ask func(Broker) ([]T, error)) ([]T, error) {
	brokers, err := a.TopicBrokers(ctx, topic)
	if err != nil {
		return nil, err
	}
	return FromBrokers(brokers, ask)
}

// TopicGroups returns the groups that subscribe to a topic or have offsets in it.
func (a *Admin) TopicGroups(ctx context.Context, topic string) ([]string, error) {
	groups, err := FromTopicBrokers(ctx, a, topic, func(b Broker) ([]string, error) { return a.GroupsAt(ctx, b.Addr, topic) })
	return Distinct(groups, strings.Compare), err
}

// GroupsAt is TopicGroups for the broker at addr.
func (a *Admin) GroupsAt(ctx context.Context, addr, topic string) ([]string, error) {
	list, err := Ask[remoting.GroupList](ctx, a, addr, remoting.ReqQueryTopicConsumeByWho, &remoting.TopicRequest{Topic: topic})
	return list.Groups, err
}

// TopicFlagSpreading is the bit of a topic's system flag that tells a topic which a spread has yet to
// open from one that an operator has closed. Java brokers store it too, and nothing else reads it.
const TopicFlagSpreading = 1 << 17
