package offsets

import (
	"context"
	"log/slog"
	"net/netip"

	"github.com/gantrymq/gantry/internal/messaging/forks"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// IsAhead is forks.Guard.Check for the groups that keep their offsets at the broker. The caller
// guesses r.MaySeek, for the time before the group's first heartbeat.
func (k *Keeper) IsAhead(r forks.Request) (to message.QueueOffset, isAhead bool) {
	if !k.env.Forks.IsActive() || !metadata.IsApplicationGroup(r.Group) {
		return 0, false
	}
	g, isConnected := k.env.Members.Group(r.Group)
	if isConnected {
		r.MaySeek = g.PullsActively()
	}
	choosesBeginning := r.MaySeek && !r.IsCommit && k.isKnownNotToHaveBegun(r.GroupQueue)
	if choosesBeginning || (isConnected && g.Broadcasts()) {
		return 0, false
	}
	if to, isAhead = k.env.Forks.Check(r); isAhead {
		k.setBacks.Note(k.env.Log, slog.LevelWarn, r.Group, "a consumer's offset may be from messages that a failover or a crash has lost, and is set back",
			"group", r.Group, "topic", r.Topic, "queueID", r.ID, "offset", r.Offset, "next", to, "consumer", r.Client)
	}
	return to, isAhead
}

// isKnownNotToHaveBegun reports whether a group has certainly never had an offset in a queue, so that it may
// choose where to begin. That it has none now proves nothing while a promotion may have lost its first
// offset: the group may then have begun at the old master, and may be ahead.
func (k *Keeper) isKnownNotToHaveBegun(q metadata.GroupQueue) bool {
	return !k.env.Forks.MayLackFirstOffsets() && !k.HasOffset(q.Group, q.Topic, q.ID)
}

// OffsetToCommit returns what to store when a client commits an offset. That is another offset if the
// client may be a consumer that is ahead; see package forks.
func (k *Keeper) OffsetToCommit(client netip.AddrPort, group, topic string, queueID int32, offset int64) int64 {
	q := metadata.GroupQueueOf(group, topic, queueID)
	if !k.env.Forks.IsActive() {
		return offset
	}
	if queues, err := k.committable(group, topic); err != nil || queueID < 0 || queueID >= queues {
		return offset // the commit will be rejected
	}
	to, isAhead := k.IsAhead(forks.Request{GroupQueue: q, Offset: message.QueueOffset(offset), Client: client, MaySeek: true, IsCommit: true})
	if !isAhead {
		return offset
	}
	if stored, ok := k.env.Offsets.Query(group, topic, queueID); ok {
		return stored
	}
	return int64(to)
}

// EndEarlyStart lets new groups start where they choose again, before the day after a promotion is over.
// It reports whether they were starting early.
func (k *Keeper) EndEarlyStart(ctx context.Context) (wasEarly bool, err error) {
	err = k.env.Administer(ctx, func() (err error) {
		if k.env.EndEarlyStart != nil {
			wasEarly, err = k.env.EndEarlyStart()
		}
		return err
	})
	return wasEarly, err
}
