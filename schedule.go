package gantry

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/consumequeue"
	"github.com/gantrymq/gantry/internal/timer"
	"github.com/gantrymq/gantry/message"
)

// delay turns m into a record of the schedule topic if its DELAY property is a level
// above 0, and otherwise leaves it to wrapTimer.
func (s *Store) delay(m *message.Message, isNew bool) (timerDue int64, err error) {
	level, err := m.DelayLevel()
	if err != nil {
		return 0, illegal(message.PropDelay, "%v", err)
	}
	if level <= 0 {
		return s.wrapTimer(m, isNew)
	}
	if m.Topic == message.ScheduleTopic {
		return 0, nil
	}
	// Check the message as it will be delivered: a topic that is too long must
	// be refused now, not after the sender was told that it is stored.
	if _, err := s.encoder.RecordSize(m); err != nil {
		return 0, err
	}
	m.Properties = timer.WithoutRequest(m.Properties) // the level overrides a timer
	if top := s.delays.Max(); level > top {
		level = top
		m.Properties = m.Properties.Set(message.PropDelay, strconv.Itoa(level))
	}
	m.Properties = m.Properties.
		Set(message.PropRealTopic, m.Topic).
		Set(message.PropRealQueueID, strconv.Itoa(int(m.QueueID)))
	m.Topic, m.QueueID = message.ScheduleTopic, int32(level-1)
	return 0, nil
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
	alarm := time.NewTimer(0)
	defer alarm.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.arrived:
		case <-alarm.C:
		}
		wait := d.deliverDue(ctx)
		if wait < 0 {
			alarm.Stop() // nothing is waiting: the next arrival wakes us
			continue
		}
		alarm.Reset(min(wait, scheduleCheck))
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
	err = d.s.putDelayed(ctx, &real)
	if errors.Is(err, ErrMessageIllegal) || errors.Is(err, ErrPropertiesSizeExceeded) {
		d.s.reportDamage(fmt.Errorf("delayed message at %d cannot be delivered: %w", at, err))
		return nil
	}
	return err
}

// putDelayed appends a message whose delay is over, or the rolled copy of a timer.
func (s *Store) putDelayed(ctx context.Context, m *message.Message) error {
	if m.Body == nil {
		m.Body = []byte{}
	}
	props := m.Properties.Reserved()
	res, err := s.put(ctx, m, &props, false)
	if err == nil && s.opts.Events.Delivered != nil && m.Topic != message.TimerTopic {
		s.opts.Events.Delivered(m.Topic, res.Size)
	}
	return err
}
