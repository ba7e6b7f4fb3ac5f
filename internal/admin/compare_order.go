package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/keyorder"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// This file gathers what package keyorder needs to say whether a topic is ordered.

// A KeyOrder says why the queues of a topic's keys matter. The zero value is a topic that is not ordered.
type KeyOrder struct {
	Why keyorder.Reason
	// Readers has the groups that read the topic in order, if it is ordered only because of them.
	Readers []string
}

// OrderOf says whether a topic is ordered on any of the brokers. It asks no server, so it knows of
// orderly listeners only after AskMembers.
func (c *Comparison) OrderOf(topic string) KeyOrder { return orderAmong(c.all(), topic) }

func orderAmong(all []*holdings, topic string) KeyOrder {
	for _, h := range holdersOf(all, topicsOf, topic) {
		if why := keyorder.Of(new(h.topics[topic]), h.static[topic], false); why != "" {
			return KeyOrder{Why: why}
		}
	}
	readers := slices.DeleteFunc(groupsReading(all, topic), func(group string) bool {
		return !slices.ContainsFunc(all, func(h *holdings) bool { return h.readsInOrder(group) })
	})
	return KeyOrder{keyorder.Of(new(remoting.TopicConfig), false, len(readers) > 0), readers}
}

// groupsReading returns the groups that have offsets in a topic or are subscribed to it.
func groupsReading(all []*holdings, topic string) (groups []string) {
	for _, h := range all {
		groups = slices.AppendSeq(slices.AppendSeq(groups, maps.Keys(h.offsets[topic])), maps.Keys(h.subscribers[topic]))
	}
	return slices.DeleteFunc(distinct(groups, strings.Compare), metadata.IsBuiltInGroup)
}

func (h *holdings) readsInOrder(group string) bool {
	return h.groups[group].ConsumeMessageOrderly || h.orderly[group] || slices.Contains(strings.Fields(h.runtime[ownfield.LockingGroups]), group)
}

// AskMembers finds out which groups of some topics have orderly listeners. That is the only sign of order at
// a Java broker, for a group that broadcasts, and while a group has yet to lock its queues after a fail-over.
func (c *Comparison) AskMembers(ctx context.Context, topics []string) error {
	all := c.all()
	err := atOnce(holdingsWith(all, func(h *holdings) bool { return h.online == nil }), func(h *holdings) error {
		if err := c.a.addMembers(ctx, h); err != nil {
			return fmt.Errorf("broker %s: %w", h.Name, err)
		}
		return nil
	})
	if err != nil {
		return errors.New(err.Error()) // not wrapped: there is no partial result
	}
	c.a.askListeners(ctx, all, topics)
	return nil
}

// maxMembersAsked bounds the members of a group that are asked whether they are orderly. As a rule they are alike.
const maxMembersAsked = 4

// askListeners asks each group through one broker. Only a push consumer of remoting has a listener that decides.
func (a *Admin) askListeners(ctx context.Context, all []*holdings, topics []string) {
	type question struct {
		at *holdings
		Consumers
	}
	var questions []question
	asked := make(map[string]bool)
	for _, topic := range topics {
		if orderAmong(all, topic).Why != "" {
			continue
		}
		for _, h := range all {
			for _, group := range groupsReading([]*holdings{h}, topic) {
				c := h.online[group]
				c.Connections = slices.DeleteFunc(slices.Clone(c.Connections), func(m remoting.Connection) bool { return IsGRPC(m) || IsGRPCClientID(m.ClientID) })
				if c.Connections = c.Connections[:min(len(c.Connections), maxMembersAsked)]; len(c.Connections) > 0 && c.Type == remoting.ConsumePassively && !asked[group] {
					questions, asked[group] = append(questions, question{h, c}), true
				}
			}
		}
	}
	orderly, _ := Gather(questions, func(q question) ([]question, error) {
		// Members that do not tell may hold locks, unless the broker would show those.
		_, showsLocks := q.at.runtime[ownfield.LockingGroups]
		members, _ := a.AskMembers(ctx, q.Consumers, false)
		if len(members) == 0 && !showsLocks {
			members = a.askGoMembersAgain(ctx, q.Consumers)
		}
		if len(members) == 0 && !showsLocks || slices.ContainsFunc(members, func(m Member) bool { return IsOrderly(&m.Info) }) {
			return []question{q}, nil
		}
		return nil, nil
	})
	for _, q := range orderly {
		if q.at.orderly == nil {
			q.at.orderly = make(map[string]bool)
		}
		q.at.orderly[q.Group] = true
	}
}

// askGoMembersAgain waits for a member with rocketmq-client-go to tell about itself. That client responds
// with an empty body while one of its rates has a single sample, because it cannot encode 0/0. That lasts
// ten seconds, after the first pull, success and failure in each topic.
func (a *Admin) askGoMembersAgain(ctx context.Context, c Consumers) (members []Member) {
	const patience, interval = 35 * time.Second, 2 * time.Second
	c.Connections = slices.DeleteFunc(slices.Clone(c.Connections), func(m remoting.Connection) bool { return m.Language != remoting.LanguageGo })
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for len(c.Connections) > 0 && len(members) == 0 && base.Sleep(ctx, interval) {
		members, _ = a.AskMembers(ctx, c, false)
	}
	return members
}

// OrderedTopics returns the subject's topics that are ordered and that it takes messages for.
func (c *Comparison) OrderedTopics() map[string]KeyOrder {
	ordered := make(map[string]KeyOrder)
	for _, name := range c.subject.usersTopics() {
		// The keys of a topic that is closed here have moved already, and so have the queues of a static
		// topic that this broker does not lead.
		isServed := takesSends(c.subject.topics[name])
		if m := c.subject.mappings[name]; m != nil {
			isServed = len(m.Leads) > 0
		}
		if order := c.OrderOf(name); isServed && order.Why != "" {
			ordered[name] = order
		}
	}
	return ordered
}

// Topics returns the applications' topics on the subject, sorted.
func (c *Comparison) Topics() []string { return c.subject.usersTopics() }

// isReadInOrder is the part of OrderOf that depends on groups, for the change of one topic. Its owner may
// not be allowed to read all tables, so what a broker does not tell says nothing of the kind.
func (a *Admin) isReadInOrder(ctx context.Context, brokers []Broker, topic string) bool {
	all, _ := Gather(brokers, func(b Broker) ([]*holdings, error) {
		h := &holdings{Broker: b}
		groups, _ := a.GroupsAt(ctx, b.Addr, topic)
		if len(groups) == 0 {
			return nil, nil
		}
		_ = a.addGroups(ctx, h)
		h.runtime, _ = a.FullRuntime(ctx, b.Addr)
		online, _ := a.ConsumersAt(ctx, b.Addr, groups...)
		h.setMembers(online)
		for _, group := range groups {
			putInner(h.subscribers, topic, group, false)
		}
		return []*holdings{h}, nil
	})
	a.askListeners(ctx, all, []string{topic})
	return orderAmong(all, topic).Why != ""
}
