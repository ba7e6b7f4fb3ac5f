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

	"github.com/gantrymq/gantry/internal/messaging/ops"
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
var reserved = ops.SystemProperties()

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

// toStored converts a message that has passed checkMessage. The result shares the body and
// the topic with in. Properties of up to 1 KiB take one allocation.
func toStored(in *pb.Message, from netip.AddrPort) message.Message {
	sys := in.SystemProperties
	m := message.Message{Topic: in.Topic.Name, Body: in.Body, BornHost: from, BornTimestamp: time.Now().UnixMilli()}
	p := make(propertyBuffer, 0, 1024)
	for name, value := range in.UserProperties {
		p = p.add(name, value)
	}
	p = p.add(message.PropTags, sys.GetTag())
	p = p.add(message.PropKeys, sys.Keys...)
	p = p.add(message.PropUniqKey, sys.MessageId)
	p = p.add(message.PropShardingKey, sys.GetMessageGroup())
	p = p.add(message.PropProducerGroup, m.Topic)
	p = p.add(propTraceContext, sys.GetTraceContext())
	p = p.add(propBornHost, sys.BornHost)
	if sys.BornTimestamp.IsValid() {
		p = p.addNumber(propBornTime, sys.BornTimestamp.AsTime().UnixMilli())
	}
	if at := sys.DeliveryTimestamp; at != nil { // rounded up: never early
		p = p.addNumber(message.PropTimerDeliverMS, max(at.AsTime().Add(time.Millisecond-1).UnixMilli(), 1))
	}
	p = p.add(message.PropLiteTopic, sys.GetLiteTopic())
	if sys.Priority != nil {
		p = p.addNumber(message.PropPriority, int64(*sys.Priority))
	}
	if sys.MessageType == pb.MessageType_TRANSACTION {
		m.SysFlag |= message.TxPrepared
		p = p.add(message.PropTransactionPrepared, "true")
		if d := sys.OrphanedTransactionRecoveryDuration; d != nil {
			p = p.addNumber(propRecoveryTime, d.Seconds)
		}
	}
	if sys.BodyEncoding == pb.Encoding_GZIP {
		m.SysFlag |= message.Compressed
	}
	m.Properties = message.Properties(p)
	return m
}

// A propertyBuffer builds what message.NewProperties returns, without a string for each value.
type propertyBuffer []byte

// add adds a property whose value is the words with spaces between them, unless that is empty.
func (p propertyBuffer) add(name string, words ...string) propertyBuffer {
	if len(words) == 0 || len(words) == 1 && words[0] == "" {
		return p
	}
	p = append(append(p, name...), '\x01')
	for _, word := range words {
		p = append(append(p, word...), ' ')
	}
	p[len(p)-1] = '\x02'
	return p
}

func (p propertyBuffer) addNumber(name string, n int64) propertyBuffer {
	var digits [20]byte
	return p.add(name, aliasString(strconv.AppendInt(digits[:0], n, 10)))
}

// fromStored converts a stored message, which may come from a remoting producer.
func fromStored(m *message.Ext, topic *pb.Resource, to reader) *pb.Message {
	body, encoding := to.body(m)
	return withBody(m, topic, body, encoding)
}

// withBody is fromStored for a body that is converted already. appendDelivery encodes the same
// message without building it.
func withBody(m *message.Ext, topic *pb.Resource, body []byte, encoding pb.Encoding) *pb.Message {
	out := &pb.Message{Topic: topic}
	l := labels{bornTime: m.BornTimestamp}
	for name, value := range message.Properties(validText(string(m.Properties))).All() {
		if isUsers := l.set(name, value); isUsers {
			if out.UserProperties == nil {
				out.UserProperties = make(map[string]string)
			}
			out.UserProperties[name] = value
		}
	}
	sys := l.fields()
	out.SystemProperties = sys
	sys.QueueId, sys.QueueOffset, sys.DeliveryAttempt = m.QueueID, new(int64(m.QueueOffset)), new(pop.NextAttempt(m.ReconsumeTimes))
	sys.StoreTimestamp, sys.StoreHost = timestamp(m.StoreTimestamp), m.StoreHost.String()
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

// labels are the system properties that the properties of a stored message stand for. An
// empty string is a field that is not set.
type labels struct {
	tag, keys, id, group, lite, trace, bornHost string
	bornTime, deliveryTime                      int64 // ms
	priority                                    int32
	hasDeliveryTime, hasPriority                bool
	declared                                    pb.MessageType // by a property that has no field
}

// set sets the label that a property stands for, if there is one. It reports whether the
// property is also among the user properties.
func (l *labels) set(name, value string) (isUsers bool) {
	number := func() int64 {
		n, _ := strconv.ParseInt(value, 10, 64)
		return n
	}
	switch name {
	case message.PropTags:
		l.tag = value
	case message.PropKeys:
		l.keys = value
	case message.PropUniqKey:
		l.id = value
	case message.PropShardingKey:
		l.group = value
	case message.PropLiteTopic:
		l.lite = value
	case propTraceContext:
		l.trace = value
	case propBornHost:
		l.bornHost = value
	case propBornTime:
		l.bornTime = number()
	case message.PropTimerDeliverMS:
		l.deliveryTime, l.hasDeliveryTime = number(), true
	case message.PropPriority:
		l.priority, l.hasPriority = int32(number()), true
	case message.PropDelay, message.PropTimerDelayMS, message.PropTimerDelaySec:
		if number() > 0 {
			l.declared = cmp.Or(l.declared, pb.MessageType_DELAY)
		}
	case message.PropTransactionPrepared:
		if strings.EqualFold(value, "true") {
			l.declared = pb.MessageType_TRANSACTION
		}
	}
	return !reserved[name]
}

func (l *labels) messageType() pb.MessageType {
	sys := pb.SystemProperties{MessageGroup: &l.group, LiteTopic: &l.lite}
	if l.hasDeliveryTime {
		sys.DeliveryTimestamp = new(timestamppb.Timestamp)
	}
	if l.hasPriority {
		sys.Priority = &l.priority
	}
	return cmp.Or(l.declared, typeOf(&sys))
}

// fields returns the labels as system properties.
func (l *labels) fields() *pb.SystemProperties {
	optional := func(s string) *string {
		if s == "" {
			return nil
		}
		return new(s)
	}
	sys := &pb.SystemProperties{
		Tag: optional(l.tag), Keys: strings.FieldsFunc(l.keys, func(r rune) bool { return r == ' ' }), MessageId: l.id,
		MessageType: l.messageType(), BornTimestamp: timestamp(l.bornTime), BornHost: l.bornHost,
		MessageGroup: optional(l.group), TraceContext: optional(l.trace), LiteTopic: optional(l.lite),
	}
	if l.hasDeliveryTime {
		sys.DeliveryTimestamp = timestamp(l.deliveryTime)
	}
	if l.hasPriority {
		sys.Priority = new(l.priority)
	}
	return sys
}

func timestamp(ms int64) *timestamppb.Timestamp {
	return timestamppb.New(time.UnixMilli(limitTime(ms)))
}

// limitTime limits ms to the years 1970 to 9999; Java clients fail on later ones.
func limitTime(ms int64) int64 {
	const endOf9999 = 253402300799999
	return min(max(ms, 0), endOf9999)
}
