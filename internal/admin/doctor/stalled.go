package doctor

import (
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/subscribed"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

// StalledQueue is a queue that a connected member should read and does not: its process is frozen,
// it has stopped pulling, or the broker rejects it.
const StalledQueue Cause = "stalled-queue"

// stalledQueue is twice as patient as usual, because the offset of a group with a filter moves only
// when a long poll ends.
func stalledQueue(e *exam) {
	e.unexplained(func(g *group, q *queue) bool {
		return q.Age >= 2*e.Patience && !q.moved() && g.model == remoting.Clustering && e.isSettled(g, 2*e.Patience)
	}, func(g *group, all, still []*queue) {
		topic := all[0].Topic
		f := Finding{
			Severity: Critical, Group: g.name, Topic: topic,
			Summary: textf("Group %s is connected but does not read queues of %s.", g.name, topic),
			Harm:    textf("These messages are not consumed."),
			Remedy:  textf("See whether the member's process is frozen or paused, and whether its log shows that the broker rejects its requests. Restarting it gives its queues to the others."),
		}
		if g.dividesQueues() {
			e.blameMembers(&f, g, all, still)
		} else if untaken := only(still, (*queue).hasUndelivered); len(untaken) > 0 && g.tps == 0 && !isRetry(topic) && !slices.ContainsFunc(all, (*queue).isActive) {
			count, age := backlog(untaken)
			f.Evidence = []Text{textf("Connected members: %d. None has received a message lately. Waiting messages: %d, the oldest for %s.", len(g.members), count, span(age))}
			f.Commands = []string{e.command("consumerStatus", "-g", g.name, "-i", g.members[0].ClientID, "-s")}
			g.explain(topic)
			// The application decides when it asks for messages, but should not let them pile up for long.
			pilesUp := age >= 10*e.Patience && slices.ContainsFunc(e.queuesOf(topic), func(q admin.Queue) bool { return e.since(q.LastTimestamp) < min(age/2, recent) })
			if g.kind == remoting.ConsumeActively && !e.isAtRisk(untaken) && !pilesUp {
				f.Severity = Note
			}
		}
		if len(f.Evidence) > 0 {
			e.add(f)
		}
	})
}

// hasUndelivered reports whether messages that were there at the first look have not been delivered.
// Under order by key, the pull offset has also passed the messages that the broker has only read ahead.
func (q *queue) hasUndelivered() bool {
	return q.then.PullOffset < q.BrokerOffset || q.ByKey != nil && q.Ready() > 0
}

// firstWaiting returns the offset at which the group continues. Without a filter, the lag tells it also after expiry.
func (q *queue) firstWaiting(g *group) int64 {
	if subscribed.FilterOf(g.subscriptions[q.Topic]) != "*" {
		return q.ConsumerOffset
	}
	return q.BrokerOffset - q.Lag
}

// isActive reports whether the group has advanced in the queue, or has messages of it in hand.
func (q *queue) isActive() bool {
	if q.ByKey != nil {
		return q.moved() || q.InFlight+q.Retrying > 0
	}
	return q.moved() || q.then.PullOffset > q.then.ConsumerOffset
}

// blameMembers adds to f whose queues stand still.
func (e *exam) blameMembers(f *Finding, g *group, all, still []*queue) {
	byMember := make(map[string][]*queue)
	for _, q := range still {
		if m := g.holder(q); m != nil && m.hasStoppedPulling(g, q) {
			byMember[m.ClientID] = append(byMember[m.ClientID], q)
		}
	}
	for _, m := range only(g.members, func(m *member) bool { return !m.answered() }) {
		if share := g.usualShare(m, all); !slices.ContainsFunc(share, (*queue).moved) {
			byMember[m.ClientID] = only(share, func(q *queue) bool { return slices.Contains(still, q) && !g.anyoneHolds(q) })
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byMember)) {
		queues := byMember[id]
		if len(queues) == 0 {
			continue
		}
		if g.member(id).answered() {
			f.Evidence = append(f.Evidence, textf("Member %s holds %s but pulls nothing.", id, namesOf(queues)))
		} else {
			f.Evidence = append(f.Evidence, textf("Member %s does not answer. By the usual division it holds %s.", id, namesOf(queues)))
		}
		f.Evidence = append(f.Evidence, queues[0].describeBacklog(), e.identify(queues[0].QueueRef, queues[0].firstWaiting(g)))
		f.Commands = append(f.Commands, e.command("consumerStatus", "-g", g.name, "-i", id, "-s"))
		explain(queues)
	}
}

// hasStoppedPulling reports whether the member has no message of a queue, although some wait for it.
// An application that polls by itself may commit late, so it must also have received nothing.
func (m *member) hasStoppedPulling(g *group, q *queue) bool {
	first, _ := m.holds(q, 0)
	second, _ := m.holds(q, 1)
	had, head := unfinished(first)
	has, still := unfinished(second)
	return had+has == 0 && still == head && head < q.BrokerOffset && q.hasUndelivered() && !m.isCrowded() && (g.kind == remoting.ConsumePassively || g.tps == 0)
}

// usualShare returns the queues that RocketMQ's default strategy gives a member.
func (g *group) usualShare(m *member, all []*queue) []*queue {
	ids := admin.Map(g.members, func(other *member) string { return other.ClientID })
	share := client.Allocate(admin.Map(all, (*queue).MessageQueue), ids, m.ClientID)
	return only(all, func(q *queue) bool { return slices.Contains(share, q.MessageQueue()) })
}
