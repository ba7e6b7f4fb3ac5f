package doctor

import (
	"cmp"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/messaging/retries"
	"github.com/gantrymq/gantry/message"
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
	failed, err := e.countRecent(queues...)
	if failed < minRetries {
		return err
	}
	fresh, err := e.countRecent(e.queuesOf(g.topics()...)...)
	handled := max(fresh, int64(g.tps*recent.Seconds())) // it may be consuming a backlog
	if err != nil || failed*retryShare < handled {
		return err
	}
	for _, q := range queues {
		failed -= e.countRecentCopies(q)
	}
	if failed < minRetries || failed*retryShare < handled {
		return nil
	}
	last := slices.MaxFunc(queues, byLastMessage)
	e.add(Finding{
		Severity: Warning, Group: g.name, others: g.topics(),
		Summary: textf("The retries of group %s grow.", g.name),
		Evidence: []Text{
			textf("In the last %s it got %d retries, and its topics got %d new messages.", span(recent), failed, fresh),
			e.identify(last.QueueRef, last.MaxOffset-1),
		},
		Harm:     textf("Failed messages come late and out of order, and become dead letters when their retries are used up."),
		Remedy:   textf("The application's log says why the listener fails. A popped message also returns if it is not acknowledged in its invisible time. The command shows the last retries."),
		Commands: []string{e.line("tail", last.Topic, "--count", 10)},
	})
	return nil
}

// countRecentCopies reads at most copySamples parts of a queue, each of sampleSize messages.
const copySamples, sampleSize = 32, 8

// countRecentCopies returns how many recent messages of a retry queue stand for no new failure: resent dead letters,
// and retries that a broker has moved here from the group's other retry topic. Among many messages it estimates
// that from samples. What it cannot read counts as a retry.
func (e *exam) countRecentCopies(q admin.Queue) (copies int64) {
	n, _ := e.countRecent(q) // 0 after an error
	step := max(sampleSize, (n+copySamples-1)/copySamples)
	for from := q.MaxOffset - n; from < q.MaxOffset; from += step {
		size := min(step, q.MaxOffset-from)
		sample := admin.Queue{QueueRef: q.QueueRef, MinOffset: from, MaxOffset: from + min(size, sampleSize)}
		var found int64
		err := reading.Scan(e.ctx, e.admin, sample, reading.Filter{}, func(m message.Ext) bool {
			if _, isMoved := retries.MovedFrom(&m.Message); isMoved || m.ReconsumeTimes == 0 {
				found++
			}
			return true
		})
		if err != nil {
			break
		}
		copies += found * size / min(size, sampleSize)
	}
	return copies
}

func byLastMessage(a, b admin.Queue) int { return cmp.Compare(a.LastTimestamp, b.LastTimestamp) }
