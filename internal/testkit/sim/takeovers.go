package sim

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// This file has the episodes in which the wrong member can become the master, or the wrong message
// be confirmed. Single faults seldom meet in these ways.

var unsyncedCopies = need{"a shape with controllers and async-flush, without async", func(p *Plan) bool {
	return p.isControlled() && p.isRedundant() && p.has(AsyncFlush)
}}

var syncedSet = need{"a shape with controllers, without async", func(p *Plan) bool { return p.isControlled() && p.isRedundant() }}

// replaceCutOff replaces a master that only its clients still reach. Its successor lacks all that it
// has stored meanwhile, so it must have confirmed none of that.
func (n *nemesis) replaceCutOff(master *host) {
	n.impair(master, link, func() func() { return master.machine.Sever(ipsOf(n.hosts()), BothWays) })
	n.note(master.name, "is cut off")
	defer n.beginProbes(master)()
	n.pause(2 * requestTimeout)
	if n.plan.isControlled() {
		n.count(master)
		n.awaitElection(func() bool { return n.master != master })
	} else {
		n.promote(n.slavesOf(master)[0])
	}
	n.recover()
}

// beginProbes sends a message and a batch to a master that may not confirm them. The ledger gets the results.
func (n *nemesis) beginProbes(master *host) (await func()) {
	var sending sync.WaitGroup
	g := n.group
	newProbe := func(queue int) *model.Message { return g.newFaultsMessage(queue, g.newID("probe")) }
	sending.Go(func() { _ = g.send(g.operator, master.Addr, newProbe(0), "", 0) })
	sending.Go(func() { _ = g.sendBatch(g.operator, master.Addr, 2, newProbe) })
	return sending.Wait
}

// leaveLaggingSlave cuts a slave off from its master, and takes all other members away before the slave
// has left the in-sync set. It can then be elected, so the master must have confirmed nothing without
// it. That holds for all values of inSyncReplicas and minInSyncReplicas.
func (n *nemesis) leaveLaggingSlave(slave *host) {
	master := n.master
	isVaried := n.chance(2) && !n.plan.sets("SyncReplicas")
	if isVaried {
		inSync, least := 1+n.random.IntN(len(n.electable())), 1+n.random.IntN(2)
		if max(inSync, least) == 1 {
			defer n.letConfirmAlone()()
		}
		n.setAtRunTime(master, fmt.Sprintf("inSyncReplicas=%d\nminInSyncReplicas=%d", inSync, least))
		n.note(master.name, "has inSyncReplicas", inSync, "and minInSyncReplicas", least)
	}
	n.count(slave)
	how := pick(n.random, BothWays, BothWays, Incoming, Incoming, WithResets)
	n.impair(slave, link, func() func() { return slave.machine.Sever([]string{master.ip}, how) })
	awaitProbes := n.beginProbes(master)
	time.Sleep(20 * time.Millisecond)
	n.pause(pick(n.random, 100*time.Millisecond, 400*time.Millisecond, 800*time.Millisecond, 2500*time.Millisecond)) // the set shrinks after a second
	for _, h := range n.slavesOf(slave) {
		n.note(h.name, "is killed")
		h.kill()
	}
	n.awaitElection(func() bool { return n.master == slave })
	base.ReachedIf(n.master == slave, "lagging-slave-is-elected")
	awaitProbes()
	if isVaried {
		master.start()
		n.setAtRunTime(master, "inSyncReplicas=0\nminInSyncReplicas=2")
	}
	n.recover()
}

// cutPowerAlone restarts a member without its last writes while all others are away. Only they
// have the last confirmed messages, so the group must wait for them.
func (n *nemesis) cutPowerAlone(h *host) {
	n.sendProbes()
	_, before, _ := n.view(requestTimeout) // without a view the in-sync set is empty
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
	// The disk may have kept everything by chance, so the election itself is the failure.
	if _, now, err := n.view(glanceTimeout); err == nil && len(before.InSync) > 1 && now.MasterAddress == h.Addr && now.MasterEpoch > before.MasterEpoch {
		n.must(model.Keeping, fmt.Errorf("%s is elected after a power cut, while the members that have all confirmed messages are away", h.name))
	}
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
