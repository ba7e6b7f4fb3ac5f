package doctor

import (
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/refused"
)

// SendsRefused are the sends to a topic that brokers turn away although they are well-formed.
const SendsRefused Cause = "sends-refused"

// minRefused is the number of rejections that are more than a slip.
const minRefused = 3

func sendsRefused(e *exam) {
	for _, kind := range []refused.Kind{refused.Denied, refused.Rejected, refused.NoTopic, refused.Closed, refused.Unavailable} {
		topics, byTopic := e.refusalsBy(refusal.topic, func(r refusal) bool {
			return r.Kind == kind && r.broker != "" && r.Producer && r.Topic != "" && e.isFault(r)
		})
		for _, topic := range topics {
			e.addRefusedSends(kind, topic, byTopic[topic])
		}
	}
	for _, topic := range e.topicNames() {
		e.noteUnusedType(topic)
	}
}

// noteUnusedType tells of a topic for one special type of messages that has gRPC producers and has never got
// a message. Such a producer checks the type against the route and fails without a call, so no server can record it.
func (e *exam) noteUnusedType(topic string) {
	kind, queues := messageType(e.holdersOf(topic)[0].topics[topic]), e.queuesOf(topic)
	isEmpty := len(queues) > 0 && !slices.ContainsFunc(queues, func(q admin.Queue) bool { return q.MaxOffset > 0 })
	if !isEmpty || slices.Contains([]string{"NORMAL", "MIXED", "UNSPECIFIED"}, kind) {
		return
	}
	// A gRPC producer is registered under the names of its topics.
	producers := only(e.producers(), func(p admin.Producer) bool { return p.Group == topic && admin.UsesGateway(p.Connection) })
	if len(producers) == 0 {
		return
	}
	e.add(Finding{
		Severity: Note, Topic: topic,
		Summary:  textf("Topic %s has gRPC producers, such as %s, but no message yet.", topic, producers[0].ClientID),
		Evidence: []Text{textf("It takes only messages of the type %s. A gRPC client rejects other types itself, so only its own log shows that.", kind)},
		Harm:     textf("Messages of another type are not sent."),
		Remedy:   textf("If the producer fails, give its messages the topic's type, or send them to another topic."),
		Commands: []string{e.line("topic describe", topic)},
	})
}

// isFault tells a rejection that needs a fix from one that passes. While a master is switched or a
// broker is drained, producers are rejected until they have the new route, and try another broker.
func (e *exam) isFault(r refusal) bool {
	switch r.Kind {
	case refused.Denied, refused.Rejected:
		return true
	case refused.Unavailable:
		return e.persists(r, e.Patience)
	}
	return e.persists(r, routeInterval+e.Patience) && !e.routeless[r.Topic]
}

func (e *exam) addRefusedSends(kind refused.Kind, topic string, all []refusal) {
	f := Finding{
		Severity: Warning, Topic: topic, Broker: all[0].broker,
		Summary:  textf("Broker %s rejects sends to %s.", all[0].broker, topic),
		Harm:     textf("These messages are not stored there. A producer that sends one-way does not learn of it."),
		Remedy:   textf("Remove the cause that the broker names, or have the producer send to another broker."),
		Commands: []string{e.line("topic describe", topic)},
	}
	switch kind {
	case refused.Denied:
		f.Summary = textf("Access control rejects clients of %s.", topic)
		f.Remedy = textf("Give the application valid credentials, and its user permission to send; put the user's name for NAME. The finding disappears five minutes after the last rejection.")
		f.Commands = []string{e.line("user list"), e.line("user allow", "NAME", "--topic", topic, "--actions", "pub")}
		e.adviseOnLogin(&f, all)
		e.cover(all)
		// A client that starts together with its user may reach a replica before that has copied the user.
		if !slices.ContainsFunc(all, func(r refusal) bool { return r.Count >= minRefused }) {
			f.Severity = Note
		}
	case refused.Rejected:
		f.Remedy = textf("Correct the messages in the application, or change the setting that the broker names. The finding disappears five minutes after the last rejection.")
	case refused.Unavailable:
		f.Commands = []string{e.line("cluster status")}
	}
	if slices.ContainsFunc(all, func(r refusal) bool { return r.Count >= minRefused && e.goesOn(r) }) {
		f.Severity = Critical
	}
	e.addRefusals(&f, all)
	e.add(f)
}
