package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/base"
)

// This file gives a topic that groups already read to a further broker. It takes the steps of a spread
// for that one topic; otherwise a stopped group would later begin the new queues at their end.

// extends reports whether a step gives a topic its first usable queues on a broker.
func extends(s Revision[topicConfig]) bool {
	return !IsOfGroup(s.After.TopicName) && (!s.Exists || IsUnopened(s.Config) && writable(s.After) > 0)
}

// weighExtensions finds the steps for which the topic's groups cannot be found out.
func (a *Admin) weighExtensions(ctx context.Context, p *Plan[topicConfig]) {
	for i, s := range p.Steps {
		spread, err := a.planExtension(ctx, s)
		if err != nil {
			p.Stakes.add(s.Broker, phrase.Of("the topic's groups cannot be given their first offsets, so they could skip %s"), tally{err: err})
			p.Steps[i].withoutOffsets = true
			continue
		}
		for _, note := range spread.Notes {
			p.note(note)
		}
		if spread.Lead > 0 {
			p.note(phrase.Of("the new queues take messages after %s, when their groups are ready", spread.Lead.String()))
		}
	}
}

// planExtension returns the spread that carries out a step. It has no topics if no group could skip
// messages, and else that of the step first.
func (a *Admin) planExtension(ctx context.Context, s Revision[topicConfig]) (p SpreadPlan, err error) {
	if !extends(s) || s.withoutOffsets {
		return p, nil
	}
	name := s.After.TopicName
	from, err := a.readSources(ctx, name, s.Broker)
	if err != nil || len(from) == 0 {
		return p, err
	}
	target, err := a.holdingsOf(ctx, s.Broker, nil)
	if err != nil {
		return p, err
	}
	planner := topicPlanner{&p, &Comparison{a, target, from}}
	sharing, broadcasting := planner.readers(name)
	model := planner.modelOf(name)
	if model == nil || len(sharing)+len(broadcasting) == 0 {
		return p, nil
	}
	p.Target, target.topics[name] = s.Broker, s.Request // the settings are the step's, not the model's
	if err := planner.planClosed(model, name, sharing, broadcasting); err != nil {
		return p, err
	}
	p.topics[0].missing, p.topics[0].perm = true, s.Request.Perm
	for _, h := range from {
		maps.DeleteFunc(h.groups, func(group string, _ groupConfig) bool {
			return !slices.Contains(sharing, group) && !slices.Contains(broadcasting, group)
		})
	}
	if err := p.planGroups(target, from); err != nil {
		return p, err
	}
	err = planner.planGroupTopics(ctx, sharing)
	return p, err
}

// readSources returns the holdings of the brokers other than target at which groups read a topic.
func (a *Admin) readSources(ctx context.Context, topic string, target Broker) ([]*holdings, error) {
	brokers, err := a.everywhere().TopicBrokers(ctx, topic)
	if err != nil {
		return nil, IgnoreNotFound(err)
	}
	brokers = slices.DeleteFunc(brokers, func(b Broker) bool { return b.Name == target.Name || b.Addr == target.Addr })
	return fromBrokers(brokers, func(b Broker) ([]*holdings, error) {
		if groups, err := a.GroupsAt(ctx, b.Addr, topic); err != nil || len(groups) == 0 {
			return nil, IgnoreNotFound(err)
		}
		h, err := a.holdingsOf(ctx, b, nil)
		if err == nil {
			err = a.addMembers(ctx, h)
		}
		return One(h, err)
	})
}

// updateOrExtend writes the topic of a step to its broker.
func (a *Admin) updateOrExtend(ctx context.Context, s Revision[topicConfig]) error {
	p, err := a.planExtension(ctx, s)
	if err != nil {
		return fmt.Errorf("the topic's groups cannot be given their first offsets: %v", err) // not wrapped: there is no partial result
	}
	if len(p.topics) == 0 {
		return a.UpdateTopic(ctx, s.Broker.Addr, s.Request)
	}
	if err := a.createForSpread(ctx, p); err != nil {
		return err
	}
	err = forTopics(p.topics, func(t topicSpread) error { return a.beginGroups(ctx, s.Broker.Addr, t) })
	if err == nil && !base.Sleep(ctx, p.Lead) {
		err = ctx.Err()
	}
	if err == nil {
		err = a.openTopic(ctx, s.Broker.Addr, p.topics[0])
	}
	if err != nil {
		finish := CommandLine("topic update", s.After.TopicName, "--broker", s.Broker.Name, "--permission", SettingOf(s.After, "permission"))
		return fmt.Errorf("the topic stays closed for writing until %q: %v", finish, err) // not wrapped, as above
	}
	return nil
}
