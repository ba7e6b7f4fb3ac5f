package doctor

import (
	"context"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/remoting"
)

// VanishedBroker is a broker of which no member is registered any more, and that was not retired.
const VanishedBroker Cause = "vanished-broker"

// registrationTime is how long a name server that has started may lack a broker, which registers every 30 s.
const registrationTime = 45 * time.Second

func vanishedBroker(e *exam) {
	for _, l := range e.listings {
		if l.Roster == nil {
			e.cannotTell("", textf("The name server at %s does not remember brokers; only Gantry's do.", l.Addr), VanishedBroker, DuplicateBroker, BrokerRestarts)
		} else if l.Roster.Problem != "" {
			e.cannotTell("", textf("The name server at %s may forget brokers: %s.", l.Addr, l.Roster.Problem), VanishedBroker)
		}
	}
	_ = each(e, only(e.absent, func(b admin.Absence) bool { return b.Whole }), func(b admin.Absence) error { // it cannot fail
		e.judgeAbsence(b)
		return nil
	})
}

func (e *exam) judgeAbsence(b admin.Absence) {
	if slices.ContainsFunc(b.Gone, e.isAboutToRegister) {
		e.cannotTell(b.Name, textf("The broker runs, and should register with the name server within %s of its start.", span(registrationTime)), VanishedBroker)
		return
	}
	f := Finding{
		Severity: Critical, Broker: b.Name, others: b.Topics, affects: b.MayHave, at: addressesOf(b.Gone),
		Summary:  textf("Broker %s of cluster %s is offline.", b.Name, b.Cluster),
		Harm:     textf("Its messages are not consumed, and no lag counts them. A topic that is only there has no route."),
		Remedy:   textf("Start it again; its log says why it has stopped or does not register. If it is gone for good, retire it with the command, which deletes nothing."),
		Commands: []string{e.line("cluster retire", b.Name)},
	}
	if b.TopicCount > 0 {
		f.Evidence = []Text{textf("Its topics: %d.", b.TopicCount)}
	}
	if len(b.Topics) > 0 {
		f.Evidence[0] = textf("Its topics (%d): %v.", b.TopicCount, listUpTo(b.Topics, maxTopicsNamed, b.TopicCount))
	}
	if alone := only(b.Topics, func(topic string) bool { return len(e.holdersOf(topic)) == 0 }); len(alone) > 0 && len(e.leaders) > 0 {
		f.Evidence = append(f.Evidence, textf("No other broker has %s.", list(alone)))
	}
	f.Evidence = append(f.Evidence, describeDepartures(b.Gone)...)
	e.addRefusals(&f, only(e.refusals, func(r refusal) bool {
		// A producer that was last rejected while the broker was still there had another reason.
		sinceThen := slices.ContainsFunc(b.Gone, func(m admin.AbsentMember) bool { return r.Age <= m.For+e.report.Waited })
		return r.Kind == refused.NoTopic && r.Producer && slices.Contains(b.Topics, r.Topic) && sinceThen
	}))
	e.add(f)
}

// maxTopicsNamed bounds the topics in the finding of a broker that has vanished.
const maxTopicsNamed = 100

// isAboutToRegister reports whether a member runs, and a name server lacks it only because that has just started.
func (e *exam) isAboutToRegister(m admin.AbsentMember) bool {
	if m.Gone != rosterwire.Unseen || m.For >= registrationTime {
		return false
	}
	ctx, cancel := context.WithTimeout(e.ctx, e.memberTimeout)
	defer cancel()
	_, err := e.admin.Config(ctx, m.Addr, remoting.ReqGetBrokerConfig)
	return err == nil || call.Code(err) != call.NoResponse
}

func addressesOf(gone []admin.AbsentMember) []string {
	return admin.Map(gone, func(m admin.AbsentMember) string { return m.Addr })
}

func describeDepartures(gone []admin.AbsentMember) (lines []Text) {
	for _, m := range gone {
		switch ago := span(m.For); m.Gone {
		case rosterwire.Stopped:
			lines = append(lines, textf("The broker at %s was stopped %s ago, and has not been retired.", m.Addr, ago))
		case rosterwire.Silent:
			lines = append(lines, textf("The broker at %s has fallen silent, and the name server dropped it %s ago.", m.Addr, ago))
		case rosterwire.Unseen:
			lines = append(lines, textf("The broker at %s has not registered since the name server started %s ago.", m.Addr, ago))
		default:
			lines = append(lines, textf("The broker at %s disappeared %s ago without unregistering, as after a crash.", m.Addr, ago))
		}
	}
	return lines
}

// absenceOf returns what is missing of a broker; it is empty if nothing is.
func (e *exam) absenceOf(name string) admin.Absence {
	if i := slices.IndexFunc(e.absent, func(b admin.Absence) bool { return b.Name == name }); i >= 0 {
		return e.absent[i]
	}
	return admin.Absence{}
}

// isOnVanished reports whether a topic is known to be on a broker that has vanished.
func (e *exam) isOnVanished(topic string) bool {
	return slices.ContainsFunc(e.absent, func(b admin.Absence) bool { return b.Whole && b.MayHave(topic) })
}
