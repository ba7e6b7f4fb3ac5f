package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	// The pause before a slave connects again doubles from minRetry to maxRetry.
	minRetry = 20 * time.Millisecond
	maxRetry = 500 * time.Millisecond
	// mirrorInterval is the least pause between two copies of the master's tables.
	mirrorInterval = 500 * time.Millisecond
)

var errNoMaster = errors.New("the group has no master")

// SetMaster tells a classic slave where its returning master answers requests.
func (n *Node) SetMaster(addr string) {
	if n.dialect == classic && n.Role().Slave {
		n.upstream.setMaster(addr)
	}
}

// follow is the work of a slave.
func (n *Node) follow(ctx context.Context) {
	n.group.forgetSelf(ctx)
	var failures complaints
	for pause := minRetry; ; pause = min(2*pause, maxRetry) {
		began := time.Now()
		err := n.followOnce(ctx)
		if ctx.Err() == nil && failures.add("", err) {
			n.env.Logger.Warn("not replicating", "master", n.upstream.master(), "err", err)
		}
		if time.Since(began) > probeTimeout {
			pause = minRetry
		}
		if !base.Sleep(ctx, pause) {
			return
		}
	}
}

// followOnce follows the master for as long as one connection lasts.
func (n *Node) followOnce(ctx context.Context) error {
	if err := n.env.Log.Failure(); err != nil {
		return err
	}
	cfg := n.env.Config()
	master, err := n.findMaster(ctx)
	if err != nil {
		return err
	}
	haAddr := cmp.Or(cfg.MasterHAAddr, master.haAddr)
	r, err := n.connect(ctx, haAddr, hello{id: n.Role().ID, learner: cfg.Learner})
	if err != nil {
		return err
	}
	defer r.conn.close()
	// The logs are compared after connecting: if the master changes its history later,
	// by a restart or a new role, the connection breaks.
	theirs, err := n.align(ctx, master.Peer)
	if err != nil {
		return err
	}
	if n.dialect == controlled && !n.vouched.Load() {
		// After a start or a term as master the queues may hold the whole log, confirmed or not.
		// They get no more until a frame brings the confirm offset.
		n.env.Log.Confirm(0)
		r.vouched, r.shown = &n.vouched, endOf(n.env.Log)
	}
	mirror := n.env.Broker.Mirror(master.Peer)
	_ = mirror.CopyConfig(ctx) // topics decide the kind of queues; keepMirroring reports a failure
	start := theirs.first
	if cfg.FromLastFile {
		start = theirs.end - theirs.end%offset(n.env.Log.FileSize())
	}
	if err := r.request(ctx, master, theirs, start); err != nil {
		return err
	}
	defer n.upstream.connectedTo.Store(nil)
	return untilFirst(ctx, r.conn.close, r.sendHeartbeats, n.group.keepCurrent,
		func(ctx context.Context) error { return n.keepMirroring(ctx, master.Peer, mirror) },
		func(ctx context.Context) error {
			if _, err := r.conn.in.Peek(1); err != nil {
				return fmt.Errorf("%s sends nothing, and its log may tell why: %w", haAddr, err)
			}
			n.upstream.connectedTo.Store(&haAddr)
			n.env.Logger.Info("following the master", "addr", haAddr, "physicalOffset", r.next, "masterEnd", theirs.end)
			return r.receive(ctx, unlimited)
		})
}

// findMaster returns the master that the controller, the settings or the name servers name.
func (n *Node) findMaster(ctx context.Context) (*profile, error) {
	if n.dialect == controlled {
		return n.masterAt(ctx, n.upstream.master())
	}
	master, err := n.masterAt(ctx, cmp.Or(n.group.lookup(ctx).Members[0], n.upstream.master()))
	if fixed := n.env.Config().MasterHAAddr; fixed != "" && (err != nil || master.haAddr != fixed) {
		// Unless told otherwise, a broker answers requests one port below its stream.
		host, port, _ := net.SplitHostPort(fixed) // the broker has validated it
		number, _ := strconv.Atoi(port)
		below, belowErr := n.masterAt(ctx, net.JoinHostPort(host, strconv.Itoa(number-1)))
		if belowErr == nil || errors.Is(belowErr, errStranger) || errors.Is(err, errNoMaster) {
			master, err = below, belowErr
		}
	}
	if err == nil {
		n.upstream.setMaster(master.Addr)
	}
	return master, err
}

// masterAt returns the broker at addr if it is a master that this one can follow.
func (n *Node) masterAt(ctx context.Context, addr string) (*profile, error) {
	if addr == "" {
		return nil, errNoMaster
	}
	f, err := n.env.peer(addr).profile(ctx)
	if err != nil {
		return nil, err
	}
	if !f.master {
		return nil, fmt.Errorf("%s is not the master at present", addr)
	}
	return f, f.matches(n.env.Config(), n.env.Log.FileSize())
}

// align sets aside the part of the log that the master's log does not continue.
func (n *Node) align(ctx context.Context, master Peer) (remoteLog, error) {
	theirs, err := master.log(ctx)
	if err != nil {
		return theirs, err
	}
	common, err := commonEnd(ctx, n.env.Log, theirs)
	if err != nil {
		return theirs, fmt.Errorf("compare the logs: %w", err)
	}
	// The answers count only if they came from a master, not from one that is returning.
	if _, err := n.masterAt(ctx, master.Addr); err != nil {
		return theirs, err
	}
	if common < endOf(n.env.Log) {
		if err := n.env.Broker.Rewind(ctx, master, common); err != nil {
			return theirs, err
		}
		if err := n.cut(ctx, common, theirs); err != nil {
			return theirs, fmt.Errorf("set the log aside from %d: %w", common, err)
		}
	}
	n.upstream.masterEnd.Store(int64(theirs.end))
	if endOf(n.env.Log) >= theirs.end {
		n.whole.Store(true)
	}
	return theirs, nil
}

// cut ignores the end of ctx, so that the next role finds log, epochs and offsets in step.
func (n *Node) cut(ctx context.Context, to offset, theirs remoteLog) error {
	ctx, end := context.WithoutCancel(ctx), endOf(n.env.Log)
	dir, err := n.env.Log.Cut(ctx, to)
	if err != nil {
		return err
	}
	n.setAside.Add(int64(end - to))
	n.env.Logger.Error("the log has diverged from the master's, or ends before it; that part was set aside",
		"dir", dir, "physicalOffset", to, "bytes", end-to, "master", theirs.Addr, "masterFirst", theirs.first, "masterEnd", theirs.end)
	return errors.Join(n.env.Broker.LogCut(ctx), n.epochs.set(n.epochs.get().upTo(endOf(n.env.Log)-1)))
}

// keepMirroring copies the master's tables until ctx ends. Large tables are copied less often.
func (n *Node) keepMirroring(ctx context.Context, master Peer, m Mirror) error {
	var failures complaints
	for {
		err := n.copyProgress(ctx, master, m)
		began := time.Now()
		if err = errors.Join(err, m.CopyConfig(ctx)); err != nil && ctx.Err() == nil && failures.add("", err) {
			n.env.Logger.Warn("cannot copy the master's tables", "err", err)
		}
		if !base.Sleep(ctx, min(max(mirrorInterval, 20*time.Since(began)), requestTimeout)) {
			return ctx.Err()
		}
	}
}

// copyProgress applies the master's offsets once the log has caught up with them. Applied
// earlier, they would make a promoted slave skip deliveries and retries that it never got.
// A slave that is far behind gives up, so that topics and groups are still copied.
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
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if n.env.Log.Wait(ctx, theirs.end-1) != nil {
		return nil
	}
	n.whole.Store(true)
	// The offsets may be saved at any time, and a power cut must not leave them without the log.
	if err := n.env.Log.Flush(ctx); err != nil {
		return err
	}
	apply()
	return nil
}
