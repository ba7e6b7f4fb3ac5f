package retries

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// A Failure is the occasion on which a group that pulls has first sent a message back. Each of the retries that
// follow has it in letterwire.PropFailure, as the three fields with spaces between them.
type Failure struct {
	At     message.PhysicalOffset // the end of the log at that moment; unlike a time, no clock can set it back
	Stored int64                  // the store time of the message, or a later time if that is not known
	Topic  string                 // of the message
}

// delayRoom is left in the properties for what the store adds to a delayed message.
const delayRoom = 1024

// NoteIn returns p with f in place of any other failure. A retry that has no room for it goes without.
func (f Failure) NoteIn(p message.Properties) message.Properties {
	p = p.Delete(letterwire.PropFailure)
	if f.Topic == "" || len(p)+len(f.Topic) > message.MaxPropertiesSize-delayRoom {
		return p
	}
	return p.Set(letterwire.PropFailure, fmt.Sprint(int64(f.At), " ", f.Stored, " ", f.Topic))
}

// A record is what a retry says about its failure.
type record struct {
	topic    string // in which it lies
	at       message.PhysicalOffset
	stored   int64
	property func(name string) (string, bool)
}

func recordOf(m *message.Ext) record {
	return record{m.Topic, m.PhysicalOffset, m.StoreTimestamp, m.Properties.Get}
}

func recordIn(topic string, v *message.View) record {
	return record{topic, v.PhysicalOffset, v.StoreTimestamp, func(name string) (string, bool) {
		value, ok := v.GetProp(name)
		return string(value), ok
	}}
}

// group returns the group in whose pull retry topic the record lies, or will lie after its delay.
func (r record) group() (group string, ok bool) {
	topic := r.topic
	if topic == message.ScheduleTopic || topic == message.TimerTopic {
		topic, _ = r.property(message.PropRealTopic)
	}
	if isPopRetry(topic, r.property) {
		return "", false
	}
	return strings.CutPrefix(topic, message.RetryPrefix)
}

// isPopRetry reports whether a message of a topic is the POP retry of the group that it names.
func isPopRetry(topic string, property func(name string) (string, bool)) bool {
	group, named := property(propOriginGroup)
	_, retry := popwire.Origin(group, topic)
	return named && retry != popwire.NotRetried
}

// failure returns the failure of a retry of a group.
//
// A resent dead letter has none, and neither has a retry that RocketMQ has stored. In the retry topic, its own
// position and time stand in, because the true ones are no later. While it waits, its failure is unknown:
// the copy that comes due will have another position.
func (r record) failure(group string) (f Failure, isKnown bool) {
	text, _ := r.property(letterwire.PropFailure)
	if fields := strings.SplitN(text, " ", 3); len(fields) == 3 {
		at, atErr := strconv.ParseInt(fields[0], 10, 64)
		stored, storedErr := strconv.ParseInt(fields[1], 10, 64)
		return Failure{message.PhysicalOffset(at), stored, fields[2]}, atErr == nil && storedErr == nil
	}
	named, _ := r.property(propRetryTopic)
	topic, _ := popwire.Origin(group, named) // RocketMQ's proxy names the POP retry topic
	return Failure{r.at, r.stored, topic}, strings.HasPrefix(r.topic, message.RetryPrefix)
}

// FailureOf returns the failure of a message that a group sends back when the log ends at a position.
func FailureOf(group string, m *message.Ext, logEnd message.PhysicalOffset) Failure {
	r := recordOf(m)
	if owner, ok := r.group(); ok && owner == group {
		if f, isKnown := r.failure(group); isKnown {
			return f
		}
	}
	topic, _ := popwire.Origin(group, m.Topic)
	return Failure{logEnd, m.StoreTimestamp, topic}
}
