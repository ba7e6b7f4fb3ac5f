// Package erasure says which records outside a topic were erased together with the topic's messages.
//
// A purge or a deletion ends only what lies in the topic's own queues. A message can also wait in the timer
// topic, the schedule topic or the half topic, and a group that fails at it leaves copies in a retry topic
// or among its dead letters. Those queues mix topics, so no offset can end the messages of one topic there.
//
// An erasure therefore stores a [Mark] in queue 0 of [Topic]. The body of that record is JSON:
//
//	{"topic":"Orders","storedBefore":9223372036854775807,"bornBefore":0,"to":0}
//
// A mark covers only records that lie before it in the commit log, so a new topic of the same name loses
// nothing. It needs no file of its own: replicas and backups get it with the log, a truncation takes it
// back, and it expires after the records that it covers.
package erasure

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base/copyprops"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

// Topic has the marks.
const Topic = message.SystemPrefix + "erasures"

// A Mark erases the waiting messages of a topic, and the copies of its messages.
type Mark struct {
	Topic string `json:"topic"`
	// A record is erased if its message is known to have been stored before the time StoredBefore, or before
	// the position To.
	StoredBefore int64                  `json:"storedBefore"`
	To           message.PhysicalOffset `json:"to"`
	// BornBefore is for a copy that does not tell the store time of its original. No message that stays in the
	// topic was born before it.
	BornBefore int64 `json:"bornBefore"`
	// At is the position of the mark's record.
	At message.PhysicalOffset `json:"-"`
}

// Message returns the record that puts m into effect.
func (m Mark) Message() *message.Message {
	body, _ := json.Marshal(m) // it has only a text and numbers
	return &message.Message{Topic: Topic, Body: body}
}

// Parse returns the mark whose record has a body and a position.
func Parse(body []byte, at message.PhysicalOffset) (Mark, error) {
	m := Mark{At: at}
	err := json.Unmarshal(body, &m)
	if err == nil && m.Topic == "" {
		err = errors.New("it names no topic")
	}
	if err != nil {
		return Mark{}, fmt.Errorf("the record of an erasure at %d: %w", at, err)
	}
	return m, nil
}

// covers judges a record by its own position and store time.
func (m Mark) covers(r record) bool {
	return r.at < m.At && (r.at < m.To || r.stored < m.StoredBefore)
}

// coversCopy judges a copy, which lies in a topic or waits for that topic, by what it tells of its original.
func (m Mark) coversCopy(r record, topic string) bool {
	if r.at >= m.At {
		return false
	}
	if m.covers(r) {
		return true
	}
	// A POP retry has the notes on an original only if its message has inherited them from another message.
	if _, isPopRetry := r.originOfPopRetry(topic); !isPopRetry {
		if at, ok := r.positionOfOriginal(); ok && at < m.To {
			return true
		}
		if stored, ok := r.storeTimeOfOriginal(m.Topic); ok && strings.HasPrefix(topic, message.RetryPrefix) {
			return stored < m.StoredBefore
		}
	}
	return r.born > 0 && r.born < m.BornBefore
}

// includes reports whether m covers all that an earlier mark of its topic covers.
func (m Mark) includes(earlier Mark) bool {
	return earlier.At <= m.At && earlier.To <= m.To && earlier.StoredBefore <= m.StoredBefore && earlier.BornBefore <= m.BornBefore
}

// A Table has the marks of a log. The zero value has none. Calls other than Add may be concurrent.
type Table struct {
	byTopic map[string][]Mark
	end     message.PhysicalOffset
}

// Add enters a mark.
func (t *Table) Add(m Mark) {
	if t.byTopic == nil {
		t.byTopic = make(map[string][]Mark)
	}
	t.byTopic[m.Topic] = append(slices.DeleteFunc(t.byTopic[m.Topic], m.includes), m)
	t.end = max(t.end, m.At)
}

// End returns the position from which no record is erased.
func (t *Table) End() message.PhysicalOffset { return t.end }

// CoversView reports whether a record is erased.
func (t *Table) CoversView(v *message.View) bool {
	if v.PhysicalOffset >= t.end {
		return false
	}
	return t.covers(record{v.Topic(), v.PhysicalOffset, v.StoreTimestamp, v.BornTimestamp, v.StoreHost(), func(name string) (string, bool) {
		value, ok := v.GetProp(name)
		return string(value), ok
	}})
}

// Covers is CoversView for a decoded record.
func (t *Table) Covers(m *message.Ext) bool {
	return m.PhysicalOffset < t.end && t.covers(record{m.Topic, m.PhysicalOffset, m.StoreTimestamp, m.BornTimestamp, m.StoreHost, m.Properties.Get})
}

func (t *Table) covers(r record) bool {
	isCoveredCopyIn := func(topic string) bool {
		covers := func(m Mark) bool { return m.coversCopy(r, topic) }
		origin := r.originIn(topic)
		// A group that reads dead letters makes retries of them, so the original may be a copy too.
		return slices.ContainsFunc(t.byTopic[origin], covers) || slices.ContainsFunc(t.byTopic[r.originIn(origin)], covers)
	}
	if !hasWaitingMessages(r.topic) {
		return isCoveredCopyIn(r.topic)
	}
	// A cancellation stays, because its timer may have been rolled to a record that the mark does not cover.
	if _, isCancellation := r.property(timer.PropCancels); isCancellation && r.topic == message.TimerTopic {
		return false
	}
	destination, _ := r.property(message.PropRealTopic)
	return slices.ContainsFunc(t.byTopic[destination], func(m Mark) bool { return m.covers(r) }) || isCoveredCopyIn(destination)
}

// AppliesTo reports whether a mark can cover the records that are stored in a topic.
func AppliesTo(topic string) bool { return hasWaitingMessages(topic) || HasCopies(topic) }

// HasCopies reports whether a topic has a group's retries or dead letters.
func HasCopies(topic string) bool {
	return strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DLQPrefix)
}

// abandonedTopic has the half messages that a broker has stopped checking.
const abandonedTopic = "TRANS_CHECK_MAX_TIME_TOPIC"

// hasWaitingMessages reports whether the records of a topic are meant for the topic in their REAL_TOPIC.
func hasWaitingMessages(topic string) bool {
	return topic == message.TimerTopic || topic == message.ScheduleTopic || topic == message.HalfTopic || topic == abandonedTopic
}

// A record has the fields by which a mark judges.
type record struct {
	topic        string
	at           message.PhysicalOffset
	stored, born int64
	host         netip.AddrPort // that has stored it
	property     func(name string) (string, bool)
}

// Properties of retries and dead letters.
const (
	propRetryTopic  = "RETRY_TOPIC"       // the topic in which the group has failed at the message
	propOriginGroup = "ORIGIN_GROUP"      // the group, in a POP retry topic
	propOriginID    = "ORIGIN_MESSAGE_ID" // the offset id of the original
)

// positionOfOriginal returns a position at or before which the original of a copy lies in this log.
// The id that a forwarded message has inherited is that of an earlier message.
func (r record) positionOfOriginal() (message.PhysicalOffset, bool) {
	_, isForwarded := r.property(copyprops.ForwardedTo)
	id, _ := r.property(propOriginID)
	host, at, err := message.ParseOffsetID(id)
	return at, err == nil && host == r.host && !isForwarded
}

// storeTimeOfOriginal returns a time at or before which a topic has got the original of a pull retry.
func (r record) storeTimeOfOriginal(topic string) (int64, bool) {
	text, _ := r.property(copyprops.Failure)
	fields := strings.SplitN(text, " ", 3)
	if len(fields) != 3 || fields[2] != topic {
		return 0, false
	}
	stored, err := strconv.ParseInt(fields[1], 10, 64)
	return stored, err == nil
}

// originIn returns the topic of the message that r is a copy of, if r lies in a topic or waits for that
// topic. It returns "" if r is no copy, or does not tell.
func (r record) originIn(topic string) string {
	if !HasCopies(topic) {
		return ""
	}
	if origin, ok := r.originOfPopRetry(topic); ok {
		return origin
	}
	group, isRetry := strings.CutPrefix(topic, message.RetryPrefix)
	if !isRetry {
		group = strings.TrimPrefix(topic, message.DLQPrefix)
	}
	named, isForwarded := r.property(copyprops.ForwardedTo)
	if !isForwarded {
		named, _ = r.property(propRetryTopic)
	}
	if origin, ok := originOfPopRetries(named, group); ok { // RocketMQ's proxy names the POP retry topic
		return origin
	}
	if parent, _, isLite := message.ParseLiteQueue(named); isLite {
		return parent
	}
	return named
}

// originOfPopRetry returns the topic of the original, if r lies in a topic as a POP retry.
func (r record) originOfPopRetry(topic string) (origin string, ok bool) {
	if group, ok := r.property(propOriginGroup); ok {
		if origin, ok := originOfPopRetries(topic, group); ok {
			return origin, true
		}
	}
	group, isRetry := strings.CutPrefix(topic, message.RetryPrefix)
	_, origin, ok = strings.Cut(group, "+") // no group has that sign in its name
	return origin, isRetry && ok
}

// originOfPopRetries returns the topic whose messages a group gets again from the POP retry topic with a name.
func originOfPopRetries(name, group string) (topic string, ok bool) {
	rest, ok := strings.CutPrefix(name, message.RetryPrefix+group)
	if !ok || len(rest) < 2 || !strings.Contains("_+", rest[:1]) {
		return "", false
	}
	return rest[1:], true
}
