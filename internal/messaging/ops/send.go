package ops

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/changes"
	"github.com/gantrymq/gantry/internal/messaging/dedup"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/retries"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Properties that the broker adds to messages, reads from them, or removes.
const (
	propRetryTopic = "RETRY_TOPIC"
	propOriginID   = retries.PropOriginID
)

// SendRequest is a message, or a batch, from a producer.
type SendRequest struct {
	// Message is completed in place and not kept. A negative QueueID lets the
	// broker choose.
	Message message.Message
	// Batch says that the body holds several messages; see message.SplitBatch.
	Batch bool
	// BornTimes is "", or the ownfield.BornTimes of a batch.
	BornTimes string
	// Logical says that, for a static topic, the queue id of the message and the queue id and
	// offset of the result are logical, not physical.
	Logical bool

	// A topic that does not exist is created from the topic Template, with at most
	// Queues queues.
	Template string
	Queues   int32
	UnitMode bool
	// ordered gives such a topic the flag "order". Only CreateOnFirstUse sets it.
	ordered bool

	// MaxRetries applies to a message for a retry topic. Negative: the group's limit.
	MaxRetries int32
	// Oneway says that the producer does not learn the result, so no slave is waited for.
	Oneway bool
	// FailsEarly says that the producer must learn of a failure while it has time left; see earlyDeadline.
	// It applies to all sends of the run, and only to the waits of Sends.
	FailsEarly bool
	// Follows is that of throttle.Send.
	Follows bool
	// Sender is the client id of the producer, or "". It matters for a transaction, and in a topic whose window covers ids.
	Sender string
	// Source is set for a remoting send. It matters in a topic whose window covers ids.
	Source dedup.Source
	// IsCopy says that the message has the keys and properties of another: an administrator sends a stored
	// message again, or a client reports on one in a trace. It is not dropped as a duplicate.
	IsCopy bool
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
	// Duplicate says that nothing was stored, because the topic has the message already. QueueID, UniqKey,
	// RecallHandle, OffsetIDs and the two offsets in Stored are then those of the first copy.
	Duplicate bool
	// Differs says that the duplicate has only its dedup key in common with the first copy.
	Differs bool
	// Checked says that a window for duplicates applies to the send.
	Checked        bool
	firstOffsetIDs string
}

// OffsetIDs returns the offset id of the message, for a batch the ids joined by commas, or "" if there is no record.
func (r *SendResult) OffsetIDs() string {
	if r.Stored.Count == 0 {
		return r.firstOffsetIDs
	}
	return r.Stored.MsgID()
}

// Send stores a message or a batch. It waits only for a synchronous flush, slaves and
// the creation of a topic (upstream: SendMessageProcessor).
func (b *Broker) Send(ctx context.Context, req *SendRequest) (SendResult, error) {
	sends := b.BeginSends(ctx, []*SendRequest{req})
	sends.AwaitFlush(ctx)
	o := &sends.Outcomes[0]
	if o.awaitsReplicas {
		o.Unreplicated = sends.quorum.Await(ctx, o.end())
		sends.abortFailedHalves()
	}
	return o.SendResult, o.Err
}

// addPhysical checks and completes a send whose queue id is a physical one, and adds its put to the run.
func (r *sendRun) addPhysical(ctx context.Context, req *SendRequest, o *SendOutcome) error {
	b, m := r.b, &req.Message
	topic, err := r.topicOf(ctx, req)
	if err != nil {
		return err
	}
	if err := b.admitMessage(m, topic); err != nil {
		return err
	}
	if lifetime.IsCompacted(topic) && !req.Batch {
		if err := checkKeyed(m); err != nil {
			return err
		}
	}
	switch most := r.maxBody; {
	case m.QueueID < 0 && topic.WriteQueueNums <= 0:
		return errorf(ErrInvalid, "the topic[%s] has no queue to write to", m.Topic)
	case len(m.Body) == 0 && req.Batch:
		return ErrEmptyBody
	case len(m.Body) > most:
		return errorf(NotStored(store.MessageIllegal), "the body has %d bytes, at most %d", len(m.Body), most)
	}
	if m.QueueID < 0 {
		m.QueueID = anyQueue(topic)
	}
	if topic.TopicFilterType == "MULTI_TAG" {
		m.SysFlag |= message.MultiTags
	}
	if req.Batch {
		return r.addBatch(ctx, req, topic, o)
	}
	if m.Topic == r.traceTopic {
		splitBatchKeys(m)
	}
	props := m.Properties.Reserved()
	if props.Timed && props.OfBroker {
		b.dropInheritedDelay(m)
		props.Parse(m.Properties)
	}
	if err := b.checkInstructions(req, &props, topic); err != nil {
		return err
	}
	window := r.windowFor(req, topic, hasOwnDedupKey(&props))
	isRetry := metadata.IsRetryTopic(m.Topic)
	if isRetry {
		// Clients flag any message with TRAN_MSG as prepared, also a retry. The store would keep a
		// prepared message out of its consume queue.
		m.SysFlag &^= message.TxRollback
	}
	// Administrators resend dead letters to the retry topics of pops, and such a send is no retry.
	if isRetry && !b.env.Groups.IsPopRetryTopic(b.env.Topics, m.Topic) {
		if err := b.retryOrDeadLetter(ctx, m, req.MaxRetries); err != nil {
			return err
		}
		props.Parse(m.Properties)
	}
	if b.light {
		if err := b.admitLight(m); err != nil {
			return err
		}
	}
	b.addProperties(m, &props, &r.text)
	if props.Priority != "" {
		applyPriority(m, &props, topic.WriteQueueNums)
	}
	// A committed message keeps TRAN_MSG, so its retry may have it too.
	kind := messageKind(&props)
	isHalf := kind == traffic.Transaction && !isRetry
	if isHalf && props.Delay != "" {
		if err := b.delayCommit(m, &props); err != nil {
			return err
		}
	}
	if props.Timed {
		if err := b.admitTimer(m, kind); err != nil {
			return err
		}
	}
	if isHalf {
		if window == 0 && sharding.DedupKey(props.Keys) != "" {
			m.Properties = m.Properties.Set(propNoWindow, "true")
		}
		return r.putHalf(req, o)
	}
	o.QueueID, o.UniqKey = m.QueueID, props.UniqKey
	return r.addUnlessDuplicate(ctx, window, req, store.PutItem{Message: m}, o, kind)
}

// writableTopic returns the topic of a message or a reply if it may be sent to. It creates a
// missing topic if a template allows that.
func (b *Broker) writableTopic(ctx context.Context, req *SendRequest) (*remoting.TopicConfig, error) {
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
		send := changes.Send{Topic: m.Topic, Template: req.Template, Queues: req.Queues, UnitMode: req.UnitMode, Ordered: req.ordered, Producer: m.BornHost}
		if topic, err = b.changes.CreateForSend(ctx, send); err != nil {
			return nil, err
		}
	}
	if topic.Perm&remoting.PermWrite == 0 {
		return nil, errorf(ErrForbidden, "the topic[%s] sending message is forbidden", m.Topic)
	}
	return topic, nil
}

// admitMessage makes the checks that messages and replies share, and says where m is stored.
func (b *Broker) admitMessage(m *message.Message, topic *remoting.TopicConfig) error {
	switch {
	case m.QueueID >= max(topic.ReadQueueNums, topic.WriteQueueNums):
		return malformed.In("queueId", errorf(ErrInvalid, "request queueId[%d] is illegal, TopicConfig [topicName=%s, readQueueNums=%d, writeQueueNums=%d] Producer: /%s",
			m.QueueID, topic.TopicName, topic.ReadQueueNums, topic.WriteQueueNums, m.BornHost))
	case len(m.Properties) > message.MaxPropertiesSize:
		return errorf(NotStored(store.PropertiesSizeExceeded), "the properties have %d bytes", len(m.Properties))
	}
	// The store rejects nil. An empty body deletes a key of a compaction topic, bridges from MQTT
	// pass on empty messages, and client-go sends replies without a body.
	if m.Body == nil {
		m.Body = []byte{}
	}
	// Use the topic table's string: the caller's may point into a large request buffer.
	m.Topic, m.StoreHost = topic.TopicName, b.env.StoreHost
	return nil
}

func (b *Broker) checkWritable() error {
	if cfg := b.env.Settings(); settings.BrokerPermission.Of(cfg)&remoting.PermWrite == 0 {
		return errorf(ErrForbidden, "the broker[%s] sending message is forbidden", settings.Advertise.Of(cfg))
	}
	return b.checkMaster()
}

// anyQueue chooses a write queue at random.
func anyQueue(topic *remoting.TopicConfig) int32 { return rand.Int32N(max(topic.WriteQueueNums, 1)) }

// applyPriority moves an ordinary message to the queue that its priority names,
// or to the last one. An ordered, delayed or transactional message keeps its queue
// and loses the priority. A value that is negative or no number has no effect.
func applyPriority(m *message.Message, props *message.Reserved, writeQueues int32) {
	priority, err := strconv.ParseInt(props.Priority, 10, 32)
	switch {
	case err != nil || priority < 0:
	case messageKind(props) != traffic.Normal:
		m.Properties = m.Properties.Delete(message.PropPriority)
	case writeQueues > 0:
		m.QueueID = min(int32(priority), writeQueues-1)
	}
}

// Reply handles the reply in request-reply messaging (upstream: ReplyMessageProcessor). It adds the
// broker's properties, calls push to deliver the reply to the requester, and stores it if
// StoreReplyMessage is set. A reply that was delivered, but that the store has rejected, is a success
// with an empty Stored.
func (b *Broker) Reply(ctx context.Context, req *SendRequest, push func(*message.Message) error) (SendResult, error) {
	m := &req.Message
	topic, err := b.writableTopic(ctx, req)
	if err != nil {
		return SendResult{}, err
	}
	if err := b.admitMessage(m, topic); err != nil {
		return SendResult{}, err
	}
	if name := b.delayProperty(m); name != "" {
		return SendResult{}, cannotObey(name, "a reply reaches its requester at once, so it cannot have a delay")
	}
	m.QueueID = max(m.QueueID, 0)
	m.SysFlag &^= message.TxRollback
	props := m.Properties.Reserved()
	b.addProperties(m, &props, new(strings.Builder))
	pushErr := push(m)
	if settings.StoreReplyMessage.Of(b.env.Settings()) {
		res, err := b.replicateSend(ctx, func() (store.PutResult, error) { return b.put(ctx, m, messageKind(&props)) })
		b.env.Observer.Sent(m.Topic, res.Count, res.Size, err == nil)
		if errors.Is(err, ErrTooFewInSync) && pushErr == nil {
			return SendResult{}, err
		}
		if isStored(err) && pushErr == nil {
			unreplicated := opserr.Unreplicated(err)
			return SendResult{
				Stored: res, QueueID: m.QueueID, RecallHandle: b.recallHandle(m.Topic, "", res.Due),
				SyncTimedOut: err != nil && unreplicated == nil, Unreplicated: unreplicated,
			}, nil
		}
	}
	if pushErr != nil {
		pushErr = errorf(ErrNotDelivered, "push reply message to client failed: %v", pushErr)
	}
	return SendResult{QueueID: m.QueueID}, pushErr
}
