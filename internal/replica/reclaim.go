package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// returnPatience is how long after its start a master that may have lost messages waits
// for a slave to answer.
const returnPatience = 10 * time.Second

// discoveryPatience is how long such a master waits if it knows no slave at all. Its name
// server may have started with it, and a slave registers again within 2 s.
const discoveryPatience = 3 * time.Second

var errSecondMaster = errors.New("the group has a master already; stop that one, or start this broker with brokerRole=SLAVE or another brokerName")

// returnAsMaster is reclaim for a classic master. A synchronous one that crashed or is
// empty waits for its slaves, which may hold confirmed messages.
func (n *Node) returnAsMaster(ctx context.Context) error {
	mayLack := n.env.Config().Copies > 1 && (n.MayLack() || isEmpty(n.env.Log))
	for {
		all, err := n.reclaim(ctx, 0)
		switch {
		case errors.Is(err, errSecondMaster), err == nil && (all || !mayLack):
			return err
		case time.Since(n.started) >= returnPatience:
			if err == nil {
				n.env.Logger.Warn("starting although a slave or the name servers do not answer; a slave that has more of the log will set it aside")
			}
			return err
		case !base.Sleep(ctx, maxRetry):
			return ctx.Err()
		}
	}
}

// reclaim fetches from the other brokers of the group what they have beyond this log, and
// the offsets of consumers. It reports whether all slaves answered.
func (n *Node) reclaim(ctx context.Context, self int64) (all bool, err error) {
	cfg, v := n.env.Config(), n.group.lookup(ctx)
	peers := n.env.others(maps.Values(v.Members))
	answers := slices.Collect(askAll(ctx, peers, func(ctx context.Context, p Peer) (*profile, error) { return p.profile(ctx) }))
	for _, f := range answers {
		if f.master && n.dialect == classic && !errors.Is(f.matches(cfg, n.env.Log.FileSize()), errStranger) {
			return false, fmt.Errorf("%s at %s: %w", cfg.Name, f.Addr, errSecondMaster)
		}
	}
	for _, f := range answers {
		id, _ := strconv.ParseInt(f.settings.Value("brokerId"), 10, 64) // a fenced broker has none
		if f.master || id <= 0 || f.matches(cfg, n.env.Log.FileSize()) != nil {
			continue
		}
		if err := n.reclaimFrom(ctx, f, self); err != nil {
			return false, fmt.Errorf("fetch what the slave at %s has (stop it to start without): %w", f.Addr, err)
		}
	}
	if len(peers) == 0 {
		return len(cfg.NameServers) == 0 || v.fresh && time.Since(n.started) >= discoveryPatience, nil
	}
	return v.hasAllSlaves(answers), nil
}

// hasAllSlaves leaves out the former master, which a promoted slave must not wait for.
func (v view) hasAllSlaves(answers []*profile) bool {
	for id, addr := range v.Members {
		if id != 0 && !slices.ContainsFunc(answers, func(f *profile) bool { return f.Addr == addr }) {
			return false
		}
	}
	return true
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
	if err := r.request(ctx, slave, theirs.first, theirs.end); err != nil {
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
