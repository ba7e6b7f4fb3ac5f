package grpcapi

import (
	"crypto/md5"
	"strings"
	"unicode/utf8"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// A recipient is the consumer group of a delivery, with the topic as its request names it.
type recipient struct {
	group string
	topic *pb.Resource
}

// appendDelivery appends the encoding of a ReceiveMessageResponse with the message p, whose
// view is v. The message is the one that withBody returns, with its receipt handle. The result
// is dst and false for what only withBody converts: a compressed body, a dead letter, and text
// that is not UTF-8.
//
// The numbers here are the field numbers of RocketMQ's .proto files.
func appendDelivery(dst []byte, p *popwire.Message, v *message.View, to *recipient) (out []byte, ok bool) {
	properties := aliasString(v.PropsBytes())
	isText := utf8.ValidString(properties) && utf8.ValidString(p.Handle.Broker)
	isPlainLite := utf8.ValidString(p.Lite) && !gateway.HasControl(p.Lite)
	if !isText || !isPlainLite || v.SysFlag&message.Compressed != 0 || strings.HasPrefix(to.topic.Name, message.DLQPrefix) {
		return dst, false
	}
	dst, whole := beginField(dst, 2)

	dst, start := beginField(dst, 1)
	dst = appendText(dst, 1, to.topic.ResourceNamespace)
	dst = appendText(dst, 2, to.topic.Name)
	dst = endField(append(dst, to.topic.ProtoReflect().GetUnknown()...), start, 0)

	// A name that occurs twice is sent twice. Protobuf takes the last value, as RocketMQ does.
	l := gateway.Fields{BornTime: v.BornTimestamp}
	for name, value := range message.Properties(properties).All() {
		if isUsers := l.Set(name, value); isUsers {
			dst, start = beginField(dst, 2)
			dst = endField(appendText(appendText(dst, 1, name), 2, value), start, 0)
		}
	}
	if p.Lite != "" {
		l.Lite = p.Lite
	}

	dst, start = beginField(dst, 3)
	dst = appendLabels(dst, &l, v)
	dst = appendPlace(dst, p, v, to)
	dst = endField(appendDigest(dst, v.Body()), start, 0)

	// The body comes after the last length is written, so that it is never moved.
	dst = protowire.AppendVarint(protowire.AppendTag(dst, 4, protowire.BytesType), uint64(v.BodyLen))
	return append(endField(dst, whole, int(v.BodyLen)), v.Body()...), true
}

// appendLabels appends the system properties that the producer has decided.
func appendLabels(dst []byte, l *gateway.Fields, v *message.View) []byte {
	dst = appendText(dst, 1, l.Tag)
	for key := range strings.SplitSeq(l.SeparatedKeys()) {
		dst = appendText(dst, 2, key)
	}
	if l.ID != "" {
		dst = appendText(dst, 3, l.ID)
	} else { // rare: brokers give a unique key to a message that has none
		dst = appendText(dst, 3, v.OffsetID())
	}
	dst = appendNumber(dst, 5, pb.Encoding_IDENTITY)
	dst = appendNumber(dst, 6, messageTypes[l.Type()])
	dst = appendTimestamp(dst, 7, l.BornTime)
	if l.BornHost != "" {
		dst = appendText(dst, 8, l.BornHost)
	} else {
		var start int
		dst, start = beginField(dst, 8)
		dst = endField(v.BornHost().Addr().AppendTo(dst), start, 0)
	}
	if l.DeliverAt.IsSet {
		dst = appendTimestamp(dst, 11, l.DeliverAt.Value)
	}
	dst = appendText(dst, 17, l.Group)
	dst = appendText(dst, 18, l.Trace)
	dst = appendText(dst, 21, l.Lite)
	if l.Priority.IsSet {
		dst = appendNumber(dst, 22, l.Priority.Value)
	}
	return dst
}

// appendPlace appends the system properties that say where the message is stored and which
// delivery this is.
func appendPlace(dst []byte, p *popwire.Message, v *message.View, to *recipient) []byte {
	dst = appendTimestamp(dst, 9, v.StoreTimestamp)
	dst, start := beginField(dst, 10)
	dst = endField(v.StoreHost().AppendTo(dst), start, 0)

	receipt := gateway.Receipt{Group: to.group, Topic: to.topic.Name, Lite: p.Lite, Handle: p.Handle, At: v.PhysicalOffset}
	dst, start = beginField(dst, 12)
	dst = endField(receipt.AppendTo(dst), start, 0)

	dst = appendNumber(dst, 13, v.QueueID)
	dst = appendNumber(dst, 14, p.QueueOffset(v.QueueOffset))
	return appendNumber(dst, 16, pop.NextAttempt(p.ReconsumeTimes(v.ReconsumeTimes)))
}

func appendDigest(dst, body []byte) []byte {
	sum := md5.Sum(body)
	dst, digest := beginField(dst, 4)
	dst, text := beginField(appendNumber(dst, 1, pb.DigestType_MD5), 2)
	dst = endField(base.AppendUpperHex(dst, sum[:]), text, 0)
	return endField(dst, digest, 0)
}

func appendTimestamp(dst []byte, number protowire.Number, ms int64) []byte {
	ms = gateway.LimitTime(ms)
	dst, start := beginField(dst, number)
	dst = appendNumber(dst, 1, ms/1000)
	dst = appendNumber(dst, 2, ms%1000*1e6)
	return endField(dst, start, 0)
}

// appendAckResponse appends the encoding of an AckMessageResponse. Clients make an ack for each message, and
// protobuf's encoder would take longer for the response than the broker takes for the ack.
func appendAckResponse(dst []byte, st *pb.Status, results []ackResult) []byte {
	dst = appendStatus(dst, 1, st)
	for _, r := range results {
		var start int
		dst, start = beginField(dst, 2)
		dst = appendText(appendText(dst, 1, r.id), 2, r.handle)
		dst = endField(appendStatus(dst, 3, r.status), start, 0)
	}
	return dst
}

func appendStatus(dst []byte, number protowire.Number, st *pb.Status) []byte {
	dst, start := beginField(dst, number)
	return endField(appendText(appendNumber(dst, 1, st.Code), 2, st.Message), start, 0)
}
