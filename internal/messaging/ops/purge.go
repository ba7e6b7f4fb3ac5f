package ops

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
)

// PurgeWithRetries is changes.Editor.Purge, and also ends the retries of the purged messages. It returns the numbers of both.
func (b *Broker) PurgeWithRetries(ctx context.Context, p archived.Purge) (messages, retries int64, err error) {
	// A purge takes time. What a group pops meanwhile may be a message that stays, so its retry stays too.
	began := b.env.Now()
	before := make(map[string]int64) // by group; the purge makes the times of its messages unknown
	for _, group := range b.env.Offsets.Groups(p.Topic) {
		if before[group] = min(p.Before, began); b.hasReadOnlyBefore(group, p.Topic, p.Before) {
			before[group] = began
		}
	}
	var pulledBeforeErasure int64 // no read finds them afterwards
	if p.Erase && !p.DryRun {
		preview := p
		preview.DryRun = true
		pulledBeforeErasure, _ = b.endPullRetries(ctx, b.env.Offsets.Groups(p.Topic), b.purgedRetries(preview, began), nil) // the second call reports an error
	}
	if messages, err = b.changes.Purge(ctx, p); err != nil || b.pops.CheckStarted() != nil {
		return messages, 0, err
	}
	retried := newRetriedOriginals(b, p.Topic)
	var addPulled func(group, uniqKey string)
	if mayComeBack := !p.DryRun && !p.Erase; mayComeBack {
		addPulled = func(group, uniqKey string) { retried.add(ctx, group, uniqKey) }
		for group := range before {
			retried.addPopped(ctx, group)
		}
		b.undo.NoteRetried(p.Topic, retried.first)
	}
	for group, at := range before {
		n, failure := b.pops.EndRetries(group, p.Topic, at, p.DryRun)
		retries, err = retries+n, errors.Join(err, failure)
	}
	if !p.DryRun {
		err = errors.Join(err, b.pops.EndPurged(p.Topic))
	}
	if err == nil && retries > 0 && !p.DryRun {
		err = b.awaitPopWrites(ctx)
	}
	pulled, failure := b.endPullRetries(ctx, b.env.Offsets.Groups(p.Topic), b.purgedRetries(p, began), addPulled)
	b.undo.NoteRetried(p.Topic, retried.first)
	retries, err = retries+max(pulled, pulledBeforeErasure), errors.Join(err, failure)
	if errors.Is(err, base.ErrDiskFull) && retries == 0 { // the purge is what frees the disk, and its messages come no more
		return messages, 0, nil
	}
	if err != nil {
		err = fmt.Errorf("topic %s is purged, but retries of its messages may still come; repeat the purge: %w", p.Topic, err)
	}
	return messages, retries, err
}

// purgedRetries says which retries of groups that pull are covered by a purge that began at a time.
func (b *Broker) purgedRetries(p archived.Purge, began int64) waitwire.RetryEnd {
	r := waitwire.RetryEnd{Topic: p.Topic, DryRun: p.DryRun}
	switch {
	case p.Before != math.MaxInt64:
		r.Before = max(min(p.Before, began), 1)
	case !p.DryRun:
		r.Next = make(map[int32]int64)
		for _, q := range b.env.Store.TopicQueues(p.Topic) {
			r.Next[q.QueueID] = int64(q.MinOffset)
		}
	}
	return r
}

// hasReadOnlyBefore reports whether all that a group has read of a topic is known to have been stored before a time in ms.
func (b *Broker) hasReadOnlyBefore(group, topic string, before int64) bool {
	for id, next := range b.env.Offsets.Queues(group, topic) {
		if stored, err := b.env.Store.StoreTimeAt(topic, id, message.QueueOffset(next-1)); next > 0 && (err != nil || stored >= before) {
			return false
		}
	}
	return true
}
