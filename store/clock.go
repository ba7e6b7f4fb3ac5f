package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/message"
)

// This file is about store times that a wrong clock has given. Package storetime has the design.

// repeatInterval is how often a leader looks whether its log still has the corrections.
const repeatInterval = time.Minute

// CorrectTimes makes new messages get the clock's time again, if the store times are ahead of it
// (Stats.TimesAhead). It returns by how much they were. Earlier messages keep the times in their
// records; for OffsetByTime, Purge and Clean they count as stored by now. A timer whose delay
// was added to the wrong clock is replaced by one with the true time.
//
// Call it only when the clock is known to be right. With a clock that is behind, all messages would
// count as older than they are, and expire early.
func (s *Store) CorrectTimes(ctx context.Context) (ahead time.Duration, err error) {
	if err := s.mayChange(); err != nil {
		return 0, err
	}
	if ahead = s.times.Lead(); ahead == 0 && len(s.times.Corrected()) == 0 {
		return 0, nil
	}
	s.watchTimes() // the file tells recovery that the times may fall
	timeOf := s.ExpiryTimes()
	if ahead > 0 { // otherwise an earlier call may have ended before the timers
		run := [1]PutItem{{Message: s.times.Correction()}}
		if s.putOne(ctx, &run, correction); run[0].Err != nil {
			return 0, fmt.Errorf("correct the store times: %w", run[0].Err)
		}
		s.opts.Logger.Warn("store times were corrected to the clock's", "ahead", ahead.Round(time.Second).String(), "physicalOffset", run[0].Result.PhysicalOffset)
	}
	return ahead, errors.Join(s.correctTimers(ctx, timeOf), s.log.Flush(ctx))
}

// A TimeOf returns the time in ms for which the record at a position counts, given its store time.
// The two differ only after a clock was wrong.
type TimeOf func(at message.PhysicalOffset, stored int64) int64

// SearchTimes returns the times by which OffsetByTime goes. Unlike store times, they do not fall
// where CorrectTimes was called. They also hold for records that have left the log.
func (s *Store) SearchTimes() TimeOf { return s.times.Corrected().Of }

// SearchTimeAt returns the time in ms by which OffsetByTime finds the message at a queue offset.
func (s *Store) SearchTimeAt(topic string, queueID int32, off message.QueueOffset) (int64, error) {
	at, err := s.PhysicalOffsetOf(topic, queueID, off)
	if err != nil {
		return 0, err
	}
	stored, err := s.StoreTimeAt(topic, queueID, off)
	return s.SearchTimes()(at, stored), err
}

// ExpiryTimes is SearchTimes for telling the age of records. While the store times are ahead of the
// clock, a record counts as stored when this store first saw it. The result holds for the clock as it
// is now, so it must not be kept.
func (s *Store) ExpiryTimes() TimeOf { return s.times.ForExpiry().Of }

func (s *Store) openTimes() (err error) {
	s.times, err = storetime.Open(storetime.Env{
		FS: s.fs, Dir: s.dir, Now: s.opts.Now, Logger: s.opts.Logger,
		LastTime: s.log.LastStoreTime, FileTimeBy: s.fileTimeBy, Range: s.Range, Dispatched: s.dispatcher.To, Newest: s.newestCorrection, Read: s.MessageAt, Damage: s.reportDamage,
		HadAny: func() bool {
			q := s.queues.Get(storetime.Topic, 0)
			return q != nil && q.Max() > 0
		},
	}, s.warn)
	return err
}

// fileTimeBy implements storetime.Env.FileTimeBy. A file that cannot be read tells nothing.
func (s *Store) fileTimeBy(ms int64) (latest int64) {
	for _, f := range s.log.Files() {
		if t, err := s.log.StoreTimeOfFile(f.Start); err == nil && t <= ms {
			latest = max(latest, t)
		}
	}
	return latest
}

func (s *Store) newestCorrection() message.PhysicalOffset {
	q := s.queues.Get(storetime.Topic, 0)
	if q == nil || q.Max() <= q.Min() {
		return -1
	}
	p, err := q.PlaceAt(q.Max() - 1)
	if err != nil || !p.Valid() || p.Physical < s.log.Min() {
		return -1 // the next call looks again
	}
	return p.Physical
}

// watchTimes only reports its error, because retention has to continue when the disk is full.
func (s *Store) watchTimes() {
	if err := s.times.Watch(); err != nil {
		s.reportWriteError("the ages of messages", err)
	}
}

// repeatCorrections keeps the corrections in the log until ctx ends, for followers that join later.
func (s *Store) repeatCorrections(ctx context.Context) {
	last := message.PhysicalOffset(-1) // it is not in its queue before the followers have confirmed it
	base.Every(ctx.Done(), repeatInterval, func() {
		m := s.times.Repetition()
		if m == nil || last >= s.log.Min() {
			return
		}
		run := [1]PutItem{{Message: m}}
		if s.putOne(ctx, &run, afterDelay); run[0].Err == nil { // after an error, the next round tries again
			last = run[0].Result.PhysicalOffset
		}
	})
}

// checkNotCorrection keeps other messages out of the topic of the corrections. A copy from another
// log would make the messages of this one count as old.
func checkNotCorrection(topic string) error {
	if topic == storetime.Topic {
		return illegal("topic", "%s is written only by the store itself", topic)
	}
	return nil
}
