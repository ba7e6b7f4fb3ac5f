package gantry

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// timerProps ask for a delay of any length. The first one present counts.
var timerProps = []string{message.PropTimerDelaySec, message.PropTimerDelayMS, message.PropTimerDeliverMS}

// Properties of RocketMQ's timer.
const (
	propTimerOut    = "TIMER_OUT_MS"      // the message has been through the timer
	propTimerCancel = "TIMER_DEL_UNIQKEY" // the message cancels another one
)

// checkTimer refuses a message that still has to wait for a timer, which this
// store lacks. A message whose time is over is an ordinary one, and so is a
// retry or dead letter: it has been consumed before.
func (s *Store) checkTimer(m *message.Message) error {
	_, fired := m.Properties.Get(propTimerOut)
	if fired || strings.HasPrefix(m.Topic, message.RetryPrefix) || strings.HasPrefix(m.Topic, message.DLQPrefix) {
		return nil
	}
	for _, name := range timerProps {
		text, ok := m.Properties.Get(name)
		if !ok {
			continue
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return illegal("properties", "%s=%q is not a number", name, text)
		}
		waits := n > 0
		if name == message.PropTimerDeliverMS {
			waits = n > s.opts.Now()
		}
		if waits {
			return illegal(name, "asks for a delay of its own length; this store has delay levels only")
		}
		if _, cancels := m.Properties.Get(propTimerCancel); cancels {
			return illegal("properties", "%s cancels a timer whose time is over", propTimerCancel)
		}
		break
	}
	return nil
}

// scheduled returns m, or, if its DELAY property is a level above 0, a copy for
// the schedule topic, which it writes to space.
func (s *Store) scheduled(m *message.Message, space *message.Message) (*message.Message, error) {
	level, err := m.DelayLevel()
	if err != nil {
		return nil, illegal(message.PropDelay, "%v", err)
	}
	if level <= 0 {
		return m, s.checkTimer(m)
	}
	if m.Topic == message.ScheduleTopic {
		return m, nil
	}
	// Check the message as it will be delivered: a topic that is too long must
	// be refused now, not after the sender was told that it is stored.
	if _, err := s.encoder.RecordSize(m); err != nil {
		return nil, err
	}
	*space = *m
	for _, name := range timerProps { // the level overrides a timer
		space.Properties = space.Properties.Delete(name)
	}
	if top := s.delays.Max(); level > top {
		level = top
		space.Properties = space.Properties.Set(message.PropDelay, strconv.Itoa(level))
	}
	space.Properties = space.Properties.
		Set(message.PropRealTopic, m.Topic).
		Set(message.PropRealQueueID, strconv.Itoa(int(m.QueueID)))
	space.Topic, space.QueueID = message.ScheduleTopic, int32(level-1)
	return space, nil
}

// scheduler delivers the messages of the schedule topic when their time has
// come (RocketMQ: ScheduleMessageService). Delivery is at least once: a copy that
// a power cut takes back is made again.
type scheduler struct {
	s       *Store
	arrived chan struct{} // a message has come into the schedule topic
	levels  []int         // those that have a queue, or may get one; not changed after load

	mu      sync.Mutex
	offsets map[int]message.QueueOffset // level -> the next to deliver
	saved   map[int]message.QueueOffset // the offsets in the file
	version int64                       // of the file

	// After load only the goroutine that delivers uses these.
	doubts   map[int]*doubt         // by level
	startEnd message.PhysicalOffset // the end of the log at the start
}

const (
	// scheduleRetryPause is the pause after a delivery that failed.
	scheduleRetryPause = 100 * time.Millisecond
	// scheduleCheck bounds the time that a change of the system clock goes
	// unnoticed.
	scheduleCheck = time.Second
)

// notify wakes the scheduler for a new message in the schedule topic.
func (d *scheduler) notify() {
	base.Signal(d.arrived)
}

// run delivers until ctx ends.
func (d *scheduler) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.arrived:
		case <-timer.C:
		}
		wait := d.deliverDue(ctx)
		if wait < 0 {
			timer.Stop() // nothing is waiting: the next arrival wakes us
			continue
		}
		timer.Reset(min(wait, scheduleCheck))
	}
}

// deliverDue delivers the due messages of all levels and returns the time until
// the next one is due; negative if none is waiting.
func (d *scheduler) deliverDue(ctx context.Context) time.Duration {
	next := time.Duration(-1)
	for _, level := range d.levels {
		wait, err := d.deliverLevel(ctx, level)
		if err != nil {
			if ctx.Err() != nil {
				return -1
			}
			d.s.reportWriteError("delivery of delayed messages", err)
			wait = scheduleRetryPause
		}
		if wait >= 0 && (next < 0 || wait < next) {
			next = wait
		}
	}
	return next
}

// deliverLevel is deliverDue for one level.
func (d *scheduler) deliverLevel(ctx context.Context, level int) (time.Duration, error) {
	q := d.s.queues.Get(message.ScheduleTopic, int32(level-1))
	if q == nil {
		return -1, nil
	}
	off := d.next(level, q)
	for ; off < q.Max(); off++ {
		if ctx.Err() != nil {
			return -1, ctx.Err()
		}
		u, err := placeAt(q, off)
		if err != nil {
			return -1, err
		}
		if u.Valid() {
			if wait := d.wait(level, q, u); wait > 0 {
				d.set(level, off)
				return time.Duration(wait) * time.Millisecond, nil
			}
			if !d.deliveredBefore(level, q, off) {
				if err := d.deliver(ctx, u.Physical); err != nil {
					return -1, err
				}
			}
			d.set(level, off+1)
		}
	}
	d.set(level, off)
	return -1, nil
}

// wait returns the remaining delay of a message in ms. If that exceeds the
// message's whole delay, the clock was set back, and the message is due at once.
func (d *scheduler) wait(level int, q *consumequeue.Queue, u place) int64 {
	due := int64(d.s.unitTags(q, u.Unit))
	wait := due - d.s.opts.Now()
	if wait <= 0 || wait <= d.s.delays.Delay(level) {
		return wait
	}
	// The level may have had a longer delay when the message was stored.
	if stored, err := d.s.storeTime(u.Physical); err != nil || wait > due-stored {
		return 0
	}
	return wait
}

func (d *scheduler) set(level int, off message.QueueOffset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now, known := d.offsets[level]; !known || off > now {
		d.offsets[level] = off
	}
}

// deliver appends the message at a position to its own topic. A message that
// cannot be read, or never could have been stored, is reported and skipped: it
// must not hold up the others.
func (d *scheduler) deliver(ctx context.Context, at message.PhysicalOffset) error {
	m, err := d.s.MessageAt(at)
	if errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNotFound) {
		d.s.reportDamage(fmt.Errorf("delayed message lost: %w", err))
		return nil
	}
	if err != nil {
		return err
	}
	real := m.Message
	topic, _ := m.Properties.Get(message.PropRealTopic)
	id, _ := m.Properties.Get(message.PropRealQueueID)
	queueID, err := strconv.ParseInt(id, 10, 32)
	if err != nil || checkNames(topic, int32(queueID)) != nil {
		d.s.reportDamage(fmt.Errorf("delayed message at %d names no topic to deliver to: %s=%q %s=%q", at, message.PropRealTopic, topic, message.PropRealQueueID, id))
		return nil
	}
	real.Topic, real.QueueID = topic, int32(queueID)
	// A consumer that forwards the message with its properties must not delay it again.
	real.Properties = real.Properties.Delete(message.PropDelay).Delete(message.PropRealTopic).Delete(message.PropRealQueueID)
	if real.Body == nil {
		real.Body = []byte{}
	}
	props := real.Properties.Reserved()
	res, err := d.s.put(ctx, &real, &props, false)
	if err != nil {
		if errors.Is(err, ErrMessageIllegal) || errors.Is(err, ErrPropertiesSizeExceeded) {
			d.s.reportDamage(fmt.Errorf("delayed message at %d cannot be delivered: %w", at, err))
			return nil
		}
		return err
	}
	if d.s.opts.Events.Delivered != nil {
		d.s.opts.Events.Delivered(topic, res.Size)
	}
	return nil
}
