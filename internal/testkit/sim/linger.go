package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// This file stops a master as a supervisor does, so that it lingers. Every other planned stop of a
// virtual machine is that of Ctrl-C and of the Go API, which does not linger.

const (
	// lingerBegins is how a server's log says that its store is closed.
	lingerBegins = "lingering: "
	// routeLife is how long Java's remoting client keeps a route.
	routeLife = 30 * time.Second
)

// drawLinger gives a stop that lingers to some of the plans with the recommended set-up.
func (p *Plan) drawLinger(r *rand.Rand) {
	if r.IntN(8) == 0 && twoSlaves.isMet(p) {
		stop := Step{Fault: pick(r, "lingered", "killed-in-linger", "killed-in-linger"), Seed: r.Uint32N(1 << 16)}
		p.Steps = slices.Insert(p.Steps, r.IntN(len(p.Steps)), stop)
	}
}

// stopWithLinger lets the linger run to its end.
func (n *nemesis) stopWithLinger(*host) { n.linger(routeLife, false) }

// killInLinger is a supervisor with a grace period that is too short.
func (n *nemesis) killInLinger(*host) {
	n.linger(time.Duration(n.random.Int64N(int64(pick(n.random, time.Millisecond, 10*time.Second)))), true)
}

// linger stops the master while a producer keeps its old route for some time. No send of that producer
// may fail, and the next start must find a store that was closed, also after a kill.
func (n *nemesis) linger(routeKept time.Duration, isKilled bool) {
	n.awaitCalm()
	master := n.awaitHealth()
	g, producer := n.group, n.newCrew()
	defer stopCrews(producer)
	producer.start(root, func(ctx context.Context, c *client) {
		for base.Sleep(ctx, 2*g.Pace) {
			if err := g.send(c, master.Addr, g.newFaultsMessage(0, c.name), "", 0); err != nil {
				g.fail(lingering, fmt.Errorf("a send to %s fails while it stops: %w", master.name, err))
			}
			base.ReachedIf(master.lingers, "send-during-linger")
		}
	})
	time.Sleep(time.Second) // a master lingers only after a recent send
	n.count(master)
	g.stopsBegun.Add(1)
	master.virtual().TerminateWithLinger()
	n.must(lingering, n.poll(n.StopLimit, func() error {
		if !master.lingers {
			return fmt.Errorf("%s does not begin to linger", master.name)
		}
		return nil
	}))
	g.stopsEnded.Add(1)
	time.Sleep(routeKept)
	stopCrews(producer)
	if isKilled {
		base.ReachedIf(!master.hasEnded(), "killed-in-linger")
		n.takeAway(master, pick(n.random, byKill, byPowerLoss))
	} else {
		n.must(lingering, master.awaitExit(n.StopLimit))
	}
	master.start()
	n.recover()
	if master.hasRecovered {
		n.must(lingering, fmt.Errorf("%s has recovered its store after a linger", master.name))
	}
}
