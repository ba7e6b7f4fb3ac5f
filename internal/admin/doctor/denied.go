package doctor

import (
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/refused"
)

// ConsumerDenied is a consumer whose credentials access control rejects, or that lacks a right.
const ConsumerDenied Cause = "consumer-denied"

func consumerDenied(e *exam) {
	groups, byGroup := e.refusalsBy(refusal.group, func(r refusal) bool {
		return r.Kind == refused.LeftOut || r.Kind == refused.Denied && r.Consumer && r.Group != ""
	})
	for _, name := range groups {
		e.addDeniedConsumer(name, byGroup[name])
	}
}

func (e *exam) addDeniedConsumer(name string, all []refusal) {
	f := Finding{
		Severity: e.severityOfDenied(name, all), Group: name, Broker: all[0].broker,
		Summary:  textf("Access control keeps a consumer out of group %s.", name),
		Harm:     textf("It gets no messages."),
		Remedy:   textf("Give its user permission to consume in the group and from each of its topics; put the user's name for NAME."),
		Commands: []string{e.line("user allow", "NAME", "--group", name, "--actions", "sub")},
	}
	for _, r := range all {
		if r.Kind == refused.LeftOut {
			f.Harm = textf("It gets no messages of any of its topics. The other producers and consumers of its process are served.")
			f.Evidence = append(f.Evidence, textf("%v Broker %s says: %s", textf("%v is left out of its heartbeat.", e.describeClient(r)), r.broker, r.Reason))
		} else {
			e.addRefusals(&f, []refusal{r})
		}
		if r.Topic != "" && !isRetry(r.Topic) && !slices.Contains(f.others, r.Topic) {
			f.others = append(f.others, r.Topic)
			f.Commands = append(f.Commands, e.line("user allow", "NAME", "--topic", r.Topic, "--actions", "sub"))
		}
	}
	e.adviseOnLogin(&f, all)
	if g := e.group(name); g != nil && len(g.members) == 0 && f.Severity != Note {
		g.explained = true
	}
	e.cover(all)
	e.add(f)
}

// severityOfDenied allows for a consumer that starts together with its user, and reaches a slave or a proxy
// before that has copied the user. A consumer that was rejected may also have exited, and so be rejected no more.
func (e *exam) severityOfDenied(name string, all []refusal) Severity {
	going := only(all, e.goesOn)
	switch g := e.group(name); {
	case total(going) >= minRefused, slices.ContainsFunc(going, func(r refusal) bool { return r.Kind == refused.LeftOut }):
		return Critical
	case slices.ContainsFunc(all, func(r refusal) bool { return !r.atSlave && !r.AtProxy }) && (len(going) > 0 || g == nil || len(g.members) == 0):
		return Warning
	}
	return Note
}

// adviseOnLogin replaces the fix if no right for the application's user helps: a proxy was rejected, or only credentials were.
func (e *exam) adviseOnLogin(f *Finding, all []refusal) {
	switch {
	case slices.ContainsFunc(all, func(r refusal) bool { return r.OfProxy }):
		f.Remedy = textf("A server forwards gRPC calls under its own credentials, not the application's. Give it the innerClientAuthenticationCredentials of an administrator of the brokers, and restart it. It then needs access control of its own, or it lets every client in.")
		f.Commands = []string{e.line("user list")}
	case !slices.ContainsFunc(all, func(r refusal) bool { return !r.Login }):
		f.Remedy = textf("Its credentials are rejected, so no permission helps. Give the application the name and the current password of an enabled user. The finding disappears five minutes after the last rejection.")
		f.Commands = []string{e.line("user list")}
	}
}
