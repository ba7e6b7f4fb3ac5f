package changes

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Purge ends the messages of a topic that were stored before a time in ms, whether or not
// groups have read them, and returns their number; see store.Store.Purge. With DryRun it only counts.
// The time math.MaxInt64 stands for all messages; any other time far ahead is rejected.
func (e *Editor) Purge(ctx context.Context, p archived.Purge) (messages int64, err error) {
	topic, before, dryRun := p.Topic, p.Before, p.DryRun
	switch {
	case e.env.Topics.IsSystem(topic):
		return 0, opserr.Errorf(opserr.ErrInvalid, "topic %s is the broker's own and cannot be purged", topic)
	case message.IsLight(topic):
		return 0, opserr.Errorf(opserr.ErrInvalid, "%s is an LMQ; purge the topic that its messages were sent to", topic)
	}
	config, err := e.Topic(topic)
	if err != nil {
		return 0, err
	}
	if err := base.CheckCutoff(before, time.UnixMilli(e.env.Now())); err != nil && before != math.MaxInt64 {
		return 0, opserr.Errorf(opserr.ErrInvalid, "topic %s is not purged: %v by the broker's clock; to purge all messages, give no time", topic, err)
	}
	if p.Erase {
		if err := e.env.CheckCopiesErasable(ctx, topic, before); err != nil {
			return 0, err
		}
	}
	// A message that was acknowledged before this call may not be in its queue yet.
	waiting, cancel := context.WithTimeout(ctx, lookup.PositionWait)
	defer cancel()
	_ = e.env.Store.WaitDispatched(waiting) // what takes longer waits for a slave, and is not acknowledged
	// A running restore would bring the messages back, and a move of dead letters would have them counted twice.
	release, err := e.claims.claim(ctx, topic)
	if err != nil {
		return 0, err
	}
	defer release()
	if !dryRun {
		if e.env.IsMaster() {
			e.env.Undo.BeginPurge(topic)
		}
		defer e.env.WatchPurge(config)()
	}
	// No failover undoes the archive's part of a purge. So it does not begin while the slaves cannot confirm the rest.
	if !dryRun && e.env.IsMaster() && e.env.Archive.Covers(topic) {
		switch err := e.env.Publisher.Administer(ctx, func() error { return nil }); {
		case opserr.Unreplicated(err) != nil:
			return 0, opserr.Errorf(opserr.Unreplicated(err), "topic %s is not purged, because too few slaves respond; repeat it later", topic)
		case err != nil && !errors.Is(err, base.ErrDiskFull): // the purge is what frees the disk
			return 0, err
		}
	}
	// The archive comes first: if it cannot be reached, the topic keeps all of its messages.
	if e.env.IsMaster() {
		if messages, err = e.env.Archive.PurgeArchive(ctx, p); err != nil {
			return 0, fmt.Errorf("purge the archive of topic %s: %w", topic, err)
		}
	}
	purge, err := e.env.PurgeByDeath(store.Purge{Topic: topic, Before: before})
	if err != nil {
		return messages, fmt.Errorf("purge topic %s: %w", topic, err)
	}
	if dryRun {
		inLog, err := e.env.Store.Purgeable(ctx, purge)
		return messages + inLog, err
	}
	// A purge may be all that can free the disk. Only an erasure has to be durable before it succeeds.
	purge.FreesDisk = !p.Erase
	var isPurged bool
	purgeLog := func() (err error) {
		var inLog int64
		if p.Erase {
			inLog, err = e.env.Undo.Erase(ctx, purge)
		} else {
			inLog, err = e.env.Undo.Purge(ctx, purge)
		}
		if messages += inLog; messages > 0 {
			e.env.Log.Info("topic purged", "topic", topic, "messages", messages)
		}
		isPurged = err == nil
		return err
	}
	if p.Erase && e.env.IsMaster() {
		err = e.eraseWithCopies(ctx, topic, before, func(noteEnded func()) error {
			return e.env.Publisher.Administer(ctx, func() error {
				defer noteEnded()
				return purgeLog()
			})
		})
	} else {
		err = e.env.Publisher.Administer(ctx, purgeLog)
	}
	if purge.FreesDisk && isPurged && errors.Is(err, base.ErrDiskFull) { // the version of the tables found no room
		return messages, nil
	}
	return messages, err
}

// Claim keeps administrators from changing, purging, restoring or deleting a topic until release is called.
// The caller must hold no lock of the broker.
func (e *Editor) Claim(ctx context.Context, topic string) (release func(), err error) {
	return e.claims.claim(ctx, topic)
}

// RestoreTopic takes back a purge, a deletion or a shortened retention; see undo.Keeper.Restore.
func (e *Editor) RestoreTopic(ctx context.Context, req undo.Request) (archivewire.Restored, error) {
	switch {
	case !e.env.IsMaster():
		return archivewire.Restored{}, opserr.ErrChangeAtMaster
	case e.env.Topics.IsSystem(req.Topic):
		return archivewire.Restored{}, opserr.Errorf(opserr.ErrInvalid, "topic %s is the broker's own and cannot be restored", req.Topic)
	case message.IsLight(req.Topic):
		return archivewire.Restored{}, opserr.Errorf(opserr.ErrInvalid, "%s is an LMQ; restore the topic that its messages were sent to", req.Topic)
	}
	release, err := e.claims.claim(ctx, req.Topic)
	if err != nil {
		return archivewire.Restored{}, err
	}
	defer release()
	restored, err := e.env.Undo.Restore(ctx, req)
	switch {
	case errors.Is(err, undo.ErrRefused), errors.Is(err, store.ErrMessageIllegal):
		err = opserr.Errorf(opserr.ErrInvalid, "%v", err)
	case errors.Is(err, undo.ErrNothing):
		err = opserr.Errorf(opserr.ErrNoTopic, "%v", err)
	}
	return restored, err
}
