package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/sites"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
)

// A move is sites.Switch or sites.Promote.
type move func(context.Context, sites.Env, sites.Status, sites.Group, string) (master string, err error)

func (g *group) readSites(ctx context.Context, a *admin.Admin) (sites.Status, sites.Group, error) {
	s, err := sites.Read(ctx, sites.EnvOf(a), admin.SplitAddrs(addresses(g.controllers)))
	if err != nil || len(s.Groups) == 0 {
		return s, sites.Group{}, cmp.Or(err, errors.New("the controllers know no group"))
	}
	return s, s.Groups[0], nil
}

// siteStatus is "gantry site status". It fails without a leader.
func (g *group) siteStatus() (sites.Group, error) {
	a, done := g.admin()
	defer done()
	s, status, err := g.readSites(context.Background(), a)
	if err == nil {
		_, err = s.Leader()
	}
	return status, err
}

// beginMove starts "gantry site switch" or "promote". ended gets its result.
func (g *group) beginMove(m move, site string) (ended <-chan error, kill func()) {
	a, done := g.admin()
	ctx, kill := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() {
		defer done()
		s, status, err := g.readSites(ctx, a)
		if err == nil {
			_, err = m(ctx, sites.EnvOf(a), s, status, site)
		}
		g.note("the command for site", site, "ends with the result", err)
		result <- err
	}()
	return result, kill
}

func (g *group) move(m move, site string) error {
	ended, kill := g.beginMove(m, site)
	defer kill()
	return <-ended
}

// stepsOfAMove are the lines by which servers log them.
var stepsOfAMove = []string{"the target of a switch has changed", "in-sync set changed", masterElected, roleChanged}

// interruptMove runs a command, and causes some mishaps, each after one of its steps. The command's death is among them.
func (n *nemesis) interruptMove(m move, site string, mishaps ...func()) {
	n.stepped = make(chan struct{}, 1)
	ended, kill := n.beginMove(m, site)
	defer kill()
	mishaps = append(mishaps, kill, kill)
	for _, steps := range pick(n.random, []int{n.random.IntN(7)}, []int{1, 0}, []int{1 + n.random.IntN(4), n.random.IntN(3)}) {
		for steps > 0 && len(ended) == 0 {
			select {
			case <-n.stepped:
				steps--
			case <-time.After(time.Second):
			}
		}
		n.pause(pick(n.random, time.Microsecond, 5*time.Millisecond, 3*roundTrip))
		pick(n.random, mishaps...)()
	}
	<-ended
}

// strike returns a mishap for one of some servers: it crashes, or is dead or hangs until the next heal.
func (n *nemesis) strike(hosts ...*host) func() {
	return func() {
		switch h, lot := pick(n.random, hosts...), n.random.IntN(4); {
		case h.impaired[process]:
		case lot == 0:
			n.knockOut(h)
		case lot == 1:
			n.note(h.name, "hangs")
			n.impair(h, process, h.machine.Freeze)
		default:
			if lot == 2 && h.Kind != NameServer {
				n.dieAtWrite(h, n.drawWrite(h), n.powerIfHarmless(h))
			}
			n.note(h.name, "crashes")
			h.kill()
			h.start()
		}
	}
}

// switchSite is a switch without a fault. It succeeds at once and fails no send. Unless the run has had a
// fault before, it repeats no message.
func (n *nemesis) switchSite(*host) {
	n.eventually(tools, n.hasClosedForks)
	n.awaitCalm()
	target, began, g := otherSite(n.home), time.Now(), n.group
	n.count(nil, "to", target)
	sender := n.newCrew()
	defer stopCrews(sender)
	sender.start(root, func(ctx context.Context, c *client) {
		for base.Sleep(ctx, 2*g.Pace) {
			if err := g.send(c, c.master(), g.newFaultsMessage(0, c.name), "", 0); err != nil {
				g.fail(standing, fmt.Errorf("a send fails around a switch: %w", err))
			}
		}
	})
	n.pause(2 * time.Second)
	n.home = ""
	n.plannedSwitch(func() { n.must(tools, n.move(sites.Switch, target)) })
	n.settleAt(target)
	n.must(standing, n.checkUndelayed()) // meanwhile the clients get the new route
	if !n.ledger.MayRepeat() {
		n.must(model.Repeats, n.ledger.CheckNotRepeated(began, n.isRepeatedByClient))
		n.checkStoredOnce(began)
		base.Reached("a switch of sites is checked for duplicates")
	}
}

// isRepeatedByClient reports whether a consumer has sent a message back, or its producer may have sent a second copy.
func (g *group) isRepeatedByClient(m *model.Message, isCopy bool) bool {
	isSentAgain := isCopy && m.Topic == deduplicated.Topic // checkStoredOnce judges those copies
	return isSentAgain || g.isSentBack(m)
}

// checkStoredOnce ends the run if the master has stored a message twice in a topic since a time. The manual allows
// that only for a send without a dedup key that a remoting producer repeats, because it comes over another connection.
func (g *group) checkStoredOnce(since time.Time) {
	for _, topic := range slices.Sorted(maps.Keys(g.workloadQueues())) {
		isStored := map[string]bool{}
		for q := range queues {
			var stored []message.Ext
			g.eventually(reading, func() (err error) {
				stored, err = g.operator.readMessages(g.master.Addr, topic, q)
				return err
			})
			for _, m := range stored {
				if m.StoreTimestamp < since.UnixMilli() || strings.HasPrefix(m.UniqKey(), sharedID) {
					continue
				}
				if isStored[idOf(m)] {
					g.must(model.Repeats, fmt.Errorf("%s is stored in %s a second time, at position %d", idOf(m), topic, m.PhysicalOffset))
				}
				isStored[idOf(m)] = true
			}
		}
	}
}

// hasClosedForks fails for a minute after a lost site has returned, in which a switch is rejected.
func (g *group) hasClosedForks() error {
	status, err := g.siteStatus()
	if r := status.Master().Report; err == nil && (r == nil || r.HasOpenFork) {
		return errors.New("the master still expects the consumers of a lost site")
	}
	return err
}

// settleAt ends the time in which the master may be in either site.
func (g *group) settleAt(site string) {
	g.home = site
	g.checkElected(g.master)
}

// interruptSwitch lets servers, the link or the command fail during a switch. Half of the time the operator then repeats it.
func (n *nemesis) interruptSwitch(*host) {
	n.eventually(tools, n.hasClosedForks)
	target := otherSite(n.home)
	n.count(nil, "to", target)
	n.home = ""
	cut := func() { n.cutOffStandby(pick(n.random, BothWays, Incoming, Outgoing, WithResets)) }
	n.interruptMove(sites.Switch, target, cut, cut,
		n.strike(n.master), n.strike(cmp.Or(n.glance(), n.controllers[0])), n.strike(n.electableAt(target)...), n.strike(n.hosts()...))
	// With a witness site and all servers alive, the switch must end although the link stays cut.
	if n.plan.Shape == TwoSites && !slices.ContainsFunc(n.outages, func(o lasting) bool { return o.takes == process }) {
		n.must(standing, n.poll(sitewire.JoinTimeout+failOverTime, n.hasEndedSwitch))
	}
	n.pause(3 * time.Second)
	n.endOutages()
	if n.chance(2) {
		n.eventually(tools, func() error { return n.move(sites.Switch, target) })
	}
	n.awaitCalm()
	n.eventually(standing, n.hasEndedSwitch)
	n.settleAt(n.awaitHealth().Site)
}

// hasEndedSwitch returns nil if the group has no target, and no master that waits for the other site.
func (g *group) hasEndedSwitch() error {
	status, err := g.siteStatus()
	isAwaited := func(m sites.Member) bool { return m.IsInSync && m.Site != status.Home }
	if status.Target != "" || status.Master().IsMaster && slices.ContainsFunc(status.Members, isAwaited) {
		return fmt.Errorf("an abandoned switch does not end: the home is %s, and the target %q", status.Home, status.Target)
	}
	return err
}
