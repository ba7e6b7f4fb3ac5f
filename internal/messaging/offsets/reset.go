package offsets

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// ResetRequest moves a group's consumer offsets in a topic.
type ResetRequest struct {
	Group, Topic string
	QueueID      int32 // negative: all queues
	Offset       int64 // for one queue; negative: Timestamp decides
	Timestamp    int64 // ms; negative: the end
	// Force lets a reset that the consumers apply move an offset forward, which skips messages. A
	// reset that the broker applies always may, as in RocketMQ.
	Force bool
}

// ResetOffsets returns the new offsets by queue id. With UseServerSideResetOffset it
// applies them, and the next pull of each queue learns of it. Otherwise applied is
// false and the caller passes them on to the consumers. For a group that pops they are
// always applied, and its messages in flight in those queues count as acknowledged; but see pop.Tracker.Seek.
// For several consumers that broadcast they never are.
func (k *Keeper) ResetOffsets(req ResetRequest) (offsets map[int32]int64, applied bool, err error) {
	if !k.env.IsMaster() {
		return nil, false, opserr.ErrChangeAtMaster
	}
	popped, _ := popwire.Origin(req.Group, req.Topic)
	pops := k.env.Pops.Pops(req.Group, popped) || k.env.HasParent(req.Topic)
	applied = pops || settings.UseServerSideResetOffset.Of(k.env.Settings())
	req.Force = req.Force || applied
	// Only one pull of a queue learns of an applied reset, and each member that broadcasts has its own offsets.
	if g, _ := k.env.Members.Group(req.Group); !pops && g.Members > 1 && g.Broadcasts() {
		if g.PullsActively() {
			return nil, false, opserr.Errorf(opserr.ErrInvalid, "the pull consumers of group %s broadcast and keep their own offsets, which the broker cannot move; let each consumer seek by itself", req.Group)
		}
		applied = false
	}
	if offsets, err = k.resetTargets(req); err != nil {
		return nil, false, err
	}
	if !applied {
		for id, to := range offsets {
			k.env.BeginReset(req.Group, req.Topic, id)(to)
		}
		return offsets, false, nil
	}
	onlySkips := k.onlySkips(req, offsets)
	var failure error
	err = k.env.Administer(context.Background(), func() (unsaved error) {
		unsaved, failure = k.applyReset(req, offsets)
		return errors.Join(failure, unsaved)
	})
	isOnlyUnsaved := failure == nil && errors.Is(err, base.ErrDiskFull)
	switch {
	case isOnlyUnsaved && onlySkips:
		// Such a seek is what frees the disk. The offsets are saved with the next ones, as those of a commit are.
		// A crash before that only brings back the skipped messages that the log still has.
		k.env.Log.Warn("the disk is full, so a seek is saved when there is room", "group", req.Group, "topic", req.Topic)
	case isOnlyUnsaved:
		return nil, false, fmt.Errorf("group %s has moved, but a restart may undo that; free the disk and repeat the seek: %w", req.Group, err)
	case err != nil:
		return nil, false, err
	}
	return offsets, true, nil
}

// onlySkips reports whether a reset moves a group back in no queue.
func (k *Keeper) onlySkips(req ResetRequest, offsets map[int32]int64) bool {
	for id, to := range offsets {
		from, hasOffset := k.env.Offsets.Query(req.Group, req.Topic, id)
		if !hasOffset {
			_, end := k.env.Lookup.QueueRange(req.Topic, id)
			from = int64(end)
		}
		if to < from {
			return false
		}
	}
	return true
}

// applyReset moves a group in all queues, also if a full disk keeps that from being saved. It returns such an error as unsaved.
func (k *Keeper) applyReset(req ResetRequest, offsets map[int32]int64) (unsaved, failure error) {
	note := func(err error) (failure error) {
		if errors.Is(err, base.ErrDiskFull) {
			unsaved, err = err, nil
		}
		return err
	}
	for id, to := range offsets {
		moved := k.env.BeginReset(req.Group, req.Topic, id)
		err := k.env.Pops.Seek(req.Group, req.Topic, id, func() error {
			if !k.env.Offsets.AssignReset(req.Group, req.Topic, id, to) {
				return opserr.Errorf(metadata.ErrFull, "cannot seek in queue %d to offset %d", id, to)
			}
			return nil
		})
		if failure = note(err); failure != nil {
			return unsaved, failure
		}
		moved(to)
		k.env.Wake(req.Group, req.Topic, id)
	}
	// A crash must not undo the reset, nor keep the acks of a group that pops without its offsets.
	failure = note(k.env.Offsets.Save())
	return unsaved, failure
}

// resetTargets checks a reset and returns its offsets by queue id.
func (k *Keeper) resetTargets(req ResetRequest) (map[int32]int64, error) {
	topic, ok := k.env.Topics.Get(req.Topic)
	if !ok {
		return nil, opserr.Errorf(opserr.ErrNoTopic, "Topic %s does not exist", req.Topic)
	}
	group, ok := k.env.Groups.Use(req.Group)
	if !ok {
		return nil, opserr.Errorf(opserr.ErrNoGroup, "Group %s does not exist", req.Group)
	}
	if err := metadata.CheckResettable(group, req.Topic); err != nil {
		return nil, opserr.InvalidParameter(err)
	}
	if metadata.HasOwnOffsets(req.Group) {
		return nil, opserr.OwnOffsets(req.Group)
	}
	if m := k.env.Static.Get(req.Topic); m != nil && m.HasMoved() {
		return nil, opserr.Errorf(opserr.ErrInvalid, "queues of static topic %s have moved, and a seek would reach only their newest parts; start a new group at that time", req.Topic)
	}
	if req.QueueID >= topic.ReadQueueNums {
		return nil, opserr.Errorf(opserr.ErrOutOfRange, "queueId[%d] is illegal: topic %s has %d queues to read", req.QueueID, req.Topic, topic.ReadQueueNums)
	}
	table := make(map[int32]int64)
	for id := range topic.ReadQueueNums {
		if req.QueueID >= 0 && id != req.QueueID {
			continue
		}
		to, err := k.resetTarget(req, id)
		if err != nil {
			return nil, err
		}
		table[id] = int64(to)
		if now, ok := k.env.Offsets.Query(req.Group, req.Topic, id); ok && !req.Force {
			table[id] = min(int64(to), now)
		}
	}
	return table, nil
}

// resetTarget returns the offset that a reset asks for in one queue.
func (k *Keeper) resetTarget(req ResetRequest, id int32) (message.QueueOffset, error) {
	first, end := k.env.Lookup.QueueRange(req.Topic, id)
	switch to := message.QueueOffset(req.Offset); {
	case to >= 0 && req.QueueID >= 0:
		if _, err := k.env.Store.PhysicalOffsetOf(req.Topic, id, to); err != nil && to < end { // only the archive knows whether it has ended
			if first, err = k.env.Lookup.FirstOffset(context.Background(), req.Topic, id); err != nil {
				return 0, err
			}
		}
		if to < first || to > end+1 {
			return 0, opserr.Errorf(opserr.ErrOutOfRange, "Target offset %d not in consume queue range [%d-%d]", to, first, end)
		}
		return min(to, end), nil
	case req.Timestamp < 0:
		return end, nil
	}
	return k.env.Lookup.OffsetByTime(req.Topic, id, req.Timestamp, store.Lower)
}

// CloneOffsets copies the offsets of a group to another one, for one topic with its lite
// topics or, if topic is empty, for all but retry topics. The copy has nothing in flight, so it
// begins at the first message that the group has not acknowledged.
func (k *Keeper) CloneOffsets(from, to, topic string) error {
	return k.env.Administer(context.Background(), func() error { return k.cloneOffsets(from, to, topic) })
}

func (k *Keeper) cloneOffsets(from, to, topic string) error {
	if err := metadata.ValidGroup(to); err != nil {
		return opserr.InvalidParameter(err)
	}
	if metadata.HasOwnOffsets(to) {
		return opserr.OwnOffsets(to)
	}
	var full error
	for _, t := range k.env.Offsets.Topics(from) {
		_, exists := k.env.Topics.Get(t)
		isAskedFor := topic == "" || t == topic || metadata.ParentOf(t) == topic
		if !exists || !isAskedFor || strings.HasPrefix(t, message.RetryPrefix) {
			continue
		}
		if !k.env.Offsets.Clone(from, to, t) {
			full = opserr.Errorf(metadata.ErrFull, "there is no room for the offsets of group %s in %s", to, t)
		} else if from != to {
			for id := range k.env.Offsets.Queues(from, t) {
				k.env.Offsets.Lower(to, t, id, int64(k.env.Unconsumed(from, t, id)))
			}
		}
	}
	return errors.Join(full, k.env.Offsets.Save())
}

// CorrectionOffsets returns, by queue id, the lowest unexpired consumer offset among the groups
// that are not ignored. The entry is math.MaxInt64 where the offset of the group named compare is
// lower still.
func (k *Keeper) CorrectionOffsets(topic, compare string, ignored []string) map[int32]int64 {
	lowest := make(map[int32]int64)
	for _, group := range k.env.Offsets.Groups(topic) {
		if slices.Contains(ignored, group) {
			continue
		}
		for id, off := range k.env.Offsets.Queues(group, topic) {
			first, _ := k.env.Lookup.QueueRange(topic, id)
			if low, ok := lowest[id]; off >= int64(first) && (!ok || off < low) {
				lowest[id] = off
			}
		}
	}
	for id, off := range k.env.Offsets.Queues(compare, topic) {
		if lowest[id] > off {
			lowest[id] = math.MaxInt64
		}
	}
	return lowest
}

// BeginOffsets makes a group begin at the start of each queue of a topic in which it has no offset.
// Unlike a first commit, it fails unless that is saved and replicated: a consumer that finds no offset
// after a crash or a failover may choose the end of the queue. elsewhere has the group's
// subscriptions to the topic at other brokers, as far as these have stored them.
func (k *Keeper) BeginOffsets(ctx context.Context, group, topic string, elsewhere []metadata.Version) error {
	return k.env.Administer(ctx, func() error {
		queues, err := k.committable(group, topic)
		if err != nil {
			return err
		}
		if len(elsewhere) > metadata.ManyVersions || slices.ContainsFunc(elsewhere, func(v metadata.Version) bool { return v.Topic != topic }) {
			return opserr.Errorf(opserr.ErrInvalid, "want at most %d subscriptions, and all to topic %s", metadata.ManyVersions, topic)
		}
		if err := k.env.Subscriptions.Learn(group, elsewhere); err != nil {
			return opserr.Errorf(opserr.ErrInvalid, "%v", err)
		}
		k.env.Spread(group, topic)
		for id := range queues {
			first, _ := k.env.Lookup.QueueRange(topic, id)
			if !k.env.Offsets.Begin(group, topic, id, int64(max(first, 0))) {
				return errNoRoomForOffsets
			}
		}
		return errors.Join(k.env.Offsets.Save(), k.env.Subscriptions.Write(group), k.env.Versions.Save())
	})
}

var errHasOffset = errors.New("the group is there already")

// RaiseOffset implements undo.Env.RaiseOffset. The deletion has left a record that sets a group which
// pops to 0 after a crash, so the tracker must write the new offset too.
func (k *Keeper) RaiseOffset(group, topic string, queueID int32, offset int64) error {
	err := k.env.Pops.Reset(group, topic, queueID, func() error {
		if now, ok := k.env.Offsets.Query(group, topic, queueID); ok && now >= offset {
			return errHasOffset // its messages in flight stay
		}
		k.env.Offsets.Commit(group, topic, queueID, offset)
		return nil
	})
	if errors.Is(err, errHasOffset) {
		return nil
	}
	return err
}
