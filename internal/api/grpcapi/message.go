package grpcapi

import (
	"cmp"
	"crypto/md5"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// Properties that hold fields of a gRPC message (upstream: MessageConst).
const (
	propBornHost     = "__BORNHOST"
	propBornTime     = "BORN_TIMESTAMP"
	propTraceContext = "TRACE_CONTEXT"
	propRecoveryTime = "CHECK_IMMUNITY_TIME_IN_SECONDS"
	propRetryTopic   = "RETRY_TOPIC"
)

// reserved has the names of properties that clients neither set nor see.
var reserved = func() map[string]bool {
	names := make(map[string]bool)
	for name := range strings.FieldsSeq(`
		KEYS TAGS WAIT DELAY RETRY_TOPIC REAL_TOPIC REAL_QID TRAN_MSG PGROUP MIN_OFFSET MAX_OFFSET BUYER_ID
		ORIGIN_GROUP ORIGIN_MESSAGE_ID TRANSFER_FLAG CORRECTION_FLAG MQ2_FLAG RECONSUME_TIME MSG_REGION TRACE_ON
		UNIQ_KEY MAX_RECONSUME_TIMES CONSUME_START_TIME POP_CK POP_CK_OFFSET 1ST_POP_TIME
		TRAN_PREPARED_QUEUE_OFFSET DUP_INFO EXTEND_UNIQ_INFO INSTANCE_ID CORRELATION_ID REPLY_TO_CLIENT TTL
		ARRIVE_TIME PUSH_REPLY_TIME CLUSTER MSG_TYPE INNER_MULTI_QUEUE_OFFSET __BORNHOST BORN_TIMESTAMP
		DLQ_ORIGIN_TOPIC DLQ_ORIGIN_MESSAGE_ID __CRC32# __LITE_TOPIC TIMER_DELAY_MS TIMER_DELAY_SEC TIMER_DELIVER_MS
		TIMER_ENQUEUE_MS TIMER_DEQUEUE_MS TIMER_ROLL_TIMES TIMER_OUT_MS TIMER_DEL_UNIQKEY TIMER_DELAY_LEVEL`) {
		names[name] = true
	}
	return names
}()

// typeOf finds the type of a message in its content; only a transaction is declared.
func typeOf(sys *pb.SystemProperties) pb.MessageType {
	switch {
	case sys.MessageType == pb.MessageType_TRANSACTION:
		return pb.MessageType_TRANSACTION
	case sys.DeliveryTimestamp != nil:
		return pb.MessageType_DELAY
	case sys.GetMessageGroup() != "":
		return pb.MessageType_FIFO
	case sys.Priority != nil:
		return pb.MessageType_PRIORITY
	case sys.GetLiteTopic() != "":
		return pb.MessageType_LITE
	}
	return pb.MessageType_NORMAL
}

// toStored converts a message that has passed checkMessage.
func toStored(in *pb.Message, from netip.AddrPort) message.Message {
	sys := in.SystemProperties
	m := message.Message{Topic: in.Topic.Name, Body: in.Body, BornHost: from, BornTimestamp: time.Now().UnixMilli()}
	pairs := make([]string, 0, 32)
	for name, value := range in.UserProperties {
		pairs = append(pairs, name, value)
	}
	pairs = append(pairs,
		message.PropTags, sys.GetTag(), message.PropKeys, strings.Join(sys.Keys, " "), message.PropUniqKey, sys.MessageId,
		message.PropShardingKey, sys.GetMessageGroup(), message.PropProducerGroup, m.Topic,
		propTraceContext, sys.GetTraceContext(), propBornHost, sys.BornHost)
	number := func(name string, n int64) { pairs = append(pairs, name, strconv.FormatInt(n, 10)) }
	if sys.BornTimestamp.IsValid() {
		number(propBornTime, sys.BornTimestamp.AsTime().UnixMilli())
	}
	if at := sys.DeliveryTimestamp; at != nil { // rounded up: never early
		number(message.PropTimerDeliverMS, max(at.AsTime().Add(time.Millisecond-1).UnixMilli(), 1))
	}
	if name := sys.GetLiteTopic(); name != "" {
		pairs = append(pairs, message.PropLiteTopic, name)
	}
	if sys.Priority != nil {
		number(message.PropPriority, int64(*sys.Priority))
	}
	if sys.MessageType == pb.MessageType_TRANSACTION {
		m.SysFlag |= message.TxPrepared
		pairs = append(pairs, message.PropTransactionPrepared, "true")
		if d := sys.OrphanedTransactionRecoveryDuration; d != nil {
			number(propRecoveryTime, d.Seconds)
		}
	}
	if sys.BodyEncoding == pb.Encoding_GZIP {
		m.SysFlag |= message.Compressed
	}
	m.Properties = message.NewProperties(pairs...)
	return m
}

// fromStored converts a stored message, which may come from a remoting producer.
func fromStored(m *message.Ext, topic *pb.Resource, to reader) *pb.Message {
	body, encoding := to.body(m)
	return withBody(m, topic, body, encoding)
}

// withBody is fromStored for a body that is converted already.
func withBody(m *message.Ext, topic *pb.Resource, body []byte, encoding pb.Encoding) *pb.Message {
	sys := &pb.SystemProperties{
		QueueId: m.QueueID, QueueOffset: new(int64(m.QueueOffset)), DeliveryAttempt: new(pop.NextAttempt(m.ReconsumeTimes)),
		BornTimestamp: timestamp(m.BornTimestamp), StoreTimestamp: timestamp(m.StoreTimestamp), StoreHost: m.StoreHost.String(),
	}
	out := &pb.Message{Topic: topic, SystemProperties: sys}
	for name, value := range message.Properties(validText(string(m.Properties))).All() {
		setField(sys, name, value)
		if !reserved[name] {
			if out.UserProperties == nil {
				out.UserProperties = make(map[string]string)
			}
			out.UserProperties[name] = value
		}
	}
	sys.MessageType = cmp.Or(sys.MessageType, typeOf(sys))
	if sys.MessageId == "" {
		sys.MessageId = m.MsgID()
	}
	if sys.BornHost == "" {
		sys.BornHost = m.BornHost.Addr().String()
	}
	if group, ok := strings.CutPrefix(topic.Name, message.DLQPrefix); ok {
		from, _ := m.Properties.Get(propRetryTopic)
		from, _ = popwire.Origin(group, from) // a forwarded dead letter names the retry topic
		sys.DeadLetterQueue = &pb.DeadLetterQueue{Topic: validText(from), MessageId: sys.MessageId}
	}
	out.Body, sys.BodyEncoding = body, encoding
	// MD5, because the clients disagree about how a CRC-32 is written.
	sum := md5.Sum(out.Body)
	sys.BodyDigest = &pb.Digest{Type: pb.DigestType_MD5, Checksum: fmt.Sprintf("%X", sum[:])}
	return out
}

// setField sets the field that a property stands for, if there is one.
func setField(sys *pb.SystemProperties, name, value string) {
	number := func() int64 {
		n, _ := strconv.ParseInt(value, 10, 64)
		return n
	}
	switch name {
	case message.PropTags:
		sys.Tag = new(value)
	case message.PropKeys:
		sys.Keys = strings.FieldsFunc(value, func(r rune) bool { return r == ' ' })
	case message.PropUniqKey:
		sys.MessageId = value
	case message.PropShardingKey:
		sys.MessageGroup = new(value)
	case message.PropLiteTopic:
		sys.LiteTopic = new(value)
	case propTraceContext:
		sys.TraceContext = new(value)
	case propBornHost:
		sys.BornHost = value
	case propBornTime:
		sys.BornTimestamp = timestamp(number())
	case message.PropTimerDeliverMS:
		sys.DeliveryTimestamp = timestamp(number())
	case message.PropPriority:
		sys.Priority = new(int32(number()))
	case message.PropDelay, message.PropTimerDelayMS, message.PropTimerDelaySec:
		if number() > 0 {
			sys.MessageType = cmp.Or(sys.MessageType, pb.MessageType_DELAY)
		}
	case message.PropTransactionPrepared:
		if strings.EqualFold(value, "true") {
			sys.MessageType = pb.MessageType_TRANSACTION
		}
	}
}

// timestamp limits ms to the years 1970 to 9999; Java clients fail on later ones.
func timestamp(ms int64) *timestamppb.Timestamp {
	const endOf9999 = 253402300799999
	return timestamppb.New(time.UnixMilli(min(max(ms, 0), endOf9999)))
}
