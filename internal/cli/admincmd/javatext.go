package admincmd

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// This file renders values as Java does where mqadmin prints them whole.

func javaMap[K cmp.Ordered](m map[K]string) string {
	var entries []string
	for k, v := range sorted(m) {
		entries = append(entries, fmt.Sprintf("%v=%s", k, v))
	}
	return "{" + strings.Join(entries, ", ") + "}"
}

func javaDouble(f float64) string {
	if f == math.Trunc(f) {
		return strconv.FormatFloat(f, 'f', 1, 64)
	}
	return strconv.FormatFloat(f, 'f', -1, 64)
}

func orNull(s string) string { return cmp.Or(s, "null") }

// versionName returns the name of a protocol version. From 4.0.0 on, each release has
// two numbers: its snapshot's and its own.
func versionName(v int32) string {
	const first, last = 212, 611 // V4_0_0_SNAPSHOT, V5_9_9
	switch {
	case v > last:
		return "HIGHER_VERSION"
	case v < first:
		return fmt.Sprintf("V3(%d)", v)
	}
	n := 400 + (v-first)/2
	name := fmt.Sprintf("V%d_%d_%d", n/100, n/10%10, n%10)
	if v%2 == 0 {
		name += "_SNAPSHOT"
	}
	return name
}

// prettyJSON indents JSON as fastjson does: tabs, no blank after a colon, a line
// inside empty brackets, and integer keys without quotes.
func prettyJSON(compact []byte) verbatim {
	var b strings.Builder
	depth := 0
	newLine := func() string { return "\n" + strings.Repeat("\t", max(depth, 0)) }
	for i := 0; i < len(compact); i++ {
		switch c := string(compact[i : i+1]); c {
		case "{", "[":
			depth++
			b.WriteString(c + newLine())
		case "}", "]":
			depth--
			b.WriteString(newLine() + c)
		case ",":
			b.WriteString(c + newLine())
		case `"`:
			end, err := jsonscan.StringEnd(compact, i)
			if err != nil {
				return verbatim(msgtext.Printable(string(compact)))
			}
			text := compact[i:end]
			if _, isInt := jsonscan.ParseInt(text[1:len(text)-1], 64); isInt && bytes.HasPrefix(compact[end:], []byte(":")) {
				text = text[1 : len(text)-1]
			}
			b.WriteString(msgtext.Printable(string(text)))
			i = end - 1
		default:
			b.WriteString(msgtext.Printable(strings.TrimSpace(c)))
		}
	}
	return verbatim(b.String())
}

func topicText(t remoting.TopicConfig) string {
	perm := []byte("RWX")
	for i := range perm {
		if t.Perm&(remoting.PermRead>>i) == 0 {
			perm[i] = '-'
		}
	}
	return fmt.Sprintf("TopicConfig [topicName=%s, readQueueNums=%d, writeQueueNums=%d, perm=%s, topicFilterType=%s, topicSysFlag=%d, order=%t, attributes=%s]",
		t.TopicName, t.ReadQueueNums, t.WriteQueueNums, perm, t.TopicFilterType, t.TopicSysFlag, t.Order, javaMap(t.Attributes))
}

// A field is a member of a Java object; "" stands for null.
type field struct {
	name  string
	value any
}

func joinFields(fields []field) string {
	parts := make([]string, len(fields))
	for i, f := range fields {
		parts[i] = f.name + "=" + orNull(fmt.Sprint(f.value))
	}
	return strings.Join(parts, ", ")
}

func queueText(q remoting.MessageQueue) string {
	return fmt.Sprintf("MessageQueue [topic=%s, brokerName=%s, queueId=%d]", q.Topic, q.BrokerName, q.QueueID)
}

func sentText(r client.SendResult) string {
	return fmt.Sprintf("SendResult [sendStatus=%v, msgId=%s, offsetMsgId=%s, messageQueue=%s, queueOffset=%d, recallHandle=null]",
		r.Status, r.MsgID, r.OffsetMsgID, queueText(r.Queue), r.QueueOffset)
}

// propertiesText lists properties in the order of Java's hash map of 128 buckets.
func propertiesText(p message.Properties) string {
	var buckets [128][]string
	for name, value := range p.Delete(message.PropCRC32).All() {
		h := uint32(message.JavaHash(name))
		b := &buckets[(h^h>>16)%uint32(len(buckets))]
		*b = append(*b, name+"="+value)
	}
	return "{" + strings.Join(slices.Concat(buckets[:]...), ", ") + "}"
}

// withQueueEnds adds the properties that Java's client adds to a pulled message.
func withQueueEnds(p message.Properties, q admin.Queue) message.Properties {
	return p.Set("MIN_OFFSET", fmt.Sprint(q.MinOffset)).Set("MAX_OFFSET", fmt.Sprint(q.MaxOffset))
}

func messageText(m *message.Ext, q admin.Queue, body []byte) string {
	var numbers []byte
	for _, b := range body {
		numbers = append(strconv.AppendInt(numbers, int64(int8(b)), 10), ", "...)
	}
	inner := fmt.Sprintf("Message{topic='%s', flag=%d, properties=%s, body=[%s], transactionId='null'}",
		m.Topic, m.Flag, propertiesText(withQueueEnds(m.Properties, q)), bytes.TrimSuffix(numbers, []byte(", ")))
	return "MessageExt [" + joinFields([]field{
		{"brokerName", q.BrokerName}, {"queueId", m.QueueID}, {"storeSize", m.StoreSize}, {"queueOffset", m.QueueOffset},
		{"sysFlag", int32(m.SysFlag)}, {"bornTimestamp", m.BornTimestamp}, {"bornHost", "/" + m.BornHost.String()},
		{"storeTimestamp", m.StoreTimestamp}, {"storeHost", "/" + m.StoreHost.String()}, {"msgId", m.MsgID()},
		{"commitLogOffset", m.PhysicalOffset}, {"bodyCRC", m.BodyCRC}, {"reconsumeTimes", m.ReconsumeTimes},
		{"preparedTransactionOffset", m.PreparedTransactionOffset}, {"toString()", inner},
	}) + "]"
}

// messageID returns what Java's client calls the id of a message: its unique key, if it has one.
func messageID(m *message.Ext) string { return cmp.Or(m.UniqKey(), m.MsgID()) }
