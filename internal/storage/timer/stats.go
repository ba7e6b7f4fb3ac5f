package timer

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/message"
)

// TopicStats counts the timers for one topic.
type TopicStats struct {
	Topic string
	// Pending includes a cancelled timer until its time has come.
	Pending int64
	// Scheduled and Delivered count since the timers were last loaded.
	Scheduled, Delivered int64
}

// Stats describes the progress of an Engine.
type Stats struct {
	Topics      []TopicStats // by name
	DeliveredTo int64        // the timers up to this time are delivered
	// The records of the timer topic from Next to End are not scheduled yet.
	Next, End message.QueueOffset
}

// Stats returns the statistics as of the last step. It does not wait for the engine.
func (e *Engine) Stats() Stats {
	now := e.env.Now()
	st := Stats{Next: message.QueueOffset(e.published.next.Load()), DeliveredTo: e.published.deliveredTo.Load()}
	// A timer is either a record of the timer topic after Next, or pending in the wheel.
	// Scheduling moves it into the wheel, and rolling back to the end of the topic. So read
	// Next first, then the wheel's counts, then the end of the topic: a timer that moves
	// meanwhile may be counted twice, but is never missed.
	st.Topics = e.published.wheel.Load().topicStats()
	b := e.env.Log.Bounds()
	st.Next, st.End = min(max(st.Next, b.QueueFirst), b.Assigned), b.Assigned
	if st.Next == st.End && !slices.ContainsFunc(st.Topics, func(t TopicStats) bool { return t.Pending > 0 }) {
		st.DeliveredTo = now
	}
	return st
}

func (w *wheel) topicStats() []TopicStats {
	w.mu.Lock()
	defer w.mu.Unlock()
	// A topic can have two ids if the timer log was written before the topics of one hash were numbered.
	byName := make(map[string]TopicStats, len(w.topics))
	for _, t := range w.topics {
		if t.Topic != "" {
			sum := byName[t.Topic]
			byName[t.Topic] = TopicStats{t.Topic, sum.Pending + t.Pending, sum.Scheduled + t.Scheduled, sum.Delivered + t.Delivered}
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b TopicStats) int { return strings.Compare(a.Topic, b.Topic) })
}

// CountBefore returns the number of timers, minus cancellations, in the slots before a time.
func (e *Engine) CountBefore(t int64) (n int64) {
	w := e.published.wheel.Load()
	w.mu.Lock()
	defer w.mu.Unlock()
	for slot, c := range w.chains {
		if slot < t {
			n += int64(max(c.Count, 0))
		}
	}
	return n
}

// Congestion returns the slot that a new timer would get, and how many timers that slot
// has.
func (e *Engine) Congestion(due int64) (slot int64, timers int) {
	slot = e.env.place(SlotOf(due, e.env.Precision), e.env.Now())
	w := e.published.wheel.Load()
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := w.chains[slot]; c != nil {
		timers = int(c.Count)
	}
	return slot, timers
}

// EncodeMetrics returns the content of statefile.TimerMetrics at the time now.
func EncodeMetrics(topics []TopicStats, now int64) []byte {
	counts := make(map[string]any, len(topics))
	for _, t := range topics {
		counts[t.Topic] = map[string]int64{"count": t.Pending, "timeStamp": now}
	}
	data, _ := json.Marshal(map[string]any{ // numbers and strings cannot fail
		"dataVersion": map[string]int64{"counter": 0, "stateVersion": 0, "timestamp": now},
		"timingCount": counts,
	})
	return data
}
