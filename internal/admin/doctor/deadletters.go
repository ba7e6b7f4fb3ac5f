package doctor

import (
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/deadletters"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
)

// DeadLettersGrow is a group that has lately got dead letters which nobody has resent.
const DeadLettersGrow Cause = "dead-letters-grow"

// manyDeadLetters is the number within recent that is more than an odd message.
const manyDeadLetters = 10

// countRecentDeadLetters counts the dead letters that a group has got within recent, and that nobody has resent.
func (e *exam) countRecentDeadLetters(effort deadletters.Effort, group string, queues []admin.Queue) (int64, error) {
	var ends []admin.Queue
	for _, q := range queues {
		n, err := e.countRecent(q)
		if err != nil {
			return 0, err
		}
		q.MinOffset = q.MaxOffset - n
		ends = append(ends, q)
	}
	return deadletters.Count(e.ctx, e.admin, group, ends, effort).Count, nil
}

// deadLettersGrow gives all groups together the time of one quick count, since an outage fails many at once.
func deadLettersGrow(e *exam) {
	began := time.Now()
	askingPerGroup(func(e *exam, g *group) error {
		return e.judgeDeadLetters(deadletters.Quick.After(time.Since(began)), g)
	})(e)
}

func (e *exam) judgeDeadLetters(effort deadletters.Effort, g *group) error {
	queues := e.queuesOf(metadata.DLQTopic(g.name))
	n, err := e.countRecentDeadLetters(effort, g.name, queues)
	if n == 0 {
		return err
	}
	open := deadletters.Count(e.ctx, e.admin, g.name, queues, effort).Count
	last := slices.MaxFunc(queues, byLastMessage)
	severity := Warning
	if n >= manyDeadLetters {
		severity = Critical
	}
	harm := textf("The group does not get these messages again.")
	broker := e.leader(last.BrokerName)
	outlastLog := broker.runtime[1][ownfield.KeepsDeadLetters] == "true" && broker.policyOf(last.Topic).Own == 0
	if kept := broker.retentionOf(last.Topic); kept < forEver && !outlastLog {
		harm = textf("The group does not get these messages again, and they expire after %s.", span(kept))
	}
	f := Finding{
		Severity: severity, Group: g.name, others: append(slices.Clone(g.allTopics()), metadata.DLQTopic(g.name)),
		Summary: textf("The dead letters of group %s grow.", g.name),
		Evidence: []Text{
			textf("New in the last %s: %d, the last %s ago. In all: %d.", span(recent), n, span(e.since(last.LastTimestamp)), open),
			e.identify(last.QueueRef, last.MaxOffset-1),
		},
		Harm:     harm,
		Remedy:   textf("Look at them, fix what makes the listener fail, and resend them."),
		Commands: []string{e.line("deadletter list", g.name), e.line("deadletter resend", g.name, "--all")},
		Actions:  []Action{{Kind: ResendDeadLetters, Group: g.name}},
	}
	if broker.groups[g.name].ConsumeMessageOrderly {
		f.Remedy = textf("Look at them, and fix what makes the listener fail. A group that pops in the order of its queues reads no retry topic, so resend its dead letters with --to-topic. Every group of their topic then gets them again.")
		f.Commands, f.Actions = f.Commands[:1], nil
	}
	e.add(f)
	return nil
}
