//go:build interop && linux

package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// ballast is a topic whose messages only fill log files.
const ballast = "Ballast"

// replaceAfterRetention gives the group a master that has copied the log anew, because its
// disk is new or because retention passed its log while it was away. That log has no message
// of the idle topic, and no timer, delayed, popped or half message. The master must go on at
// the ends of those queues, or their readers skip messages.
func (n *nemesis) replaceAfterRetention() {
	n.awaitHealth()
	n.useIdleTopic()
	n.delivering.Lock()
	defer n.delivering.Unlock()
	slave := pick(n, n.slavesOf(n.awaitHealth())...)
	if len(n.brokers) > 2 && pick(n, true, false) {
		n.expire(slave)
	} else {
		n.expire(nil)
		n.awaitHealth()
		n.loseDisk(slave)
	}
	if master := n.awaitHealth(); n.classic() {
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
// for consumers, so the producers pause until the history so far has been checked. If
// away is not nil, that broker is down meanwhile.
func (n *nemesis) expire(away *host) {
	n.producing.Lock()
	defer n.producing.Unlock()
	var final [queues][]string
	must(n.t, poll(patience, func() (err error) {
		final, err = n.checkMessages()
		return err
	}))
	if away != nil {
		away.kill()
		defer away.start()
		n.count("passed by retention", away)
	}
	end := n.fillFile()
	for _, b := range n.brokers {
		if b == away {
			continue
		}
		n.count("log expired", b)
		n.insist(b, remoting.ReqUpdateBrokerConfig, nil, "fileReservedTime=0", nil)
		// Retention keeps the file of a timer for a moment after its delivery.
		if err := poll(5*time.Second, func() error {
			n.insist(b, remoting.ReqDeleteExpiredCommitLog, nil, "", nil) // refused until the files are flushed
			return b.logBeginsAfter(end)
		}); err != nil {
			n.note(err)
		}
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

// fillFile sends more than a log file holds, and returns where the log ended before.
func (n *nemesis) fillFile() (end message.PhysicalOffset) {
	for range 5 {
		must(n.t, poll(patience, func() error {
			resp, err := send(n.client, n.route(n.client, false), ballast, 0, "", strings.Repeat(" ", 60<<10))
			if err == nil && end == 0 {
				_, end, err = message.ParseOffsetID(resp.MsgID)
			}
			return err
		}))
	}
	return end
}

func (h *host) logBeginsAfter(position message.PhysicalOffset) error {
	files, err := os.ReadDir(filepath.Join(h.data(), "commitlog"))
	if len(files) > 0 && files[0].Name() <= fmt.Sprintf("%020d", position) {
		return fmt.Errorf("%s keeps %s", h.name, files[0].Name())
	}
	return err
}

// insist repeats a request until it succeeds, but never after a time-out. A request that
// was served late could delete unread messages.
func (n *nemesis) insist(b *host, code int32, h remoting.Header, body string, result any) {
	must(n.t, poll(patience, func() error { return askWithin(patience, n.client, b.addr, code, h, body, result) }))
}
