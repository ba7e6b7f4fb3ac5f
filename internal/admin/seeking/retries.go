package seeking

import (
	"cmp"
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
)

// A message that has failed is copied to a retry topic, where the group's offsets in its topic do not reach it.
// All such copies are of messages before those offsets. So a seek that moves back in no queue has passed them all,
// and ends them. A seek that moves back is for consuming again, and leaves them.

// endRetries ends the retries that the moves in a topic cover, and returns that as moves. With dryRun it only returns them.
func endRetries(ctx context.Context, a *admin.Admin, r Reset, moves []Move, dryRun bool) ([]Move, error) {
	if r.BackOnly || metadata.IsRetryTopic(r.Topic) || message.IsLight(r.Topic) {
		return nil, nil
	}
	if !r.To.IsZero() && slices.ContainsFunc(moves, func(m Move) bool { return m.goesBack }) {
		return nil, nil
	}
	byBroker := admin.RunsOf(slices.Clone(moves), func(a, b Move) int { return cmp.Compare(a.BrokerName, b.BrokerName) })
	return admin.Gather(byBroker, func(moves []Move) ([]Move, error) {
		if !r.To.IsZero() && !passesAny(ctx, a, moves) {
			return nil, nil
		}
		pulled, areEnded, err := endPullRetries(ctx, a, r, moves, dryRun)
		if err != nil {
			return nil, err
		}
		emptied, err := planEmptying(ctx, a, moves[0].Addr, r, !areEnded)
		if err != nil {
			return pulled, err
		}
		if !dryRun {
			emptied, err = applyMoves(ctx, a, Reset{Group: r.Group}, emptied)
		}
		return append(pulled, emptied...), err
	})
}

// endPullRetries has the broker of some moves end the retries that the group has sent back. It returns a move that
// counts them, if there are any. RocketMQ cannot end them, and neither can a broker whose disk is full.
func endPullRetries(ctx context.Context, a *admin.Admin, r Reset, moves []Move, dryRun bool) (_ []Move, areEnded bool, _ error) {
	req := waitwire.RetryEnd{Group: r.Group, Topic: r.Topic, DryRun: dryRun, Next: make(map[int32]int64)}
	if !r.To.IsZero() {
		req.Before = r.latestTime().UnixMilli()
	}
	for _, m := range moves {
		req.Next[m.QueueID] = m.To
	}
	ended, err := ownreq.EndRetries.Call(ctx, a.Invoke, moves[0].Addr, req)
	if ownreq.MayBeUnknown(err) || ended.Left > 0 {
		return nil, false, nil
	}
	if err != nil || ended.Count == 0 {
		return nil, err == nil, err
	}
	q := admin.QueueRef{Topic: metadata.RetryTopic(r.Group), BrokerName: moves[0].BrokerName, Addr: moves[0].Addr}
	at, _ := a.CommittedOffset(ctx, r.Group, q) // it is only shown
	return []Move{{QueueRef: q, From: at, To: at, IsRetries: true, ended: ended.Count}}, true, nil
}

// planEmptying returns the moves to the ends of the retry queues of retryQueuesAt.
func planEmptying(ctx context.Context, a *admin.Admin, addr string, r Reset, withPulled bool) (all []Move, _ error) {
	queues, err := retryQueuesAt(ctx, a, addr, r, withPulled)
	if err != nil {
		return nil, err
	}
	for _, refs := range admin.RunsOf(queues, func(a, b admin.QueueRef) int { return cmp.Compare(a.Topic, b.Topic) }) {
		positions, err := positionsIn(ctx, a, r.Group, refs)
		if err != nil {
			return nil, err
		}
		for _, q := range refs {
			end, err := a.MaxOffset(ctx, q)
			if err != nil {
				return nil, err
			}
			m := positions[q.QueueID].moveTo(q, end, false)
			m.IsRetries = true
			all = append(all, m)
		}
	}
	return all, nil
}

// passesAny reports whether a message is before the target in some queue. A seek to the oldest message of a topic
// whose messages have expired moves back in no queue, but is not meant to skip anything.
func passesAny(ctx context.Context, a *admin.Admin, moves []Move) bool {
	return slices.ContainsFunc(moves, func(m Move) bool {
		q, err := a.QueueAt(ctx, m.QueueRef)
		return err == nil && q.MinOffset < m.To
	})
}

// retryQueuesAt returns the queues of a broker in which only retries of r's topic wait: those that POP has made.
// withPulled adds the one retry topic that a group which pulls has for all its topics, if the group has no other topic.
func retryQueuesAt(ctx context.Context, a *admin.Admin, addr string, r Reset, withPulled bool) (queues []admin.QueueRef, err error) {
	popped := popwire.RetryTopics(r.Group, r.Topic)
	names := popped[:]
	all, err := lags.GroupOffsetsAt(ctx, a, addr, r.Group, "")
	hasOtherTopic := slices.ContainsFunc(all.Queues, func(q lags.QueueProgress) bool { return q.Topic != r.Topic && !metadata.IsRetryTopic(q.Topic) })
	if withPulled && err == nil && !hasOtherTopic {
		names = append(names, metadata.RetryTopic(r.Group))
	}
	for _, q := range all.Queues {
		if q.Lag > 0 && slices.Contains(names, q.Topic) {
			queues = append(queues, q.QueueRef)
		}
	}
	return queues, admin.IgnoreNotFound(err)
}
