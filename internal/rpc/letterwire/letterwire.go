// Package letterwire has what brokers and tools must agree on about dead letters: how a copy names the
// dead letter that it stands for, which message shows that a dead letter was resent, and the
// requests that count and resend them.
package letterwire

import (
	"bytes"
	"compress/zlib"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base/copyprops"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

const (
	// PropCopyOf marks a dead letter that a broker has copied to the end of its queue. It has three
	// fields with spaces between them: the offset id and the store time of the first record, and the
	// queue offset of the record that was copied.
	PropCopyOf = "DEAD_LETTER_COPY_OF"
	// PropResentFrom has the offset id of the dead letter that was resent to its topic as this message.
	PropResentFrom = "RESENT_FROM"
	// PropRetryTopic names the topic from which a message went to a retry topic or to the dead letters.
	PropRetryTopic = "RETRY_TOPIC"
	// PropForwardedTo names that topic if the message has inherited PropRetryTopic or ORIGIN_MESSAGE_ID, because a copy
	// was sent on with its properties. A denial of either topic covers the copy.
	PropForwardedTo = copyprops.ForwardedTo
	// PropOriginGroup names the group that a message in a POP retry topic is for.
	PropOriginGroup = "ORIGIN_GROUP"
)

// GroupOf returns the group whose dead letters a topic has.
func GroupOf(topic string) (group string, ok bool) {
	return strings.CutPrefix(topic, message.DLQPrefix)
}

// Copy returns the message that stands for a stored dead letter, which may be a copy itself.
func Copy(stored *message.Ext) message.Message {
	first := Original(*stored)
	m := first.Message
	m.Properties = m.Properties.Set(PropCopyOf, fmt.Sprint(first.MsgID(), " ", first.StoreTimestamp, " ", int64(stored.QueueOffset)))
	m.PreparedTransactionOffset = sealOf(first.PhysicalOffset)
	return m
}

// sealOf returns what a copy has in the field PreparedTransactionOffset. The property alone proves nothing:
// a producer can send it, and a retry inherits it. No client can set that field, and each retry has 0 there.
func sealOf(first message.PhysicalOffset) message.PhysicalOffset { return first + 1 }

// Original returns a dead letter with the offset id and the store time that it had when it died. Its queue
// offset stays the present one. Any other message is returned as it is.
func Original(m message.Ext) message.Ext {
	first, _, _ := Source(m)
	return first
}

// Source is Original that also tells whether m is a copy, and from which offset of its queue.
func Source(m message.Ext) (first message.Ext, from message.QueueOffset, isCopy bool) {
	if m.PreparedTransactionOffset == 0 || !strings.HasPrefix(m.Topic, message.DLQPrefix) {
		return m, 0, false
	}
	mark, _ := m.Properties.Get(PropCopyOf)
	fields := strings.Split(mark, " ")
	if len(fields) != 3 {
		return m, 0, false
	}
	host, at, idErr := message.ParseOffsetID(fields[0])
	died, timeErr := strconv.ParseInt(fields[1], 10, 64)
	offset, offsetErr := strconv.ParseUint(fields[2], 10, 63)
	if idErr != nil || timeErr != nil || offsetErr != nil || m.PreparedTransactionOffset != sealOf(at) {
		return m, 0, false
	}
	m.StoreHost, m.PhysicalOffset, m.StoreTimestamp = host, at, died
	m.Properties, m.PreparedTransactionOffset = m.Properties.Delete(PropCopyOf), 0
	return m, message.QueueOffset(offset), true
}

// OriginTopic returns the topic that a dead letter was first sent to, or "" if it does not say.
func OriginTopic(m *message.Ext) string {
	topic, _ := m.Properties.Get(PropRetryTopic)
	origin, _ := popwire.Origin(strings.TrimPrefix(m.Topic, message.DLQPrefix), topic)
	return origin
}

// RetryTopics returns where the broker of a dead letter stores a resend for the group alone. One for a group
// that pulls first waits in the schedule topic.
func RetryTopics(letter *message.Ext) []string {
	group, _ := GroupOf(letter.Topic)
	popped := popwire.RetryTopics(group, OriginTopic(letter))
	return []string{message.ScheduleTopic, message.RetryPrefix + group, popped[0], popped[1]}
}

// IsResend reports whether m was resent from a dead letter, given as its Original. m has the same unique key,
// and is in one of the RetryTopics or in the OriginTopic.
//
// The retries that have led to the dead letter lie before it in the log. A producer may give one unique
// key to several messages, so the bodies count too.
func IsResend(m, letter *message.Ext) bool {
	group, _ := GroupOf(letter.Topic)
	origin := OriginTopic(letter)
	if m.Topic == origin {
		from, _ := m.Properties.Get(PropResentFrom)
		return from == letter.MsgID()
	}
	destination, _ := m.Properties.Get(message.PropRealTopic)
	isForGroup := m.Topic != message.ScheduleTopic || destination == message.RetryPrefix+group
	named, _ := m.Properties.Get(PropRetryTopic)
	itsOrigin, _ := popwire.Origin(group, named)
	isOfTopic := named == "" || itsOrigin == origin
	return isForGroup && isOfTopic && m.PhysicalOffset > letter.PhysicalOffset && hasBodyOf(m, letter)
}

// hasBodyOf reports whether a resend has the body of a dead letter. The tools resend a compressed body inflated.
func hasBodyOf(m, letter *message.Ext) bool {
	if bytes.Equal(m.Body, letter.Body) {
		return true
	}
	if letter.SysFlag.CompressionType() != message.CompressionZlib {
		return false
	}
	r, err := zlib.NewReader(bytes.NewReader(letter.Body))
	if err != nil {
		return false
	}
	plain, err := io.ReadAll(io.LimitReader(r, int64(len(m.Body))+1))
	return err == nil && bytes.Equal(plain, m.Body)
}
