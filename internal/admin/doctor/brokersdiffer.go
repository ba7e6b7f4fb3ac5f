package doctor

import (
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/compare"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// BrokersDiffer is a broker that lacks settings, users or groups of the brokers whose topics it shares.
	BrokersDiffer Cause = "brokers-differ"
	// ReplicaCannotKeep is a replica whose program does not enforce a pause, a drain or the like.
	ReplicaCannotKeep Cause = "replica-cannot-keep"
)

// comparisons returns the comparison of each leader with the others, by its name.
func (e *exam) comparisons() map[string]*compare.Comparison {
	readers := make(map[string]map[string][]string) // by broker and topic
	for _, g := range e.groups {
		for _, q := range g.queues {
			if readers[q.BrokerName] == nil {
				readers[q.BrokerName] = make(map[string][]string)
			}
			if groups := readers[q.BrokerName][q.Topic]; len(groups) == 0 || groups[len(groups)-1] != g.name {
				readers[q.BrokerName][q.Topic] = append(groups, g.name)
			}
		}
	}
	return compare.Profiles(compare.EnvOf(e.admin), admin.Map(e.described(), func(s *server) compare.Profile {
		return compare.Profile{Broker: s.Broker, Config: s.config, Runtime: s.runtime[1], Topics: s.topics, Groups: s.groups, Static: s.static, Readers: readers[s.Name]}
	}))
}

// brokersDiffer warns of the settings that decide how messages are kept and delayed, because nothing else
// would show their effect in time. A client that misses any other lack is rejected, which has findings of its own.
func brokersDiffer(e *exam) {
	comparisons := e.comparisons()
	for _, s := range only(e.leaders, func(s *server) bool { return comparisons[s.Name] != nil }) {
		lacks, err := comparisons[s.Name].Missing(e.ctx)
		e.failed(err, s.Name, BrokersDiffer)
		keeps := func(l compare.Lack) bool {
			return l.Kind == compare.LackSetting && l.Shortfall.Weight == settings.Keeping
		}
		e.addLacks(s, only(lacks, keeps), Finding{
			Severity: Warning,
			Summary:  textf("Broker %s keeps or delays messages differently from the rest of its cluster.", s.Name),
			Harm:     textf("What becomes of a message depends on the broker that happens to take it."),
			Remedy:   textf("Give the brokers the same settings."),
		})
		e.addLacks(s, only(lacks, func(l compare.Lack) bool { return !keeps(l) && !l.Harmless }), Finding{
			Severity: Note,
			Summary:  textf("Broker %s is missing settings, users or groups that the rest of its cluster has.", s.Name),
			Harm:     textf("It may reject a client that the others serve, or serve it differently."),
			Remedy:   textf("Give it what it is missing, unless the difference is intended."),
		})
		e.addLacks(s, e.lacksAfterSwitch(s, only(lacks, keeps)), Finding{
			Severity: Note,
			Summary:  textf("A slave of broker %s is missing settings of its master.", s.Name),
			Harm:     textf("If it becomes the master, it may reject messages that are accepted now, or keep them differently."),
			Remedy:   textf("Give it what it is missing, unless the difference is intended."),
		})
	}
}

// lacksAfterSwitch returns the settings that would be lost if a slave took the place of its master, apart
// from those that are reported already. It compares each slave as a new broker that is to get the master's topics.
func (e *exam) lacksAfterSwitch(master *server, reported []compare.Lack) (all []compare.Lack) {
	for _, slave := range only(e.described(), func(s *server) bool { return master.ID == 0 && s.Name == master.Name && s.ID != 0 }) {
		heir := compare.Profile{Broker: slave.Broker, Config: slave.config, Topics: map[string]remoting.TopicConfig{}}
		heir.Name = slave.Addr
		pair := []compare.Profile{{Broker: master.Broker, Config: master.config, Topics: master.topics}, heir}
		lacks, err := compare.Profiles(compare.EnvOf(e.admin), pair)[heir.Name].Missing(e.ctx)
		e.failed(err, master.Name, BrokersDiffer)
		all = append(all, lacks...)
	}
	return only(all, func(l compare.Lack) bool {
		// The role and the place of the backup are each replica's own.
		return !l.Shortfall.OwnValue && !slices.ContainsFunc(reported, func(r compare.Lack) bool { return r.Shortfall == l.Shortfall })
	})
}

func replicaCannotKeep(e *exam) {
	comparisons := e.comparisons()
	for _, s := range only(e.leaders, func(s *server) bool { return comparisons[s.Name] != nil }) {
		e.addLacks(s, comparisons[s.Name].Unkept(), Finding{
			Severity: Warning,
			Summary:  textf("A replica of broker %s cannot keep what was asked of that broker.", s.Name),
			Harm:     textf("While that replica is the master, the commands still show these settings, but they are not enforced."),
			Remedy:   textf("Upgrade the replica, or take these settings back before it takes over."),
			Commands: []string{e.line("cluster status")},
		})
	}
}

// addLacks reports f with the lacks of a broker, if there are any.
func (e *exam) addLacks(s *server, lacks []compare.Lack, f Finding) {
	if len(lacks) == 0 {
		return
	}
	f.Broker, f.affects = s.Name, func(topic string) bool { return s.topics[topic].TopicName != "" }
	for _, l := range lacks {
		f.Evidence = append(f.Evidence, l.Text())
		for _, c := range l.Commands {
			if line := e.line(c.Verb, slices.Clip(c.Args)...); !slices.Contains(f.Commands, line) {
				f.Commands = append(f.Commands, line)
			}
		}
	}
	if len(f.Commands) == 0 {
		f.Commands = []string{e.inCluster(s.Cluster, "settings get", "--differing")}
	}
	e.add(f)
}
