package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

// holdings are what the comparison knows of the brokers of one name. The tables are those of the master.
type holdings struct {
	Broker
	config    map[string]string
	runtime   Runtime   // a FullRuntime; nil for a Java broker
	slaves    []replica // see addSlaves
	topics    map[string]remoting.TopicConfig
	version   remoting.DataVersion // of the topics
	isSystem  func(topic string) bool
	static    map[string]bool
	mappings  map[string]*statictopic.Mapping
	groups    map[string]remoting.GroupConfig     // without those of brokers and tools
	builtIn   []remoting.GroupConfig              // those
	forbidden map[string]map[string]int32         // permissions, by group and topic
	modes     map[string]map[string]metadata.Mode // by topic and group
	versions  metadata.VersionTable
	offsets   map[string]map[string]map[int32]int64 // by topic, group and queue
	// subscribers has the groups that are online, by topic. The value says that a group broadcasts.
	subscribers map[string]map[string]bool
	online      map[string]Consumers // by group; nil until addMembers
	orderly     map[string]bool      // the groups in which askListeners has found an orderly listener
	logins      map[string]login     // nil until addLogins
}

// A replica is a master or slave. Its settings are nil if it was not asked, or has not responded.
type replica struct {
	Broker
	config  map[string]string
	runtime Runtime
	err     error
}

func (h *holdings) replicas() []replica {
	return append([]replica{{Broker: h.Broker, config: h.config, runtime: h.runtime}}, h.slaves...)
}

func (a *Admin) replicaAt(ctx context.Context, b Broker) replica {
	r := replica{Broker: b}
	// A Java broker adds nothing to its statistics, and RocketMQ 4.9 fails to compute them just after its start.
	if r.config, r.err = a.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig); r.err == nil && IsGantry(r.config) {
		r.runtime, r.err = a.FullRuntime(ctx, b.Addr)
	}
	if r.err != nil {
		r.config = nil
	}
	return r
}

// slavePatience bounds the wait for a slave, which may stay registered for minutes after it has died.
const slavePatience = 3 * time.Second

// addSlaves asks the slaves for their settings.
func (a *Admin) addSlaves(ctx context.Context, h *holdings) {
	ctx, cancel := context.WithTimeout(ctx, slavePatience)
	defer cancel()
	h.slaves, _ = Gather(h.slaves, func(r replica) ([]replica, error) { return []replica{a.replicaAt(ctx, r.Broker)}, nil })
}

// holdingsIn takes the topics that a broker creates by itself from their names.
func holdingsIn(p Profile) *holdings {
	h := &holdings{Broker: p.Broker, config: p.Config, runtime: p.Runtime, topics: p.Topics, groups: p.Groups, static: p.Static}
	h.isSystem = func(topic string) bool {
		return topic == p.Name || topic == p.Cluster || topic == p.Cluster+"_REPLY_TOPIC"
	}
	h.offsets = make(map[string]map[string]map[int32]int64)
	for topic, groups := range p.Readers {
		for _, group := range groups {
			putInner(h.offsets, topic, group, nil)
		}
	}
	return h
}

// holdingsOf reads the settings and tables of b, and finds its slaves among the brokers.
func (a *Admin) holdingsOf(ctx context.Context, b Broker, brokers []Broker) (*holdings, error) {
	own := a.replicaAt(ctx, b)
	if own.err != nil {
		return nil, own.err
	}
	h := &holdings{Broker: b, config: own.config, runtime: own.runtime}
	for _, m := range brokers {
		if m.Name == b.Name && m != b {
			h.slaves = append(h.slaves, replica{Broker: m})
		}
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
	h.topics, h.version = table.Topics, table.DataVersion
	if h.static, err = StaticTopicsIn(table); err != nil {
		return badAnswer(h.Addr, remoting.ReqGetAllTopicConfig, err)
	}
	if h.mappings, err = mappingsIn(table); err != nil {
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

func mappingsIn(table remoting.TopicConfigTable) (map[string]*statictopic.Mapping, error) {
	all := make(map[string]*statictopic.Mapping)
	if isAbsent(table.MappingDetails) {
		return all, nil
	}
	return all, jsonscan.Members(table.MappingDetails, func(_, detail []byte) error {
		m, err := statictopic.ParseMapping(detail)
		if err == nil {
			all[m.Topic] = m
		}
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
	if !IsGantry(h.config) { // RocketMQ has none, and logs an unknown request as an error
		return nil
	}
	resp, err := a.Call(ctx, h.Addr, remoting.ReqGetTableChanges, nil, []byte(`{"versions":0}`))
	if HasCode(err, remoting.CodeRequestCodeNotSupported) {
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
	h.setMembers(online)
	return nil
}

func (h *holdings) setMembers(online []Consumers) {
	h.subscribers, h.online = make(map[string]map[string]bool), make(map[string]Consumers)
	for _, c := range online {
		h.online[c.Group] = c
		for topic := range c.SubscriptionTable {
			putInner(h.subscribers, topic, c.Group, c.Model == remoting.Broadcasting)
		}
	}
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

// usersTopics returns, sorted, the topics for which isUsers is true.
func (h *holdings) usersTopics() []string {
	return slices.DeleteFunc(base.SortedKeys(h.topics), func(name string) bool { return !h.isUsers(name) })
}

func (h *holdings) sharesTopicWith(o *holdings) bool {
	for name := range h.topics {
		if h.isUsers(name) && o.isUsers(name) {
			return true
		}
	}
	return false
}

// servedGroups returns the groups that have offsets in an application's topic.
func (h *holdings) servedGroups() map[string]bool {
	served := make(map[string]bool)
	for topic, groups := range h.offsets {
		for group := range groups {
			served[group] = served[group] || h.isUsers(topic)
		}
	}
	return served
}

func (h *holdings) createsNoGroups() bool {
	return strings.EqualFold(h.config["autoCreateSubscriptionGroup"], "false")
}

// modeOf returns how the broker tells a group to read a topic.
func (h *holdings) modeOf(topic, group string) string {
	return cmp.Or(h.modes[topic][group].Mode, h.config["defaultMessageRequestMode"], remoting.ModePull)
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
