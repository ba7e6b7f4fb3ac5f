package stats

import (
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// timerTotal sums the figures of all topics.
func timerTotal(st store.TimerStats) (sum store.TimerTopicStats) {
	for _, t := range st.Topics {
		sum.Pending += t.Pending
		sum.Scheduled += t.Scheduled
		sum.Delivered += t.Delivered
	}
	return sum
}

// timersBehind returns by how many ms the delivery of timers is late, beyond the
// second by which the figure may lag. It is 0 while the timers are being loaded.
func (r *Reporter) timersBehind(st store.TimerStats) int64 {
	if st.DeliveredTo == 0 {
		return 0
	}
	return max(r.Now()-st.DeliveredTo-1000, 0)
}

// timerRates counts the timers for the rates of the runtime info.
type timerRates struct {
	scheduled, delivered counter
	last                 store.TimerTopicStats
}

// update adds what has happened since the last call.
func (r *timerRates) update(st store.TimerStats) {
	now := timerTotal(st)
	r.scheduled.sum.Add(max(now.Scheduled-r.last.Scheduled, 0))
	r.delivered.sum.Add(max(now.Delivered-r.last.Delivered, 0))
	r.last = now
}

// addTimerInfo adds the timers to the table of 28 GET_BROKER_RUNTIME_INFO.
func (r *Reporter) addTimerInfo(table map[string]string) {
	st := r.Store.Timers()
	table["timerCongestNum"] = decimal(timerTotal(st).Pending)
	table["timerOffsetBehind"] = decimal(int64(st.End - st.Next))
	table["timerReadBehind"] = decimal(r.timersBehind(st) / 1000)
	table["timerEnqueueTps"] = strconv.FormatFloat(r.Counters.timers.scheduled.rates()[0], 'f', 1, 64)
	table["timerDequeueTps"] = strconv.FormatFloat(r.Counters.timers.delivered.rates()[0], 'f', 1, 64)
}

var (
	timerTopicLabels = slices.Concat(diskLabels, []string{"topic"})

	descEnqueueLag     = desc("timer_enqueue_lag", "Timers that are stored and not scheduled yet.", diskLabels...)
	descEnqueueLatency = desc("timer_enqueue_latency_milliseconds", "Age of the oldest timer that is not scheduled yet.", diskLabels...)
	descDequeueLag     = desc("timer_dequeue_lag", "Timers in slots that ended more than a second ago.", diskLabels...)
	descDequeueLatency = desc("timer_dequeue_latency_milliseconds", "Time by which the delivery of timers is behind.", diskLabels...)
	descTimersWithin   = desc("timer_message_snapshot", "Timers that are due between the previous bound and this one, in seconds from now.", slices.Concat(diskLabels, []string{"timer_bound_s"})...)
	descTiming         = desc("timing_messages", "Pending timers. A recalled one counts until its time.", timerTopicLabels...)
	descDelays         = desc("delay_message_latency_seconds", "Delay that each timer asks for, from the birth of its message.", timerTopicLabels...)
	descEnqueued       = desc("timer_enqueue_total", "Timers scheduled.", timerTopicLabels...)
	descDequeued       = desc("timer_dequeue_total", "Timers delivered.", timerTopicLabels...)
)

// timerBounds are those of descTimersWithin, in seconds, as upstream's.
var timerBounds = []int{5, 60, 300, 900, 3600, 14400, 28800, 86400}

// delayBounds are those of descDelays, in seconds, as upstream's.
var delayBounds = []float64{60, 600, 3600, 12 * 3600, 24 * 3600, 72 * 3600}

// Scheduled is store.Events.Scheduled.
func (s *Counters) Scheduled(topic string, delay time.Duration) {
	s.topic(topic).delays.add(int64(delay/time.Second), delayBounds)
}

func (c collector) timers() {
	const kind, medium = "local", "disk"
	st, waited := c.Store.Timers(), int64(0)
	if stored, err := c.Store.StoreTimeAt(message.TimerTopic, 0, st.Next); err == nil {
		waited = max(c.Now()-stored, 0)
	}
	c.gauge(descEnqueueLag, float64(st.End-st.Next), kind, medium)
	c.gauge(descEnqueueLatency, float64(waited), kind, medium)
	c.gauge(descDequeueLag, float64(c.Store.TimersWithin(-2*time.Second)), kind, medium)
	c.gauge(descDequeueLatency, float64(c.timersBehind(st)), kind, medium)
	earlier := int64(0)
	for _, bound := range timerBounds {
		n := c.Store.TimersWithin(time.Duration(bound) * time.Second)
		c.gauge(descTimersWithin, float64(max(n-earlier, 0)), kind, medium, strconv.Itoa(bound))
		earlier = n
	}
	for _, t := range st.Topics {
		if utf8.ValidString(t.Topic) { // a label must be, and a corrupt record may name any topic
			c.gauge(descTiming, float64(t.Pending), kind, medium, t.Topic)
			c.counter(descEnqueued, float64(t.Scheduled), kind, medium, t.Topic)
			c.counter(descDequeued, float64(t.Delivered), kind, medium, t.Topic)
		}
	}
}
