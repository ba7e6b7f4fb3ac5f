package doctor

import (
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// DeadLettersGrow is a group that has lately given up messages.
const DeadLettersGrow Cause = "dead-letters-grow"

// manyDeadLetters is the number within recent that is more than an odd message.
const manyDeadLetters = 10

func deadLettersGrow(e *exam, g *group) error {
	queues := e.queuesOf(metadata.DLQTopic(g.name))
	n, err := e.countRecent(queues...)
	if n == 0 {
		return err
	}
	var stored int64
	for _, q := range queues {
		stored += q.MaxOffset - q.MinOffset
	}
	last := slices.MaxFunc(queues, byLastMessage)
	severity := Warning
	if n >= manyDeadLetters {
		severity = Critical
	}
	harm := textf("The group does not get these messages again.")
	if kept := e.leader(last.BrokerName).retentionOf(last.Topic); kept < forEver {
		harm = textf("The group does not get these messages again, and they expire after %s.", span(kept))
	}
	e.add(Finding{
		Severity: severity, Group: g.name, others: append(slices.Clone(g.allTopics()), metadata.DLQTopic(g.name)),
		Summary: textf("The dead letters of group %s grow.", g.name),
		Evidence: []Text{
			textf("New in the last %s: %d, the last %s ago. Stored: %d.", span(recent), n, span(e.since(last.LastTimestamp)), stored),
			e.identify(last.QueueRef, last.MaxOffset-1),
		},
		Harm:     harm,
		Remedy:   textf("Look at them, mend what makes the listener fail, and resend them."),
		Commands: []string{e.line("deadletter list", g.name), e.line("deadletter resend", g.name, "--all")},
		Actions:  []Action{{Kind: ResendDeadLetters, Group: g.name}},
	})
	return nil
}
