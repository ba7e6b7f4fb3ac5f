package sim

import (
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// This file has the crashes at a write. Any other kill comes while all goroutines of a server wait,
// so it never falls between two writes that follow each other without a wait.

// drawWrite returns one that a server is likely to make within seconds.
func (n *nemesis) drawWrite(h *host) Write {
	kinds := []WriteKind{AnyWrite, AnyWrite, Sync, Naming}
	if h.Kind == Broker {
		kinds = append(kinds, AnyWrite, LogWrite, LogWrite, TableWrite, TableWrite, Removal)
	}
	if h.Kind == Broker && usesShare(n.plan) {
		kinds = append(kinds, ShareWrite, ShareWrite)
	}
	if h.Ready != nil {
		kinds = append(kinds, RaftWrite, RaftWrite, RaftWrite, RaftWrite)
	}
	kind, most := pick(n.random, kinds...), 12
	switch {
	case kind == Removal, h.Kind != Broker:
		most = 4
	case kind == AnyWrite, kind == LogWrite:
		most = pick(n.random, 12, 60)
	}
	return Write{kind, 1 + n.random.IntN(most)}
}

// setTrap makes a server die at a write, by a power loss if power is not nil. The channel is closed then.
func (n *nemesis) setTrap(h *host, w Write, power *rand.Rand) <-chan struct{} {
	crashed := make(chan struct{})
	step := n.step.Fault
	h.virtual().CrashAt(w, power, func(write string) {
		n.note(h.name, "dies before its", w.Kind, "number", w.Nth, "from then:", write)
		n.noteFault()
		base.ReachedIf(h.Kind == Controller, "controller-dies-at-a-write")
		base.ReachedIf(h.Kind == Broker && strings.HasSuffix(step, "-at-write"), "broker-dies-at-a-write")
		base.ReachedIf(step == "crashed-in-start", "server-dies-in-its-start")
		base.ReachedIf(step == "crashed-in-stop", "server-dies-in-its-stop")
		close(crashed)
	})
	return crashed
}

// dieAtWrite ends a server at a write, or after some seconds if it makes none of that kind.
// Consumer offsets are saved every five seconds.
func (n *nemesis) dieAtWrite(h *host, w Write, power *rand.Rand) {
	if h.hasEnded() || !h.isUp() {
		return
	}
	select {
	case <-n.setTrap(h, w, power):
		base.ReachedIf(power != nil, "power-lost-at-write")
	case <-time.After(6 * time.Second):
	}
	if power != nil {
		n.pullPlug(h)
	}
	h.kill()
}

// ownPower returns the chance of a power loss that may come during a later step.
func (n *nemesis) ownPower() *rand.Rand { return rand.New(rand.NewPCG(n.random.Uint64(), 0)) }

// powerIfHarmless returns nil, which stands for a kill, if a power loss could take what h has
// acknowledged. Otherwise it does so half of the time.
func (n *nemesis) powerIfHarmless(h *host) *rand.Rand {
	if h.Kind == Broker && n.plan.has(AsyncFlush) || n.chance(2) {
		return nil
	}
	return n.ownPower()
}

// doom sets a trap and continues, so that the next steps can cause the write: a controller writes only
// when a group changes. The server is down from that write, or from the next heal, until that heal ends.
func (n *nemesis) doom(h *host, power *rand.Rand) {
	n.impair(h, process, func() func() {
		n.count(h)
		n.setTrap(h, n.drawWrite(h), power)
		return func() {
			h.kill()
			h.start()
		}
	})
	if h.Kind == Controller && n.chance(2) {
		n.provokeControllers()
	}
}

// provokeControllers crashes a broker. It registers again, and the in-sync set or the master may change.
// The crash is a further fault, so it is left out if it would be the third.
func (n *nemesis) provokeControllers() {
	if h := pick(n.random, n.brokers...); !h.impaired[process] && n.hasRoomForFault() {
		n.note(h.name, "crashes, so that the controllers have something to change")
		h.kill()
		n.pause(pick(n.random, 100*time.Millisecond, 4*time.Second))
		h.start()
	}
}

func (n *nemesis) killAtWrite(h *host) { n.doom(h, nil) }

// switchOffAtWrite spares the same brokers as switchOff.
func (n *nemesis) switchOffAtWrite(h *host) {
	if h.Kind != Broker || n.plan.syncs() {
		n.doom(h, n.ownPower())
	}
}

func (n *nemesis) crashAtWrite(h *host) {
	n.bounce(h, func() { n.dieAtWrite(h, n.drawWrite(h), nil) })
}

func (n *nemesis) cutPowerAtWrite(h *host) {
	n.cutPowerBy(h, func(h *host) { n.dieAtWrite(h, n.drawWrite(h), n.ownPower()) })
}

// crashInStart crashes a server, and again while it recovers or takes its role.
func (n *nemesis) crashInStart(h *host) {
	n.bounce(h, func() {
		h.kill()
		h.start()
		n.dieAtWrite(h, n.drawWrite(h), n.powerIfHarmless(h))
	})
}

// crashInStop crashes a server while it hands over and saves its state.
func (n *nemesis) crashInStop(h *host) {
	n.bounce(h, func() {
		if h.hasEnded() || !h.isUp() {
			return
		}
		if h.group != nil {
			h.group.stopsBegun.Add(1)
			defer h.group.stopsEnded.Add(1)
		}
		crashed := n.setTrap(h, n.drawWrite(h), n.powerIfHarmless(h))
		h.machine.Terminate()
		select {
		case <-crashed:
		case <-h.ended:
		case <-time.After(n.StopLimit):
		}
		h.machine.Kill()
		h.setEnded(nil)
	})
}
