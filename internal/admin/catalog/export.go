package catalog

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// An Export has the users' topics and groups of one broker, each as what a user would ask for to create it.
type Export struct {
	Topics, Groups map[string]Entry
	LeftOut        []string // sentences about what a user cannot ask for
}

// An Entry is a topic or group of an Export.
type Entry struct {
	Settings   []Setting         // the Word and the text of properties
	Attributes map[string]string // those that no text of a property gives
	Modes      []metadata.Mode   // of a group, ordered by topic
}

// ExportAt returns the topics and groups of a master.
func ExportAt(ctx context.Context, a *admin.Admin, b admin.Broker) (Export, error) {
	e, h := Export{Topics: make(map[string]Entry), Groups: make(map[string]Entry)}, &Holdings{Broker: b}
	reserved, _, err := reservedAt(ctx, a, b)
	for _, read := range []func(context.Context, *admin.Admin) error{h.ReadTopics, h.ReadGroups, h.readModes} {
		if err == nil {
			err = read(ctx, a)
		}
	}
	if err != nil {
		return e, fmt.Errorf("broker %s: %w", b.Name, err)
	}
	for name, t := range h.Topics {
		switch policy := lifetime.PolicyOf(&t, reserved); {
		case admin.IsOfGroup(name) && len(portableTopic(t).Attributes) > 0: // such as the retention of dead letters
			e.LeftOut = append(e.LeftOut, fmt.Sprintf("the attributes of topic %s, which a broker creates for its group", name))
		case !h.IsUsers(name) && len(portableTopic(t).Attributes) > 0:
			e.LeftOut = append(e.LeftOut, fmt.Sprintf("the attributes of topic %s, which is the broker's own", name))
		case !h.IsUsers(name):
		case IsUnopened(t): // its permission is not the one that it is to have
			return e, fmt.Errorf(`a spread has yet to open topic %s on %s; wait for "gantry cluster spread", or repeat it`, name, b.Name)
		case h.Static[name]:
			e.LeftOut = append(e.LeftOut, fmt.Sprintf(`topic %s, which is static; "gantry admin updateStaticTopic" creates it`, name))
		case policy.Asked > 0 && policy.Own == 0:
			e.LeftOut = append(e.LeftOut, fmt.Sprintf("the retention of topic %s, which has no effect and would get one", name))
			exportEntry(TopicKind, &e, e.Topics, name, portableTopic(t))
		default:
			exportEntry(TopicKind, &e, e.Topics, name, t)
		}
	}
	for name, g := range h.Groups {
		exportEntry(GroupKind, &e, e.Groups, name, g)
	}
	for _, g := range h.builtIn {
		if changed := Differences(GroupKind.Defaults(g.GroupName), g); len(changed) > 0 {
			e.LeftOut = append(e.LeftOut, fmt.Sprintf("that the built-in group %s has %s", g.GroupName, WantedValues(changed)))
		}
	}
	for name, topics := range h.Forbidden {
		for topic, forbidden := range topics {
			if forbidden != 0 {
				e.LeftOut = append(e.LeftOut, fmt.Sprintf("that group %s is forbidden to read topic %s", name, topic))
			}
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(h.Modes)) {
		for group, mode := range h.Modes[topic] {
			if entry, ok := e.Groups[group]; ok {
				entry.Modes = append(entry.Modes, mode)
				e.Groups[group] = entry
			}
		}
	}
	return e, nil
}

// exportEntry adds the entry of a configuration. It tries each text on a new topic or group, and takes
// only those that store exactly what the configuration has. So applying the entry changes nothing,
// also where an attribute has a spelling that no property would choose.
func exportEntry[T Config](k *Kind[T], e *Export, entries map[string]Entry, name string, config T) {
	leaveOut := func(err error) { e.LeftOut = append(e.LeftOut, fmt.Sprintf("of %s %s: %v", k.Noun, name, err)) }
	if err := k.Valid(name); err != nil {
		leaveOut(fmt.Errorf("everything: %w", err))
		return
	}
	made := k.Defaults(name)
	// try returns what made would be after one more wish.
	try := func(wish func(*Wanted[T]) error) (after T, err error) {
		var w Wanted[T]
		if err := wish(&w); err != nil {
			return after, err
		}
		steps, err := k.Steps([]Copy[T]{{Config: made}}, w.Apply)
		if err != nil {
			return after, err
		}
		return steps[0].After, nil
	}
	entry := Entry{Attributes: k.AttributesOf(config, func(*Property[T]) bool { return false })}
	for _, p := range k.Properties {
		text := p.Text(config)
		matches := func(other T) bool {
			return p.Text(other) == text && attributesOf(other)[p.Attribute] == attributesOf(config)[p.Attribute]
		}
		isPlain := p.listed == listedAlways && p.Attribute == "" // readers look for it, also if it has its default
		if _, isSet := entry.Attributes[p.Attribute]; p.Attribute != "" && !isSet || matches(made) && !isPlain {
			continue
		}
		if after, err := try(func(w *Wanted[T]) error { return w.Set(p, text) }); err == nil && matches(after) {
			made, entry.Settings = after, append(entry.Settings, Setting{Name: p.Word, Value: text})
			delete(entry.Attributes, p.Attribute)
		}
	}
	for _, p := range k.Properties {
		if p.Attribute == "" && p.listed != listedNever && p.Text(made) != p.Text(config) {
			leaveOut(fmt.Errorf("%s %s, which cannot be set", p.Word, p.Text(config)))
		}
	}
	for attribute, value := range entry.Attributes {
		if _, err := try(func(w *Wanted[T]) error { return w.SetAttribute(attribute, &value) }); err != nil {
			leaveOut(err)
			delete(entry.Attributes, attribute)
		}
	}
	entries[name] = entry
}
