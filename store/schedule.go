package store

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/delay"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

// delay turns m into a record of the schedule topic if its DELAY property is a level
// above 0, and otherwise leaves it to wrapTimer.
func (s *Store) delay(m *message.Message, isNew bool) (timerDue int64, err error) {
	level, err := m.DelayLevel()
	if err != nil {
		return 0, err
	}
	if level <= 0 {
		return s.wrapTimer(m, isNew)
	}
	if m.Topic == message.ScheduleTopic {
		return 0, nil
	}
	// Check the message as it will be delivered: a topic that is too long must
	// be rejected now, not after the sender was told that it is stored.
	if err := s.checkDeliverable(*m, m.Topic, isNew); err != nil {
		return 0, err
	}
	m.Properties = timer.WithoutRequest(m.Properties) // the level overrides a timer
	if top := s.format.delays.Max(); level > top {
		level = top
		m.Properties = m.Properties.Set(message.PropDelay, strconv.Itoa(level))
	}
	m.Properties = m.Properties.
		Set(message.PropRealTopic, m.Topic).
		Set(message.PropRealQueueID, strconv.Itoa(int(m.QueueID)))
	m.Topic, m.QueueID = message.ScheduleTopic, int32(level-1)
	return 0, nil
}

func (s *Store) loadScheduler() *delay.Scheduler {
	return delay.Load(delay.Env{
		FS: s.fs, Dir: s.dir, Queues: s.queues, Levels: s.format.delays, DropLevel: s.opts.DropDelayLevel,
		CleanStop: s.recovery.CleanStop, Idle: s.opts.NoDelay || s.opts.NoDelivery, Follows: s.opts.Follower,
		Now: s.opts.Now, LogEnd: s.log.End, Read: s.readDelayed, Ahead: s.log.Ahead(), StoreTime: s.storeTime,
		IsCorrected: func(at message.PhysicalOffset, stored int64) bool { return s.SearchTimes()(at, stored) < stored },
		Put:         s.putDelayed, Search: s.traceDelivery, Damage: s.reportDamage, Deleted: s.reportDeletedDelays,
		Failed: func(err error) { s.reportWriteError("delivery of delayed messages", err) },
	}, s.warn)
}

// reportDeletedDelays reports delayed messages or timers whose log files are gone. Nothing is corrupt then.
func (s *Store) reportDeletedDelays(count int64) {
	s.opts.Logger.Error("delayed messages were deleted with their commit log files before they were due", "messages", count,
		"fix", "free the disk, or remove cleanFileForciblyEnable=true")
	if s.opts.Events.DelayedLost != nil {
		s.opts.Events.DelayedLost(count)
	}
}

// readDelayed reads the message of a unit of the schedule topic that is due. Errors are those of
// readQueued, and delay.ErrErased.
func (s *Store) readDelayed(q *consumequeue.Queue, p consumequeue.Place) (message.Ext, error) {
	v, _, err := s.readQueued(q, p, nil)
	if err == nil && s.hasCorruptTime(q, p, &v) {
		err = q.Discard(p) // if nothing rebuilds the unit, an early delivery is better than none
	}
	if err != nil {
		return message.Ext{}, fmt.Errorf("message at %d: %w", p.Physical, err)
	}
	erased, err := s.erasuresIn(message.ScheduleTopic)
	if err != nil {
		return message.Ext{}, err
	}
	if erased.CoversView(&v) {
		return message.Ext{}, delay.ErrErased
	}
	return v.Decode(), nil
}

// hasCorruptTime reports whether the time of delivery in a unit of the schedule topic cannot be that of its
// record. The level may have had another delay, but all delays are whole seconds.
func (s *Store) hasCorruptTime(q *consumequeue.Queue, p consumequeue.Place, v *message.View) bool {
	due := q.TagsOf(p.Unit)
	if due == AnyTags || due == v.TagsCode(s.format.delays.Delay) || !v.HasPropertyCRC() {
		return false
	}
	delay := int64(due) - v.StoreTimestamp
	return delay < 0 || delay%1000 != 0
}

// putDelayed appends a message whose delay is over, or the rolled copy of a timer.
func (s *Store) putDelayed(ctx context.Context, m *message.Message) error {
	if err := cmp.Or(checkNames(m.Topic, m.QueueID), checkNotCorrection(m.Topic)); err != nil {
		return err
	}
	if choose := s.opts.DeliveryQueue; choose != nil && m.Topic != message.TimerTopic {
		id, err := choose(ctx, m.Topic, m.QueueID)
		if err != nil {
			return err
		}
		m.QueueID = id
	}
	if m.Body == nil {
		m.Body = []byte{}
	}
	run := [1]PutItem{{Message: m}}
	s.putOne(ctx, &run, afterDelay)
	err := run[0].Err
	if err == nil && s.opts.Events.Delivered != nil && m.Topic != message.TimerTopic {
		s.opts.Events.Delivered(m.Topic, run[0].Result.Size)
	}
	return err
}

// DelayProgress says how far the messages of one delay level were delivered.
type DelayProgress struct {
	Level int
	Next  message.QueueOffset // the next to deliver, in queue Level-1 of the schedule topic
	End   message.QueueOffset // of that queue
}

// Delays returns the progress of each delay level that was ever used, and the
// version of the offsets as they were last saved.
func (s *Store) Delays() (levels []DelayProgress, version int64) {
	all, version := s.scheduler.Progress()
	for _, p := range all {
		levels = append(levels, DelayProgress(p))
	}
	return levels, version
}
