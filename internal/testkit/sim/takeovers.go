package sim

import (
	"errors"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// This file has the episodes in which the wrong member can become the master, or the wrong message
// be confirmed. Single faults seldom meet in these ways.

var unsyncedCopies = need{"a shape with controllers, without async and sync-flush", func(p *Plan) bool {
	return p.isControlled() && p.isRedundant() && !p.has(SyncFlush)
}}

// replaceCutOff replaces a master that only its clients still reach. Its successor lacks all that it
// has stored meanwhile, so it must have confirmed none of that.
func (n *nemesis) replaceCutOff(master *host) {
	n.impair(master, link, func() func() { return master.machine.Sever(ipsOf(n.hosts()), BothWays) })
	n.note(master.name, "is cut off")
	var sending sync.WaitGroup
	defer sending.Wait()
	newProbe := func(queue int) *model.Message { return n.newFaultsMessage(queue, n.newID("probe")) }
	sending.Go(func() { _ = n.send(n.operator, master.Addr, newProbe(0), "", 0) }) // the ledger has the results
	sending.Go(func() { _ = n.sendBatch(n.operator, master.Addr, 2, newProbe) })
	n.pause(2 * requestTimeout)
	if n.plan.isControlled() {
		n.count(master)
		n.awaitElection(func() bool { return n.master != master })
	} else {
		n.promote(n.slavesOf(master)[0])
	}
	n.recover()
}

// cutPowerAlone restarts a member without its last writes while all others are away. Only they
// have the last confirmed messages, so the group must wait for them.
func (n *nemesis) cutPowerAlone(h *host) {
	n.sendProbes()
	n.count(h)
	n.pullPlug(h)
	for _, other := range n.slavesOf(h) {
		n.note(other.name, "is away")
		switch n.random.IntN(3) {
		case 0:
			n.impair(other, process, other.machine.Freeze)
		case 1:
			n.impair(other, link, func() func() { return other.machine.Sever(ipsOf(n.hosts()), BothWays) })
		default:
			other.kill()
		}
	}
	h.start()
	n.isFragile = true
	time.Sleep(requestTimeout) // the controllers miss the others
	n.pause(4 * time.Second)
	n.recover()
}

// awaitElection gives the controllers some seconds. They may rightly elect nobody.
func (n *nemesis) awaitElection(isDone func() bool) {
	_ = n.poll(6*time.Second, func() error {
		if n.glance(); !isDone() {
			return errors.New("nobody is elected")
		}
		return nil
	})
}
