package ops

import (
	"github.com/gantrymq/gantry/internal/messaging/forks"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// This file has what a pull does for a day after a fork; see package forks.

// isAhead reports whether the pull must not read where it is, and where its consumer should continue.
func (p *pull) isAhead() (to message.QueueOffset, isAhead bool) {
	if p.req.OnlyLook || !p.b.hasFork() {
		return 0, false
	}
	// A pull consumer sends its subscription with each pull, and commits by other requests.
	maySeek := p.req.OwnSubscription && !p.req.Commit
	to, isAhead = p.b.offsets.IsAhead(forks.Request{GroupQueue: p.queue(), Offset: p.next, Client: p.req.Consumer, MaySeek: maySeek})
	if isAhead && p.req.Commit && p.req.CommitOffset >= 0 { // the group may have lost its stored offset too
		to = min(to, message.QueueOffset(p.req.CommitOffset))
	}
	return to, isAhead
}

// setBack completes the result of a pull that is ahead. A slave does not know what its master has
// served, so it only sends the consumer there.
func (p *pull) setBack(res PullResult, to message.QueueOffset) PullResult {
	res.First, res.End = p.b.lookup.QueueRange(p.req.Topic, p.req.QueueID)
	res.Status, res.Detail, res.Next = PullOffsetMoved, "OFFSET_RESET", to
	if !p.b.IsMaster() {
		res.Status, res.Next = PullNoMatch, p.next
	}
	return res
}

// isChecked reports whether the pull has to call noteServed. It may wait for the store, so it
// comes before the read, whose records may pin the log.
func (p *pull) isChecked() bool {
	if p.req.OnlyLook || !metadata.IsApplicationGroup(p.req.Group) {
		return false
	}
	return p.b.forks.IsChecked(p.queue())
}

// noteServed tells the guard where the consumer continues. A pull that has advanced may have passed res.End,
// because messages arrive during a read. One that has not may be beyond the queue, as at a slave that lags.
func (p *pull) noteServed(res *PullResult) {
	res.SuggestedBroker = 0 // the master would not learn what a slave serves
	next := res.Next
	if next <= p.next {
		next = min(next, res.End)
	}
	p.b.forks.Served(p.queue(), next)
}
