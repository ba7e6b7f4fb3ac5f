package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// glanceTimeout keeps a look at the cluster from changing the timing of the faults.
const glanceTimeout = 100 * time.Millisecond

// view returns the leading controller and what it says of the brokers.
func (g *group) view(timeout time.Duration) (*host, remoting.ReplicasInfo, error) {
	errs := []error{errors.New("no controller leads")}
	if g.plan.hasSites() { // the leader asks a controller in another place
		timeout += 3 * roundTrip
	}
	for _, h := range g.controllers {
		if !h.isUp() || h.isLost || h.impaired[process] {
			continue
		}
		var data remoting.SyncStateData
		req := remoting.NewRequest(remoting.ReqGetSyncStateData, nil)
		req.Body = []byte(`["` + g.name + `"]`)
		err := g.operator.exchangeWithin(timeout, h.controllerAddr(), req, &data)
		if err == nil {
			info := data.Groups[g.name]
			if i := slices.IndexFunc(g.brokers, func(b *host) bool { return b.Addr == info.MasterAddress }); i >= 0 {
				g.master = g.brokers[i]
			}
			return h, info, nil
		}
		errs = append(errs, err)
	}
	return nil, remoting.ReplicasInfo{}, errors.Join(errs...)
}

// glance brings g.master up to date if a controller responds at once, and returns that controller.
func (g *group) glance() (leader *host) {
	leader, _, _ = g.view(glanceTimeout)
	return leader
}

// inSync returns the master's epoch if all brokers follow g.master, all controllers have a leader
// and the routes are right.
func (g *group) inSync() (epoch int32, err error) {
	_, info, err := g.view(requestTimeout)
	isInSync := func(h *host) bool { return len(idsOf(h, info.InSync)) > 0 }
	if g.plan.isControlled() && (len(info.InSync) != len(g.electable()) || slices.ContainsFunc(g.standbys(), isInSync) || info.MasterBrokerID == 0) {
		return 0, errors.Join(fmt.Errorf("the controller has %s", g.describeReplicas(info)), err)
	}
	for _, h := range g.controllers {
		var m remoting.ControllerMetadataResponse
		if err := g.operator.ask(h.controllerAddr(), remoting.ReqGetControllerMetadata, nil, "", &m); m.LeaderID == "" {
			return 0, errors.Join(fmt.Errorf("%s knows no leader", h.name), err)
		}
		if h.Ready != nil && !h.isReady {
			return 0, fmt.Errorf("%s has not said that it is ready", h.name)
		}
	}
	if status, err := g.operator.masterStatus(g.master.Addr); err != nil || int(status.InSyncSlaveNums) < len(g.electable())-1 {
		return 0, errors.Join(fmt.Errorf("%s has %d slaves in sync", g.master.name, status.InSyncSlaveNums), err)
	}
	return info.MasterEpoch, g.checkRoutes()
}

// checkRoutes returns nil if every name server has all brokers and the right master.
func (g *group) checkRoutes() error {
	for _, h := range g.names {
		var info remoting.ClusterInfo
		err := g.operator.ask(h.nameServerAddr(), remoting.ReqGetBrokerClusterInfo, nil, "", &info)
		if addrs := info.BrokerAddrTable[g.name].BrokerAddrs; len(addrs) != len(g.brokers) || addrs[0] != g.master.Addr {
			return errors.Join(fmt.Errorf("the master is %s, but %s has %d members and the master %s", g.master.name, h.name, len(addrs), g.nameOf(addrs[0])), err)
		}
	}
	return nil
}

// masterStatus returns an error unless a broker takes itself for the master.
func (c *client) masterStatus(addr string) (status remoting.HAStatus, err error) {
	if err = c.ask(addr, remoting.ReqGetBrokerHAStatus, nil, "", &status); err == nil && !status.Master {
		err = fmt.Errorf("%s is not the master", addr)
	}
	return status, err
}

// idsOf returns the ids that a broker has among some replicas. It gets a new id with each disk.
func idsOf(h *host, replicas []remoting.ReplicaIdentity) (ids []int64) {
	for _, r := range replicas {
		if r.BrokerAddress == h.Addr {
			ids = append(ids, r.BrokerID)
		}
	}
	return ids
}

// awaitHealth waits until all brokers are in sync, and each has a new message and a new change.
// It returns the master. The cluster must have no outage.
func (g *group) awaitHealth() (master *host) {
	var p *probe
	g.eventually(healing, func() error {
		for _, h := range g.hosts() {
			if h.hasEnded() || !h.isUp() {
				h.start()
			}
		}
		epoch, err := g.inSync()
		if err == nil && (p == nil || p.epoch != epoch) {
			p, err = g.sendProbe(epoch)
		}
		if err != nil {
			p = nil
			return err
		}
		return g.checkProbe(p)
	})
	if g.plan.has(Async) && g.plan.isControlled() {
		if p.epoch != g.epoch && g.epoch != 0 {
			// A step may have stopped the clients, and then starts them itself.
			wereRunning := g.crews.helpers != nil && g.crews.helpers.ctx.Err() == nil
			g.stopClients()
			g.acceptLoss(model.AsyncFailOver, g.copiedAt, 0)
			if wereRunning {
				g.resumeClients()
			}
		}
		g.ledger.AtRisk(p.sent)
	}
	g.findSurvivors()
	g.eventually(tools, g.giveUpLeftOut)
	for _, h := range slices.Concat(g.controllers, g.brokers) {
		h.mayEnd = nil
	}
	g.epoch, g.copiedAt, g.isFragile = p.epoch, p.sent, false
	return g.master
}

// A probe is a message and a change that a master has confirmed.
type probe struct {
	epoch   int32
	sent    time.Time
	message *model.Message
	retries int32 // of the group probeGroup
}

const probeGroup = "probe"

func (g *group) sendProbe(epoch int32) (*probe, error) {
	p := &probe{epoch: epoch, sent: time.Now(), message: g.newFaultsMessage(0, "probe"), retries: int32(g.lastID.Add(1))}
	if err := g.send(g.operator, g.master.Addr, p.message, "", 0); err != nil {
		// An accepted loss can undo the end of a drain. The operator reads the rejection, and ends it again.
		if g.wasDrained && g.hasLost && call.Code(err) == remoting.CodeNoPermission {
			err = errors.Join(err, g.operator.exchange(g.master.Addr, ownreq.New(ownreq.SetDrain, drainwire.Off), nil))
		}
		return nil, fmt.Errorf("a send to %s: %w", g.master.name, err)
	}
	return p, g.operator.updateGroup(g.master.Addr, remoting.GroupConfig{GroupName: probeGroup, RetryMaxTimes: p.retries})
}

func (g *group) checkProbe(p *probe) error {
	for _, b := range g.slavesOf(g.master) {
		var end remoting.OffsetResponse
		var config remoting.GroupConfig
		err := errors.Join(
			g.operator.askDirectly(b.Addr, remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: faultsTopic, Committed: true}, &end),
			g.operator.ask(b.Addr, remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: probeGroup}, "", &config),
		)
		if err != nil || end.Offset <= p.message.Offset || config.RetryMaxTimes != p.retries {
			return errors.Join(fmt.Errorf("%s lacks %v, or the change after it", b.name, p.message), err)
		}
	}
	return nil
}
