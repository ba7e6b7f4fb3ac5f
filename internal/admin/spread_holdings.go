package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

// holdings are the tables of one broker that a spread compares.
type holdings struct {
	Broker
	config    map[string]string
	topics    map[string]remoting.TopicConfig
	isSystem  func(topic string) bool
	static    map[string]bool
	groups    map[string]remoting.GroupConfig     // without those of brokers and tools
	builtIn   []remoting.GroupConfig              // those
	forbidden map[string]map[string]int32         // permissions, by group and topic
	modes     map[string]map[string]metadata.Mode // by topic and group
	versions  metadata.VersionTable
	offsets   map[string]map[string]map[int32]int64 // by topic, group and queue
	// subscribers has the groups that are online, by topic. The value says that a group broadcasts.
	subscribers map[string]map[string]bool
}

// holdingsOf reads all but the subscribers.
func (a *Admin) holdingsOf(ctx context.Context, b Broker) (h *holdings, err error) {
	h = &holdings{Broker: b}
	if h.config, err = a.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig); err != nil {
		return nil, err
	}
	readers := map[*statefile.Row]func(context.Context, *holdings) error{
		statefile.Topics: a.addTopics, statefile.Groups: a.addGroups, statefile.Modes: a.addModes, statefile.Subscriptions: a.addVersions, statefile.Offsets: a.addOffsets,
		statefile.LightOffsets: nil, statefile.Users: nil, statefile.Policies: nil, // those come with the offsets, and users are planned apart
	}
	for _, row := range statefile.All {
		read, known := readers[row]
		if row.Spread != known {
			return nil, fmt.Errorf("a spread and the row of %s disagree on whether to compare it", row.Name)
		}
		if read == nil {
			continue
		}
		if err := read(ctx, h); err != nil {
			return nil, err
		}
	}
	return h, nil
}

func (a *Admin) addTopics(ctx context.Context, h *holdings) error {
	table, err := a.TopicConfigs(ctx, h.Addr)
	if err != nil {
		return err
	}
	h.topics = table.Topics
	if h.static, err = StaticTopicsIn(table); err != nil {
		return badAnswer(h.Addr, remoting.ReqGetAllTopicConfig, err)
	}
	h.isSystem, err = a.SystemTopics(ctx, h.Addr)
	return err
}

// StaticTopicsIn returns the names of the static topics of a broker.
func StaticTopicsIn(table remoting.TopicConfigTable) (map[string]bool, error) {
	static := make(map[string]bool)
	if isAbsent(table.MappingDetails) {
		return static, nil
	}
	return static, jsonscan.Members(table.MappingDetails, func(name, _ []byte) error {
		text, err := jsonscan.Text(name)
		static[text] = true
		return err
	})
}

func isAbsent(member remoting.RawJSON) bool { return len(member) == 0 || string(member) == "null" }

func (a *Admin) addGroups(ctx context.Context, h *holdings) error {
	table, err := a.GroupConfigs(ctx, h.Addr)
	if err != nil {
		return err
	}
	h.groups = make(map[string]remoting.GroupConfig)
	for name, g := range table.Groups {
		g.GroupName = name
		if metadata.IsBuiltInGroup(name) {
			h.builtIn = append(h.builtIn, g)
		} else {
			h.groups[name] = g
		}
	}
	if isAbsent(table.ForbiddenTable) {
		return nil
	}
	return badAnswer(h.Addr, remoting.ReqGetAllSubscriptionGroupConfig, javajson.Unmarshal(table.ForbiddenTable, &h.forbidden))
}

func (a *Admin) addModes(ctx context.Context, h *holdings) error {
	resp, err := a.Call(ctx, h.Addr, remoting.ReqGetAllMessageRequestMode, nil, nil)
	if HasCode(err, remoting.CodeRequestCodeNotSupported) { // 4.x has no modes
		return nil
	}
	if err != nil {
		return err
	}
	h.modes, err = metadata.DecodeModes(resp.Body)
	return badAnswer(h.Addr, remoting.ReqGetAllMessageRequestMode, err)
}

// addVersions reads the subscriptions of the groups with subscription.conflict=wait.
func (a *Admin) addVersions(ctx context.Context, h *holdings) error {
	resp, err := a.Call(ctx, h.Addr, remoting.ReqGetTableChanges, nil, []byte(`{"versions":0}`))
	if HasCode(err, remoting.CodeRequestCodeNotSupported) { // RocketMQ has none
		return nil
	}
	if err != nil {
		return err
	}
	var tables struct{ Versions metadata.VersionTable }
	err = json.Unmarshal(resp.Body, &tables)
	h.versions = tables.Versions
	return badAnswer(h.Addr, remoting.ReqGetTableChanges, err)
}

func (a *Admin) addOffsets(ctx context.Context, h *holdings) error {
	all, err := Ask[remoting.ConsumerOffsets](ctx, a, h.Addr, remoting.ReqGetAllConsumerOffset, nil)
	h.offsets = make(map[string]map[string]map[int32]int64)
	for key, queues := range all.OffsetTable {
		topic, group, _ := base.SplitOffsetKey(key)
		putInner(h.offsets, topic, group, queues)
	}
	return err
}

// addMembers finds the groups that read a topic and may have no offset in it.
func (a *Admin) addMembers(ctx context.Context, h *holdings) error {
	online, err := a.ConsumersAt(ctx, h.Addr, slices.Collect(maps.Keys(h.groups))...)
	if err != nil {
		return fmt.Errorf("members of its groups: %w", err)
	}
	h.subscribers = make(map[string]map[string]bool)
	for _, c := range online {
		for topic := range c.SubscriptionTable {
			putInner(h.subscribers, topic, c.Group, c.Model == remoting.Broadcasting)
		}
	}
	return nil
}

func putInner[K comparable, V any](table map[string]map[K]V, outer string, inner K, v V) {
	if table[outer] == nil {
		table[outer] = make(map[K]V)
	}
	table[outer][inner] = v
}

// isUsers reports whether the broker has a topic, and it is neither the broker's own nor a group's.
func (h *holdings) isUsers(topic string) bool {
	_, ok := h.topics[topic]
	return ok && Topic{Name: topic, System: h.isSystem(topic)}.IsUsers()
}

// isNew reports whether the broker has no topics, or some that a spread has not opened.
func (h *holdings) isNew() bool {
	empty := true
	for name, t := range h.topics {
		if IsUnopened(t) {
			return true
		}
		empty = empty && !h.isUsers(name)
	}
	return empty
}
