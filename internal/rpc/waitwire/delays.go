package waitwire

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/message"
)

// Delays are the messages that wait for a timer or a delay level.
type Delays struct {
	Total int64 `json:"total"` // the sum of all counts, also of those that are not listed
	// AtMost says that the counts may include recalled timers. A broker tells them apart only among its first MaxMax.
	AtMost   bool         `json:"atMost,omitempty"`
	Counts   []DelayCount `json:"counts"`
	Messages []Delayed    `json:"messages"`
	Gaps     []Gap        `json:"gaps,omitempty"`
}

// A DelayCount counts the timers for a topic, the messages of a delay level, or the popped messages that wait for
// a retry. The count of a level has a topic only if the query names one.
type DelayCount struct {
	BrokerName string `json:"brokerName"`
	Topic      string `json:"topic,omitempty"`
	Level      int    `json:"delayLevel,omitempty"`
	Count      int64  `json:"count"`
	Retry      bool   `json:"retry,omitempty"` // see Delayed
}

// Compare puts the largest count first.
func (a DelayCount) Compare(b DelayCount) int {
	return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Level, b.Level), cmp.Compare(a.BrokerName, b.BrokerName))
}

// A Delayed is a message that waits for its time.
type Delayed struct {
	BrokerName   string `json:"brokerName"`
	Topic        string `json:"topic"` // where it goes
	QueueID      int32  `json:"queueId"`
	Level        int    `json:"delayLevel,omitempty"` // 0: it has a timer
	Retry        bool   `json:"retry,omitempty"`      // it has neither, but was popped and given back
	Stored       int64  `json:"storeTimestamp"`
	Due          int64  `json:"dueTimestamp"`
	RecallHandle string `json:"recallHandle,omitempty"` // see Query.OnlyTimers
	Label
}

// Compare puts the message first that is due first.
func (a Delayed) Compare(b Delayed) int {
	return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(a.OffsetMsgID, b.OffsetMsgID))
}

// A RecallTarget names the timers of a topic that one recall ends: those with one id that are due in one second.
type RecallTarget struct {
	MsgID  string
	Second int64
}

// RecallSecond returns the Second of a time in ms. As in the timer wheel, a second includes its end.
func RecallSecond(due int64) int64 { return (due - 1) / 1000 }

// RecallTarget returns what the recall of a timer ends.
func (a Delayed) RecallTarget() RecallTarget { return RecallTarget{a.MsgID, RecallSecond(a.Due)} }

// CoversDelayed reports whether q asks for the delayed messages of a topic.
func (q Query) CoversDelayed(topic string) bool {
	return (q.Topic == "" || topic == q.Topic) && (q.Group == "" || topic == message.RetryPrefix+q.Group)
}

// Delayed describes a record of the timer topic or of the schedule topic. It returns false if q does
// not ask for it.
func (q Query) Delayed(broker string, m *message.Ext, due int64) (Delayed, bool) {
	topic, _ := m.Properties.Get(message.PropRealTopic)
	if !q.CoversDelayed(topic) {
		return Delayed{}, false
	}
	text, _ := m.Properties.Get(message.PropRealQueueID)
	id, _ := strconv.ParseInt(text, 10, 32) // delivery reports a corrupt one
	d := Delayed{BrokerName: broker, Topic: strings.Clone(topic), QueueID: int32(id), Stored: m.StoreTimestamp, Due: due, Label: q.Label(m)}
	if m.Topic == message.ScheduleTopic {
		d.Level = int(m.QueueID) + 1
	}
	return d, true
}

// Merge adds o, and keeps n entries in each list.
func (d *Delays) Merge(o Delays, n int) {
	d.Total, d.AtMost, d.Gaps = d.Total+o.Total, d.AtMost || o.AtMost, append(d.Gaps, o.Gaps...)
	d.Counts, d.Messages = merge(d.Counts, o.Counts, n), merge(d.Messages, o.Messages, n)
}

// Incomplete returns an error if a broker has ended its search early, although the list has room for more than its
// messages. Such a list would look whole.
func (d *Delays) Incomplete(q Query) error {
	var errs []error
	for _, g := range d.Gaps {
		if g.Reason != GapTimers && len(d.Messages) < q.Limit() {
			errs = append(errs, fmt.Errorf("the list may lack messages of broker %s", g.BrokerName))
		}
	}
	return errors.Join(errs...)
}

// Kind says what a delayed message waits for.
func (a Delayed) Kind() string { return DelayCount{Level: a.Level, Retry: a.Retry}.Kind() }

// Kind says what the counted messages wait for.
func (a DelayCount) Kind() string {
	switch {
	case a.Retry:
		return "retry"
	case a.Level > 0:
		return "level " + strconv.Itoa(a.Level)
	}
	return "timer"
}
