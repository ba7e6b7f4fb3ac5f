package ops

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// maxAbsence is how long a half message waits for a producer of its group to be
// connected.
const maxAbsence = 24 * time.Hour

// A Check asks a producer for the outcome of a transaction.
type Check struct {
	Message message.Message // with the topic and queue that it is meant for
	Half    store.PutResult // the half message that the answer has to name
}

// CheckTransactions asks producers every TransactionCheckInterval.
func (b *Broker) CheckTransactions(ctx context.Context) {
	t := b.transactions
	for base.Sleep(ctx, b.env.Config().TransactionCheckInterval) {
		t.checkAll(ctx)
		t.catchUp(ctx)
	}
}

// checkAll asks the producers of all half messages that have waited too long.
func (t *transactions) checkAll(ctx context.Context) {
	var due []*half
	t.mu.Lock()
	now := t.b.env.Now()
	for _, p := range t.order {
		h := p.half
		if !t.currentLocked(p) || h.claimed {
			continue
		}
		if h.stored > now { // the clock was set back: the wait counts from now
			h.stored, h.due = now, h.due-(h.stored-now)
		}
		if h.due <= now {
			due = append(due, h)
		}
	}
	t.mu.Unlock()
	for _, h := range due {
		if ctx.Err() != nil {
			return
		}
		if err := t.check(ctx, h); err != nil {
			t.b.env.Log.Warn("cannot check a transaction", "queueOffset", h.first, "err", err)
		}
	}
}

// catchUp copies old open half messages to the end of their queue. That saves them
// from retention, and lets the broker forget the transactions that ended behind
// them. The latter is skipped if it would take more than one copy for two ended
// transactions.
func (t *transactions) catchUp(ctx context.Context) {
	var behind []*half
	t.mu.Lock()
	if n := len(t.ops); n > maxOps {
		recent := t.ops[n-maxOps/2].half
		for _, p := range t.order {
			if p.offset >= recent || len(behind) > n/2 {
				break
			}
			if t.currentLocked(p) {
				behind = append(behind, p.half)
			}
		}
		if len(behind) > n/2 {
			behind = nil
		}
	}
	t.mu.Unlock()
	behind = append(behind, t.nearExpiry()...)
	for _, h := range behind {
		if ctx.Err() != nil {
			return
		}
		if err := t.move(ctx, h); err != nil {
			t.b.env.Log.Warn("cannot move an open transaction to the end of its queue", "queueOffset", h.first, "err", err)
		}
	}
}

// nearExpiry returns the open half messages that have been in the log for half of the
// time for which its files are kept.
func (t *transactions) nearExpiry() (old []*half) {
	kept := t.retention()
	if kept < 0 {
		return nil
	}
	before := t.b.env.Now() - kept.Milliseconds()/2
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.order {
		if !t.currentLocked(p) {
			continue
		}
		if p.half.stored >= before {
			break
		}
		old = append(old, p.half)
	}
	return old
}

// retention is how long records stay in the log; negative: for ever.
func (t *transactions) retention() time.Duration { return t.b.env.Store.Tuning().Reserved }

// move copies a half message to the end of its queue and changes nothing else.
func (t *transactions) move(ctx context.Context, h *half) error {
	if !t.claim(h) {
		return nil
	}
	gone := false
	defer func() { t.release(h, gone) }()
	m, err := t.b.env.Store.MessageAt(h.physical)
	if err != nil {
		gone = t.countIfLost(err)
		return err
	}
	due := h.due
	_, err = t.putCopy(ctx, h, &m.Message, func(int64) int64 { return due })
	return err
}

// countIfLost reports whether err says that a half message was removed or damaged
// before its outcome was known, and counts that.
func (t *transactions) countIfLost(err error) bool {
	if !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
		return false
	}
	t.add(&t.stats.Lost)
	return true
}

// check asks a producer for the outcome of h. While none of its group is connected,
// h waits up to maxAbsence without using up its checks.
func (t *transactions) check(ctx context.Context, h *half) error {
	if !t.claim(h) {
		return nil
	}
	gone := false
	defer func() { t.release(h, gone) }()
	ask := t.b.env.FindProducer(h.group.Value(), h.topic.Value())
	present := ask != nil
	waited := t.noteAbsence(h, present)
	if !present && (!h.restored || h.searched) && waited < maxAbsence {
		return nil
	}
	m, err := t.b.env.Store.MessageAt(h.physical)
	if err != nil {
		if gone = t.countIfLost(err); gone {
			return fmt.Errorf("the half message is lost: %w", err)
		}
		return err
	}
	c, err := t.unwrap(&m)
	if err != nil {
		gone = true
		t.add(&t.stats.Lost)
		return err
	}
	if h.restored && !h.searched {
		before, err := t.isCommitted(ctx, &m, c)
		if err != nil {
			return err
		}
		if before {
			gone = true
			t.putOp(h)
			t.count(h, true, t.b.env.Now()-m.BornTimestamp)
			return nil
		}
		h.searched = true // later commits look for themselves
	}
	times := checkTimes(m.Properties)
	switch {
	case times >= int64(t.b.env.Config().TransactionCheckMax), waited >= maxAbsence:
		gone, err = t.giveUp(ctx, &m, h)
		return err
	case !present:
		return nil
	}
	// As in RocketMQ the check names a new copy with a higher count, so the queue
	// advances and the count survives a crash.
	copied := m.Message
	copied.Properties = copied.Properties.Set(propCheckTimes, strconv.FormatInt(times+1, 10))
	res, err := t.putCopy(ctx, h, &copied, func(ms int64) int64 { return t.due(&copied, ms) })
	if err != nil {
		return err
	}
	t.add(&t.stats.Checks)
	c.Properties = copied.Properties
	return ask(Check{Message: *c, Half: res})
}

// noteAbsence records whether a producer is connected, and returns for how long none
// has been.
func (t *transactions) noteAbsence(h *half, present bool) time.Duration {
	now := t.b.env.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case present:
		h.absent = 0
		return 0
	case h.absent == 0:
		h.absent = now
	}
	return time.Duration(now-h.absent) * time.Millisecond
}

func checkTimes(p message.Properties) int64 {
	v, _ := p.Get(propCheckTimes)
	n, err := strconv.ParseInt(v, 10, 32)
	if err != nil {
		return 0
	}
	return max(n, 0)
}

// giveUp moves a half message without an outcome to TRANS_CHECK_MAX_TIME_TOPIC. The
// checks stop, but the producer can still commit it.
func (t *transactions) giveUp(ctx context.Context, m *message.Ext, h *half) (bool, error) {
	topic, created, err := t.b.env.Topics.CreateTransCheckMaxTime()
	if err != nil {
		return false, err
	}
	if created {
		t.b.topicsChanged(ctx)
	}
	last := m.Message
	last.Topic, last.QueueID, last.StoreHost = topic.TopicName, 0, t.b.env.StoreHost
	last.Properties = last.Properties.Set(propFirst, strconv.FormatInt(int64(h.first), 10)).Set(message.PropWait, "false")
	if _, err := t.b.putAgain(ctx, &last); !isStored(err) {
		return false, err
	}
	t.putOp(h)
	t.add(&t.stats.GivenUp)
	t.b.env.Log.Warn("transaction given up: its producer never gave an outcome", "topic", topic.TopicName, "checks", checkTimes(m.Properties), "uniqKey", m.Properties.UniqKey())
	return true, nil
}
