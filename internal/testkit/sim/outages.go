package sim

import (
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// takeDown ends a server until the next heal.
func (n *nemesis) takeDown(h *host, end func()) {
	n.impair(h, process, func() func() {
		n.count(h)
		end()
		return h.start
	})
}

func (n *nemesis) kill(h *host)      { n.takeDown(h, h.kill) }
func (n *nemesis) terminate(h *host) { n.takeDown(h, h.stop) }

// killSlaves leaves a master that rejects writes, also its own: commits, timers and retries.
func (n *nemesis) killSlaves(master *host) {
	for _, h := range n.slavesOf(master) {
		n.kill(h)
	}
}

// switchOff is a power loss that may overlap other outages, so it spares a broker that
// acknowledges what is not synced.
func (n *nemesis) switchOff(h *host) {
	if h.Kind != Broker || n.plan.syncs() {
		n.takeDown(h, func() { n.pullPlug(h) })
	}
}

func (n *nemesis) pullPlug(h *host) {
	h.hasEnded()
	n.noteFault()
	h.machine.CutPower(n.random)
	h.setEnded(nil)
}

func (n *nemesis) freeze(h *host) {
	n.impair(h, process, func() func() {
		n.count(h)
		return h.machine.Freeze()
	})
}

// bounce ends a server that has no outage of its process, and starts it again at once.
func (n *nemesis) bounce(h *host, end func(), details ...any) {
	if !h.impaired[process] {
		n.count(h, details...)
		end()
		h.start()
		n.pause(pick(n.random, 100*time.Millisecond, 1500*time.Millisecond))
	}
}

func (n *nemesis) crash(h *host)   { n.bounce(h, h.kill) }
func (n *nemesis) restart(h *host) { n.bounce(h, h.stop) }

func (n *nemesis) killAll(*host) {
	n.count(nil)
	victims := slices.DeleteFunc(n.hosts(), func(h *host) bool { return h.impaired[process] })
	for _, h := range victims {
		h.kill()
	}
	n.startInAnyOrder(victims)
}

func (n *nemesis) startInAnyOrder(hosts []*host) {
	for _, i := range n.random.Perm(len(hosts)) {
		hosts[i].start()
		n.pause(200 * time.Millisecond)
	}
}

func (n *nemesis) isolate(h *host) {
	n.impair(h, link, func() func() {
		n.count(h)
		return h.machine.Sever(ipsOf(n.hosts()), BothWays)
	})
}

// partition separates a host from some others.
func (n *nemesis) partition(h *host) {
	others := pick(n.random, n.brokers, slices.Concat(n.brokers, n.controllers), slices.Concat(n.names, n.controllers), []*host{pick(n.random, n.hosts()...)})
	how := pick(n.random, BothWays, Incoming, Outgoing, WithResets)
	n.impair(h, link, func() func() {
		n.count(h, "from", describeAll(others, func(o *host) string { return o.name })+",", how)
		return h.machine.Sever(ipsOf(others), how)
	})
}

func (n *nemesis) resetConnections(h *host) {
	n.count(h)
	for _, ip := range append(ipsOf(n.hosts()), "") {
		if n.chance(2) {
			h.virtual().ResetConnections(ip)
		}
	}
}

func (n *nemesis) slow(h *host) {
	n.impair(h, bandwidth, func() func() {
		n.count(h)
		return h.machine.Slow(n.random)
	})
}

func fill(percent int64) func(*nemesis, *host) {
	return func(n *nemesis, h *host) {
		n.impair(h, disk, func() func() {
			n.count(h)
			// A server may refuse to start on a full disk, but one that serves must continue.
			if h.mayEnd == nil && !n.serves(h) {
				h.excuseEnd(model.FullAtStart, isDiskFull)
			}
			h.isFull = true
			undo := n.fillDisk(h, percent)
			return func() {
				h.isFull = false
				if undo(); n.plan.has(LocalArchive) {
					n.archiveFullUntil = time.Now()
				}
			}
		})
	}
}

// fillDisk makes the brokers of a group short of space, so that they delete what no group in use needs.
func (n *nemesis) fillDisk(h *host, percent int64) (undo func()) {
	var ends []func()
	for _, g := range n.groups {
		if slices.Contains(g.machines, h) {
			ends = append(ends, g.ledger.ShortOfSpace())
		}
	}
	free := h.machine.FillDisk(percent)
	return func() {
		free()
		for _, end := range ends {
			end()
		}
	}
}

// serves reports whether a server has finished its start.
func (n *nemesis) serves(h *host) bool {
	_, err := n.operator.invokeWithin(glanceTimeout, h.Addr, remoting.NewRequest(remoting.ReqGetBrokerHAStatus, nil))
	return err == nil
}

func (n *nemesis) refuseOpens(h *host) {
	oneIn := pick(n.random, 1, 1, 2, 5)
	n.impair(h, disk, func() func() {
		n.count(h, "for one call in", oneIn)
		return h.virtual().RefuseOpens(oneIn)
	})
}

func (n *nemesis) slowDisk(h *host) {
	most := pick(n.random, 50*time.Millisecond, 500*time.Millisecond, 2*time.Second)
	n.impair(h, disk, func() func() {
		n.count(h, "by up to", most)
		return h.virtual().SlowDisk(most)
	})
}
