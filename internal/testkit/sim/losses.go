package sim

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// unsynced bounds the age of what ASYNC_FLUSH has not synced, on a disk without an outage.
const unsynced = 2 * time.Second

// awaitSync waits until only the last seconds are not synced, also if a disk was slow before.
func (n *nemesis) awaitSync() { time.Sleep(2 * unsynced) }

// goBack follows a fault that may have undone what groups have confirmed since a time; see
// acceptLoss. Their clients pause until repair has returned. Consumers keep their offsets, which the
// new master gives to other messages.
func goBack(groups []*group, e model.Excuse, since time.Time, keptTo int64, repair func()) {
	for _, g := range groups {
		g.stopClients()
		g.acceptLoss(e, since, keptTo)
		g.givenUp, g.undone = nil, append(g.undone, g.givenUp...)
	}
	repair()
	for _, g := range groups {
		g.isFragile = true
		g.resumeClients()
	}
}

// goBack is for a group that gets another disk. Its consumers are restarted, as the manual asks.
func (g *group) goBack(e model.Excuse, since time.Time, repair func()) {
	g.acceptDoubtedLosses()
	goBack([]*group{g}, e, since, 0, func() {
		repair()
		g.positions.Clear()
	})
}

// mayLoseWithMaster reports whether h is a standalone broker or an ASYNC_MASTER, which may have the only
// copy of some acknowledged messages. Under controllers, awaitHealth accepts such a loss.
func (n *nemesis) mayLoseWithMaster(h *host) bool {
	return h == n.master && !n.plan.isRedundant() && !n.plan.isControlled()
}

// cutPower restarts a broker without its last writes. Half of the time the controllers are stopped
// meanwhile, so that a master is back before it is missed.
func (n *nemesis) cutPower(h *host) { n.cutPowerBy(h, n.pullPlug) }

func (n *nemesis) cutPowerBy(h *host, pullPlug func(*host)) {
	if n.plan.has(AsyncFlush) && h == n.master && !n.plan.isRedundant() {
		n.awaitSync()
		n.count(h)
		pullPlug(h)
		goBack([]*group{n.group}, model.PowerCut, time.Now().Add(-unsynced), 0, h.start)
		return
	}
	if n.chance(2) {
		for _, c := range n.controllers {
			defer c.machine.Freeze()()
		}
	}
	n.bounce(h, func() { pullPlug(h) })
	n.isFragile = n.isFragile || n.plan.has(AsyncFlush)
}

func (n *nemesis) cutAllPower(*host) {
	if n.plan.has(AsyncFlush) {
		n.awaitSync()
	}
	n.count(nil)
	for _, h := range n.hosts() {
		n.pullPlug(h)
	}
	start := func() { n.startInAnyOrder(n.hosts()) }
	if n.plan.syncs() {
		base.Reached("all-lose-power-without-excuse")
		start()
		return
	}
	goBack(n.groups, model.PowerCut, time.Now().Add(-unsynced), 0, start)
	n.recover()
}

func (n *nemesis) loseDisk(h *host) { n.replaceDisk(h, h.emptyDisk) }

// replaceDisk restarts a server of a healthy cluster with another disk, unless it has the only
// copy of something that the group has promised to keep. It returns when the cluster is healthy
// again, because the loss of a second copy would be the operator's fault.
func (n *nemesis) replaceDisk(h *host, replace func()) {
	defer n.awaitHealth()
	if n.mayLoseWithMaster(h) {
		n.count(h)
		h.kill()
		replace()
		n.goBack(model.OlderDisk, n.copiedAt, func() { n.startWithOtherDisk(h) })
		return
	}
	h.kill()
	defer n.startWithOtherDisk(h)
	if n.isDispensable(h) {
		n.count(h)
		replace()
	}
}

func (n *nemesis) startWithOtherDisk(h *host) {
	h.start()
	n.awaitStart(h)
}

// awaitStart is for a server that has just started. The master of a pair refuses to start if its
// log ends before that of its slave begins, or if the slave has a later history. It then gets an
// empty store, as it asks.
func (n *nemesis) awaitStart(h *host) {
	if h != n.master || n.plan.isControlled() {
		return
	}
	// The operator goes by the advice in the error.
	h.excuseEnd(model.MasterRefuses, func(err error) bool { return strings.Contains(err.Error(), "move this store away") })
	n.eventually(running, func() error {
		if h.hasEnded() || n.serves(h) {
			return nil
		}
		return fmt.Errorf("%s neither serves nor has ended", h.name)
	})
	if !h.isUp() {
		h.emptyDisk()
		h.start()
	}
	h.mayEnd = nil
}

// isDispensable reports whether a stopped server of a cluster that was healthy leaves the in-sync
// set. On a slow machine the others may have left it first.
func (n *nemesis) isDispensable(h *host) bool {
	return !n.plan.isControlled() || n.poll(5*time.Second, func() error {
		_, info, err := n.view(requestTimeout)
		if len(idsOf(h, info.InSync)) > 0 {
			return errors.New("still in the set")
		}
		return err
	}) == nil
}
