package ops

import (
	"context"
	"math/rand/v2"
	"strconv"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Properties that the broker adds to messages, reads from them, or removes.
const (
	propTransactionID = "__transactionId__"
	propRetryTopic    = "RETRY_TOPIC"
	propOriginID      = "ORIGIN_MESSAGE_ID"
)

// SendRequest is a message, or a batch, from a producer.
type SendRequest struct {
	// Message is completed in place and not kept. A negative QueueID lets the
	// broker choose.
	Message message.Message
	// Batch says that the body holds several messages; see message.SplitBatch.
	Batch bool
	// Logical says that, for a static topic, the queue id of the message and the queue id and
	// offset of the result are logical, not physical.
	Logical bool

	// A topic that does not exist is created from the topic Template, with at most
	// Queues queues.
	Template string
	Queues   int32
	UnitMode bool

	// MaxRetries applies to a message for a retry topic. Negative: the group's limit.
	MaxRetries int32
}

// SendResult says where a message was stored.
type SendResult struct {
	Stored store.PutResult
	// QueueID is the queue in the producer's topic, also when the message waits in
	// another topic for its delay or its commit.
	QueueID      int32
	UniqKey      string
	InnerBatch   bool   // the batch is one record
	RecallHandle string // of a timer
	// SyncTimedOut says that the message is in the log but perhaps not yet on
	// stable storage.
	SyncTimedOut bool
	// Unreplicated is ErrNoSlave or ErrSlaveTimeout if the message is in this broker's log but too
	// few slaves have acknowledged it.
	Unreplicated error

	quorum *replica.Quorum // nil if no slave is waited for
}

// Send stores a message or a batch. It waits only for a synchronous flush, slaves and
// the creation of a topic (upstream: SendMessageProcessor).
func (b *Broker) Send(ctx context.Context, req *SendRequest) (SendResult, error) {
	sent, err := b.BeginSend(ctx, req)
	sent.Unreplicated = awaitReplicas(ctx, sent.quorum, &sent.Stored, nil)
	return sent, err
}

// BeginSend is Send without the wait for slaves; see SendResult.AwaitsReplicas. A message
// with the property WAIT=false never waits for them.
func (b *Broker) BeginSend(ctx context.Context, req *SendRequest) (sent SendResult, err error) {
	quorum, err := b.admitWrite()
	switch {
	case err != nil:
	case b.env.Static.Get(req.Message.Topic) != nil:
		sent, err = b.sendStatic(ctx, req)
	default:
		sent, err = b.sendPhysical(ctx, req)
	}
	if quorum != nil && err == nil && req.Message.Properties.WaitStoreOK() {
		sent.quorum = quorum
	}
	return sent, err
}

func (b *Broker) sendPhysical(ctx context.Context, req *SendRequest) (SendResult, error) {
	m := &req.Message
	topic, err := b.admit(ctx, req)
	if err != nil {
		return SendResult{}, err
	}
	switch most := b.env.Store.Tuning().MaxMessageSize; {
	case m.QueueID < 0 && topic.WriteQueueNums <= 0:
		return SendResult{}, errorf(ErrInvalid, "the topic[%s] has no queue to write to", m.Topic)
	case len(m.Body) == 0:
		return SendResult{}, ErrEmptyBody
	case len(m.Body) > most:
		return SendResult{}, errorf(NotStored(store.MessageIllegal), "the body has %d bytes, at most %d", len(m.Body), most)
	}
	if m.QueueID < 0 {
		m.QueueID = anyQueue(topic)
	}
	if topic.TopicFilterType == "MULTI_TAG" {
		m.SysFlag |= message.MultiTags
	}
	if req.Batch {
		return b.sendBatch(ctx, m)
	}
	if m.Topic == settings.TraceTopicName.Of(b.env.Settings()) {
		splitBatchKeys(m)
	}
	isRetry := IsRetryTopic(m.Topic)
	if isRetry {
		// Clients flag any message with TRAN_MSG as prepared, also a retry. The store would keep a
		// prepared message out of its consume queue.
		m.SysFlag &^= message.TxRollback
	}
	if isRetry && !b.isPopRetryTopic(m.Topic) {
		if err := b.retryOrDeadLetter(ctx, m, req.MaxRetries); err != nil {
			return SendResult{}, err
		}
	}
	props := m.Properties.Reserved()
	b.addProperties(m, &props)
	if props.Priority != "" {
		applyPriority(m, &props, topic.WriteQueueNums)
	}
	// A committed message keeps TRAN_MSG, so its retry may have it too.
	kind := messageKind(&props)
	if props.Timed {
		if err := b.admitTimer(m, kind); err != nil {
			return SendResult{}, err
		}
	}
	if kind == Transaction && !isRetry {
		return b.sendHalf(ctx, m)
	}
	res, err := b.put(ctx, m, kind, 1)
	return b.sendResult(m.Topic, m.QueueID, props.UniqKey, res, err)
}

// admit makes the checks that messages and replies share, and returns the topic. It creates a
// missing topic if a template allows that.
func (b *Broker) admit(ctx context.Context, req *SendRequest) (*remoting.TopicConfig, error) {
	m := &req.Message
	if metadata.IsForbiddenForSend(m.Topic) {
		return nil, errorf(ErrForbidden, "Sending message to topic[%s] is forbidden.", m.Topic)
	}
	if err := b.checkWritable(); err != nil {
		return nil, err
	}
	topic, ok := b.env.Topics.Get(m.Topic)
	if !ok {
		var err error
		if topic, err = b.createForSend(ctx, req); err != nil {
			return nil, err
		}
	}
	switch {
	case topic.Perm&remoting.PermWrite == 0:
		return nil, errorf(ErrForbidden, "the topic[%s] sending message is forbidden", m.Topic)
	case m.QueueID >= max(topic.ReadQueueNums, topic.WriteQueueNums):
		return nil, errorf(ErrInvalid, "request queueId[%d] is illegal, TopicConfig [topicName=%s, readQueueNums=%d, writeQueueNums=%d] Producer: /%s",
			m.QueueID, topic.TopicName, topic.ReadQueueNums, topic.WriteQueueNums, m.BornHost)
	case len(m.Properties) > message.MaxPropertiesSize:
		return nil, errorf(NotStored(store.PropertiesSizeExceeded), "the properties have %d bytes", len(m.Properties))
	}
	// Use the topic table's string: the caller's may point into a large request buffer.
	m.Topic, m.StoreHost = topic.TopicName, b.env.StoreHost
	return topic, nil
}

func (b *Broker) checkWritable() error {
	if cfg := b.env.Settings(); settings.BrokerPermission.Of(cfg)&remoting.PermWrite == 0 {
		return errorf(ErrForbidden, "the broker[%s] sending message is forbidden", settings.Advertise.Of(cfg))
	}
	return b.checkMaster()
}

// anyQueue chooses a write queue at random.
func anyQueue(topic *remoting.TopicConfig) int32 { return rand.Int32N(max(topic.WriteQueueNums, 1)) }

// sendResult reports a put for topic to the observer and makes it the result of a send.
func (b *Broker) sendResult(topic string, queueID int32, uniqKey string, res store.PutResult, err error) (SendResult, error) {
	b.env.Observer.Sent(topic, res.Count, res.Size, err == nil)
	if err := putError(err); err != nil {
		return SendResult{}, err
	}
	return SendResult{
		Stored: res, QueueID: queueID, UniqKey: uniqKey, RecallHandle: b.recallHandle(topic, uniqKey, res.Due),
		SyncTimedOut: err != nil, Unreplicated: unreplicated(err),
	}, nil
}

// applyPriority moves an ordinary message to the queue that its priority names,
// or to the last one. An ordered, delayed or transactional message keeps its queue
// and loses the priority. A value that is negative or no number has no effect.
func applyPriority(m *message.Message, props *message.Reserved, writeQueues int32) {
	priority, err := strconv.ParseInt(props.Priority, 10, 32)
	switch {
	case err != nil || priority < 0:
	case messageKind(props) != Normal:
		m.Properties = m.Properties.Delete(message.PropPriority)
	case writeQueues > 0:
		m.QueueID = min(int32(priority), writeQueues-1)
	}
}

// Reply handles the reply in request-reply messaging (upstream: ReplyMessageProcessor). It adds the
// broker's properties, calls push to deliver the reply to the requester, and stores it if
// StoreReplyMessage is set. A reply that was delivered but not stored is a success with an empty
// Stored.
func (b *Broker) Reply(ctx context.Context, req *SendRequest, push func(*message.Message) error) (SendResult, error) {
	if _, err := b.admit(ctx, req); err != nil {
		return SendResult{}, err
	}
	m := &req.Message
	m.QueueID = max(m.QueueID, 0)
	m.SysFlag &^= message.TxRollback
	if m.Body == nil { // client-go sends replies without a body
		m.Body = []byte{}
	}
	props := m.Properties.Reserved()
	b.addProperties(m, &props)
	pushErr := push(m)
	if settings.StoreReplyMessage.Of(b.env.Settings()) {
		res, err := b.replicate(ctx, func() (store.PutResult, error) { return b.put(ctx, m, messageKind(&props), 1) })
		if sent, err := b.sendResult(m.Topic, m.QueueID, "", res, err); err == nil && pushErr == nil {
			return sent, nil
		}
	}
	if pushErr != nil {
		pushErr = errorf(ErrNotDelivered, "push reply message to client failed: %v", pushErr)
	}
	return SendResult{QueueID: m.QueueID}, pushErr
}
