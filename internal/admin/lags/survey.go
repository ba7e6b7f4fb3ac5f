package lags

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A share is what one broker has told of some groups.
type share struct {
	admin.Broker
	parts     []Progress     // with queues
	summaries []GroupSummary // in the place of parts, if the broker has summed them up
	// has says whether the broker has a group. One without an entry is lacking if hasAll is set, and else unknown.
	has    map[string]bool
	hasAll bool

	lacked map[string][]string // by group, the topics in which the broker has queues but not the group
	err    error
}

// A survey is the one way in which lag is gathered. Whatever its scope, a group's lag in a topic is
// that on all brokers which have the topic, and a broker that cannot tell its share leaves a Gap.
type survey struct {
	shares []*share
	gaps   Gaps // of all groups
	err    error
}

// takeSurvey has each broker fill in its share. A broker lists only the topics in which it knows the
// group, so it is then asked by name for those that another broker has listed.
func takeSurvey(ctx context.Context, a *admin.Admin, brokers []admin.Broker, vanished Gaps, measure bool, ask func(*share) error) *survey {
	s := &survey{gaps: vanished}
	for _, b := range brokers {
		s.shares = append(s.shares, &share{Broker: b, has: make(map[string]bool), lacked: make(map[string][]string)})
	}
	s.each(ask)
	topics, existing := make(map[string][]string), make(map[string]bool)
	for _, sh := range s.shares {
		for group, listed := range sh.topics() {
			topics[group] = admin.Distinct(append(topics[group], listed...), cmp.Compare)
			has, known := sh.has[group]
			existing[group] = existing[group] || has || !known
		}
	}
	s.each(func(sh *share) error {
		if err := askByName(ctx, a, sh, topics); err != nil {
			return err
		}
		if err := findLacking(ctx, a, sh, existing); err != nil || !measure {
			return err
		}
		return Measure(ctx, a, sh.parts)
	})
	var errs []error
	for _, sh := range s.shares {
		if sh.err != nil {
			s.gaps, errs = append(s.gaps, Gap{Broker: sh.Name, Kind: GapSilent}), append(errs, fmt.Errorf("broker %s: %w", sh.Name, sh.err))
		}
	}
	s.err = admin.JoinDistinct(errs...)
	if s.err != nil && slices.ContainsFunc(s.shares, func(sh *share) bool { return sh.err == nil || len(sh.parts) > 0 }) {
		s.err = admin.AsPartial(s.err)
	}
	return s
}

// each calls do for the shares of the brokers that have not failed, so that a silent one costs one timeout.
func (s *survey) each(do func(*share) error) {
	_ = admin.AtOnce(s.shares, func(sh *share) error { // the shares keep the errors
		if sh.err == nil {
			sh.err = do(sh)
		}
		return nil
	})
}

// topics returns by group the topics that the broker has listed. Each broker has retries of its own,
// so their topics are left out.
func (sh *share) topics() map[string][]string {
	all := make(map[string][]string)
	for _, g := range sh.allSummaries() {
		all[g.Name] = append(all[g.Name], slices.DeleteFunc(slices.Clone(g.Topics), func(t string) bool { return strings.HasPrefix(t, message.RetryPrefix) })...)
	}
	return all
}

func (sh *share) allSummaries() []GroupSummary {
	all := slices.Clone(sh.summaries)
	for _, p := range sh.parts {
		all = append(all, sum(p.Group, []Progress{p}).Summary()) // measuring changes the queues, and not the totals
	}
	return all
}

// askByName adds the topics of each group that the broker has not listed.
func askByName(ctx context.Context, a *admin.Admin, sh *share, topics map[string][]string) error {
	type pair struct{ group, topic string }
	var missing []pair
	listed := sh.topics()
	for _, group := range slices.Sorted(maps.Keys(topics)) {
		isListed := base.SetOf(listed[group])
		for _, topic := range topics[group] {
			if !isListed[topic] {
				missing = append(missing, pair{group, topic})
			}
		}
	}
	if len(missing) > admin.MaxParallel && sh.hasAll { // most of them are topics that are elsewhere
		table, err := a.TopicConfigs(ctx, sh.Addr)
		if err != nil {
			return err
		}
		missing = slices.DeleteFunc(missing, func(k pair) bool { return table.Topics[k.topic].TopicName == "" })
	}
	var mu sync.Mutex
	return base.Parallel(ctx, admin.MaxParallel, len(missing), func(_, i int) error {
		p, _, err := groupShareAt(ctx, a, sh.Addr, missing[i].group, missing[i].topic)
		if len(p.Queues) > 0 {
			mu.Lock()
			defer mu.Unlock()
			sh.parts = append(sh.parts, p)
		}
		return admin.IgnoreNotFound(err)
	})
}

// findLacking notes where the broker has queues of a group that exists only on others.
func findLacking(ctx context.Context, a *admin.Admin, sh *share, existing map[string]bool) error {
	for _, p := range sh.parts {
		has, known := sh.has[p.Group]
		if !known && !sh.hasAll && len(p.Queues) > 0 {
			has = slices.ContainsFunc(p.Queues, func(q QueueProgress) bool { return q.ConsumerOffset > 0 })
			if !has {
				_, found, err := a.GroupConfigAt(ctx, sh.Addr, p.Group)
				if err != nil && !admin.HasCode(err, remoting.CodeNoPermission) {
					return err
				}
				has = found || err != nil // the messages count in any case
			}
			sh.has[p.Group] = has
		}
		if !has && existing[p.Group] {
			sh.lacked[p.Group] = append(sh.lacked[p.Group], p.Summary().Topics...)
		}
	}
	return nil
}

func (s *survey) gapsOf(group string) Gaps {
	gaps := slices.Clone(s.gaps)
	for _, sh := range s.shares {
		if topics := sh.lacked[group]; len(topics) > 0 {
			gaps = append(gaps, Gap{sh.Name, GapNoGroup, group, func(topic string) bool { return slices.Contains(topics, topic) }})
		}
	}
	return gaps
}

// progress returns the result of the survey for each group, ordered by name.
func (s *survey) progress() (all []Progress) {
	var parts []Progress
	for _, sh := range s.shares {
		parts = append(parts, sh.parts...)
	}
	for _, same := range admin.RunsOf(parts, func(a, b Progress) int { return cmp.Compare(a.Group, b.Group) }) {
		p := sum(same[0].Group, same)
		p.Gaps = s.gapsOf(p.Group)
		all = append(all, p)
	}
	return all
}

// askAllGroups fills a share with all groups of its broker but the broker's own.
func askAllGroups(ctx context.Context, a *admin.Admin, sh *share) error {
	stats, _, err := admin.AskWithAdditions[remoting.BrokerConsumeStats](ctx, a, sh.Addr, remoting.ReqGetBrokerConsumeStats, &remoting.BrokerConsumeStatsRequest{})
	for _, g := range stats.Groups {
		sh.parts = append(sh.parts, progressOf(g.Group, sh.Addr, g.Stats...))
	}
	if err != nil && call.Code(err) != remoting.CodeNoPermission && !remoting.IsTimeout(err) { // the response may be too large for a frame
		var table remoting.GroupConfigTable
		if table, err = a.GroupConfigs(ctx, sh.Addr); err == nil {
			names := slices.Sorted(maps.Keys(table.Groups))
			parts := make([]Progress, len(names))
			err = base.Parallel(ctx, admin.MaxParallel, len(names), func(_, i int) (err error) {
				parts[i], _, err = groupShareAt(ctx, a, sh.Addr, names[i], "")
				return err
			})
			sh.parts = parts
		}
	}
	if err != nil {
		sh.parts = nil
		return err
	}
	sh.parts, sh.hasAll = slices.DeleteFunc(sh.parts, func(p Progress) bool { return metadata.IsBuiltInGroup(p.Group) }), true
	for _, p := range sh.parts {
		sh.has[p.Group] = true
	}
	return nil
}

// groupShareAt is GroupOffsetsAt with Gantry's additions. hasGroup is "" unless the broker tells.
func groupShareAt(ctx context.Context, a *admin.Admin, addr, group, topic string) (p Progress, hasGroup string, err error) {
	stats, ext, err := admin.AskWithAdditions[remoting.ConsumeStats](ctx, a, addr, remoting.ReqGetConsumeStats, &remoting.ConsumeStatsRequest{ConsumerGroup: group, Topic: topic})
	return progressOf(group, addr, stats), ext.Value(ownfield.HasGroup), err
}

// NamedProgressAt is groupShareAt for a topic that counts whatever the group subscribes to. A broker leaves out
// a topic while the group is online at others only, unless the request has the topic in its list. But the
// workers of that topic may only be stopped, or not started yet.
func NamedProgressAt(ctx context.Context, a *admin.Admin, addr, group, topic string) (p Progress, hasGroup string, err error) {
	stats, ext, err := admin.AskWithAdditions[remoting.ConsumeStats](ctx, a, addr, remoting.ReqGetConsumeStats,
		&remoting.ConsumeStatsRequest{ConsumerGroup: group, Topic: topic, TopicList: topic})
	return progressOf(group, addr, stats), ext.Value(ownfield.HasGroup), err
}

// InTopic returns the progress of a group in a topic, also while the group is online at other topics only.
func InTopic(ctx context.Context, a *admin.Admin, group, topic string) (Progress, error) {
	return surveyTopic(ctx, a, group, topic, func(*share) ([]QueueProgress, error) { return nil, nil })
}

// surveyTopic is InTopic with further queues of each broker.
func surveyTopic(ctx context.Context, a *admin.Admin, group, topic string, further func(*share) ([]QueueProgress, error)) (Progress, error) {
	brokers, vanished, err := lagScope(ctx, a, group, topic)
	if err != nil {
		return Progress{Group: group}, err
	}
	s := takeSurvey(ctx, a, brokers, vanished, true, func(sh *share) error {
		own, hasGroup, err := NamedProgressAt(ctx, a, sh.Addr, group, topic)
		if err != nil {
			return err
		}
		sh.noteGroup(group, hasGroup)
		queues, err := further(sh)
		sh.parts = []Progress{sum(group, []Progress{own, {Queues: queues}})}
		return err
	})
	p := s.progressOfGroup(group)
	p.NoSuchGroup = len(s.shares) > 0 && !slices.ContainsFunc(s.shares, func(sh *share) bool {
		has, known := sh.has[group]
		return has || !known
	})
	return p, s.err
}

// surveyGroup returns the progress of one group. It asks for the topic named, or else for all of the
// group's topics, and keeps only the topic kept unless that is "".
func surveyGroup(ctx context.Context, a *admin.Admin, brokers []admin.Broker, vanished Gaps, group, named, kept string) (Progress, error) {
	s := takeSurvey(ctx, a, brokers, vanished, true, func(sh *share) error {
		p, hasGroup, err := groupShareAt(ctx, a, sh.Addr, group, named)
		if err != nil {
			return err
		}
		others := func(q QueueProgress) bool { return kept != "" && q.Topic != kept }
		if slices.ContainsFunc(p.Queues, others) { // its rate is not that of the topic
			p.Queues, p.TPS = slices.DeleteFunc(p.Queues, others), 0
			if len(p.Queues) > 0 {
				p, _, err = groupShareAt(ctx, a, sh.Addr, group, kept)
			}
		}
		sh.noteGroup(group, hasGroup)
		sh.parts = []Progress{p}
		return err
	})
	return s.progressOfGroup(group), s.err
}

// noteGroup records the hasGroup of groupShareAt.
func (sh *share) noteGroup(group, hasGroup string) {
	if hasGroup != "" {
		sh.has[group] = hasGroup == "true"
	}
}

// progressOfGroup returns the result of a survey of one group.
func (s *survey) progressOfGroup(group string) Progress {
	if all := s.progress(); len(all) > 0 {
		return all[0]
	}
	return Progress{Group: group, Gaps: s.gaps}
}

// lagScope returns the brokers that have a share in the lag of a topic, or of all topics if topic is
// "", and the gaps of those that have vanished. group is "" for all groups.
func lagScope(ctx context.Context, a *admin.Admin, group, topic string) ([]admin.Broker, Gaps, error) {
	l, err := a.ListingAt(ctx, admin.AnyNameServer, false)
	restricted := admin.HasCode(err, remoting.CodeNoPermission) && group+topic != ""
	if err != nil && !restricted {
		return nil, nil, err
	}
	brokers, gaps := admin.Leaders(l.Brokers), vanishedGaps(admin.Absences(l), topic)
	switch {
	case topic != "":
		brokers, err = a.TopicBrokers(ctx, topic)
	case restricted:
		brokers, err = a.GroupBrokers(ctx, group)
	}
	if len(brokers) == 0 && len(gaps) > 0 && (err == nil || errors.Is(err, admin.ErrNotFound)) {
		err = errors.New(gaps.Err().Error()) // the topic is not known to be missing, and there is no partial result
	}
	return brokers, gaps, err
}

// ReadersAmong returns the groups that read each topic at some brokers.
func ReadersAmong(ctx context.Context, a *admin.Admin, brokers []admin.Broker) (drainwire.Readers, error) {
	topics, err := admin.FromBrokers(brokers, func(b admin.Broker) ([]map[string][]string, error) {
		sh := &share{Broker: b, has: make(map[string]bool)}
		if err := askAllGroups(ctx, a, sh); err != nil {
			return nil, err
		}
		byGroup := sh.topics()
		// A group that broadcasts has no offsets. After a restart or a failover, the draining broker
		// does not know of it until its next heartbeat.
		withoutOffsets := slices.DeleteFunc(slices.Collect(maps.Keys(byGroup)), func(group string) bool { return len(byGroup[group]) > 0 })
		online, err := a.ConsumersAt(ctx, b.Addr, withoutOffsets...)
		for _, c := range online {
			byGroup[c.Group] = slices.Collect(maps.Keys(c.SubscriptionTable))
		}
		return admin.One(byGroup, err)
	})
	readers := make(drainwire.Readers)
	for _, byGroup := range topics {
		for _, group := range slices.Sorted(maps.Keys(byGroup)) {
			for _, topic := range byGroup[group] {
				readers[topic] = append(readers[topic], group)
			}
		}
	}
	for topic, groups := range readers {
		readers[topic] = admin.Distinct(groups, cmp.Compare)
	}
	return readers, err
}
