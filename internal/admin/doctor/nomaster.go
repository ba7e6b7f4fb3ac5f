package doctor

import (
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base/spelling"
	"github.com/gantrymq/gantry/internal/rpc/refused"
)

// NoMaster is a replica group of which only slaves are registered.
const NoMaster Cause = "no-master"

func noMaster(e *exam) {
	orphans := only(e.leaders, func(s *server) bool { return s.ID != 0 })
	if len(orphans) == 0 {
		return
	}
	again, err := e.admin.Brokers(e.ctx) // an election takes moments
	if e.failed(err, "", NoMaster) {
		return
	}
	for _, s := range orphans {
		if slices.ContainsFunc(again, func(b admin.Broker) bool { return b.Name == s.Name && b.ID == 0 }) {
			continue
		}
		f := Finding{
			Severity: Critical, Broker: s.Name, isIndirect: true,
			Summary:  textf("Broker %s has no master.", s.Name),
			Evidence: []Text{textf("The name server lists only slaves, such as %s.", s.Addr)},
			Harm:     textf("Its queues take no messages."),
			Remedy:   textf("Start the master. Under a controller, see which replicas can be elected."),
			Commands: []string{e.showReplication(s)},
		}
		f.Evidence = append(f.Evidence, describeDepartures(e.absenceOf(s.Name).Gone)...)
		e.addRefusals(&f, only(e.refusals, func(r refusal) bool {
			return r.Kind == refused.NoQueue && s.topics[r.Topic].TopicName != "" && e.isProducers(r)
		}))
		if controller, _, _ := strings.Cut(s.config["controllerAddr"], ";"); s.enabled("enableControllerMode") {
			f.Commands = []string{e.command("getSyncStateSet", "-a", controller, "-b", s.Name)}
			e.offerPromotion(&f)
		} else if s.config["brokerRole"] == "SLAVE" && !s.enabled("enableDLegerCommitLog") {
			f.Remedy = textf("Start the master. Or promote a slave, which loses what it has not copied: restart it with brokerRole=SYNC_MASTER and inSyncReplicas=1. Then start the old master with brokerRole=SLAVE and brokerId=1, and set inSyncReplicas=2 when both run.")
			e.adviseOnStraySlave(&f, s)
		}
		e.add(f)
	}
}

// adviseOnStraySlave replaces the fix for a slave that seems never to have had a master. Promoting it
// would add an empty broker, and leave the master that it was meant for without a replica.
func (e *exam) adviseOnStraySlave(f *Finding, s *server) {
	mayHaveMessages := func(r *server) bool { return r.Name == s.Name && (r.runtime[1] == nil || r.logEnd(1) > 0) }
	if slices.ContainsFunc(e.servers, mayHaveMessages) || len(e.absenceOf(s.Name).Gone) > 0 {
		return
	}
	f.Evidence = append(f.Evidence, textf("Its commit log is empty, and no name server remembers a master of that name."))
	f.Remedy = textf("Start the master. If that runs already, restart the slave with the master's brokerName and namesrvAddr, and retire the wrong name.")
	alone := only(e.leaders, func(m *server) bool {
		return !slices.ContainsFunc(e.servers, func(r *server) bool { return r.Name == m.Name && r.ID != 0 })
	})
	if name := spelling.Closest(s.Name, serverNames(alone)); name != "" {
		f.Evidence = append(f.Evidence, textf("The master %s has a similar name and no slave.", name))
		topics := e.leader(name).topics
		f.affects = func(topic string) bool { return topics[topic].TopicName != "" || s.topics[topic].TopicName != "" }
	}
}
