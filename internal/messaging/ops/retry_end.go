package ops

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/retries"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Endings returns the part that knows which retries of groups that pull have ended.
func (b *Broker) Endings() *retries.Endings { return b.endings }

// EndRetries ends the retries that a seek covers, and counts them. It is as durable as a send.
// A full disk leaves them all.
func (b *Broker) EndRetries(ctx context.Context, r waitwire.RetryEnd) (waitwire.Ended, error) {
	if r.Group == "" || r.Topic == "" {
		return waitwire.Ended{}, errorf(ErrInvalid, "name the group and the topic whose retries are to end")
	}
	if err := b.checkMaster(); err != nil {
		return waitwire.Ended{}, err
	}
	n, err := b.endPullRetries(ctx, []string{r.Group}, r, nil)
	if errors.Is(err, base.ErrDiskFull) { // the seek is what frees the disk
		b.env.Log.Warn("the disk is full, so a seek leaves retries; repeat it when there is room", "group", r.Group, "topic", r.Topic, "retries", n)
		return waitwire.Ended{Left: n}, nil
	}
	return waitwire.Ended{Count: n}, err
}

// endPullRetries is EndRetries for several groups in place of r.Group. Unless visit is nil, it gets each retry that counts.
func (b *Broker) endPullRetries(ctx context.Context, groups []string, r waitwire.RetryEnd, visit func(group, uniqKey string)) (n int64, err error) {
	// The end of the log is read first. A message that comes after the look at the queues then fails too late to be covered.
	failedBefore, storedBefore := b.logEnd(), r.Before
	if storedBefore == 0 {
		if storedBefore, err = b.earliestOf(r.Topic, r.Next); err != nil {
			return n, err
		}
	}
	var endings []retries.Ending
	for _, group := range groups {
		if _, hasRetries := b.env.Topics.Get(metadata.RetryTopic(group)); hasRetries {
			endings = append(endings, retries.Ending{Group: group, Topic: r.Topic, StoredBefore: storedBefore, FailedBefore: failedBefore})
		}
	}
	if len(endings) == 0 {
		return n, nil
	}
	b.lookup.AwaitDispatch(ctx)
	type retry struct{ group, uniqKey string }
	var found []retry // visit may read the log, which must not hold up the timers
	err = b.endings.EachToEnd(ctx, b.env.Offsets, endings, func(group, uniqKey string) {
		n++
		if visit != nil {
			found = append(found, retry{group, uniqKey})
		}
	})
	for _, x := range found {
		visit(x.group, x.uniqKey)
	}
	if err != nil || r.DryRun {
		return n, err
	}
	// The marks are stored also if the count is 0, since it can miss a retry that is being sent back.
	err = b.storeMarks(ctx, endings)
	if errors.Is(err, base.ErrDiskFull) && n == 0 {
		return n, nil
	}
	return n, err
}

// earliestOf returns the earliest store time of the messages at some offsets of a topic, or math.MaxInt64 if there are none yet.
func (b *Broker) earliestOf(topic string, offsets map[int32]int64) (int64, error) {
	earliest := int64(math.MaxInt64)
	for id, off := range offsets {
		if message.QueueOffset(off) >= b.env.Store.QueueEnd(topic, id) {
			continue
		}
		stored, err := b.env.Store.StoreTimeAt(topic, id, message.QueueOffset(off))
		if err != nil {
			return 0, fmt.Errorf("read the message at offset %d of queue %d of topic %s: %w", off, id, topic, err)
		}
		earliest = min(earliest, stored)
	}
	return earliest, nil
}

// storeMarks returns when the endings are safe and in effect.
func (b *Broker) storeMarks(ctx context.Context, endings []retries.Ending) error {
	_, err := b.replicate(ctx, func() (store.PutResult, error) {
		for _, e := range endings {
			mark := e.Mark()
			mark.BornTimestamp, mark.BornHost = b.env.Now(), b.env.StoreHost
			if _, err := b.env.Store.PutAside(mark); err != nil {
				return store.PutResult{}, err
			}
		}
		return b.flushLogEnd(ctx)
	})
	if err == nil {
		err = b.env.Store.WaitDispatched(ctx)
	}
	for _, e := range endings {
		b.retries.Arrived(metadata.RetryTopic(e.Group))
	}
	return err
}
