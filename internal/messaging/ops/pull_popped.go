package ops

import "github.com/gantrymq/gantry/message"

// This file has what a pull does for a group that has popped, and has left messages in place before its
// consumer offset; see pop.Tracker.PullStart.

// PullStart returns the offset at which a consumer begins to pull a queue, given that of its group.
func (b *Broker) PullStart(group, topic string, queueID int32, offset int64) int64 {
	return int64(b.pops.PullStart(group, topic, queueID, message.QueueOffset(offset)))
}

// AckPulled is called after a commit of a consumer that pulls.
func (b *Broker) AckPulled(group, topic string, queueID int32, commit int64) {
	// The commit holds without the acks. The next one writes them, and until then a restart repeats the messages.
	_ = b.pops.AckPulled(group, topic, queueID, message.QueueOffset(commit))
}

// consumes reports whether p reads for its group. A tool does not, nor does a consumer that broadcasts.
func (p *pull) consumes() bool { return !p.req.OnlyLook && p.b.offsets.PullsBegin(p.req.Group) }

// skipsPopped reports whether p would skip a message in place, and returns the result that sets its consumer
// back. That consumer has not asked this broker where to begin, or has done so before the message was popped.
func (p *pull) skipsPopped() (_ PullResult, skips bool) {
	to := p.b.pops.FirstUnpulled(p.req.Group, p.req.Topic, p.req.QueueID, p.next)
	if to == p.next || !p.consumes() {
		return PullResult{}, false
	}
	return p.setBack(PullResult{TopicSysFlag: p.topicSysFlag, GroupSysFlag: p.groupSysFlag}, to), true
}
