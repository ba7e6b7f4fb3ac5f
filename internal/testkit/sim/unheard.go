package sim

import (
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// loseControllerResponses makes a broker miss the responses to its changes, which do take effect:
// those of the in-sync set, elections, and its registration.
func (n *nemesis) loseControllerResponses(h *host) {
	n.deafen(h, Deafness{Lasts: n.chance(2), Resets: n.chance(2)})
	if n.chance(2) {
		n.provokeControllers()
	}
}

// deafen returns a channel that gets a value when a response is lost.
func (n *nemesis) deafen(h *host, how Deafness) <-chan struct{} {
	lost := make(chan struct{}, 1)
	n.impair(h, hearing, func() func() {
		n.count(h)
		isTold := false
		return h.virtual().LoseResponses(how, func(request string) {
			if !isTold {
				isTold = true
				n.note(h.name, "misses the response to", request)
				lost <- struct{}{}
			}
		})
	})
	return lost
}

// rejoinUnheard lets a slave return to the in-sync set without its master hearing of that. The
// slave is then cut off from the master, and is the only member left. So it can be elected, and the
// master must not have confirmed anything without it.
func (n *nemesis) rejoinUnheard(slave *host) {
	master, others := n.master, n.slavesOf(slave)
	slave.kill()
	if !n.isDispensable(slave) {
		n.note(slave.name, "stays in the in-sync set")
		slave.start()
		return
	}
	time.Sleep(time.Second) // the master hears of that change
	lost := n.deafen(master, Deafness{Lasts: true, Resets: n.chance(2)})
	slave.start()
	isUnheard := false
	select {
	case <-lost:
		isUnheard = true
	case <-time.After(10 * time.Second):
	}
	n.impair(slave, link, func() func() { return slave.machine.Sever(ipsOf(others), BothWays) })
	n.pause(pick(n.random, time.Second, 6*time.Second))
	n.sendProbes()
	for _, h := range others {
		n.note(h.name, "is killed")
		h.kill()
	}
	n.awaitElection(func() bool { return n.master == slave }) // it may have left the set again
	base.ReachedIf(isUnheard && n.master == slave, "set-change-unheard")
	n.recover()
}

// sendProbes gives the ledger something to miss also in a plan with little load.
func (g *group) sendProbes() {
	for q := range queues {
		if g.send(g.operator, g.master.Addr, g.newFaultsMessage(q, g.newID("probe")), "", 0) != nil {
			return
		}
	}
}
