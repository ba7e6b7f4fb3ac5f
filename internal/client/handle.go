package client

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// innerProducer is the group that upstream's clients send retried messages by.
const innerProducer = "CLIENT_INNER_PRODUCER"

const propMaxReconsume = "MAX_RECONSUME_TIMES"

// handOut gives the messages of a queue to handlers, several at a time, until
// work ends. Handlers that run then continue.
func (cs *Consumer) handOut(work, handle context.Context, q *queue) {
	for {
		run := q.take(work, 1)
		if run == nil || !cs.acquireSlot(work) {
			return
		}
		cs.handlers.Go(func() { cs.handleAny(work, handle, q, &run[0]) })
	}
}

func (cs *Consumer) acquireSlot(ctx context.Context) bool {
	select {
	case cs.slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// handleAny runs the handler in an acquired slot, and gives a failed message back
// to the broker. One that cannot be given back is handled again.
func (cs *Consumer) handleAny(work, handle context.Context, q *queue, m *message.Ext) {
	for {
		res := cs.callHandler(handle, q, m)
		<-cs.slots
		// The messages of a dropped queue are another member's.
		if q.dropped() || cs.settle(handle, q, m, res) {
			cs.cached.Add(-q.done(m))
			return
		}
		if !base.Sleep(work, sendBackAgain) || !cs.acquireSlot(work) {
			return // it stays unfinished, and comes again
		}
		m.ReconsumeTimes++
	}
}

func (cs *Consumer) callHandler(ctx context.Context, q *queue, m *message.Ext) Result {
	q.lastHandle.Store(time.Now().UnixMilli())
	return cs.opts.Handler(ctx, *m)
}

// settle applies res. It returns false for a failed message that could not be
// given back.
func (cs *Consumer) settle(ctx context.Context, q *queue, m *message.Ext, res Result) bool {
	if !res.failed {
		return true
	}
	log := cs.log.With("topic", m.Topic, "broker", q.mq.BrokerName, "queueId", q.mq.QueueID, "queueOffset", m.QueueOffset)
	if cs.opts.Broadcast {
		log.Warn("message failed, and broadcast ones do not come again")
		return true
	}
	err := cs.sendBack(ctx, q.mq.BrokerName, m, res.level)
	if err != nil {
		log.Warn("failed message not given back, handling it again", "err", err)
	}
	return err == nil
}

// handOutInOrder gives the messages of a queue to one handler at a time, until
// work ends, and only while the queue is locked.
func (cs *Consumer) handOutInOrder(work, handle context.Context, q *queue) {
	var run []message.Ext
	for {
		if len(run) == 0 {
			run = q.take(work, cs.longestRun())
		}
		if run == nil || !cs.waitLocked(work, q) || !cs.acquireSlot(work) {
			return
		}
		settled, pause := cs.handleInOrder(handle, q, run)
		for i := range settled {
			cs.cached.Add(-q.done(&run[i]))
		}
		run = run[settled:]
		// Order holds even if the queue was dropped meanwhile: it is unlocked only
		// after the handler has returned.
		if settled == 0 && !base.Sleep(work, cmp.Or(pause, suspendPause)) {
			return
		}
	}
}

func (cs *Consumer) longestRun() int {
	if cs.opts.RunHandler != nil {
		return cs.opts.maxQueued
	}
	return 1
}

// handleInOrder runs the handler in an acquired slot. It returns how many messages are settled, and if none is, the pause that the handler asks for.
func (cs *Consumer) handleInOrder(ctx context.Context, q *queue, run []message.Ext) (settled int, pause time.Duration) {
	if cs.opts.RunHandler != nil {
		defer func() { <-cs.slots }()
		q.lastHandle.Store(time.Now().UnixMilli())
		return cs.opts.RunHandler(run), 0
	}
	res := cs.callHandler(ctx, q, &run[0])
	<-cs.slots
	if !res.failed || cs.settleInOrder(ctx, q, &run[0], res) {
		return 1, 0
	}
	return 0, res.pause
}

// waitLocked waits until the queue is locked for us.
func (cs *Consumer) waitLocked(ctx context.Context, q *queue) bool {
	for !q.locked() {
		if !base.Sleep(ctx, lockPoll) {
			return false
		}
	}
	return ctx.Err() == nil
}

// settleInOrder sends a message that failed too often to the dead letters. It
// returns false if the message has to be handled again.
func (cs *Consumer) settleInOrder(ctx context.Context, q *queue, m *message.Ext, res Result) bool {
	over := cs.opts.MaxReconsumeTimes >= 0 && int(m.ReconsumeTimes) >= cs.opts.MaxReconsumeTimes
	if over || res.level < 0 {
		return cs.settle(ctx, q, m, Retry(-1))
	}
	m.ReconsumeTimes++
	return false
}

// sendBack gives a failed message back to the broker, which makes it come again.
// If the broker does not do so, the message is sent to the group's retry topic.
func (cs *Consumer) sendBack(ctx context.Context, broker string, m *message.Ext, level int32) error {
	h := &remoting.SendBackRequest{
		Offset: int64(m.PhysicalOffset), Group: cs.opts.Group, DelayLevel: level, OriginMsgID: m.MsgID(), OriginTopic: m.Topic,
		MaxReconsumeTimes: cs.maxReconsumeTimes(),
	}
	addr, err := cs.brokerOf(ctx, broker, m)
	if err == nil {
		_, err = cs.c.call(ctx, addr, requestTo(broker, remoting.ReqConsumerSendMsgBack, h), sendBackTimeout)
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	cs.log.Info("failed message not given back, sending it to the retry topic", "topic", m.Topic, "broker", broker, "err", err)
	if serr := cs.sendRetry(ctx, m, level); serr != nil {
		return fmt.Errorf("%w; %w", err, serr)
	}
	return nil
}

const sendBackTimeout = 5 * time.Second

// maxReconsumeTimes returns the option's value on the wire; unlimited is
// upstream's largest number.
func (cs *Consumer) maxReconsumeTimes() int32 {
	if cs.opts.MaxReconsumeTimes < 0 {
		return 1<<31 - 1
	}
	return int32(min(cs.opts.MaxReconsumeTimes, 1<<31-1))
}

// brokerOf returns the address of the master that has a message: by name, or
// else what the message itself says.
func (cs *Consumer) brokerOf(ctx context.Context, broker string, m *message.Ext) (string, error) {
	for _, topic := range []string{m.Topic, cs.retryTopic} {
		if route, err := cs.c.Route(ctx, topic); err == nil {
			if addr, err := route.Master(broker); err == nil {
				return addr, nil
			}
		}
	}
	if !m.StoreHost.IsValid() {
		return "", ErrNoBroker
	}
	return m.StoreHost.String(), nil
}

// sendRetry sends a copy of a failed message to the group's retry topic, as
// upstream's clients do when the broker would not.
func (cs *Consumer) sendRetry(ctx context.Context, m *message.Ext, level int32) error {
	if level == 0 {
		level = 3 + m.ReconsumeTimes
	}
	props := m.Properties
	if _, ok := props.Get(propRetryTopic); !ok {
		props = props.Set(propRetryTopic, m.Topic)
	}
	if _, ok := props.Get(propOriginID); !ok {
		props = props.Set(propOriginID, m.MsgID())
	}
	limit := cs.maxReconsumeTimes()
	if level < 0 {
		limit = m.ReconsumeTimes // the copy's count is one higher, which makes it a dead letter
	} else {
		props = props.Set(message.PropDelay, strconv.Itoa(int(level)))
	}
	copied := message.Message{
		Topic: cs.retryTopic, Flag: m.Flag, SysFlag: m.SysFlag, Body: m.Body, Properties: props,
		BornTimestamp: m.BornTimestamp, ReconsumeTimes: m.ReconsumeTimes + 1,
	}
	// A Java broker would obey the WAIT=false of an earlier retry.
	copied.Properties = copied.Properties.Set(propMaxReconsume, strconv.Itoa(int(limit))).Delete(message.PropTransactionPrepared).Delete(message.PropWait)
	p := &Producer{c: cs.c, opts: ProducerOptions{Group: innerProducer}, maxBody: maxPlainBody} // not registered with brokers
	out, err := p.prepare(&copied, 0)
	if err != nil {
		return err
	}
	out.header.MaxReconsumeTimes = limit
	if err := cs.c.sending.acquire(ctx, out.size()); err != nil {
		return err
	}
	defer cs.c.sending.release(out.size())
	sent, err := p.sendAcquired(ctx, out)
	if err == nil && sent.Status != SendOK { // as a Java broker responds
		return fmt.Errorf("the copy is stored but not acknowledged: %v", sent.Status)
	}
	return err
}
