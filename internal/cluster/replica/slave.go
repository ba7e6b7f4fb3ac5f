package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
)

const (
	// The interval between a slave's attempts to connect doubles from minRetry to
	// maxRetry.
	minRetry = 20 * time.Millisecond
	maxRetry = 500 * time.Millisecond
	// mirrorInterval is the shortest interval between two copies of the master's
	// metadata.
	mirrorInterval = 500 * time.Millisecond
)

var errNoMaster = errors.New("the group has no master")

// SetMaster gives a classic slave the remoting address of its master. A restarting master
// announces the address, which may be new, before it is registered with the name servers.
func (n *Node) SetMaster(addr string) {
	if n.protocol == classic && n.Role().Slave {
		n.upstream.setMaster(addr)
	}
}

// runSlave replicates from the master, and reconnects after every failure, until ctx
// ends.
func (n *Node) runSlave(ctx context.Context) {
	n.group.forgetSelf(ctx)
	var failures base.RefusalLog
	for interval := minRetry; ; interval = min(2*interval, maxRetry) {
		began := time.Now()
		err := n.replicateOnce(ctx)
		if ctx.Err() == nil {
			level := slog.LevelWarn
			if _, ok := errors.AsType[*unelectedLogError](err); ok || errors.Is(err, errMasterIsBehind) {
				level = slog.LevelError
			}
			failures.Note(n.env.Logger, level, causeOf(err), "not replicating", "master", n.upstream.master(), "err", err)
		}
		if time.Since(began) > probeTimeout {
			interval = minRetry
		}
		if !base.Sleep(ctx, interval) {
			return
		}
	}
}

// replicateOnce connects to the master, truncates what has diverged from its log, and
// then appends the master's log and copies its metadata until the connection breaks.
func (n *Node) replicateOnce(ctx context.Context) error {
	if err := n.finishCut(ctx); err != nil {
		return err
	}
	if err := n.env.Log.CopyFailure(); err != nil {
		return err
	}
	if n.protocol == classic {
		if err := n.version.demote(); err != nil {
			return err
		}
	}
	cfg := n.env.Config()
	master, err := n.findMaster(ctx)
	if silent, ok := errors.AsType[silentError](err); ok {
		return n.followSilentMaster(ctx, silent)
	}
	if err != nil {
		return err
	}
	if master.isStandalone {
		return fmt.Errorf("the master %s has no replication port; restart it with brokerRole=ASYNC_MASTER or SYNC_MASTER", master.Addr)
	}
	addrs := n.env.streamAddrs(master)
	if fixed := settings.HAMasterAddress.Of(cfg.Settings); fixed != "" {
		addrs = []string{fixed}
	}
	r, err := n.connect(ctx, addrs, master.wantsLogin, handshake{id: n.Role().ID, learner: settings.AsyncLearner.Of(cfg.Settings)})
	if err != nil {
		return err
	}
	defer r.conn.close()
	// Compare the logs only after connecting. The master's history can change only by a
	// restart or a change of role, and both break the connection. So the result of the
	// comparison holds for as long as the connection does.
	theirs, err := n.truncateDiverged(ctx, master, r.epochs)
	kept, isKept := errors.AsType[*unelectedLogError](err)
	continuesMastersLog := isKept && kept.continues
	if continuesMastersLog && !settings.AsyncLearner.Of(cfg.Settings) {
		return n.claim(ctx, r, theirs.end)
	}
	if err != nil {
		return err
	}
	n.awaitConfirmation(r)
	tables, err := n.beginTableCopy(ctx, theirs)
	if err != nil {
		return err
	}
	start := theirs.first
	if settings.SyncFromLastFile.Of(cfg.Settings) {
		if start, err = n.lateStart(ctx, theirs); err != nil {
			return err
		}
	}
	if err := n.copyQueueEnds(ctx, theirs, start); err != nil {
		return err
	}
	if err := tables.announce(ctx); err != nil {
		return err
	}
	if err := r.request(ctx, master, theirs, start); err != nil {
		return err
	}
	defer n.upstream.connectedTo.Store(nil)
	return untilFirst(ctx, r.conn.close, r.sendHeartbeats, n.group.keepCurrent, tables.run,
		func(ctx context.Context) error {
			if _, err := r.conn.in.Peek(1); err != nil {
				return fmt.Errorf("%s sends nothing, and its log output may say why: %w", r.addr, err)
			}
			n.upstream.connectedTo.Store(&r.addr)
			n.env.Logger.Info("following the master", "addr", r.addr, "physicalOffset", r.next, "masterEnd", theirs.end)
			return untilFirst(ctx, r.conn.close,
				func(ctx context.Context) error { return r.receive(ctx, unlimited) },
				func(ctx context.Context) error { return n.watchCatchingUp(ctx, theirs) })
		})
}

// awaitConfirmation is called before r receives. After a restart, or after this node was the master,
// the consume queues may cover the whole log, confirmed or not. It stops dispatching until a frame
// brings the master's confirm offset, and has consumers rejected (see Readable) until that offset has
// reached the current end of the log.
func (n *Node) awaitConfirmation(r *receiver) {
	if n.protocol == controlled && !n.queuesConfirmed.Load() {
		n.env.Log.Confirm(0)
		r.queuesConfirmed, r.dispatchedTo = &n.queuesConfirmed, endOf(n.env.Log)
	}
}

// findMaster returns the master that the controller, the settings or the name servers name.
func (n *Node) findMaster(ctx context.Context) (*profile, error) {
	if n.protocol == controlled {
		return n.electedMaster(ctx)
	}
	master, err := n.masterAt(ctx, cmp.Or(n.group.lookup(ctx).Members[0], n.upstream.master()))
	fixed := settings.HAMasterAddress.Of(n.env.Config().Settings)
	isAtFixed := err == nil && master.haAddr == fixed
	if fixed != "" && !isAtFixed {
		// haMasterAddress is a replication address, but comparing logs needs the remoting
		// address. By default the remoting port is the replication port minus one.
		host, port, _ := net.SplitHostPort(fixed) // the broker has validated it
		number, _ := strconv.Atoi(port)
		below, belowErr := n.masterAt(ctx, net.JoinHostPort(host, strconv.Itoa(number-1)))
		if belowErr == nil || errors.Is(belowErr, errOtherGroup) || errors.Is(err, errNoMaster) {
			master, err = below, belowErr
		}
	}
	if err == nil {
		n.upstream.setMaster(master.Addr)
	}
	return master, err
}

// electedMaster returns the master that the controller names. The controller has only its address
// for clients, so the name servers are asked for others if that fails. They are not asked first,
// because a failover must not wait for them.
func (n *Node) electedMaster(ctx context.Context) (*profile, error) {
	addr := n.upstream.master()
	known := n.env.Addresses.Get(addr)
	master, err := n.masterAt(ctx, addr)
	if _, silent := errors.AsType[silentError](err); !silent {
		return master, err
	}
	n.group.lookup(ctx)
	if n.env.Addresses.Get(addr) == known {
		return nil, err
	}
	return n.masterAt(ctx, addr)
}

// masterAt returns the broker at addr if it is currently a master of this group and its
// settings are compatible.
func (n *Node) masterAt(ctx context.Context, addr string) (*profile, error) {
	if addr == "" {
		return nil, errNoMaster
	}
	f, err := n.env.profile(ctx, addr, n.introduction()...)
	if err != nil {
		return nil, err
	}
	if !f.master {
		return nil, fmt.Errorf("%s is not the master at present", addr)
	}
	return f, n.agreeWith(ctx, f)
}

// truncateDiverged finds where the local log stops matching the master's, and moves the
// rest of the local log to diverged/, unless it has expired. It returns the range of the master's log.
func (n *Node) truncateDiverged(ctx context.Context, master *profile, theirEpochs epochs) (remoteLog, error) {
	theirs, err := master.log(ctx)
	if err != nil {
		return theirs, err
	}
	fork := unlimited
	if own := n.epochs.get().upTo(endOf(n.env.Log) - 1); len(own) > 0 {
		fork = theirEpochs.after(own.last())
	}
	common, err := commonEnd(ctx, n.env.Log, theirs, fork)
	if err != nil {
		return theirs, fmt.Errorf("compare the logs: %w", err)
	}
	// Check again that the peer is the master. If it has restarted during the comparison,
	// its log may lack an end that it is about to fetch from this very slave.
	if _, err := n.masterAt(ctx, master.Addr); err != nil {
		return theirs, err
	}
	if err := n.checkCut(common, theirs); err != nil {
		return theirs, err
	}
	tables, err := theirs.version(ctx)
	if err != nil {
		return theirs, err
	}
	if err := n.checkMasterIsCurrent(theirs, tables, common); err != nil {
		return theirs, err
	}
	if common < endOf(n.env.Log) {
		if err := n.env.Broker.Rewind(ctx, master.Peer, common); err != nil {
			base.ReachedIf(base.Asserting() && base.IsShortage(err), "cut-waits-for-descriptors")
			return theirs, err
		}
	}
	if first, end := n.env.Log.Range(); common <= first && common < end {
		if err := n.dropExpired(ctx, master, theirs, theirEpochs); err != nil {
			return theirs, err
		}
	}
	if common < endOf(n.env.Log) {
		if err := n.cut(ctx, common, theirs, theirEpochs); err != nil {
			return theirs, fmt.Errorf("quarantine the log from %d: %w", common, err)
		}
	}
	n.dropReadLimit()
	n.upstream.masterEnd.Store(int64(theirs.end))
	if endOf(n.env.Log) >= theirs.end {
		n.noteCaughtUp()
	}
	return theirs, nil
}

// copyProgress fetches the master's consumer and delay offsets, and applies them once the
// local log has all that the master had written by then.
//
// An offset moves past a message when its retry or delayed delivery has been written to
// the master's log. If a slave took the offset without that record and were promoted, the
// message would never be delivered. A slave that does not catch up within requestTimeout
// drops the fetched offsets, so that the caller still copies topics and groups. A standby
// waits on: it may lag for hours, and then be promoted.
func (n *Node) copyProgress(ctx context.Context, master Peer, m Mirror) error {
	apply, err := m.FetchProgress(ctx)
	if err != nil {
		return err
	}
	theirs, err := master.log(ctx)
	if err != nil {
		return err
	}
	n.upstream.masterEnd.Store(int64(theirs.end))
	if !n.IsStandby(n.Role().ID) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, requestTimeout)
		defer cancel()
	}
	if n.env.Log.Wait(ctx, theirs.end-1) != nil {
		return nil
	}
	n.noteCaughtUp()
	// Once applied, the offsets may be saved at any time. Flush first, so that a power
	// cut cannot keep the offsets and lose the records that they depend on.
	if err := n.env.Log.Flush(ctx); err != nil {
		return err
	}
	apply()
	return nil
}
