package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

// returnPatience is how long a starting master tries to reach a name server, or to fetch
// from a slave that answers.
const returnPatience = 10 * time.Second

// discoveryPatience is how long a master that may lack messages waits if it knows no slave.
// Its name server may have started with it, and a slave registers again within 2 s.
const discoveryPatience = 3 * time.Second

var (
	errSecondMaster = errors.New("the group has a master already; stop that one, or start this broker with brokerRole=SLAVE or another brokerName")
	errSlaveAway    = errors.New("after a crash or with an empty store it waits for a slave that may have confirmed messages; start the slave, or give those up with inSyncReplicas=1")
	errNoSlaveKnown = errors.New("no slave is known yet")
)

// returnAsMaster repeats tryReturn for as long as a start can wait.
func (n *Node) returnAsMaster(ctx context.Context) error {
	n.crashed = n.crashed || isEmpty(n.env.Log) // it may have lost its disk
	if isEmpty(n.env.Log) && n.env.Config().Copies > 1 {
		// After another crash the part that was fetched would pass for the whole log.
		if err := n.saveCrash(true); err != nil {
			return err
		}
	}
	for {
		switch err, late := n.tryReturn(ctx), time.Since(n.started) >= returnPatience; {
		case late && errors.Is(err, errNoSlaveKnown):
			n.env.Logger.Warn("starting although the name servers do not answer; a slave that has more of the log will set it aside")
			return nil
		case late, err == nil, errors.Is(err, errSecondMaster), errors.Is(err, errSlaveAway):
			return err
		case !base.Sleep(ctx, maxRetry):
			return ctx.Err()
		}
	}
}

// finishReturn makes a returning broker the master when its slaves have answered. It
// fences the broker for good if one of them has taken over.
func (n *Node) finishReturn(ctx context.Context) {
	var failures complaints
	for pause := minRetry; base.Sleep(ctx, pause); pause = min(2*pause, maxRetry) {
		err := n.tryReturn(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			err = n.leadClassic(ctx)
		}
		if err == nil {
			n.env.Logger.Info("this master takes messages now")
			n.env.Broker.RoleChanged(ctx)
			return
		}
		if failures.add("", err) {
			n.env.Logger.Error("this master takes no messages", "err", err)
		}
		if errors.Is(err, errSecondMaster) {
			n.fence()
			return
		}
	}
}

// tryReturn is reclaim for a classic master. A synchronous one that may lack messages must
// hear from each slave, because any of them may have been the one that confirmed.
func (n *Node) tryReturn(ctx context.Context) error {
	cfg, v := n.env.Config(), n.group.lookup(ctx)
	answers, err := n.reclaim(ctx, v, 0)
	if err != nil || cfg.Copies <= 1 || !n.MayLack() {
		return err
	}
	// A broker of another group may have got a slave's address. Nothing was fetched from it.
	answers = slices.DeleteFunc(answers, func(f *profile) bool { return f.matches(cfg, n.env.Log.FileSize()) != nil })
	for id, addr := range v.Members {
		// Id 0 is the former master, which a promoted slave must not wait for. A slave
		// whose address this broker has now stays absent until it registers another.
		if id != 0 && !slices.ContainsFunc(answers, func(f *profile) bool { return f.Addr == addr }) {
			return fmt.Errorf("%w (slave %d at %s)", errSlaveAway, id, addr)
		}
	}
	if len(v.Members) == 0 && len(cfg.NameServers) > 0 && (!v.fresh || time.Since(n.started) < discoveryPatience) {
		return errNoSlaveKnown
	}
	return ctx.Err()
}

// reclaim fetches from the other brokers of the group what they have beyond this log, and
// the offsets of consumers. It returns those that answered.
func (n *Node) reclaim(ctx context.Context, v view, self int64) ([]*profile, error) {
	cfg, peers := n.env.Config(), n.env.others(maps.Values(v.Members))
	answers := slices.Collect(call.All(ctx, probeTimeout, peers, func(ctx context.Context, p Peer) (*profile, error) { return p.profile(ctx) }))
	for _, f := range answers {
		if err := n.checkRival(f); err != nil {
			return nil, err
		}
		if err := n.checkWaitingRival(ctx, f); err != nil {
			return nil, err
		}
	}
	for _, f := range answers {
		id, _ := strconv.ParseInt(f.settings.Value("brokerId"), 10, 64) // a fenced broker has none
		if f.master || id <= 0 || f.matches(cfg, n.env.Log.FileSize()) != nil {
			continue
		}
		if err := n.reclaimFrom(ctx, f, self); err != nil {
			return nil, fmt.Errorf("fetch what the slave at %s has (stop it to start without): %w", f.Addr, err)
		}
	}
	return answers, nil
}

// CheckRival returns an error if another classic master of the group answers at addr.
func (n *Node) CheckRival(ctx context.Context, addr string) error {
	if addr == "" || addr == n.env.Addr {
		return nil
	}
	f, err := n.env.peer(addr).profile(ctx)
	if err != nil {
		return nil // it may be this broker's former address
	}
	return n.checkRival(f)
}

func (n *Node) checkRival(f *profile) error {
	cfg, self := n.env.Config(), f.haAddr == n.env.HAAddr // a broker may answer at several addresses
	if !f.master || self || n.dialect == controlled || errors.Is(f.matches(cfg, n.env.Log.FileSize()), errStranger) {
		return nil
	}
	return fmt.Errorf("%s at %s: %w", cfg.Name, f.Addr, errSecondMaster)
}

// checkWaitingRival returns an errSlaveAway if this master may lack messages and f is a
// returning master whose log continues this one. That one serves no stream, so it goes first.
// With equal logs the smaller address goes first, or both could begin at the same moment.
func (n *Node) checkWaitingRival(ctx context.Context, f *profile) error {
	cfg, waits := n.env.Config(), !f.master && f.settings.Value("brokerId") == "0"
	if !waits || n.dialect == controlled || cfg.Copies <= 1 || !n.MayLack() || f.matches(cfg, n.env.Log.FileSize()) != nil {
		return nil
	}
	end := endOf(n.env.Log)
	theirs, err := f.log(ctx)
	addr := net.JoinHostPort(f.settings.Value("brokerIP1"), f.settings.Value("listenPort")) // its Env.Addr, which f.Addr need not be
	if err != nil || theirs.end < end || theirs.end == end && addr >= n.env.Addr {
		return err
	}
	if common, err := commonEnd(ctx, n.env.Log, theirs); err != nil || common < end && theirs.first < end {
		return err
	}
	return fmt.Errorf("%w (the master at %s waits too and has all of this log; make this broker its slave)", errSlaveAway, f.Addr)
}

func (n *Node) reclaimFrom(ctx context.Context, slave *profile, self int64) error {
	theirs, err := slave.log(ctx)
	if err != nil {
		return err
	}
	common, err := commonEnd(ctx, n.env.Log, theirs)
	if err != nil {
		return err
	}
	end, empty := endOf(n.env.Log), isEmpty(n.env.Log)
	switch {
	case !empty && end <= theirs.first:
		return fmt.Errorf("its log begins at %d, behind the end of this one at %d; move this store away to fetch all of it", theirs.first, end)
	case !empty && common < min(end, theirs.end):
		n.env.Logger.Warn("a slave has another history, so nothing is taken from it", "addr", slave.Addr, "physicalOffset", common)
		return nil
	}
	if n.dialect == classic {
		// The slave learns this broker's address, which may be new. RocketMQ 4 lacks the request.
		_, _ = slave.Ask(ctx, remoting.ReqExchangeBrokerHAInfo, &remoting.HAInfo{MasterHAAddress: n.env.HAAddr, MasterAddress: n.env.Addr, MasterFlushOffset: int64(end)}, nil)
	}
	if empty || theirs.end > end {
		if err := n.env.Broker.ReclaimConfig(ctx, slave.Peer); err != nil {
			return err
		}
	}
	if theirs.end > end {
		return n.fetch(ctx, slave, theirs, self)
	}
	return n.env.Broker.ReclaimProgress(ctx, slave.Peer, false)
}

// fetch appends the rest of a slave's log, which continues this one.
func (n *Node) fetch(ctx context.Context, slave *profile, theirs remoteLog, self int64) error {
	r, err := n.connect(ctx, slave.haAddr, hello{id: self, learner: true})
	if err != nil {
		return err
	}
	defer r.conn.close()
	if r.epochs.last().Number < n.epochs.get().last().Number {
		return nil // the unconfirmed end of an earlier master
	}
	n.env.Logger.Warn("the log has lost its end, which is fetched from a slave", "addr", slave.Addr, "physicalOffset", endOf(n.env.Log), "slaveEnd", theirs.end)
	if err := r.request(ctx, slave, theirs, theirs.first); err != nil {
		return err
	}
	if err := r.receive(ctx, theirs.end); err != nil {
		return err
	}
	if err := n.env.Log.Flush(ctx); err != nil {
		return err
	}
	return n.env.Broker.ReclaimProgress(ctx, slave.Peer, true)
}
