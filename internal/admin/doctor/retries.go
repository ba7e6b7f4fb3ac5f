package doctor

import (
	"cmp"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
)

// RetriesGrow is a group that fails on a good part of its messages.
const RetriesGrow Cause = "retries-grow"

// Every busy group has a few retries. They are reported from minRetries within recent, and from
// one for every retryShare new messages.
const (
	minRetries = 10
	retryShare = 10
)

func retriesGrow(e *exam, g *group) error {
	queues := only(e.queuesOf(g.retryTopics()...), func(q admin.Queue) bool { return q.MaxOffset > q.MinOffset })
	retries, err := e.countRecent(queues...)
	if retries < minRetries {
		return err
	}
	fresh, err := e.countRecent(e.queuesOf(g.topics()...)...)
	if err != nil || retries*retryShare < max(fresh, int64(g.tps*recent.Seconds())) { // it may be consuming a backlog
		return err
	}
	last := slices.MaxFunc(queues, byLastMessage)
	e.add(Finding{
		Severity: Warning, Group: g.name, others: g.topics(),
		Summary: textf("The retries of group %s grow.", g.name),
		Evidence: []Text{
			textf("In the last %s it got %d retries, and its topics got %d new messages.", span(recent), retries, fresh),
			e.identify(last.QueueRef, last.MaxOffset-1),
		},
		Harm:     textf("Failed messages come late and out of order, and become dead letters when their retries are used up."),
		Remedy:   textf("The application's log says why the listener fails. A popped message also returns if it is not acknowledged in its invisible time. The command shows the last retries."),
		Commands: []string{e.line("tail", last.Topic, "--count", 10)},
	})
	return nil
}

func byLastMessage(a, b admin.Queue) int { return cmp.Compare(a.LastTimestamp, b.LastTimestamp) }
