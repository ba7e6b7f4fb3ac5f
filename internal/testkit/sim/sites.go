package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// This file has the members that stay outside the in-sync set, and the link between two sites. Clients
// and the proxy stand in no site: they reach both at once, unless one is lost.

// standing promises that a learner or a standby site costs the home nothing, and takes over only on request.
const standing model.Promise = "standby"

// The places. A run begins with its home in the east.
const east, west, thirdPlace = "east", "west", "third"

// roundTrip is that of a slow link.
const roundTrip = 100 * time.Millisecond

var sitesOfControllers = map[Shape][]string{TwoSites: {east, west, thirdPlace}, TwoPlaces: {east, west, west}}

var (
	twoSites = need{`"shape two-sites" or "shape two-places"`, (*Plan).hasSites}
	aStandby = need{`"with learner", ` + twoSites.text, func(p *Plan) bool { return p.hasSites() || p.has(Learner) }}
)

func (p *Plan) hasSites() bool { return sitesOfControllers[p.Shape] != nil }

func otherSite(site string) string { return map[string]string{east: west, west: east}[site] }

func hostsAt(site string, hosts []*host) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return h.Site != site })
}

// placeHosts gives each server its site. The third and fourth brokers are the first standby.
func (c *cluster) placeHosts() {
	c.names[0].Site, c.names[1].Site = east, west
	for i, h := range c.controllers {
		h.Site = sitesOfControllers[c.plan.Shape][i]
	}
	g := c.groups[0]
	for i, h := range g.machines {
		h.Site = []string{east, east, west, west, east, west}[i]
		h.set("siteName=" + h.Site)
	}
	g.home, c.between = east, &host{name: "the network between the sites"}
	if c.plan.has(Far) {
		g.delayLinks()
	}
}

// startHosts starts the brokers of a standby site once the home has a master, as the manual asks.
func (c *cluster) startHosts() {
	g := c.groups[0]
	later := hostsAt(west, g.brokers)
	for _, h := range c.hosts() {
		if !slices.Contains(later, h) {
			h.start()
		}
	}
	for _, h := range later {
		g.eventually(healing, g.hasMaster)
		h.start()
	}
}

// hasMaster returns nil if the controllers name a master, and that has taken its role.
func (g *group) hasMaster() error {
	if _, info, err := g.view(requestTimeout); info.MasterAddress == "" {
		return cmp.Or(err, errors.New("nobody is elected"))
	}
	_, err := g.operator.masterStatus(g.master.Addr)
	return err
}

// machinesAt includes the spare one.
func (g *group) machinesAt(sites ...string) (all []*host) {
	for _, site := range sites {
		all = append(all, hostsAt(site, slices.Concat(g.names, g.controllers, g.machines))...)
	}
	return all
}

// electableAt returns the members that are in the in-sync set while a site is the healthy home. Without sites that is "".
func (g *group) electableAt(site string) []*host {
	return slices.DeleteFunc(hostsAt(site, g.brokers), func(h *host) bool { return h.isLearner })
}

func (g *group) electable() []*host { return g.electableAt(g.master.Site) }

// peersOf returns the other members that can be in an in-sync set with h.
func (g *group) peersOf(h *host) []*host {
	return slices.DeleteFunc(g.electableAt(h.Site), func(o *host) bool { return o == h })
}

func (g *group) standbys() []*host {
	return slices.DeleteFunc(slices.Clone(g.brokers), func(h *host) bool { return slices.Contains(g.electable(), h) })
}

// isKeptOut reports whether a member must be outside the in-sync set now.
func (g *group) isKeptOut(h *host) bool { return h.isLearner || g.home != "" && h.Site != g.home }

// checkElected is called for each election that a server logs.
func (g *group) checkElected(h *host) {
	if !h.isLost { // the controllers may elect one whose heartbeat has yet to time out
		g.firstMaster = cmp.Or(g.firstMaster, h)
	}
	if g.isKeptOut(h) {
		g.fail(standing, fmt.Errorf("%s is elected, although it is a learner or a standby and no operator has asked for that", h.name))
	}
}

// survives reports whether the controllers have a majority without a site.
func (c *cluster) survives(site string) bool {
	return 2*len(hostsAt(site, c.controllers)) < len(c.controllers)
}

// onEach begins a fault at each of some hosts.
func onEach(hosts []*host, begin func(*host) (undo func())) (undo func()) {
	var undos []func()
	for _, h := range hosts {
		undos = append(undos, begin(h))
	}
	return func() {
		for _, undo := range undos {
			undo()
		}
	}
}

func sever(hosts []*host, ips []string, how Severance) (undo func()) {
	return onEach(hosts, func(h *host) func() { return h.machine.Sever(ips, how) })
}

// delayLinks adds roundTrip between any two places.
func (g *group) delayLinks() (undo func()) {
	all := g.machinesAt(east, west, thirdPlace)
	return onEach(all, func(h *host) func() {
		return h.virtual().Delay(ipsOf(slices.DeleteFunc(slices.Clone(all), func(o *host) bool { return o.Site == h.Site })), roundTrip/2)
	})
}

func (n *nemesis) slowLink(*host) {
	n.impair(n.between, bandwidth, func() func() {
		n.count(nil)
		return n.delayLinks()
	})
}

func (n *nemesis) cutLink(*host) {
	if !n.between.impaired[link] {
		n.count(nil)
		n.cutOffStandby(pick(n.random, BothWays, BothWays, Incoming, Outgoing, WithResets))
	}
}

// cutOffStandby separates the standby site from the home, and half of the time also from the witness site.
func (n *nemesis) cutOffStandby(how Severance) {
	home := n.master.Site
	from := pick(n.random, []string{home}, []string{home, thirdPlace})
	n.impair(n.between, link, func() func() {
		n.note("site", otherSite(home), "is cut off from", from, how)
		return sever(n.machinesAt(otherSite(home)), ipsOf(n.machinesAt(from...)), how)
	})
}

// knockOut kills a server until the next heal, as a part of another fault.
func (n *nemesis) knockOut(h *host) {
	n.impair(h, process, func() func() {
		n.note(h.name, "is killed")
		h.kill()
		return h.start
	})
}

// failOverTime bounds an election of the controllers' leader, and that of a master after it.
const failOverTime = 15 * time.Second

// missStandby takes the standby site away, or else the learner. The home must work, and fail over, as without it.
func (n *nemesis) missStandby(*host) {
	n.awaitCalm()
	n.count(nil)
	away := n.standbys()
	if n.plan.hasSites() {
		away = hostsAt(otherSite(n.home), n.hosts())
	}
	switch lot := n.random.IntN(4); {
	case lot < 2 && n.plan.hasSites():
		n.cutOffStandby(pick(n.random, BothWays, BothWays, WithResets))
	case lot%2 == 0:
		for _, h := range away {
			n.impair(h, process, h.machine.Freeze)
		}
	default:
		for _, h := range away {
			n.knockOut(h)
		}
	}
	n.must(standing, n.checkUndelayed())
	if !n.plan.hasSites() || n.survives(otherSite(n.home)) {
		n.failOverAtHome()
	}
	n.recover()
}

// awaitCalm lets the late effects of earlier faults pass, such as an election or a connection that has yet to time out.
func (n *nemesis) awaitCalm() {
	time.Sleep(2 * requestTimeout)
	n.awaitHealth()
}

// checkUndelayed sends messages and makes changes for some seconds. All must succeed, and none may wait for a time-out.
// Most messages must take less than the link would.
func (g *group) checkUndelayed() error {
	var took []time.Duration
	for range 15 {
		p, err := g.sendProbe(g.epoch)
		if err != nil {
			return fmt.Errorf("the home does not work by itself: %w", err)
		}
		if both := time.Since(p.sent); both >= time.Second {
			return fmt.Errorf("a send and a change at %s take %v", g.master.name, both)
		}
		took = append(took, p.message.Answered.Sub(p.sent))
		time.Sleep(300 * time.Millisecond)
	}
	slices.Sort(took)
	if median := took[len(took)/2]; median >= roundTrip/2 {
		return fmt.Errorf("half of the sends to %s take %v or more", g.master.name, median)
	}
	return nil
}

// failOverAtHome replaces the master by a crash, and waits until sends succeed again.
func (n *nemesis) failOverAtHome() {
	former := n.master
	n.note(former.name, "is killed")
	former.kill()
	n.must(standing, n.poll(failOverTime, n.hasMaster))
	former.start()
	n.must(standing, n.poll(2*failOverTime, n.takesSends))
}

func (g *group) takesSends() error {
	if err := g.hasMaster(); err != nil {
		return err
	}
	_, err := g.sendProbe(0)
	return err
}

// allowUncleanElections sets enableElectUncleanMaster at the controllers that are not lost.
func (g *group) allowUncleanElections(isAllowed bool) {
	for _, h := range g.controllers {
		if !h.isLost {
			g.eventually(tools, func() error {
				return g.operator.ask(h.Addr, remoting.ReqUpdateControllerConfig, nil, fmt.Sprint("enableElectUncleanMaster=", isAllowed), nil)
			})
		}
	}
}
