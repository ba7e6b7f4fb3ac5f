package client

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// lockBatch is the number of queues in one request. A broker rejects a request with all queues of a large topic.
const lockBatch = 1024

// keepLocks refreshes the locks of the queues every 20 s. A queue that the
// broker does not grant any more is given up: another member may have read on.
// When a broker does not answer, its queues are not handled after 30 s, and go
// on with the next answer.
func (cs *Consumer) keepLocks(work context.Context) {
	base.Every(work.Done(), lockInterval, func() {
		queues := cs.queues()
		began := time.Now()
		granted, silent := cs.lock(work, slices.Collect(maps.Keys(queues)))
		for mq, q := range queues {
			switch {
			case granted[mq]:
				q.setLocked(began)
			case !slices.Contains(silent, mq.BrokerName) && work.Err() == nil:
				cs.log.Warn("lock lost", "topic", mq.Topic, "broker", mq.BrokerName, "queueId", mq.QueueID)
				cs.drop(q, dropLost)
			}
		}
	})
}

// lock asks the brokers to lock queues for us. It returns those that were granted,
// and the brokers that did not answer. Requests are not cancelled when ctx ends:
// one that arrives after the unlock would leave the queue locked.
func (cs *Consumer) lock(ctx context.Context, queues []remoting.MessageQueue) (granted map[remoting.MessageQueue]bool, silent []string) {
	granted = make(map[remoting.MessageQueue]bool)
	for broker, mqs := range byBroker(queues) {
		if ctx.Err() != nil {
			return granted, append(silent, broker)
		}
		if err := cs.lockAt(ctx, mqs, granted); err != nil {
			level := slog.LevelInfo
			if hasCode(err, remoting.CodeSystemError) { // a rejection, which a later attempt gets too
				level = slog.LevelWarn
			}
			cs.log.Log(ctx, level, "queues not locked", "broker", broker, "err", err)
			silent = append(silent, broker)
		}
	}
	return granted, silent
}

// lockAt locks queues of one broker, and adds those that it gets to granted.
func (cs *Consumer) lockAt(ctx context.Context, mqs []remoting.MessageQueue, granted map[remoting.MessageQueue]bool) error {
	addr, err := cs.c.masterOf(ctx, mqs[0])
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(mqs, lockBatch) {
		resp, err := cs.c.call(context.WithoutCancel(ctx), addr, cs.lockRequest(remoting.ReqLockBatchMQ, batch), lockTimeout)
		if err != nil {
			return err
		}
		var result remoting.LockBatchResult
		if err := remoting.DecodeBody(resp.Body, &result); err != nil {
			return err
		}
		for _, mq := range result.Locked {
			granted[mq] = true
		}
	}
	return nil
}

// unlock gives queues back.
func (cs *Consumer) unlock(ctx context.Context, queues []remoting.MessageQueue) {
	for broker, mqs := range byBroker(queues) {
		addr, err := cs.c.masterOf(ctx, mqs[0])
		for batch := range slices.Chunk(mqs, lockBatch) {
			if err == nil {
				_, err = cs.c.call(ctx, addr, cs.lockRequest(remoting.ReqUnlockBatchMQ, batch), lockTimeout)
			}
		}
		if err != nil { // the locks expire at the broker after a minute
			cs.log.Info("queues not unlocked", "broker", broker, "err", err)
		}
	}
}

func (cs *Consumer) lockRequest(code int32, mqs []remoting.MessageQueue) *remoting.Command {
	req := remoting.NewRequest(code, nil)
	req.Body = remoting.EncodeBody(&remoting.LockBatch{ConsumerGroup: cs.opts.Group, ClientID: cs.c.opts.ClientID, Queues: mqs})
	return req
}

func byBroker(queues []remoting.MessageQueue) map[string][]remoting.MessageQueue {
	all := make(map[string][]remoting.MessageQueue)
	for _, mq := range queues {
		all[mq.BrokerName] = append(all[mq.BrokerName], mq)
	}
	return all
}
