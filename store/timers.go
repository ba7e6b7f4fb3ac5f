package store

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

// TimerStats says what timers a store holds and how far it has delivered them.
type TimerStats struct {
	Topics []TimerTopicStats // by name
	// DeliveredTo is the time in ms up to which all timers are delivered. It may lag
	// by a second.
	DeliveredTo int64
	// The records of the timer topic from Next to End are stored and not counted yet.
	Next, End message.QueueOffset
}

// TimerTopicStats counts the timers for one topic.
type TimerTopicStats struct {
	Topic string
	// Pending includes a cancelled timer until its time has come.
	Pending int64
	// Scheduled and Delivered begin at 0 when the timers are loaded.
	Scheduled, Delivered int64
}

// Timers returns the figures of a store that delivers timers (Options.Timers). It
// reads no file.
func (s *Store) Timers() TimerStats {
	st := s.timers.Stats()
	out := TimerStats{DeliveredTo: st.DeliveredTo, Next: st.Next, End: st.End}
	for _, t := range st.Topics {
		out.Topics = append(out.Topics, TimerTopicStats(t))
	}
	return out
}

// TimersWithin estimates how many timers will be delivered or rolled within d.
func (s *Store) TimersWithin(d time.Duration) int64 {
	return s.timers.CountBefore(s.opts.Now() + d.Milliseconds())
}

// PendingTimers visits the timers that are neither delivered nor cancelled: those
// for one topic, or all if topic is empty. m is the record in the timer topic;
// its properties REAL_TOPIC and REAL_QID say where it goes. No timer is delivered
// meanwhile, and visit must not call PendingTimers or Close. It also works without
// Options.Timers, and then changes no file.
func (s *Store) PendingTimers(ctx context.Context, topic string, visit func(m *message.Ext) error) error {
	if s.closed.Load() {
		return ErrClosed
	}
	erased, err := s.erasuresIn(message.TimerTopic)
	if err != nil {
		return err
	}
	visitUnerased := func(m *message.Ext) error {
		if erased.Covers(m) {
			return nil
		}
		return visit(m)
	}
	if s.runsTimers() {
		return s.timers.Pending(ctx, topic, visitUnerased)
	}
	return s.peekTimers(ctx, topic, visitUnerased)
}

// CancelTimer cancels the timer for a topic that has the property UNIQ_KEY uniqKey.
// due is its PutResult.Due and must be in the future. A key that no timer has is no
// error. Errors and waiting are those of Put.
func (s *Store) CancelTimer(ctx context.Context, topic, uniqKey string, due int64) error {
	if uniqKey == "" || strings.ContainsAny(uniqKey, "\x01\x02") {
		return illegal(timer.PropCancels, "%q is no unique key", uniqKey)
	}
	if s.opts.NoDelay || !timer.Applies(topic) {
		return illegal("topic", "has no timers")
	}
	_, err := s.PutAgain(ctx, timer.Cancellation(topic, uniqKey, due))
	return err
}

// ignoresTimerOf reports whether m has its request for a timer from an earlier delivery, in a store without timers.
func (s *Store) ignoresTimerOf(m *message.Message) bool {
	return !s.opts.Timers && timer.HasWaited(m.Properties)
}

// wrapTimer turns m into a record of the timer topic if it asks for a time in the
// future, and returns that time, else 0. The limits bind only a message that isNew.
func (s *Store) wrapTimer(m *message.Message, isNew bool) (due int64, err error) {
	applies := timer.Applies(m.Topic) || timer.TakeRetry(m)
	if !applies || s.ignoresTimerOf(m) {
		return 0, nil
	}
	now := s.opts.Now()
	r, err := timer.Requested(m.Properties, now)
	if err != nil || r.Property == "" {
		return 0, err
	}
	if s.opts.Timers { // a consumer may send a delivered timer again with all its properties
		m.Properties = timer.WithoutHistory(m.Properties)
	}
	switch {
	case r.Due <= now:
		return 0, nil
	case !s.opts.Timers:
		return 0, illegal(r.Property, "asks for a delay of its own length; this store has delay levels only, unless Options.Timers is set")
	case m.SysFlag&message.InnerBatch != 0:
		return 0, illegal("batch", "is delayed")
	}
	if err := s.checkTimerLimits(r, now, isNew); err != nil {
		return 0, err
	}
	topic := m.Topic
	timer.Wrap(m, r.Due, s.opts.TimerPrecision.Milliseconds())
	largest := *m
	largest.Properties += timer.Growth
	return r.Due, s.checkDeliverable(largest, topic, isNew)
}

func (s *Store) checkTimerLimits(r timer.Request, now int64, isNew bool) error {
	if !isNew {
		return r.Within(now, math.MaxInt64)
	}
	if err := r.Within(now, s.opts.TimerMaxDelay); err != nil || s.opts.TimerSlotLimit == math.MaxInt32 || r.Cancels {
		return err
	}
	if slot, n := s.timers.Congestion(r.Due); n >= s.opts.TimerSlotLimit {
		return fmt.Errorf("%w: %d wait for %s", ErrTimerCongested, n, base.Time(slot).UTC().Format(time.RFC3339Nano))
	}
	return nil
}

// checkDeliverable checks that m can be stored in a topic when its delay is over. It
// must be rejected now, not after the sender was told that it is stored.
func (s *Store) checkDeliverable(m message.Message, topic string, isNew bool) error {
	if _, ok := m.Properties.Get(message.PropInnerNum); ok && s.opts.IsBatchTopic(topic) {
		return illegal(message.PropInnerNum, "stands in a delayed message")
	}
	if len(topic) > len(m.Topic) {
		m.Topic = topic
	}
	if !m.StoreHost.IsValid() {
		m.StoreHost = s.opts.StoreHost
	}
	if s.opts.LightQueues && message.AllowsLightQueues(topic) {
		if names, ok := m.Properties.Get(message.PropInnerMultiDispatch); ok { // delivery adds an offset for each
			offsets := strings.Repeat("9999999999,", 1+strings.Count(names, string(message.LightQueueSep)))
			m.Properties += message.Properties("\x02" + message.PropInnerMultiQueueOffset + "\x01" + offsets)
		}
	}
	size, err := s.encoderFor(&m, isNew).RecordSize(&m)
	if err == nil && int64(size+message.BlankSize) > s.log.FileSize() {
		return illegal("body", "makes a record of %d bytes at its delivery, and log files have %d", size, s.log.FileSize())
	}
	return err
}
