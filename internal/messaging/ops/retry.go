package ops

import (
	"context"
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/messaging/retries"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// SendBackRequest names a message that a consumer could not handle.
type SendBackRequest struct {
	Group string
	At    message.PhysicalOffset
	Topic string // as the consumer names it; it counts only for a message that has left the log
	// DelayLevel 0 leaves the delay to the group's retry policy, or lets it grow with the
	// retries. A negative one makes the message a dead letter.
	DelayLevel int32
	MaxRetries int32 // negative: the group's limit
	UnitMode   bool
	Tries      int32 // see popwire.Failure
}

// SendBack stores a copy of a message in the retry topic of a group, or in its dead-letter queue
// (upstream: AbstractSendMessageProcessor).
func (b *Broker) SendBack(ctx context.Context, req SendBackRequest) error {
	g, err := b.changes.FindGroup(req.Group)
	if err != nil {
		return err
	}
	if err := b.checkWritable(); err != nil {
		return err
	}
	if g.RetryQueueNums <= 0 { // the group wants no retries
		return nil
	}
	old, loan, err := b.lookup.OrArchived(req.At, req.Topic, b.lookup.NamedMessage)
	defer loan.Return()
	if errors.Is(err, store.ErrPurged) { // after a rejection the client would send its own copy
		return nil
	}
	switch {
	case errors.Is(err, ErrUnreadable), errors.Is(err, store.ErrClosed):
		return err
	case b.lookup.MayBeElsewhere(req.At, err):
		return errorf(ErrNotSentBack, "this broker is missing the message at %d, which another replica may have", req.At)
	case errors.Is(err, store.ErrNotFound), errors.Is(err, store.ErrCorrupt):
		// The client sends its own copy, so a message that has expired is still retried.
		// Package remoting knows by this text that the refusal will not pass.
		return opserr.NoMessage(err, "look message by offset failed, %d", req.At)
	case err != nil:
		return errorf(ErrNotSentBack, "read the message at %d: %v", req.At, err)
	}
	if old.SysFlag&message.NeedUnwrap != 0 && old.SysFlag&message.InnerBatch != 0 {
		// The position does not say which item failed.
		return errorf(ErrNotSentBack, "MESSAGE_ILLEGAL: the record at %d is an inner batch", req.At)
	}
	old = letterwire.Original(old)
	m, err := b.retryOf(ctx, req, g, &old)
	if err != nil {
		return err
	}
	// The consumer will continue past the original, so a failover or a power loss without the copy
	// would lose the message. So the copy is awaited as a send is.
	res, err := b.replicateSend(ctx, func() (store.PutResult, error) { return b.putAgain(ctx, m) })
	if opserr.Unreplicated(err) != nil || errors.Is(err, ErrTooFewInSync) {
		return errorf(ErrNotSentBack, "%v", err)
	}
	b.env.Observer.Sent(m.Topic, res.Count, res.Size, err == nil)
	if err != nil {
		return errorf(ErrNotSentBack, "%s: %v", store.PutStatusOf(err), err)
	}
	from, _ := m.Properties.Get(propRetryTopic)
	b.env.Observer.SentBack(req.Group, from)
	return nil
}

// retryLimit returns the limit that a client asks for, or else that of its group.
func retryLimit(g *remoting.GroupConfig, asked int32) int32 {
	if asked >= 0 {
		return asked
	}
	return g.RetryMaxTimes
}

// retryOf builds the copy of a message that was sent back. The copy goes to the retry topic with a
// delay, or to the dead-letter queue once the retries are used up.
func (b *Broker) retryOf(ctx context.Context, req SendBackRequest, g *remoting.GroupConfig, old *message.Ext) (*message.Message, error) {
	if err := b.changes.AwaitGroupTopics(ctx, g.GroupName); err != nil {
		return nil, err
	}
	m := old.Message
	level := req.DelayLevel
	times := max(int64(old.ReconsumeTimes), 0) // a producer or corruption may have made it negative
	var topic *remoting.TopicConfig
	var err error
	if times >= int64(retryLimit(g, req.MaxRetries)) || level < 0 {
		topic, err = b.changes.CreateDLQ(ctx, g)
		level = 0
	} else {
		topic, err = b.changes.CreateRetryTopic(ctx, g, req.UnitMode)
		if level == 0 {
			level = int32(min(firstRetryLevel+times, math.MaxInt32))
		}
	}
	if err != nil {
		return nil, err
	}
	if topic.Perm&remoting.PermWrite == 0 {
		return nil, errorf(ErrForbidden, "the topic[%s] sending message is forbidden", topic.TopicName)
	}
	m.Properties = withOrigin(old).Delete(letterwire.PropFailure)
	if level > 0 {
		m.Properties = retries.FailureOf(g.GroupName, old, b.logEnd()).NoteIn(m.Properties)
	}
	// REAL_TOPIC of an earlier delay would redirect the retry.
	m.Properties = m.Properties.Delete(message.PropRealTopic).Delete(message.PropRealQueueID).Delete(popwire.PropCopyOf).Delete(popwire.PropReason).
		Set(message.PropWait, "false").Set(message.PropDelay, strconv.Itoa(int(level)))
	if req.DelayLevel == 0 && level > 0 {
		b.applyRetryPolicy(&m, g, old.ReconsumeTimes)
	}
	b.delayByTimerIfArchived(&m, g)
	m.Topic, m.QueueID = topic.TopicName, anyQueue(topic)
	m.StoreHost = b.env.StoreHost
	m.ReconsumeTimes = triesOr(req.Tries, pop.NextAttempt(old.ReconsumeTimes))
	m.SysFlag &^= message.InnerBatch | message.TxRollback
	m.PreparedTransactionOffset = 0
	return &m, nil
}

// firstRetryLevel is the delay level of a first retry in a group without a retry policy. Each
// further retry takes the next level.
const firstRetryLevel = 3

// applyRetryPolicy gives the copy of a message that has had this many retries the delay of its
// group's policy, if the group has set one. The copy waits as a timer, unless a delay level has
// that length. A broker without timers takes the nearest level.
func (b *Broker) applyRetryPolicy(m *message.Message, g *remoting.GroupConfig, retries int32) {
	policy := metadata.RetryPolicyOf(g)
	if !policy.IsSet() {
		return
	}
	delay := policy.Delay(retries)
	level, isExact := nearestLevel(b.delayLevels, delay)
	if isExact || !settings.TimerWheel.Of(b.env.Settings()) {
		m.Properties = m.Properties.Set(message.PropDelay, strconv.Itoa(level))
		return
	}
	m.Properties = timer.RetryAfter(m.Properties, min(delay, b.timerMaxDelay.Milliseconds()))
}

// delayByTimerIfArchived lets the retry of an archived message wait as a timer in place of its delay
// level. Forced cleaning takes what waits for a level, but copies a timer to the end of the log.
func (b *Broker) delayByTimerIfArchived(m *message.Message, g *remoting.GroupConfig) {
	origin, _ := m.Properties.Get(propRetryTopic)
	origin, _ = popwire.Origin(g.GroupName, origin) // RocketMQ's proxy names the POP retry topic
	level, _ := m.DelayLevel()
	if level > 0 && b.queues.Covers(origin) && settings.TimerWheel.Of(b.env.Settings()) {
		m.Properties = timer.RetryAfter(m.Properties, min(b.delayLevels.Delay(level), b.timerMaxDelay.Milliseconds()))
	}
}

// nearestLevel returns the level whose delay is nearest to ms.
func nearestLevel(levels message.DelayLevels, ms int64) (nearest int, isExact bool) {
	least := int64(math.MaxInt64)
	for level := 1; level <= levels.Max(); level++ {
		if distance := max(levels.Delay(level)-ms, ms-levels.Delay(level)); distance < least {
			nearest, least = level, distance
		}
	}
	return nearest, least == 0
}

// withOrigin returns the properties for a copy of m. They name the original topic and message id,
// which a copy of a copy keeps.
func withOrigin(m *message.Ext) message.Properties {
	p := m.Properties
	_, hasTopic := p.Get(propRetryTopic)
	_, hasID := p.Get(propOriginID)
	isCopy := isOfConsumer(m.Topic) || metadata.IsSystemTopic(m.Topic)
	if !isCopy && (hasTopic || hasID) { // the message has inherited them, so they tell of an earlier message
		p = p.Set(letterwire.PropForwardedTo, m.Topic)
	} else if !isCopy {
		p = p.Delete(letterwire.PropForwardedTo)
	}
	if !hasTopic {
		p = p.Set(propRetryTopic, m.Topic)
	}
	if !hasID {
		p = p.Set(propOriginID, m.MsgID())
	}
	return p
}

// retryOrDeadLetter redirects a message that a client sends to a retry topic to the dead-letter
// queue, if its retries are used up or the group consumes in order (has queue locks). A consumer
// sends such a message when SendBack has failed, for every retry of a static topic, or when it
// consumes in order and has reached its retry limit.
func (b *Broker) retryOrDeadLetter(ctx context.Context, m *message.Message, maxRetries int32) error {
	g, err := b.changes.FindGroup(strings.TrimPrefix(m.Topic, message.RetryPrefix))
	if err != nil {
		return err
	}
	if m.ReconsumeTimes <= retryLimit(g, maxRetries) && !b.env.Clients.Locks.HasLocks(g.GroupName) {
		// The failure that the copy has inherited may be one in the log of another broker.
		origin, _ := m.Properties.Get(propRetryTopic)
		m.Properties = retries.Failure{At: b.logEnd(), Stored: b.env.Now(), Topic: origin}.NoteIn(m.Properties)
		// The client library has filled in the usual level; any other is the sender's own wish.
		earlier := m.ReconsumeTimes - 1
		if level, _ := m.DelayLevel(); earlier >= 0 && int64(level) == firstRetryLevel+int64(earlier) {
			b.applyRetryPolicy(m, g, earlier)
		}
		b.delayByTimerIfArchived(m, g)
		return nil
	}
	topic, err := b.changes.CreateDLQ(ctx, g)
	if err != nil {
		return err
	}
	m.Topic, m.QueueID = topic.TopicName, anyQueue(topic)
	m.Properties = m.Properties.Delete(letterwire.PropFailure).Set(message.PropDelay, "0")
	return nil
}
