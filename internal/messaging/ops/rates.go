package ops

import (
	"context"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// This file applies the limits of package throttle to sends and pulls. popCall.takeInTurn does so for pops.

// newLimits returns limits that follow the attributes of the groups and topics.
func newLimits(env *Env, referee *conflict.Referee) *throttle.Limits {
	l := throttle.New(env.Memory.Size())
	env.Groups.WatchLimits(func(group string, limit metadata.ConsumeLimit) {
		if limit.Paused != l.Group(group).Status().Paused {
			referee.WaitAnew(group) // before a resumed request can read
		}
		l.SetGroup(group, limit)
	})
	env.Topics.WatchLimits(func(topic string, limit metadata.SendLimit) {
		// Consumers send there what they have failed to consume, and such a send must not be rejected.
		if !metadata.IsRetryTopic(topic) && !strings.HasPrefix(topic, message.DLQPrefix) {
			l.SetTopic(topic, limit)
		}
	})
	return l
}

// Limits returns the limits of groups and topics. Pulls and pops keep to them by themselves. A send
// enters its throttle.Topic before it calls the broker, because the edges wait in different ways.
func (b *Broker) Limits() *throttle.Limits { return b.limits }

// Cost returns what a send counts against the limit of its topic.
func (req *SendRequest) Cost() throttle.Send {
	m := &req.Message
	s := throttle.Send{Messages: 1, Bytes: len(m.Body), Size: len(m.Body) + len(m.Properties), From: m.BornHost, Follows: req.Follows}
	if req.Batch {
		s.Messages, s.Bytes = 0, 0
		for item := range message.SplitBatch(m.Body) { // the send reports a malformed batch
			s.Messages, s.Bytes = s.Messages+1, s.Bytes+len(item.Body)
		}
	}
	return s
}

// messagesIn returns how many messages a consumer finds in a record.
func messagesIn(record []byte) int {
	h, err := message.ParseHeader(record)
	if err != nil || h.SysFlag&message.InnerBatch == 0 {
		return 1
	}
	v, err := message.Check(record, h.PhysicalOffset, message.CheckOptions{})
	if err != nil {
		return 1
	}
	return max(v.BatchNum(), 1)
}

// briefHold is how long a pull that does not poll waits for its turn. It could not compete with long
// polls otherwise, and its application may take an empty result for the end of the queue.
const briefHold = time.Second

// A pullTurn is the claim of a pull to messages of a limited group. It lasts for one read, or while
// the pull is held for lack of a grant.
type pullTurn struct {
	*throttle.Turn
	unwatch func() bool // a pull whose connection ends is dropped, and must leave the line
	held    bool        // the last read has asked to hold the pull
}

// takeTurn lowers limit and end to what the group's limit allows. It reports false if the pull must
// not read yet.
func (p *pull) takeTurn(g *throttle.Group, limit *pullLimit, end *message.QueueOffset) bool {
	req := &p.req
	if p.turn == nil {
		// Without a message at its offset the pull needs no turn, and is held or corrected as usual.
		// It must not get a message that arrives meanwhile.
		if first, last := p.b.lookup.QueueRange(req.Topic, req.QueueID); p.next < first || p.next >= last {
			limit.messages, *end = 1, min(*end, max(last, p.next))
			return true
		}
		turn := g.Ask(throttle.Reader{Addr: req.Consumer, Topic: req.Topic, QueueID: req.QueueID}, limit.messages, p.wake)
		p.turn = &pullTurn{Turn: turn, unwatch: context.AfterFunc(p.ctx, func() { turn.End(0) })}
		if req.Wait <= 0 && p.deadline.IsZero() && turn.Granted() == 0 && !g.Status().Paused {
			p.deadline = time.Now().Add(briefHold)
		}
	}
	granted := p.turn.Granted()
	limit.messages = min(limit.messages, granted)
	return granted > 0
}

// withhold completes res for a pull that must not read yet. The pull is held, or has found nothing.
func (p *pull) withhold(res PullResult) PullResult {
	if time.Now().Before(p.deadline) {
		p.turn.held = true
		return PullResult{Status: PullHeld, End: allConfirmed} // no end of the queue is a reason to wake it
	}
	res.Status, res.Detail, res.Next = PullNothingNew, "RATE_LIMITED", p.next
	if p.next > p.req.Offset { // the consumer must advance past the messages that were skipped
		res.Status, res.Detail = PullNoMatch, store.NoMatchedMessage.String()
	}
	res.First, res.End = p.b.lookup.QueueRange(p.req.Topic, p.req.QueueID)
	return res
}

// endTurn follows each read, and counts its records. A pull that is held keeps its place in line.
func (p *pull) endTurn(records []byte) {
	switch {
	case p.turn == nil:
	case p.turn.held:
		p.turn.held = false
	default:
		n := 0
		for ; len(records) > 0; records = records[message.Size(records):] {
			n += messagesIn(records[:message.Size(records)])
		}
		p.turn.unwatch()
		p.turn.End(n)
		p.turn = nil
	}
}

// wake resumes p if it is held. If it is about to be held, holds.add notices the changed count.
func (p *pull) wake() {
	h := p.b.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	h.resets.Add(1)
	h.wakeLocked(p)
}
