package redelivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/admin/sending"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// StrandedRetries names a retry topic that its group no longer reads, as after a change between
// pulling and popping. Gantry's brokers move such retries themselves, as far as a member can get them.
type StrandedRetries struct {
	Group, RetryTopic string
	// ToTopic sends the retries to their original topics, where every group gets them.
	ToTopic bool
	DryRun  bool
}

// Check returns an error unless the retry topic is one of the group.
func (s StrandedRetries) Check() error {
	if !popwire.IsRetryTopicOf(s.Group, s.RetryTopic) {
		return fmt.Errorf("%q is not a retry topic of group %q; those are %s, and that name with an underscore and a topic", s.RetryTopic, s.Group, metadata.RetryTopic(s.Group))
	}
	return nil
}

// UnreadRetries returns the part of a retry topic's queue that a group has not consumed. Java's
// brokers leave such a topic out of a group's progress if no member subscribes to it.
func UnreadRetries(ctx context.Context, a *admin.Admin, group string, q admin.Queue) (admin.Queue, error) {
	at, err := admin.AskHeader[remoting.OffsetResponse](ctx, a, q.Addr, remoting.ReqQueryConsumerOffset,
		&remoting.QueryOffsetRequest{ConsumerGroup: group, Topic: q.Topic, QueueID: q.QueueID})
	if admin.HasCode(err, remoting.CodeQueryNotFound) {
		return q, nil
	}
	q.MinOffset = min(max(q.MinOffset, at.Offset), q.MaxOffset)
	return q, err
}

// ResendRetries copies the unread messages of a retry topic to the other kind of retry topic, with
// their attempts, and moves the group past them. A message that no member could get there becomes a
// dead letter. sent is told each message and the topic of its copy. A queue stops at its first error.
func ResendRetries(ctx context.Context, a *admin.Admin, s StrandedRetries, sent func(m *message.Ext, to string) error) error {
	if err := s.Check(); err != nil {
		return err
	}
	// Name servers learn of POP's retry topics late, so each broker is asked.
	queues, err := admin.FromLeaders(ctx, a, func(b admin.Broker) ([]admin.Queue, error) {
		queues, err := a.QueuesAt(ctx, b.Addr, s.RetryTopic)
		return queues, admin.IgnoreNotFound(err)
	})
	if len(queues) == 0 {
		return cmp.Or(err, admin.NotFoundf("no broker has %q", s.RetryTopic))
	}
	r := retryResender{a: a, StrandedRetries: s, sent: sent, sender: sending.NewSender(a, nil), holders: make(map[string][]admin.Broker)}
	return errors.Join(err, admin.Each(queues, func(q admin.Queue) error { return r.resendQueue(ctx, q) }))
}

// A retryResender serves one call of ResendRetries.
type retryResender struct {
	a *admin.Admin
	StrandedRetries
	sent    func(*message.Ext, string) error
	sender  *sending.Sender
	holders map[string][]admin.Broker // by original topic
	members admin.Consumers           // at the broker of the present queue
}

func (r *retryResender) resendQueue(ctx context.Context, q admin.Queue) error {
	q, err := UnreadRetries(ctx, r.a, r.Group, q)
	if err != nil || q.MinOffset == q.MaxOffset {
		return err
	}
	online, err := r.a.ConsumersAt(ctx, q.Addr, r.Group)
	if err != nil {
		return err
	}
	r.members = admin.Consumers{Group: r.Group}
	if len(online) > 0 {
		r.members = online[0]
	}
	if r.members.ReadsRetries(r.RetryTopic) {
		return fmt.Errorf("members of group %q read %s at %s, so they get these retries anyway", r.Group, r.RetryTopic, q.BrokerName)
	}
	next, err := r.resendFrom(ctx, q)
	if r.DryRun || next == q.MinOffset {
		return err
	}
	// After an interrupt too, or the next call would repeat what was sent.
	return errors.Join(err, r.a.Commit(context.WithoutCancel(ctx), r.Group, q.QueueRef, next))
}

// A retry is a message with its plan.
type retry struct {
	*message.Ext
	to   string       // the topic of its copy; "" if it is of another group that shares the retry topic
	send func() error // nil if the copy goes to the original topic
}

// resendFrom resends the messages of q up to an error, and returns the offset at which to continue.
func (r *retryResender) resendFrom(ctx context.Context, q admin.Queue) (next int64, err error) {
	next = q.MinOffset
	var waiting []retry // for their original topics, to which they go together
	size := 0
	done := func(sent ...retry) (err error) {
		for _, m := range sent {
			next = int64(m.QueueOffset) + 1
			if m.to != "" && err == nil {
				err = r.sent(m.Ext, m.to)
			}
		}
		return err
	}
	flush := func() error {
		all := waiting
		waiting, size = nil, 0
		n, err := r.sender.SendAll(ctx, admin.Map(all, func(m retry) sending.Outgoing { return sending.Outgoing{Message: *admin.FreshCopy(m.Ext, m.to)} }))
		return errors.Join(err, done(all[:n]...))
	}
	var withheld int64
	for stored, err := range reading.Read(ctx, r.a, q, reading.Filter{Withheld: &withheld}) {
		if withheld > 0 {
			break
		}
		m := retry{Ext: &stored}
		if err == nil {
			m.to, m.send, err = r.plan(ctx, q.QueueRef, m.Ext)
		}
		switch {
		case err != nil:
			err = errors.Join(flush(), err)
		case r.DryRun:
			err = done(m)
		case m.send == nil:
			waiting, size = append(waiting, m), size+len(m.Body)
			if len(waiting) == sending.MaxFlight || size >= sending.MaxFlightBytes {
				err = flush()
			}
		default:
			if err = flush(); err == nil {
				err = m.send()
			}
			if err == nil {
				err = done(m)
			}
		}
		if err != nil {
			return next, err
		}
	}
	if err := flush(); err != nil {
		return next, err
	}
	if withheld > 0 { // the group must not move past a retry that has no copy
		return next, fmt.Errorf("%s at %s has retries of a topic that is denied to this user; repeat the command as a user who may read that topic", r.RetryTopic, q.BrokerName)
	}
	return q.MaxOffset, nil
}

// plan returns the fields of a retry.
func (r *retryResender) plan(ctx context.Context, q admin.QueueRef, m *message.Ext) (to string, send func() error, err error) {
	origin, kind := popwire.Origin(r.Group, r.RetryTopic)
	if kind == popwire.NotRetried {
		named, _ := m.Properties.Get(admin.PropRetryTopic)
		origin, _ = popwire.Origin(r.Group, named)
	}
	if other, ok := m.Properties.Get(admin.PropOriginGroup); ok && other != r.Group && popwire.IsRetryTopicOf(other, r.RetryTopic) {
		return "", func() error { return nil }, nil
	}
	holders, err := r.holdersOf(ctx, origin)
	if err != nil {
		return "", nil, err
	}
	to, send = metadata.DLQTopic(r.Group), func() error { return r.deadLetter(ctx, q, m) }
	switch popRetries := popwire.RetryTopics(r.Group, origin)[0]; {
	case len(holders) == 0:
	case r.ToTopic:
		to, send = origin, nil
	case kind != popwire.NotRetried && r.mayBeRead(metadata.RetryTopic(r.Group)):
		to, send = metadata.RetryTopic(r.Group), func() error { return r.toPullRetries(ctx, q, m, origin) }
	case kind == popwire.NotRetried && r.mayBeRead(popRetries):
		// A client whose SendBack has failed sends the retry to any broker, also one without its topic.
		at := holders[max(slices.IndexFunc(holders, func(b admin.Broker) bool { return b.Name == q.BrokerName }), 0)]
		to, send = popRetries, func() error { return r.toPopRetries(ctx, at.Addr, m, popRetries) }
	}
	return to, send, nil
}

// mayBeRead is true without members, because brokers do not list those behind RocketMQ's proxy.
func (r *retryResender) mayBeRead(retryTopic string) bool {
	return len(r.members.Connections) == 0 || r.members.ReadsRetries(retryTopic)
}

func (r *retryResender) holdersOf(ctx context.Context, topic string) ([]admin.Broker, error) {
	brokers, known := r.holders[topic]
	if known || metadata.ValidTopic(topic) != nil {
		return brokers, nil
	}
	brokers, err := r.a.TopicBrokers(ctx, topic)
	if err = admin.IgnoreNotFound(err); err == nil {
		r.holders[topic] = brokers
	}
	return brokers, err
}

func (r *retryResender) toPopRetries(ctx context.Context, addr string, m *message.Ext, name string) error {
	if err := ensurePopRetryTopic(ctx, r.a, addr, r.Group, name); err != nil {
		return err
	}
	c := admin.FreshCopy(m, name)
	c.Properties, c.ReconsumeTimes = c.Properties.Set(admin.PropOriginGroup, r.Group), m.ReconsumeTimes
	return sendRetry(ctx, r.a, addr, c, m.BornTimestamp)
}

func (r *retryResender) toPullRetries(ctx context.Context, q admin.QueueRef, m *message.Ext, origin string) error {
	c := admin.FreshCopy(m, metadata.RetryTopic(r.Group))
	c.Properties, c.ReconsumeTimes = c.Properties.Delete(admin.PropOriginGroup).Set(admin.PropRetryTopic, origin), m.ReconsumeTimes
	return sendRetry(ctx, r.a, q.Addr, c, m.BornTimestamp)
}

func (r *retryResender) deadLetter(ctx context.Context, q admin.QueueRef, m *message.Ext) error {
	config, err := ExistingGroup(ctx, r.a, q, r.Group)
	if err != nil {
		return err
	}
	if config.RetryQueueNums <= 0 { // the broker would confirm the request and drop the message
		return fmt.Errorf("no member of group %q can get message %s, and a group without retry queues has no dead letters", r.Group, m.MsgID())
	}
	return r.a.Do(ctx, q.Addr, remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{
		Group: r.Group, Offset: int64(m.PhysicalOffset), DelayLevel: -1, MaxReconsumeTimes: math.MaxInt32, OriginTopic: m.Topic, OriginMsgID: m.UniqKey(),
	}, nil)
}
