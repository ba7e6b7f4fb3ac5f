package doctor

import (
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/waitwire"
)

// NoCommits is a group that gets its messages, and does not commit or acknowledge them.
const NoCommits Cause = "no-commits"

// minUnacknowledged is the number of popped messages that are more than a few slow ones.
const minUnacknowledged = 10

// noCommits is a note for five minutes, because a program may commit only with its checkpoints.
func noCommits(e *exam) {
	e.unexplained(func(g *group, q *queue) bool {
		return q.Age >= 2*e.Patience && g.sharesOffsets() && (len(g.members) > 0 || g.tps > 0) && !isRetry(q.Topic) && e.onlyLacksCommit(g, q)
	}, func(g *group, _, open []*queue) {
		topic := open[0].Topic
		count, age := backlog(open)
		pops := slices.ContainsFunc(open, func(q *queue) bool { return e.inFlight(g, q) > 0 })
		if pops && (count < minUnacknowledged || age < max(defaultTimeLimit, e.Patience)) || e.isReported(g.name, topic) {
			return // stuckPops notes a listener that is within its time
		}
		f := Finding{
			Severity: Warning, Group: g.name, Topic: topic,
			Summary: textf("Group %s gets the messages of %s, but does not commit them.", g.name, topic),
			Evidence: []Text{
				textf("Delivered and not committed in %s: %d, the oldest for %s.", namesOf(open), count, span(age)),
				e.describeMembers(g, topic),
			},
			Harm:     textf("Its lag grows, and it gets all these messages again after a restart or a rebalance."),
			Remedy:   textf("Have the application commit its offsets, or acknowledge what it receives: see whether autoCommit is off, or its checkpoints fail. If it keeps its offsets elsewhere, skip this cause."),
			Commands: []string{e.command("consumerProgress", "-g", g.name, "-t", topic)},
		}
		if age < 10*e.Patience {
			f.Severity = Note
		}
		explain(open)
		e.add(f)
	})
}

// onlyLacksCommit reports whether the group has got all that a queue had at the first look, and its
// offset stays although no member says that it still works on these messages.
func (e *exam) onlyLacksCommit(g *group, q *queue) bool {
	if q.hasUndelivered() || q.then.ConsumerOffset != q.ConsumerOffset {
		return false
	}
	if popped := e.inFlight(g, q); popped > 0 {
		return 2*popped > q.BrokerOffset-q.ConsumerOffset // otherwise it acknowledges most
	}
	return !slices.ContainsFunc(g.members, func(m *member) bool {
		return m.hasMostInHand(g, q, 0) || m.hasMostInHand(g, q, 1)
	})
}

// hasMostInHand reports whether, at a look, a member has more unfinished messages of a queue than finished
// ones that lack their commit. Its last few may only be waiting for the next commit.
func (m *member) hasMostInHand(g *group, q *queue, look int) bool {
	state, holds := m.holds(q, look)
	count, head := unfinished(state)
	return holds && count > 0 && count >= head-q.firstWaiting(g)
}

// inFlight returns how many messages of a queue the group has popped and not acknowledged.
func (e *exam) inFlight(g *group, q *queue) int64 {
	i := slices.IndexFunc(e.flights, func(f waitwire.FlightQueue) bool {
		if f.Oldest.Group != g.name {
			return false
		}
		_, of := e.queueOf(f.Oldest)
		return of == q
	})
	if i < 0 {
		return 0
	}
	return e.flights[i].Count
}
