package doctor

import "github.com/gantrymq/gantry/remoting"

// IdleMembers are members for which no queue is left.
const IdleMembers Cause = "more-members-than-queues"

// widestTopic returns the topic of a group that has the most readable queues, and their number.
func (e *exam) widestTopic(g *group) (widest string, queues int) {
	for _, topic := range g.topics() {
		n := 0
		for _, s := range e.holdersOf(topic) {
			n += int(s.topics[topic].ReadQueueNums)
		}
		if n > queues {
			widest, queues = topic, n
		}
	}
	return widest, queues
}

func (e *exam) hasSpareMembers(g *group) bool {
	if len(g.members) < 2 || g.model != remoting.Clustering || g.pops() {
		return false
	}
	_, queues := e.widestTopic(g)
	return queues > 0 && len(g.members) > queues
}

// idleMembers waits for the group to settle, since a rolling update starts a member before it stops one.
func idleMembers(e *exam, g *group) {
	if !g.watched || g.unsure || g.explained || !e.hasSpareMembers(g) || !g.dividesQueues() || !e.isSettled(g, e.Patience) {
		return
	}
	var idle []string
	for _, m := range only(g.members, (*member).answered) {
		if !m.holdsWork() {
			idle = append(idle, m.ClientID)
		}
	}
	if len(idle) == 0 { // they hold queues of a broker that did not respond
		return
	}
	topic, queues := e.widestTopic(g)
	f := Finding{
		Severity: Warning, Group: g.name, Topic: topic,
		Summary:  textf("Group %s has more members than %s has queues.", g.name, topic),
		Evidence: []Text{textf("Members: %d. Queues: %d.", len(g.members), queues), textf("These hold no queue: %s.", list(idle))},
		Harm:     textf("The spare members get no messages, so adding members does not reduce lag."),
		Remedy:   textf("Add queues, or stop the spare members. New queues change which queue a key is sent to."),
	}
	if !e.isHeldUp(g, func(q *queue) bool { return q.Topic == topic }) { // they stand by, or replace the others
		f.Severity = Note
	}
	brokers := e.holdersOf(topic)
	for _, s := range brokers {
		t, each := s.topics[topic], int32((len(g.members)+len(brokers)-1)/len(brokers))
		t.ReadQueueNums, t.WriteQueueNums = max(t.ReadQueueNums, each), max(t.WriteQueueNums, each)
		e.offerTopic(&f, s, t)
	}
	e.add(f)
}

// holdsWork reports whether the member holds a queue other than one of retries.
func (m *member) holdsWork() bool {
	for q, state := range m.info[1].MQTable {
		if !state.Dropped && !isRetry(q.Topic) {
			return true
		}
	}
	return false
}
