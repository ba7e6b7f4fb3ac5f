package doctor

import (
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// ClientsRefused are the rejections that no other cause accounts for, of any request and at any port.
const ClientsRefused Cause = "clients-refused"

// clientsRefused has one finding for each consumer group, and for the other clients one for each topic.
func clientsRefused(e *exam) {
	subject := func(r refusal) string {
		if r.Consumer && r.Group != "" {
			return "group " + r.Group
		}
		if r.isRegistration() {
			return "broker"
		}
		return "topic " + r.Topic
	}
	subjects, bySubject := e.refusalsBy(subject, func(r refusal) bool { return e.severityOf(r) != "" && !e.isAccountedFor(r) })
	for _, name := range subjects {
		e.addRefusedClients(bySubject[name])
	}
}

func (r refusal) isRegistration() bool {
	return r.Request == remoting.RequestName(remoting.ReqRegisterBroker)
}

// severityOf returns how much a series says by itself, or "" if it says nothing. Clients are rejected for
// a while in every failover and rebalance, and until they have a new route.
func (e *exam) severityOf(r refusal) Severity {
	switch r.Kind {
	case refused.Denied:
		// A gRPC client that gets no route does not start, so it asks only once.
		if r.Request == "QueryRoute" && !r.atSlave || r.Count >= minRefused && (r.Login || r.Lasted >= e.Patience) {
			return Warning
		}
		return Note
	case refused.Barred:
		if e.persists(r, e.Patience) {
			return Warning
		}
		return Note
	case refused.Failed:
		if e.persists(r, routeInterval+e.Patience) && !isRetry(r.Topic) {
			return Warning
		}
	}
	return ""
}

// persists reports whether a series has lasted for some time, and the client's next attempt is not overdue.
func (e *exam) persists(r refusal, lasted time.Duration) bool {
	return r.Count >= minRefused && r.Lasted >= lasted && r.Age < max(e.Patience/2, r.interval()*3/2)
}

// isAccountedFor reports whether an earlier finding tells of a rejection, or of what leads to it.
func (e *exam) isAccountedFor(r refusal) bool {
	sameClient := func(other refusal) bool {
		return r.Kind == refused.Denied && other.Remote.Addr() == r.Remote.Addr() && other.Reason == r.Reason && (r.Topic == "" || r.Topic == other.Topic)
	}
	return slices.Contains(e.covered, r) || slices.ContainsFunc(e.covered, sameClient) ||
		r.Kind != refused.Denied && r.Consumer && e.isReported(r.Group, r.Topic)
}

func (e *exam) addRefusedClients(all []refusal) {
	first := all[0]
	f := Finding{
		Severity: Note, Broker: first.broker,
		Summary:  textf("Servers reject clients."),
		Harm:     textf("These requests have no effect, so the clients may send or get no messages."),
		Remedy:   textf("Remove the cause that the server names. Its log and the client's have more."),
		Commands: []string{e.line("cluster status")},
	}
	switch {
	case first.Consumer && first.Group != "":
		f.Group, f.Summary, f.Commands = first.Group, textf("Servers reject consumers of group %s.", first.Group), []string{e.line("group describe", first.Group)}
	case first.Topic != "":
		f.Topic, f.Summary, f.Commands = first.Topic, textf("Servers reject clients of %s.", first.Topic), []string{e.line("topic describe", first.Topic)}
	default: // they may be the clients of any topic
		f.affects = func(string) bool { return true }
	}
	for _, r := range all {
		if e.severityOf(r) == Warning {
			f.Severity = Warning
		}
		if r.Topic != f.Topic && r.Topic != "" && !slices.Contains(f.others, r.Topic) {
			f.others = append(f.others, r.Topic)
		}
	}
	switch {
	case first.isRegistration():
		f.Summary, f.Harm = textf("A name server rejects the registration of a broker."), textf("It sends no client to that broker.")
		f.Remedy = textf("Remove the cause that the name server names. Under access control, the broker needs the innerClientAuthenticationCredentials of an administrator there.")
	case first.Kind == refused.Denied:
		f.Remedy = textf("Give the client's user the missing permission: pub for a producer, sub for a consumer. These requests do not tell which it is.")
		f.Commands = []string{e.line("user list")}
		e.adviseOnLogin(&f, all)
	}
	e.addRefusals(&f, all)
	e.add(f)
}
