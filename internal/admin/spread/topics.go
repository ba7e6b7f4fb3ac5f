package spread

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	glob "path"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/keyorder"
)

// topicPlanner plans the topics of a spread.
type topicPlanner struct {
	*catalog.Extension
	env   Env
	asked Request
}

func (p topicPlanner) planTopics(ctx context.Context) (items []Item, _ error) {
	names := slices.DeleteFunc(catalog.NamesIn(p.Sources, catalog.TopicsOf), func(name string) bool {
		model := p.ModelOf(name)
		return model == nil || !model.IsUsers(name)
	})
	if err := cmp.Or(checkChoice("--topic", p.asked.Topics, names), checkChoice("--exclude", p.asked.Exclude, names)); err != nil {
		return nil, err
	}
	chosen := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !p.isChosen(name) || p.isOpen(name) })
	p.env.AskListeners(ctx, p.Sources, chosen)
	var groups []string
	for _, name := range names {
		if _, exists := p.Target.Topics[name]; !exists && (p.asked.NoNewTopics || p.asked.planned != nil && !p.asked.planned[name]) {
			continue
		}
		item, err := p.planTopic(ctx, name)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
		if item.Action != LeaveOut {
			sharing, _ := p.Readers(name)
			groups = append(groups, sharing...)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.Target.Topics)) {
		if catalog.IsUnopened(p.Target.Topics[name]) && p.ModelOf(name) == nil {
			p.Notes = append(p.Notes, phrase.Of("Topic %s stays closed for writing, because no other broker has it any more.", name))
		}
	}
	return items, p.env.PlanGroupTopics(ctx, p.Extension, admin.Distinct(groups, strings.Compare))
}

// checkChoice rejects a malformed pattern, and a name that no broker has. A misspelt exclusion would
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

// whyLeftOut says why more queues would harm an ordered topic.
func whyLeftOut(o catalog.KeyOrder) phrase.Phrase {
	switch {
	case len(o.Readers) > 0:
		return phrase.Of("ordered: %s reads it in order; choose it by name to spread it", catalog.Few(o.Readers))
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
	t, exists := p.Target.Topics[topic]
	return exists && !catalog.IsUnopened(t)
}

func (p topicPlanner) planTopic(ctx context.Context, name string) (Item, error) {
	model, order := p.ModelOf(name), catalog.OrderAmong(append([]*catalog.Holdings{p.Target}, p.Sources...), name)
	sharing, broadcasting := p.Readers(name)
	item := Item{Kind: KindTopic, Name: name, Action: LeaveOut}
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
		return item, ChoiceError{fmt.Errorf(`--topic %s: %v; "gantry topic create" with --broker adds such a topic`, name, whyLeftOut(order))}
	case order.Why != "" && !named:
		item.Why = whyLeftOut(order)
	default:
		// A topic with one queue in all keeps all its messages in order, whatever its type.
		oneQueue := len(p.Holders(name)) == 1 && model.Topics[name].WriteQueueNums == 1
		item.Action, item.MayBeOrdered, item.Groups = Create, order.Why != "" || oneQueue, sharing
		if _, exists := p.Target.Topics[name]; exists {
			item.Action, item.Why = Complete, phrase.Of("an earlier spread has not opened it")
		}
		return item, p.PlanClosed(model, name, sharing, broadcasting)
	}
	return item, nil
}

// planPresent plans a topic that the target has. Its settings stay.
func (p topicPlanner) planPresent(ctx context.Context, model *catalog.Holdings, name string, groups []string) (Item, error) {
	item := Item{Kind: KindTopic, Name: name, Action: Nothing}
	t, err := p.env.PlanOpen(ctx, p.Extension, model, name, groups)
	item.FromEnd = t.BeginsAtEnd()
	item.Groups = t.BeginningGroups()
	if differences := catalog.TopicDifferences(p.Target.Topics[name], model.Topics[name]); len(differences) > 0 && !model.Static[name] {
		item.Action, item.Why = Keep, phrase.Of("%s has %s", model.Name, catalog.WantedValues(differences))
	} else if len(item.Groups) > 0 {
		item.Action, item.Why = Complete, phrase.Of("groups are missing offsets")
	}
	return item, err
}
