package doctor

import (
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// FIFOUnordered is a group that takes the messages of a FIFO topic in any order.
const FIFOUnordered Cause = "fifo-unordered"

// fifoUnordered goes by the group's setting for a gRPC member, and by its listener for a remoting one.
// A gRPC server pops in order if any broker has the group as ordered.
func fifoUnordered(e *exam, g *group) {
	topics := e.fifoTopicsOf(g)
	if len(topics) == 0 || g.unsure {
		return
	}
	f := Finding{
		Severity: Warning, Group: g.name,
		Summary: textf("Group %s does not consume %s in order, although it has the type FIFO.", g.name, list(topics)),
		Harm:    textf("Messages of one message group are handled side by side, and one that fails is overtaken by later ones."),
	}
	if len(topics) == 1 {
		f.Topic = topics[0]
	}
	holders := only(e.leaders, func(s *server) bool { return s.groups[g.name].GroupName != "" })
	isOrdered := slices.ContainsFunc(holders, func(s *server) bool { return s.groups[g.name].ConsumeMessageOrderly })
	concurrent := slices.IndexFunc(g.members, func(m *member) bool {
		return !m.speaksGRPC() && m.info[0] != nil && !admin.IsOrderly(m.info[0])
	})
	switch {
	case !isOrdered && slices.ContainsFunc(g.members, (*member).speaksGRPC):
		names := serverNames(holders)
		f.Evidence = append(f.Evidence, textf("On %s it has consumeMessageOrderly=false.", list(names)))
		f.Remedy = textf("Make the group ordered when none of its retries waits, and then restart its members. If its other topics need no order, give the FIFO topics a group of their own instead.")
		f.Commands = append(f.Commands, e.line("group update", g.name, "--ordered"))
		f.offer(Action{Kind: ChangeGroup, Group: g.name, Brokers: names, Settings: map[string]string{"consumeMessageOrderly": "true"}})
	case g.kind != remoting.ConsumeActively && concurrent >= 0:
		f.Evidence = append(f.Evidence, textf("Member %s has a concurrent listener.", g.members[concurrent].ClientID))
		f.Remedy = textf("Give the members an orderly listener, such as MessageListenerOrderly.")
		f.Commands = append(f.Commands, e.line("group describe", g.name))
	default:
		return
	}
	e.add(f)
}

// fifoTopicsOf returns the FIFO topics to which a group subscribes.
func (e *exam) fifoTopicsOf(g *group) []string {
	return only(g.topics(), func(topic string) bool {
		return !metadata.IsBuiltInGroup(g.name) && slices.ContainsFunc(e.leaders, func(s *server) bool {
			return metadata.MessageType(new(s.topics[topic])) == metadata.TypeFIFO
		})
	})
}

// listensToFIFO reports whether only its members can tell if a group keeps the order of a FIFO topic.
func (e *exam) listensToFIFO(g *group) bool {
	return g.kind != remoting.ConsumeActively && len(e.fifoTopicsOf(g)) > 0 && slices.ContainsFunc(g.members, func(m *member) bool { return !m.speaksGRPC() })
}
