package client

import (
	"context"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// keepFlushing commits the offsets that have changed every 5 s.
func (cs *Consumer) keepFlushing(work context.Context) {
	base.Every(work.Done(), flushInterval, func() { cs.commitAll(work, cs.queues()) })
}

// commitAll commits the offsets of queues. A broker that fails is left out for
// the rest of them. The result has the error of each such broker.
func (cs *Consumer) commitAll(ctx context.Context, queues map[remoting.MessageQueue]*queue) map[string]error {
	failed := make(map[string]error)
	for mq, q := range queues {
		if failed[mq.BrokerName] != nil {
			continue
		}
		if err := cs.flush(ctx, q); err != nil && ctx.Err() == nil {
			failed[mq.BrokerName] = err
			cs.log.Info("offset not committed", "topic", mq.Topic, "broker", mq.BrokerName, "queueId", mq.QueueID, "err", err)
		}
	}
	return failed
}

// flush commits up to where a queue was consumed, unless it is dropped or its lock
// has run out: another member may own it then.
func (cs *Consumer) flush(ctx context.Context, q *queue) error {
	select {
	case q.committing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-q.committing }()
	if q.dropped() || cs.opts.Orderly && !q.locked() {
		return nil
	}
	return cs.commitLocked(ctx, q, q.consumed())
}

// commitLast commits the final offset of a dropped queue.
func (cs *Consumer) commitLast(ctx context.Context, q *queue, mode dropMode) error {
	select {
	case q.committing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-q.committing }()
	offset := int64(mode)
	if mode == dropCommit {
		offset = q.consumed()
	}
	return cs.commitLocked(ctx, q, offset)
}

// commitLocked stores a changed offset at the broker or in the local table.
// q.committing is held. The request is not cancelled with ctx: it could then
// arrive after the next one.
func (cs *Consumer) commitLocked(ctx context.Context, q *queue, offset int64) error {
	if offset == q.committed {
		return nil
	}
	if cs.opts.Broadcast {
		cs.local.Store(q.mq, offset)
	} else if err := cs.commitAsMember(context.WithoutCancel(ctx), q.mq, offset); err != nil {
		return err
	}
	q.committed = offset
	return nil
}

// commitAsMember begins a new connection with a heartbeat. A broker that has restarted would otherwise
// take the commit for a script's, and store it although the messages before it may have been lost.
func (cs *Consumer) commitAsMember(ctx context.Context, mq remoting.MessageQueue, offset int64) error {
	addr, err := cs.c.masterOf(ctx, mq)
	if err != nil {
		return err
	}
	if err := cs.c.beat(ctx, addr, false); err != nil {
		return err
	}
	return cs.c.CommitOffset(ctx, cs.opts.Group, mq, offset)
}
