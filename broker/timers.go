package broker

import (
	"context"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// recall answers 370 RECALL_MESSAGE.
func (b *Broker) recall(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var h remoting.RecallMessageRequest
	if err := remoting.DecodeHeader(cmd.Ext, &h); err != nil {
		return nil, err
	}
	key, err := b.ops.Recall(ctx, ops.RecallRequest{Topic: h.Topic, Handle: h.RecallHandle, ProducerGroup: h.ProducerGroup, BornHost: c.RemoteAddr()})
	resp := handler.Success()
	if err != nil {
		resp = errorResponse(err)
	} else {
		resp.Ext.Set("msgId", key)
	}
	resp.Ext.Set(message.PropMsgRegion, b.config().RegionID)
	return resp, nil
}

// timerCheckpoint answers 60 GET_TIMER_CHECK_POINT. A Java slave takes the read time
// and the master's queue offset from it.
func (b *Broker) timerCheckpoint(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	st, precision := b.store.Timers(), b.store.Options().TimerPrecision.Milliseconds()
	resp := handler.Success()
	resp.Body = timer.Checkpoint{ReadTime: st.DeliveredTo / precision * precision, QueueOffset: st.Next, MasterOffset: st.Next}.Encode(b.now())
	return resp, nil
}

// timerMetrics answers 61 GET_TIMER_METRICS.
func (b *Broker) timerMetrics(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	var topics []timer.TopicStats
	for _, t := range b.store.Timers().Topics {
		topics = append(topics, timer.TopicStats(t))
	}
	resp := handler.Success()
	resp.Body = timer.EncodeMetrics(topics, b.now())
	return resp, nil
}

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
func (b *Broker) timersBehind(st store.TimerStats) int64 {
	if st.DeliveredTo == 0 {
		return 0
	}
	return max(b.now()-st.DeliveredTo-1000, 0)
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
func (b *Broker) addTimerInfo(table map[string]string) {
	st := b.store.Timers()
	table["timerCongestNum"] = decimal(timerTotal(st).Pending)
	table["timerOffsetBehind"] = decimal(int64(st.End - st.Next))
	table["timerReadBehind"] = decimal(b.timersBehind(st) / 1000)
	table["timerEnqueueTps"] = strconv.FormatFloat(b.stats.timers.scheduled.rates()[0], 'f', 1, 64)
	table["timerDequeueTps"] = strconv.FormatFloat(b.stats.timers.delivered.rates()[0], 'f', 1, 64)
}

var (
	timerTopicLabels = slices.Concat(diskLabels, []string{"topic"})

	descEnqueueLag     = desc("timer_enqueue_lag", "Timers that are stored and not scheduled yet.", diskLabels...)
	descEnqueueLatency = desc("timer_enqueue_latency_milliseconds", "Age of the oldest timer that is not scheduled yet.", diskLabels...)
	descDequeueLag     = desc("timer_dequeue_lag", "Timers in slots that ended more than a second ago.", diskLabels...)
	descDequeueLatency = desc("timer_dequeue_latency_milliseconds", "Time by which the delivery of timers is behind.", diskLabels...)
	descTimersWithin   = desc("timer_message_snapshot", "Timers that are due between the previous bound and this one.", slices.Concat(diskLabels, []string{"timer_bound_s"})...)
	descTiming         = desc("timing_messages", "Pending timers. A recalled one counts until its time.", timerTopicLabels...)
	descEnqueued       = desc("timer_enqueue_total", "Timers scheduled.", timerTopicLabels...)
	descDequeued       = desc("timer_dequeue_total", "Timers delivered.", timerTopicLabels...)
)

// timerBounds are those of descTimersWithin, in seconds, as upstream's.
var timerBounds = []int{5, 60, 300, 900, 3600, 14400, 28800, 86400}

func (c collector) timers() {
	const kind, medium = "local", "disk"
	store := c.b.store
	st, waited := store.Timers(), int64(0)
	if stored, err := store.StoreTimeAt(message.TimerTopic, 0, st.Next); err == nil {
		waited = max(c.b.now()-stored, 0)
	}
	c.gauge(descEnqueueLag, float64(st.End-st.Next), kind, medium)
	c.gauge(descEnqueueLatency, float64(waited), kind, medium)
	c.gauge(descDequeueLag, float64(store.TimersWithin(-2*time.Second)), kind, medium)
	c.gauge(descDequeueLatency, float64(c.b.timersBehind(st)), kind, medium)
	earlier := int64(0)
	for _, bound := range timerBounds {
		n := store.TimersWithin(time.Duration(bound) * time.Second)
		c.gauge(descTimersWithin, float64(max(n-earlier, 0)), kind, medium, strconv.Itoa(bound))
		earlier = n
	}
	for _, t := range st.Topics {
		if utf8.ValidString(t.Topic) { // a label must be, and a damaged record may name any topic
			c.gauge(descTiming, float64(t.Pending), kind, medium, t.Topic)
			c.counter(descEnqueued, float64(t.Scheduled), kind, medium, t.Topic)
			c.counter(descDequeued, float64(t.Delivered), kind, medium, t.Topic)
		}
	}
}
