package popwire

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

var (
	// ErrBadHandle says that a string cannot be parsed as a receipt handle.
	ErrBadHandle = errors.New("the receipt handle is invalid")
	// ErrStaleHandle says that the group has no message in flight under this handle: its invisible
	// time has ended, or the broker never issued the handle.
	ErrStaleHandle = errors.New("the receipt handle is expired or unknown")
	// ErrShortened is the ErrStaleHandle of a handle whose own invisible time has not ended.
	ErrShortened = fmt.Errorf("%w: a change has shortened its invisible time, and the message is redelivered", ErrStaleHandle)
)

// Values of Handle.Retry.
const (
	NotRetried = iota
	RetriedV1  // %RETRY%group_topic
	RetriedV2  // %RETRY%group+topic; only Java brokers create it
)

// OrderedQueue is the value of Handle.ReviveQueue that marks the handle of an ordered pop.
const OrderedQueue = 999

// Handle is a receipt handle: it names one delivery of a message, for an ack or a change of the
// invisible time (RocketMQ: extraInfo, POP_CK).
type Handle struct {
	Start              message.QueueOffset // the first offset that the pop took from this queue
	PopTime, Invisible int64               // ms
	ReviveQueue        int32
	Retry              int32 // NotRetried, or the kind of retry topic that stores the message
	Broker             string
	QueueID            int32
	Offset             message.QueueOffset
}

// String returns the fields in their order, with spaces between them.
func (h Handle) String() string { return string(h.AppendTo(make([]byte, 0, 96))) }

// AppendTo appends the result of String.
func (h Handle) AppendTo(b []byte) []byte {
	for _, n := range [...]int64{int64(h.Start), h.PopTime, h.Invisible, int64(h.ReviveQueue), int64(h.Retry)} {
		b = append(strconv.AppendInt(b, n, 10), ' ')
	}
	b = base.AppendInt(append(b, h.Broker...), " ", h.QueueID)
	return base.AppendInt(b, " ", h.Offset)
}

// ParseHandle parses the result of Handle.String. It ignores any further fields.
func ParseHandle(text string) (Handle, error) {
	var p numbers
	rest := text
	word := func() (w string) {
		w, rest, _ = strings.Cut(rest, " ")
		return w
	}
	h := Handle{
		Start: p.offset(word()), PopTime: p.int(word(), 63), Invisible: p.int(word(), 62),
		ReviveQueue: p.int32(word()), Retry: p.int32(word()), Broker: word(), QueueID: p.int32(word()), Offset: p.offset(word()),
	}
	if p.bad || h.Retry > RetriedV2 {
		return Handle{}, fmt.Errorf("%w: %.100q; pass it on as it was received", ErrBadHandle, text)
	}
	return h, nil
}

// numbers parses unsigned numbers and remembers whether any of them was malformed.
type numbers struct{ bad bool }

func (p *numbers) int(word string, bits int) int64 {
	n, err := strconv.ParseUint(word, 10, bits)
	p.bad = p.bad || err != nil
	return int64(n)
}

func (p *numbers) int32(word string) int32 { return int32(p.int(word, 31)) }

func (p *numbers) offset(word string) message.QueueOffset {
	return message.QueueOffset(p.int(word, 63))
}

// VisibleAt returns when the invisible time of the handle ends, in ms.
func (h Handle) VisibleAt() int64 { return h.PopTime + h.Invisible }

// Ordered reports whether the handle comes from an ordered pop.
func (h Handle) Ordered() bool { return h.ReviveQueue == OrderedQueue }

// StoredIn returns the topic that stores the message: topic itself, or the group's retry topic for
// it.
func (h Handle) StoredIn(group, topic string) string {
	switch h.Retry {
	case RetriedV1:
		return message.RetryPrefix + group + "_" + topic
	case RetriedV2:
		return message.RetryPrefix + group + "+" + topic
	}
	return topic
}

// Origin is the reverse of StoredIn. Given the topic in which a message is stored, it returns the
// topic that group pops to receive the message, and the value of Handle.Retry.
func Origin(group, stored string) (topic string, retry int32) {
	if rest, ok := strings.CutPrefix(stored, message.RetryPrefix+group); ok && len(rest) > 1 {
		switch rest[0] {
		case '_':
			return rest[1:], RetriedV1
		case '+':
			return rest[1:], RetriedV2
		}
	}
	return stored, NotRetried
}

// IsRetryTopicOf reports whether a name is that of a group's retry topic for pulls, or of one for pops.
func IsRetryTopicOf(group, name string) bool {
	_, retry := Origin(group, name)
	return retry != NotRetried || name == message.RetryPrefix+group
}

// OwnerOfRetries returns the group of a retry topic. Of several groups that exist and fit, it is the one with the longest name.
func OwnerOfRetries(name string, exists func(group string) bool) (group string, ok bool) {
	rest, isRetry := strings.CutPrefix(name, message.RetryPrefix)
	for end := len(rest); isRetry && end > 0; end = strings.LastIndexAny(rest[:end], "_+") {
		if exists(rest[:end]) {
			return rest[:end], true
		}
	}
	return "", false
}

// RetryTopics returns the two names that the retry topic of a group and a topic may have.
func RetryTopics(group, topic string) [2]string {
	return [...]string{Handle{Retry: RetriedV1}.StoredIn(group, topic), Handle{Retry: RetriedV2}.StoredIn(group, topic)}
}
