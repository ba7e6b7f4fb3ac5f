//go:build interop && linux

package faults

import (
	"strings"

	"github.com/gantrymq/gantry/remoting"
)

// ballast is a topic whose messages only fill log files.
const ballast = "Ballast"

// replaceAfterRetention gives the group a master that has never had a message of the idle
// topic, nor a timer, a delayed, popped or half message. That master must go on at the ends of those
// queues, or their readers skip messages.
func (n *nemesis) replaceAfterRetention() {
	n.awaitHealth()
	n.useIdleTopic()
	n.delivering.Lock()
	defer n.delivering.Unlock()
	n.expire()
	master := n.awaitHealth()
	slave := pick(n, n.slavesOf(master)...)
	n.loseDisk(slave)
	n.awaitHealth()
	if n.classic() {
		n.loseDisk(master)
	} else {
		n.elect(slave)
	}
	n.awaitHealth()
	n.useIdleTopic()
}

func (n *nemesis) useIdleTopic() {
	for range 5 {
		must(n.t, poll(patience, func() error { return n.sendTo(n.client, idle, "") }))
	}
}

// expire lets every broker delete all its log files but the last. Retention does not wait
// for consumers, so the producers pause until the history so far has been checked.
func (n *nemesis) expire() {
	n.producing.Lock()
	defer n.producing.Unlock()
	var final [queues][]string
	must(n.t, poll(patience, func() (err error) {
		final, err = n.checkMessages()
		return err
	}))
	for range 5 { // more than a file
		must(n.t, poll(patience, func() error {
			_, err := send(n.client, n.route(n.client, false), ballast, 0, "", strings.Repeat(" ", 60<<10))
			return err
		}))
	}
	for _, b := range n.brokers {
		n.count("log expired", b)
		n.insist(b, remoting.ReqUpdateBrokerConfig, nil, "fileReservedTime=0", nil)
		n.insist(b, remoting.ReqDeleteExpiredCommitLog, nil, "", nil) // refused until the files are flushed
		n.insist(b, remoting.ReqUpdateBrokerConfig, nil, "fileReservedTime=72", nil)
		for q := range queues {
			var first remoting.OffsetResponse
			n.insist(b, remoting.ReqGetMinOffset, &remoting.QueueRequest{Topic: topic, QueueID: int32(q)}, "", &first)
			// A send that has timed out may have been stored since the check.
			gone := make([]string, max(len(n.expired[q]), int(first.Offset)))
			copy(gone, final[q])
			n.expired[q] = gone
		}
	}
}

// insist repeats a request until it succeeds, but never after a time-out. A request that
// was served late could delete unread messages.
func (n *nemesis) insist(b *host, code int32, h remoting.Header, body string, result any) {
	must(n.t, poll(patience, func() error { return askWithin(patience, n.client, b.addr, code, h, body, result) }))
}
