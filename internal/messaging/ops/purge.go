package ops

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// reserveInterval is how often the messages end that are older than their topic's reserve.time.
const reserveInterval = time.Minute

// PurgeTopic ends the messages of a topic that were stored before a time in ms, whether or not
// groups have read them, and returns their number; see store.Store.Purge. With dryRun it only counts.
func (b *Broker) PurgeTopic(ctx context.Context, topic string, before int64, dryRun bool) (messages int64, err error) {
	switch {
	case b.env.Topics.IsSystem(topic):
		return 0, errorf(ErrInvalid, "topic %s is the broker's own and cannot be purged", topic)
	case message.IsLight(topic):
		return 0, errorf(ErrInvalid, "%s is an LMQ; purge the topic that its messages were sent to", topic)
	}
	if _, err := b.Topic(topic); err != nil {
		return 0, err
	}
	// A message that was acknowledged before this call may not be in its queue yet.
	waiting, cancel := context.WithTimeout(ctx, positionWait)
	defer cancel()
	_ = b.env.Store.WaitDispatched(waiting) // what takes longer waits for a slave, and is not acknowledged
	purge := store.Purge{Topic: topic, Before: before}
	if dryRun {
		return b.env.Store.Purgeable(ctx, purge)
	}
	err = b.Administer(ctx, func() (err error) {
		if messages, err = b.env.Store.Purge(ctx, purge); messages > 0 {
			b.env.Log.Info("topic purged", "topic", topic, "messages", messages)
		}
		return err
	})
	return messages, err
}

// ExpireTopics ends the messages that are older than their topic's reserve.time while the broker
// is the master, until ctx ends. Slaves repeat these purges, and never go by their own clocks.
func (b *Broker) ExpireTopics(ctx context.Context) {
	tooLong := make(map[string]bool)
	for base.Sleep(ctx, reserveInterval) {
		if b.pops.CheckStarted() != nil { // the messages in flight, which a group may keep, are not known
			continue
		}
		if err := b.expireTopics(ctx, tooLong); err != nil && ctx.Err() == nil {
			b.env.Log.Warn("the expiry of messages by reserve.time is incomplete", "err", err)
		}
	}
}

// expireTopics warns of each topic once that it adds to tooLong.
func (b *Broker) expireTopics(ctx context.Context, tooLong map[string]bool) error {
	topics := b.env.Topics.ReserveTimes()
	if len(topics) == 0 {
		return nil
	}
	now, unread := b.env.Now(), b.keptUnread()
	var due []store.Purge
	var errs []error
	for topic, hours := range topics {
		if hours > b.reservedHours() && !tooLong[topic] {
			tooLong[topic] = true
			b.env.Log.Warn("the topic's reserve.time is above fileReservedTime, after which its messages expire", "topic", topic, "hours", hours)
		}
		if hours >= b.reservedHours() {
			continue
		}
		p := store.Purge{Topic: topic, Before: now - hours*time.Hour.Milliseconds(), KeepFrom: new(unread.of(topic))}
		// Asking for each topic keeps one that cannot be read from stopping the others.
		if n, err := b.env.Store.Purgeable(ctx, p); err != nil {
			errs = append(errs, err)
		} else if n > 0 {
			due = append(due, p)
		}
	}
	if len(due) > 0 {
		errs = append(errs, b.Administer(ctx, func() error {
			_, err := b.env.Store.Purge(ctx, due...)
			return err
		}))
	}
	return errors.Join(errs...)
}

// reservedHours returns fileReservedTime.
func (b *Broker) reservedHours() int64 {
	reserved := b.env.Store.Tuning().Reserved
	if reserved < 0 { // for ever
		return math.MaxInt32
	}
	return int64(reserved / time.Hour)
}

// checkReserveTime refuses an update that asks to keep messages for longer than the log does. A
// tool may repeat what a topic already has.
func (b *Broker) checkReserveTime(update *remoting.TopicConfig) error {
	value := update.Attributes["+"+metadata.AttrReserveTime]
	if old, ok := b.env.Topics.Get(update.TopicName); ok && old.Attributes[metadata.AttrReserveTime] == value {
		return nil
	}
	if most := b.reservedHours(); metadata.HoursOf(value) > most && most < math.MaxInt32 {
		return errorf(ErrInvalid, "attribute %s=%s is not supported: no topic keeps its messages for longer than fileReservedTime, %d hours",
			metadata.AttrReserveTime, value, most)
	}
	return nil
}

// isPurged reports whether the log still has the message at an offset, and a purge has ended it.
func (b *Broker) isPurged(topic string, queueID int32, offset message.QueueOffset) bool {
	if !b.env.Store.HasPurged(topic) {
		return false
	}
	_, err := b.env.Store.PhysicalOffsetOf(topic, queueID, offset)
	return errors.Is(err, store.ErrPurged)
}

// FirstUnpurged returns offset or, if a purge has ended the message there, the first one that a
// queue has. Offsets that only retention has passed stay as they are, as in RocketMQ.
func (b *Broker) FirstUnpurged(topic string, queueID int32, offset int64) int64 {
	if offset < 0 || !b.env.Store.HasPurged(topic) {
		return offset
	}
	first, _ := b.QueueRange(topic, queueID)
	return max(offset, int64(first))
}
