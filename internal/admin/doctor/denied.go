package doctor

import (
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/refused"
)

// ConsumerDenied is a consumer that lacks a right, in a process whose other clients are served.
const ConsumerDenied Cause = "consumer-denied"

func consumerDenied(e *exam) {
	groups, byGroup := e.refusalsBy(refusal.group, func(r refusal) bool { return r.Kind == refused.LeftOut && e.goesOn(r) })
	for _, name := range groups {
		all := byGroup[name]
		f := Finding{
			Severity: Critical, Group: name, Broker: all[0].broker,
			Summary:  textf("Access control keeps a consumer out of group %s.", name),
			Harm:     textf("It gets no messages of any of its topics. The other producers and consumers of its process are served."),
			Remedy:   textf("Give its user the right to consume in the group and from each of its topics; put the user's name for NAME."),
			Commands: []string{e.line("user allow", "NAME", "--group", name, "--actions", "sub")},
		}
		for _, r := range all {
			f.Evidence = append(f.Evidence, textf("%v Broker %s says: %s", textf("%v is left out of its heartbeat.", e.describeClient(r)), r.broker, r.Reason))
			if r.Topic != "" && !slices.Contains(f.others, r.Topic) {
				f.others = append(f.others, r.Topic)
				f.Commands = append(f.Commands, e.line("user allow", "NAME", "--topic", r.Topic, "--actions", "sub"))
			}
		}
		e.add(f)
	}
}
