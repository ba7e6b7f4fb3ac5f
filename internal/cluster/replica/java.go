package replica

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/settings"
)

// This file has what a Java broker needs as a member of the group. Its tables have no versions, so a slave
// polls such a master, and such a slave polls. It also lacks the requests with which a master catches up.

// pollingTime is how long a successor without versions of the tables gets to poll them.
// That is enough for a Gantry slave of a Java master, but not for a Java broker.
const pollingTime = mirrorInterval + 200*time.Millisecond

// version returns the version of a peer's tables. It is the zero value for a broker that
// has no versions.
func (l remoteLog) version(ctx context.Context) (v VersionResponse, err error) {
	if l.java {
		return v, nil
	}
	err = l.AskOwn(ctx, ownreq.GetTablesVersion.Row, VersionRequest{}, &v)
	return v, ignoreUnknown(err)
}

// ignoreUnknown returns err, unless that is the response of a broker that does not know the request.
func ignoreUnknown(err error) error {
	if ownreq.MayBeUnknown(err) {
		return nil
	}
	return err
}

// beginPolling is beginTableCopy for a master whose tables have no versions.
func (n *Node) beginPolling(ctx context.Context, master Peer) (tableCopy, error) {
	m := n.env.Broker.Mirror(master)
	if err := n.version.set(VersionResponse{}); err != nil {
		return tableCopy{}, err
	}
	_ = m.CopyConfig(ctx)
	return tableCopy{
		announce: func(context.Context) error { return nil },
		run:      func(ctx context.Context) error { return n.keepMirroring(ctx, master, m) },
	}, nil
}

// keepMirroring polls a master whose tables have no versions until ctx ends. The
// interval grows with the time that copying topics and groups takes, so that large tables
// do not keep the master busy.
func (n *Node) keepMirroring(ctx context.Context, master Peer, m Mirror) error {
	var failures base.RefusalLog
	for {
		err := n.copyProgress(ctx, master, m)
		began := time.Now()
		if err = errors.Join(err, m.CopyConfig(ctx)); err != nil && ctx.Err() == nil {
			failures.Note(n.env.Logger, slog.LevelWarn, causeOf(err), "cannot copy the master's tables", "err", err)
		}
		if !base.Sleep(ctx, min(max(mirrorInterval, 20*time.Since(began)), requestTimeout)) {
			return ctx.Err()
		}
	}
}

// pollingLocked counts the connected slaves of a classic master that acknowledge no versions and
// poll the tables, such as Java brokers.
//
// The connection of such a slave shares the announcement of a Gantry slave if both come from one
// host at the same time. At first it cannot be told from a stale connection of that Gantry slave.
// But a stale connection is closed for its silence. So each one that has outlived that time is of
// another slave, and those beyond the number of announced slaves poll.
func (q *Quorum) pollingLocked() int {
	staleFor := 2 * settings.HAMaxSilence.Of(q.config().Settings)
	lasting := q.countLocked(func(s *slave) bool { return s.acksTables && time.Since(s.added) > staleFor })
	return q.countLocked(func(s *slave) bool { return !s.acksTables }) + max(lasting-len(q.tables.saved), 0)
}

// catchUpRestoredMark is Broker.CatchUpRestoredMark, unless the slave cannot tell.
func (n *Node) catchUpRestoredMark(ctx context.Context, slave remoteLog) error {
	if slave.java {
		return nil
	}
	return ignoreUnknown(n.env.Broker.CatchUpRestoredMark(ctx, slave.Peer))
}

// completeWithoutVersion is Broker.CompleteTables from a slave without a version, which has given
// this broker the end of its log. wasEmpty says that it has given all of it.
//
// Two kinds of slave have no version. One that was restored from a backup has the users, removals
// and purges that belong to its log. One that has followed a master without versions may have
// removals that were undone. So removals count only if the whole log has come from that slave.
func (n *Node) completeWithoutVersion(ctx context.Context, slave remoteLog, wasEmpty bool) error {
	if slave.java {
		return nil
	}
	return ignoreUnknown(n.env.Broker.CompleteTables(ctx, slave.Peer, wasEmpty))
}
