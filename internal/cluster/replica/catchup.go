package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/memberaddr"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// returnTimeout is how long a starting classic master keeps trying to reach a name
// server, or to catch up from a slave that responds.
const returnTimeout = 10 * time.Second

// lateAttempts is how many attempts to catch up may begin after returnTimeout.
const lateAttempts = 3

// discoveryTimeout is how long a master that may lack messages waits for a slave to
// appear at the name servers if it knows of none. A name server that has restarted
// together with the master knows no brokers yet, and a slave registers again within 2 s.
const discoveryTimeout = 3 * time.Second

var (
	errDuplicateMaster = errors.New("the group has a master already; stop that one, or start this broker with brokerRole=SLAVE or another brokerName")
	errSlaveAway       = errors.New("after a crash or with an empty store it waits for a slave that may have acknowledged messages; start the slave, or accept their loss with inSyncReplicas=1")
	errNoSlaveKnown    = errors.New("no slave is known yet")
)

// returnAsMaster catches up from the slaves during the startup of a classic master. It
// repeats tryReturn for up to returnTimeout, but returns at once if the group has another
// master, if a needed slave is down, or if a slave has a later history.
//
// A slave that falls silent in the middle of an attempt uses all of the time up. The next attempt
// may treat it as down, or find it back and lose its connection. So lateAttempts follow that time.
func (n *Node) returnAsMaster(ctx context.Context) error {
	n.crashed = n.crashed || isEmpty(n.env.Log) // it may have lost its disk
	if isEmpty(n.env.Log) && n.env.Config().Replicas > 1 {
		// Write the crash marker before fetching. After a crash in the middle the log
		// would no longer be empty, and the fetched part would be taken for the whole
		// log.
		if err := n.saveCrash(true); err != nil {
			return err
		}
	}
	for late := 0; ; {
		if time.Since(n.started) >= returnTimeout {
			late++
			base.ReachedIf(late == 1, "starting-master-is-late")
		}
		switch err := n.tryReturn(ctx); {
		case late > 0 && errors.Is(err, errNoSlaveKnown):
			n.env.Logger.Warn("starting although the name servers do not respond; a slave that has more of the log will quarantine it")
			return nil
		case late == lateAttempts, err == nil, errors.Is(err, errDuplicateMaster), errors.Is(err, errSlaveAway), errors.Is(err, errLaterHistory):
			return err
		case !base.Sleep(ctx, maxRetry):
			return ctx.Err()
		}
	}
}

// finishReturn repeats tryReturn in the background and makes a Returning node the master
// once it succeeds. If another broker has become the master meanwhile, it fences the node
// until the next restart.
func (n *Node) finishReturn(ctx context.Context) {
	var failures base.RefusalLog
	for interval := minRetry; base.Sleep(ctx, interval); interval = min(2*interval, maxRetry) {
		err := errors.Join(n.finishCut(ctx), n.tryReturn(ctx)) // a store that rejects changes must still notice another master
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			err = n.becomeClassicMaster(ctx)
		}
		if err == nil {
			n.env.Logger.Info("this master takes messages now")
			n.env.Broker.RoleChanged(ctx)
			return
		}
		failures.Note(n.env.Logger, slog.LevelError, causeOf(err), "this master takes no messages", "err", err)
		if errors.Is(err, errDuplicateMaster) {
			n.fence()
			return
		}
	}
}

// tryReturn makes one attempt to catch up from the slaves of a classic master. If sends
// wait for slaves and the log may lack messages, every known slave must respond: any of
// them may be the only one that has a confirmed message.
func (n *Node) tryReturn(ctx context.Context) error {
	cfg, v := n.env.Config(), n.group.lookup(ctx)
	responders, err := n.catchUpFromSlaves(ctx, v, 0)
	needsEverySlave := cfg.Replicas > 1 && n.MayLack()
	if err != nil || !needsEverySlave {
		return err
	}
	for id, addr := range v.Members {
		// Id 0 is the old master, which a promoted slave must not wait for. If this
		// broker has taken over a slave's address, that slave counts as absent until it
		// registers a new address.
		if id != 0 && !slices.ContainsFunc(responders, func(f *profile) bool { return f.Addr == addr }) {
			return fmt.Errorf("%w (slave %d at %s)", errSlaveAway, id, addr)
		}
	}
	// An empty list proves nothing until the name servers have responded, and the slaves have had time to register.
	hasNameServers := len(settings.NameServerAddrs.Of(cfg.Settings)) > 0
	mayStillAppear := !v.fresh || time.Since(n.started) < discoveryTimeout
	if len(v.Members) == 0 && hasNameServers && mayStillAppear {
		return errNoSlaveKnown
	}
	return ctx.Err()
}

// catchUpFromSlaves fetches from the group's slaves the part of the log that this broker
// lacks, and the consumer offsets committed there. It fetches nothing and returns an
// error if another classic master has precedence. It returns the brokers that responded
// and can replicate with this one: a broker of another group may now have a slave's address.
// self is this broker's id in controller mode.
func (n *Node) catchUpFromSlaves(ctx context.Context, v view, self int64) ([]*profile, error) {
	peers := n.env.others(maps.Values(v.Members))
	all := slices.Collect(call.All(ctx, probeTimeout, peers, func(ctx context.Context, p Peer) (*profile, error) { return n.env.profile(ctx, p.Addr) }))
	var responders []*profile
	for _, f := range all {
		if err := n.checkDuplicateMaster(f); err != nil {
			return nil, err
		}
		switch err := n.agreeWith(ctx, f); {
		case isMismatch(err):
			continue
		case err != nil:
			return nil, err
		}
		if err := n.checkWaitingMaster(ctx, f); err != nil {
			return nil, err
		}
		responders = append(responders, f)
	}
	for _, f := range responders {
		id, _ := strconv.ParseInt(f.settings.Value("brokerId"), 10, 64) // a fenced broker has none
		isSlave := !f.master && id > 0
		if !isSlave {
			continue
		}
		switch err := n.catchUpFrom(ctx, f, self); {
		case errors.Is(err, errLaterHistory):
			return nil, err
		case err != nil:
			return nil, fmt.Errorf("fetch what the slave at %s has (stop it to start without): %w", f.Addr, err)
		}
	}
	return responders, nil
}

// CheckDuplicateMaster returns an error if another classic master of this group runs at addr.
func (n *Node) CheckDuplicateMaster(ctx context.Context, addr string) error {
	if addr == "" || n.env.isOwn(addr) {
		return nil
	}
	f, err := n.env.profile(ctx, addr)
	if err != nil {
		return nil // it may be this broker's former address
	}
	return n.checkDuplicateMaster(f)
}

func (n *Node) checkDuplicateMaster(f *profile) error {
	cfg := n.env.Config()
	isSelf := n.env.isOwn(f.haAddr) // this broker may be reachable at several addresses
	isOtherClassicMaster := f.master && !isSelf && n.protocol != controlled
	if !isOtherClassicMaster || f.checkGroup(cfg) != nil {
		return nil
	}
	return fmt.Errorf("%s at %s: %w", settings.BrokerName.Of(cfg.Settings), f.Addr, errDuplicateMaster)
}

// checkWaitingMaster decides which of two Returning masters of one group goes first. It
// returns an errSlaveAway if this one has to wait for f.
//
// A Returning master does not serve the replication stream, so neither can catch up from
// the other. The one whose log contains and continues the other's must become the master,
// or confirmed messages would be lost. If the logs are equal, the smaller address wins;
// otherwise both could become master at the same moment.
func (n *Node) checkWaitingMaster(ctx context.Context, f *profile) error {
	cfg := n.env.Config()
	isWaitingMaster := !f.master && f.settings.Value("brokerId") == "0"
	mayLackConfirmed := n.protocol != controlled && cfg.Replicas > 1 && n.MayLack()
	if !isWaitingMaster || !mayLackConfirmed {
		return nil
	}
	end := endOf(n.env.Log)
	theirs, err := f.log(ctx)
	if err != nil {
		return err
	}
	addr := memberaddr.AddrOf(f.settings) // its own address, which f.Addr need not be
	winsTie := theirs.end == end && addr >= n.env.own().Addr
	if theirs.end < end || winsTie {
		return nil
	}
	common, err := commonEnd(ctx, n.env.Log, theirs, unlimited)
	// If their log begins after ours ends, there is nothing to compare.
	haveDiverged := common < end && theirs.first < end
	if err != nil || haveDiverged {
		return err
	}
	return fmt.Errorf("%w (the master at %s waits too and has all of this log; make this broker its slave)", errSlaveAway, f.Addr)
}

// catchUpFrom fetches what one slave has beyond the local log, and its consumer offsets.
// It takes nothing from a slave whose log has diverged.
func (n *Node) catchUpFrom(ctx context.Context, slave *profile, self int64) error {
	theirs, err := slave.log(ctx)
	if err != nil {
		return err
	}
	common, err := commonEnd(ctx, n.env.Log, theirs, unlimited)
	if err != nil {
		return err
	}
	end, empty := endOf(n.env.Log), isEmpty(n.env.Log)
	switch {
	case !empty && end <= theirs.first:
		return n.checkGap(ctx, theirs)
	case !empty && common < min(end, theirs.end):
		return n.checkDivergedSlave(ctx, theirs, common)
	}
	if n.protocol == classic {
		// Tell the slave this broker's address, which may be new. The error is ignored
		// because RocketMQ 4 does not know the request.
		own := n.env.own()
		_, _ = slave.Ask(ctx, remoting.ReqExchangeBrokerHAInfo, &remoting.HAInfo{MasterHAAddress: own.HAAddr, MasterAddress: own.Addr, MasterFlushOffset: int64(end)}, nil)
	}
	tables, err := theirs.version(ctx)
	if err != nil {
		return err
	}
	mayHaveNewerConfig := empty || theirs.end > end
	if mayHaveNewerConfig && !n.version.isAfter(tables) {
		if err := n.env.Broker.CatchUpConfig(ctx, slave.Peer); err != nil {
			return err
		}
	}
	if empty { // before the first record, because the next attempt will not find the log empty
		if err := n.catchUpRestoredMark(ctx, theirs); err != nil {
			return err
		}
		if err := n.copyQueueEnds(ctx, theirs, theirs.first); err != nil {
			return err
		}
	}
	if theirs.end > end {
		if err := n.fetch(ctx, slave, theirs, self); err != nil || endOf(n.env.Log) == end {
			return err
		}
	}
	return n.catchUpTables(ctx, theirs, tables, end, empty)
}

// checkGap returns an error for a slave whose log begins after the end of the local one, unless
// this broker was chosen in spite of that slave. No record is left that could show whether the slave
// has another history, or has what this broker has lost.
//
// It has another history if it has missed this broker's last promotion: it is a replaced master that
// continued alone, or has followed one. And where sends wait for no slave, an intact member may be
// elected however far it is behind, whether or not it has restarted.
func (n *Node) checkGap(ctx context.Context, slave remoteLog) error {
	theirs, err := slave.version(ctx)
	if err != nil {
		return err
	}
	mayLag := n.protocol == controlled && !settings.AllAckInSyncStateSet.Of(n.env.Config().Settings) && n.version.content().isCopy() && !n.MayLack()
	if mayLag || theirs.Lineage.lacksRunOf(n.version.current().Lineage) {
		n.env.Logger.Warn("a slave's log begins after the end of this one, which has replaced it, so nothing is taken from it", "addr", slave.Addr, "slaveFirst", slave.first)
		return nil
	}
	return fmt.Errorf("its log begins at %d, after the end of this one at %d; move this store away to fetch all of it", slave.first, endOf(n.env.Log))
}

// fetch appends the rest of a slave's log to the local log, which must be a prefix of it.
// For this transfer the master acts as a slave of its slave.
func (n *Node) fetch(ctx context.Context, slave *profile, theirs remoteLog, self int64) error {
	r, err := n.connect(ctx, n.env.streamAddrs(slave), slave.wantsLogin, handshake{id: self, learner: true})
	if err != nil {
		return err
	}
	defer r.conn.close()
	if r.epochs.last().Number < n.epochs.get().last().Number {
		return nil // the slave's extra records are from an older epoch and were never confirmed
	}
	n.env.Logger.Warn("the log has lost its end, which is fetched from a slave", "addr", slave.Addr, "physicalOffset", endOf(n.env.Log), "slaveEnd", theirs.end)
	if err := r.request(ctx, slave, theirs, theirs.first); err != nil {
		return err
	}
	if err := r.receive(ctx, theirs.end); err != nil {
		return err
	}
	return n.env.Log.Flush(ctx)
}
