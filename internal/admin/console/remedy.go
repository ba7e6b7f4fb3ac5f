package console

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// A button posts a filled form to the page that previews a change. A fix therefore has no way
// of its own: its token, rights, preview and confirmation are those of the same change made by hand.
type button struct {
	V        *visit
	Label    phrase.Phrase
	Page     string
	Fields   []pair
	Destroys bool // it skips or deletes messages
	allowed  bool
}

// buttons returns the buttons of those actions that the visitor may carry out.
func (v *visit) buttons(actions []doctor.Action) (buttons []button) {
	for _, a := range actions {
		if b := v.buttonOf(a); b.allowed && !v.c.opts.ReadOnly {
			b.V = v
			buttons = append(buttons, b)
		}
	}
	return buttons
}

func (v *visit) buttonOf(a doctor.Action) (b button) {
	brokers, subject := shorten(strings.Join(a.Brokers, ", "), 40), []pair{{"group", a.Group}, {"topic", a.Topic}}
	switch a.Kind {
	case doctor.CreateTopic:
		b = topicKind.button(v, a.Topic, a)
		b.Label, b.Fields = phrase.Of("Create the topic on %s…", brokers), append(b.Fields, pair{"new", "1"})
	case doctor.Spread:
		b = button{Label: phrase.Of("Spread the cluster to %s…", brokers), Page: "spread", Fields: repeated("broker", a.Brokers), allowed: v.MaySpread()}
	case doctor.CreateGroup:
		b = groupKind.button(v, a.Group, a)
		b.Label, b.Fields = phrase.Of("Create the group on %s…", brokers), append(b.Fields, pair{"new", "1"})
	case doctor.ChangeTopic:
		b = topicKind.button(v, a.Topic, a)
		b.Label = phrase.Of("Set %s on %s…", topicKind.describe(a), brokers)
	case doctor.ChangeGroup:
		b = groupKind.button(v, a.Group, a)
		b.Label = phrase.Of("Set %s on %s…", groupKind.describe(a), brokers)
	case doctor.ChangeBroker:
		for name, value := range a.Settings {
			b = button{Label: phrase.Of("Set %s on %s…", name+"="+shorten(value, 40), brokers), Page: "broker-setting"}
			b.Fields = append(repeated("broker", a.Brokers), pair{"addr", a.Brokers[0]}, pair{"name", name}, pair{"value", value})
		}
		b.allowed = v.user.allows(remoting.ReqUpdateBrokerConfig, nil)
	case doctor.Rewind:
		b = button{Label: phrase.Of("Move the group back in %s…", a.Topic), Page: "reset", allowed: v.user.permits(resetRequest(a.Group, a.Topic))}
		b.Fields = append(subject, pair{"to", "time"}, pair{"time", clock(a.To)}, pair{"backOnly", "on"})
	case doctor.RestartQueues:
		b = button{Label: phrase.Of("Move the group to the first messages…"), Page: "restart-queues", Fields: subject, allowed: v.user.permits(resetRequest(a.Group, a.Topic))}
		for _, q := range a.Queues {
			b.Fields = append(b.Fields, pair{"queue", queueName(q)})
		}
	case doctor.SkipMessage:
		b = button{Label: phrase.Of("Skip offset %d of %s…", a.Offset, queueName(a.Queues[0])), Page: "skip", Destroys: true, allowed: v.user.permits(resetRequest(a.Group, a.Topic))}
		b.Fields = append(subject, pair{"queue", queueName(a.Queues[0])}, pair{"offset", fmt.Sprint(a.Offset)})
	case doctor.ResendDeadLetters:
		b = button{Label: phrase.Of("Resend all…"), Page: "resend", Fields: []pair{{"group", a.Group}, {"all", "1"}}}
		b.allowed = v.MayConsume(a.Group, metadata.DLQTopic(a.Group))
	case doctor.DeleteGroup:
		b = button{Label: phrase.Of("Delete the group…"), Page: "delete-group", Fields: []pair{{"name", a.Group}}, Destroys: true}
		b.allowed = v.user.allows(remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: a.Group})
	}
	return b
}

// button returns the form that names only the settings and attributes of an action, so that all
// others stay as they are.
func (k *kind[T]) button(v *visit, name string, a doctor.Action) button {
	b := button{Page: k.Noun + "-settings", allowed: v.user.permits(k.request(name))}
	b.Fields = slices.Concat([]pair{{"name", name}, {"like", a.Like}}, repeated("broker", a.Brokers), pairsOf(a.Settings))
	var set, removed []string
	for _, p := range pairsOf(a.Attributes) {
		if p.Value == "" {
			removed = append(removed, p.Name+"=any")
		} else {
			set = append(set, p.Name+"="+p.Value)
		}
	}
	if len(a.Attributes) > 0 {
		b.Fields = append(b.Fields, pair{attributesField, strings.Join(set, ",")}, pair{shownPrefix + attributesField, strings.Join(removed, ",")})
	}
	return b
}

// describe says what an action sets, in the words of the form.
func (k *kind[T]) describe(a doctor.Action) (all phrase.Phrase) {
	add := func(p phrase.Phrase) {
		if !all.IsZero() {
			p = phrase.Of("%s and %s", all, p)
		}
		all = p
	}
	for _, p := range k.fields() {
		if stored, ok := a.Settings[fieldName(p)]; ok {
			add(phrase.Of("“%s: %s”", p.Label, p.Explain(stored)))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(a.Attributes)) {
		add(phrase.Verbatim(name + "=" + a.Attributes[name]))
	}
	return all
}

func repeated(name string, values []string) []pair {
	return admin.Map(values, func(value string) pair { return pair{name, value} })
}
