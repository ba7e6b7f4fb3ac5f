package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Send sends m to one of the queues of its topic, in turn, and waits until a
// broker has it. m is not changed: topic, flag, body, properties, and where set
// born time, compression and reconsume times go out; a UNIQ_KEY is added unless
// there is one. A message with MSG_TYPE=reply goes out as a reply.
//
// After an error the message may be there nevertheless, and after a repeated
// try twice.
func (p *Producer) Send(ctx context.Context, m *message.Message) (SendResult, error) {
	out, err := p.prepare(m, 0)
	if err != nil {
		return SendResult{}, fmt.Errorf("send to topic %s: %w", m.Topic, err)
	}
	return p.send(ctx, out)
}

type copyKey struct{}

// AsCopy returns the context for sending a stored message again on purpose. A topic with a window
// would otherwise drop it as a duplicate.
func AsCopy(ctx context.Context) context.Context { return context.WithValue(ctx, copyKey{}, true) }

// IsCopy reports whether ctx is from AsCopy.
func IsCopy(ctx context.Context) bool { return ctx.Value(copyKey{}) != nil }

// A Selector returns the index of one of a topic's queues, which are sorted by broker name and id.
type Selector func(queues int32) int32

// Chosen returns the queue that choose selects, or the zero value if there is none.
func (r *Route) Chosen(choose Selector) remoting.MessageQueue {
	if len(r.keyed) == 0 {
		return remoting.MessageQueue{}
	}
	return r.keyed[choose(int32(len(r.keyed)))]
}

// SendTo sends m to a queue; it is tried once.
func (p *Producer) SendTo(ctx context.Context, m *message.Message, q remoting.MessageQueue) (SendResult, error) {
	out, err := p.prepare(m, 0)
	if err != nil {
		return SendResult{}, fmt.Errorf("send to topic %s: %w", m.Topic, err)
	}
	if err := p.acquire(ctx, out); err != nil {
		return SendResult{}, err
	}
	defer p.c.sending.release(out.size())
	route, err := p.c.PublishRoute(ctx, out.header.Topic)
	if err != nil {
		p.tellNameServer(ctx, out.header.Topic, err)
		return SendResult{}, err
	}
	return p.beginTry(ctx, route, out, q).wait(ctx)
}

// SendBatch sends messages of one topic by one request; they get consecutive
// offsets in one queue. They cannot be delayed or compressed.
func (p *Producer) SendBatch(ctx context.Context, ms []*message.Message) (SendResult, error) {
	out, err := p.prepareBatch(ms)
	if err != nil {
		return SendResult{}, err
	}
	return p.send(ctx, out)
}

// SendAsync is Send without waiting for the answer: done is called with it, on
// another goroutine. SendAsync itself waits while too much is in flight. An
// error of its own means that done is not called. ctx bounds all of it.
func (p *Producer) SendAsync(ctx context.Context, m *message.Message, done func(SendResult, error)) error {
	out, err := p.prepare(m, 0)
	if err != nil {
		return fmt.Errorf("send to topic %s: %w", m.Topic, err)
	}
	if err := p.acquire(ctx, out); err != nil {
		return err
	}
	if !p.enter() {
		p.c.sending.release(out.size())
		return ErrClosed
	}
	go func() {
		defer p.wg.Done()
		res, err := p.sendAcquired(ctx, out)
		p.c.sending.release(out.size())
		done(res, err)
	}()
	return nil
}

// SendOneway sends m without asking for an answer, so its arrival is not
// confirmed. It waits while too much is waiting to be written.
func (p *Producer) SendOneway(ctx context.Context, m *message.Message) error {
	out, err := p.prepare(m, 0)
	if err != nil {
		return fmt.Errorf("send to topic %s: %w", m.Topic, err)
	}
	if err := p.waitWritten(ctx, out.size()); err != nil {
		return err
	}
	route, q, err := p.pick(ctx, out, "", nil)
	if err != nil {
		return err
	}
	addr, err := route.Master(q.BrokerName)
	if err != nil {
		return err
	}
	err = p.c.oneway(ctx, addr, out.request(q))
	if err != nil {
		p.failed(ctx, out, q.BrokerName, err)
	}
	return err
}

const (
	// onewayCheckBytes is the number of bytes between two checks of the write backlog.
	onewayCheckBytes = 64 << 10
	// onewayPause is the time between two checks while the backlog is too large.
	onewayPause = time.Millisecond
)

// waitWritten keeps what is sent without an answer from piling up: a connection
// on which too much waits is closed.
func (p *Producer) waitWritten(ctx context.Context, size int64) error {
	if p.onewayBytes.Add(size) < onewayCheckBytes {
		return nil
	}
	p.onewayBytes.Store(0)
	for p.c.rc.Stats().QueuedBytes > p.c.opts.maxInFlightBytes {
		if !base.Sleep(ctx, onewayPause) {
			return ctx.Err()
		}
	}
	return nil
}

// acquire waits for room among what is in flight.
func (p *Producer) acquire(ctx context.Context, out *outgoing) error {
	p.mu.Lock()
	closed := p.mu.closed
	p.mu.Unlock()
	if closed {
		return ErrClosed
	}
	if err := p.c.sending.acquire(ctx, out.size()); err != nil {
		return fmt.Errorf("send to topic %s: wait for room: %w", out.header.Topic, err)
	}
	return nil
}

func (p *Producer) send(ctx context.Context, out *outgoing) (SendResult, error) {
	if err := p.acquire(ctx, out); err != nil {
		return SendResult{}, err
	}
	defer p.c.sending.release(out.size())
	return p.sendAcquired(ctx, out)
}

// sendAcquired tries until a broker has the message, or no try is left, or the
// error will not go away.
func (p *Producer) sendAcquired(ctx context.Context, out *outgoing) (SendResult, error) {
	s := p.begin(ctx, out, nil)
	s.Wait(ctx)
	s.Retry(ctx)
	return s.Result()
}

// pick returns the queue for the next try; see Route.pick.
func (p *Producer) pick(ctx context.Context, out *outgoing, lastBroker string, denied denials) (route *Route, q remoting.MessageQueue, err error) {
	topic := out.header.Topic
	route, err = p.c.PublishRoute(ctx, topic)
	switch {
	case err != nil:
	case out.choose != nil && len(route.write) > 0 && len(route.keyed) > 0:
		q = route.Chosen(out.choose)
	default:
		q, err = route.pick(lastBroker, p.c.avoided(), denied)
	}
	// No broker gets such a send, so no response would tell that the route is outdated, as after an election.
	if errors.Is(err, ErrNoQueue) || err == nil && route.brokers[q.BrokerName][masterID] == "" {
		p.c.doubtRoute(topic)
	}
	if err != nil {
		p.tellNameServer(ctx, topic, err)
	}
	return route, q, err
}

// tellNameServer lets the doctor know of a producer that has no queue to send to. No broker hears of
// such a send. It tells at most once a second.
func (p *Producer) tellNameServer(ctx context.Context, topic string, err error) {
	if !errors.Is(err, ErrNoQueue) && !hasCode(err, remoting.CodeTopicNotExist) {
		return
	}
	last, now := p.told.Load(), time.Now().UnixMilli()
	if now-last < time.Second.Milliseconds() || !p.told.CompareAndSwap(last, now) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, _ = p.c.InvokeNameServer(ctx, refused.MarkSend(nameservers.RouteRequest(topic), p.opts.Group, p.c.opts.ClientID)) // the send has failed in any case
}

// retriable reports whether another try may help after err.
func retriable(ctx context.Context, err error) bool {
	if code, ok := Code(err); ok {
		return remoting.Retriable(code) || code == remoting.CodeNotLeaderForQueue // the queue of a static topic has moved
	}
	_, bad := errors.AsType[*remoting.FieldError](err)
	return !bad && ctx.Err() == nil && !errors.Is(err, ErrClosed) && !errors.Is(err, remoting.ErrTooLarge)
}

// A try is one request of a send.
type try struct {
	p       *Producer
	out     *outgoing
	queue   remoting.MessageQueue
	addr    string // "" if the queue's broker has no master
	request begun
}

// beginTry sends to one queue.
func (p *Producer) beginTry(ctx context.Context, route *Route, out *outgoing, q remoting.MessageQueue) try {
	t := try{p: p, out: out, queue: q}
	if t.addr, t.request.err = route.Master(q.BrokerName); t.request.err != nil {
		return t
	}
	req := out.request(q)
	if IsCopy(ctx) {
		req.Ext.Set(ownfield.Copy, "true")
		if out.header.Batch {
			req.Ext.Set(ownfield.BornTimes, out.bornTimes)
		}
	}
	t.request = p.c.begin(ctx, t.addr, req)
	return t
}

// wait reads the response.
func (t try) wait(ctx context.Context) (SendResult, error) {
	p, out, q, addr := t.p, t.out, t.queue, t.addr
	if addr == "" {
		return SendResult{}, t.request.err
	}
	resp, err := t.request.wait(ctx)
	if err != nil {
		err = fmt.Errorf("send to topic %s at %s: %w", q.Topic, addr, err)
		p.failed(ctx, out, q.BrokerName, err)
		return SendResult{}, err
	}
	status, ok := sendStatuses[resp.Code]
	if !ok {
		err := fmt.Errorf("send to topic %s at %s: %w", q.Topic, addr, resp.Err())
		p.failed(ctx, out, "", err)
		return SendResult{}, err
	}
	var h remoting.SendMessageResponse
	if err := remoting.DecodeHeader(resp.Ext, &h); err != nil {
		return SendResult{}, fmt.Errorf("send to topic %s at %s: %w", q.Topic, addr, err)
	}
	q.QueueID = h.QueueID
	id, isDuplicate := out.msgID, resp.Ext.Value(ownfield.Duplicate) == "true"
	if isDuplicate && !out.header.Batch {
		id = h.TransactionID
	}
	return SendResult{
		Status: status, Duplicate: isDuplicate, MsgID: id, OffsetMsgID: h.MsgID, Queue: q, QueueOffset: h.QueueOffset,
		TransactionID: h.TransactionID, Region: h.MsgRegion, RecallHandle: h.RecallHandle,
	}, nil
}

// failed notes a failed try: the broker, unless "", is passed over for a while,
// and the route is looked up again if the reason may be there.
func (p *Producer) failed(ctx context.Context, out *outgoing, broker string, err error) {
	if !retriable(ctx, err) || errors.Is(err, remoting.ErrBusy) {
		return
	}
	if broker != "" {
		p.c.avoidBroker(broker)
	}
	if !hasCode(err, remoting.CodeSystemError) && !hasCode(err, remoting.CodeSystemBusy) {
		p.c.doubtRoute(out.header.Topic)
	}
}
