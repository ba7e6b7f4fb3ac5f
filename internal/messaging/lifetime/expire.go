package lifetime

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/store"
)

// reserveInterval is how often the topics with a short reserve.time are purged.
const reserveInterval = time.Minute

// leftOutInterval is how often missing messages are expired. It is shorter, because their readers wait.
const leftOutInterval = 5 * time.Second

// Run ends the messages that are older than their topic's reserve.time while the broker is the
// master, until ctx ends. Slaves repeat these purges, and never go by their own clocks.
func (k *Keeper) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { k.archiveRetries(ctx) })
	loops.Go(func() { k.renewKeptForSlaves(ctx) })
	loops.Go(func() { k.watchReaders(ctx) })
	loops.Go(func() {
		var failures base.RefusalLog
		for base.Sleep(ctx, leftOutInterval) {
			if err := k.expireLeftOut(); err != nil {
				failures.Note(k.env.Log, slog.LevelWarn, statefile.LeftOut.Name, "cannot save what this replica is missing from the log", "err", err)
			}
		}
	})
	for base.Sleep(ctx, reserveInterval) {
		if err := k.expire(ctx); err != nil && ctx.Err() == nil {
			k.env.Log.Warn("the expiry of messages by reserve.time is incomplete", "err", err)
		}
	}
}

// watchReaders counts present members as readers, also those that are too busy to ask for more. An hour after the start and
// then once a day, it logs the topics without a group.
func (k *Keeper) watchReaders(ctx context.Context) {
	logAt := time.Now().Add(time.Hour)
	for base.Sleep(ctx, time.Minute) {
		if !k.env.IsMaster() {
			continue
		}
		k.env.Offsets.ReviewAbsences(k.env.Subscribes)
		if !time.Now().Before(logAt) {
			logAt = time.Now().Add(24 * time.Hour)
			k.logTopicsWithoutGroup()
		}
	}
}

// expire purges the messages that are older than their topic's short reserve.time, up to the first one that a group
// with keep.unread has not consumed.
func (k *Keeper) expire(ctx context.Context) error {
	if k.MayDelete(ctx, Grounds{Shared: true}) != nil {
		return nil
	}
	topics := k.shortLived()
	if len(topics) == 0 {
		return nil
	}
	restoredAt, err := k.env.RestoredAt()
	if err != nil {
		return err
	}
	now, unread := k.trustedNow(), k.findKeptBySetting()
	var due []store.Purge
	var errs []error
	for topic, hours := range topics {
		if PausesExpiry(restoredAt, now, hours, k.env.Store.Tuning().Reserved) || k.keepsArchived(topic) {
			continue
		}
		p := store.Purge{Topic: topic, Before: now - hours*time.Hour.Milliseconds(), KeepFrom: new(unread.from(topic)), ByAge: true}
		// Asking for each topic keeps one that cannot be read from stopping the others.
		if n, err := k.env.Store.Purgeable(ctx, p); err != nil {
			errs = append(errs, err)
		} else if n > 0 {
			due = append(due, p)
		}
	}
	if len(due) > 0 {
		errs = append(errs, k.env.Administer(ctx, func() error {
			// The search may have taken long, and the role or the clock may have changed meanwhile.
			if err := k.MayDelete(ctx, Grounds{Shared: true, DueAt: now}); err != nil {
				return err
			}
			// So may a retention, and a restore may have brought the messages back.
			hours := k.shortLived()
			due = slices.DeleteFunc(due, func(p store.Purge) bool { return hours[p.Topic] != topics[p.Topic] })
			_, err := k.env.Purge(ctx, due...)
			return err
		}))
	}
	return errors.Join(errs...)
}

// shortLived returns the hours of the topics whose messages end before their log file does.
func (k *Keeper) shortLived() map[string]int64 {
	topics, reserved := make(map[string]int64), k.env.Store.Tuning().Reserved
	for _, name := range k.env.Topics.WithRetention() {
		if config, ok := k.env.Topics.Get(name); ok && !k.env.Topics.IsSystem(name) {
			if p := PolicyOf(config, reserved); p.Shorter {
				topics[name] = p.Hours
			}
		}
	}
	return topics
}

// keepsArchived reports whether a group with keep.unread still needs a message of a topic that has
// left the log. Any purge of the log would end that message too, because it is older.
func (k *Keeper) keepsArchived(topic string) bool {
	return slices.ContainsFunc(k.env.Store.TopicQueues(topic), func(q store.QueueInfo) bool {
		return k.env.FirstOffset(topic, q.QueueID) < q.MinOffset && k.KeptOffset(topic, q.QueueID) < q.MinOffset
	})
}
