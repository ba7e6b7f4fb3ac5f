package controller

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/remoting"
)

// A group's home is the site of its master. The master reads the layout with its role, and proposes no
// member outside the home for the in-sync set, so no election finds one there. A switch names a target,
// whose members the master then proposes. Whoever is in the set has every confirmed message, and so
// none of the rules in this file is needed to keep those: a switch may break off after any step.

// pauseLasts is how long after its pause a master can be trusted not to have resumed.
const pauseLasts = time.Second

// layout leaves out the members whose site is unknown. It also leaves out those that have come back with a
// new disk and id, or a master would keep messages for them for ever.
func (g *group) layout() sitewire.Layout {
	l := sitewire.Layout{Home: g.Home, Target: g.Target, PromotedIn: g.PromotedIn, Sites: make(map[int64]string)}
	for id, r := range g.Replicas {
		isCurrentAndPlaced := r.Successor == 0 && !r.IsUnplaced
		if isCurrentAndPlaced || slices.Contains(g.Set, id) {
			l.Sites[id] = r.Site
		}
	}
	return l
}

// layoutForClaims is the layout that brokers get. If an empty standby has started before the broker that brings
// a log from before controller mode, it has become the home. That broker claims the master's role, for which it
// must get into the in-sync set.
func (e election) layoutForClaims() sitewire.Layout {
	l := e.layout()
	master, _ := e.beats.lookup(e.brokerKey(e.Master))
	for _, b := range e.liveHeartbeats(l.Standbys()) {
		bringsUnelectedLog := b.MaxOffset > 0 && b.Epoch <= 0
		if master.MaxOffset == 0 && bringsUnelectedLog {
			l.Target = l.Sites[b.BrokerID]
		}
	}
	return l
}

func (g *group) hasSites() bool {
	return g.Home != "" || slices.ContainsFunc(g.ids(), func(id int64) bool { return g.Replicas[id].Site != "" })
}

func (g *group) isStandby(id int64) bool {
	return g.Replicas[id].IsUnplaced || sitewire.IsOutside(g.Replicas[id].Site, g.Home)
}

// checkStaysStandby keeps a standby that has got the settings of the primary site from joining the in-sync set.
// Sends would wait for it, and nothing would be left to promote. r is the record, which has the sites that
// an operator has assigned.
func (g *group) checkStaysStandby(req *remoting.RegisterReplicaRequest, r clusterwire.Record) error {
	site := g.Replicas[req.BrokerID].Site
	comesHome := sitewire.IsOutside(site, g.Home) && !sitewire.IsOutside(req.Site, g.Home)
	isAssigned := slices.ContainsFunc(r.Machines, func(m clusterwire.Machine) bool { return m.Broker == req.BrokerAddress && m.Site == req.Site })
	if !comesHome || isAssigned {
		return nil
	}
	return remoting.Errorf(remoting.CodeInvalidRequest, `broker %d of %s is in the standby site %s, but has siteName=%.100q: restart it with siteName=%[3]s; `+
		`if it has moved to the primary site, stop it, run "gantry cluster retire %.100[5]s", and start it again`, req.BrokerID, g.Name, site, req.Site, req.BrokerAddress)
}

// atHome returns the candidates that are not outside the home.
func (g *group) atHome(candidates []heartbeat) []heartbeat {
	return slices.DeleteFunc(slices.Clone(candidates), func(b heartbeat) bool { return g.isStandby(b.BrokerID) })
}

// preferHome is for candidates that all have every confirmed message. Around a switch some are outside the home.
func (g *group) preferHome(candidates []heartbeat) []heartbeat {
	if atHome := g.atHome(candidates); len(atHome) > 0 {
		return atHome
	}
	return candidates
}

// candidatesAt returns those of the brokers that are alive at a site, and could work as a master.
func (e election) candidatesAt(site string, ids []int64) []heartbeat {
	return slices.DeleteFunc(e.liveHeartbeats(ids), func(b heartbeat) bool {
		return e.Replicas[b.BrokerID].Site != site || b.Learner || b.CannotWrite || b.Epoch <= 0
	})
}

func refusef(format string, args ...any) error {
	return remoting.Errorf(remoting.CodeElectMasterFailed, format, args...)
}

func (g *group) checkMove(site string) error {
	switch {
	case !g.exists():
		return g.unknown(remoting.CodeBrokerMetadataNotExist)
	case g.Home == "":
		return refusef("%s has no primary site: give its master a siteName", g.Name)
	}
	return checkNames(site)
}

// promoteSite elects the best member of a site although it may lack confirmed messages.
func (e election) promoteSite(site string) error {
	if err := e.checkMove(site); err != nil || e.Home == site {
		return err
	}
	for _, id := range e.Set {
		if r := e.Replicas[id]; r.Site != site && !e.beats.dead(e.brokerKey(id)) {
			return refusef("broker %d at %s is in the in-sync set and may be alive, so a promotion could lose messages without need", id, r.Addr)
		}
	}
	candidates := e.candidatesAt(site, e.ids())
	if len(candidates) == 0 {
		return refusef("no member of %s in site %s is alive, can write and has followed a master", e.Name, site)
	}
	e.clearMaster() // by the epoch without a master, the winner sees that it has missed one
	e.promote(e.best(candidates))
	e.PromotedIn = e.Epoch
	return nil
}

func (s *Server) promoteSite(ctx context.Context, _ *remoting.Conn, m sitewire.Move) (ownreq.None, error) {
	_, err := s.updateGroup(ctx, m.BrokerName, func(g *group) error { return s.election(g).promoteSite(m.Site) })
	return ownreq.None{}, err
}

// beginSwitch names the target, unless that is the home already.
func (e election) beginSwitch(site string) error {
	if err := e.checkMove(site); err != nil || e.Home == site {
		return err
	}
	switch master, isAlive := e.beats.lookup(e.brokerKey(e.Master)); {
	case !isAlive:
		return refusef("%s has no live master that could do a switchover", e.Name)
	case !master.AllAck:
		return refusef("the master of %s has allAckInSyncStateSet=false, with which a switch could lose messages", e.Name)
	}
	e.Target = site
	return nil
}

// switchSite does a whole switch. The target stays in the record only while this request runs at this
// leader; see endAbandonedSwitches.
func (s *Server) switchSite(ctx context.Context, _ *remoting.Conn, m sitewire.Move) (none ownreq.None, _ error) {
	if !s.switches.begin(m.BrokerName) {
		return none, remoting.Errorf(remoting.CodeSystemBusy, "another switch of %.100q is under way", m.BrokerName)
	}
	defer s.switches.end(m.BrokerName)
	g, err := s.updateGroup(ctx, m.BrokerName, func(g *group) error { return s.election(g).beginSwitch(m.Site) })
	if err != nil || g.Home == m.Site {
		return none, err
	}
	joining, cancel := context.WithTimeout(ctx, sitewire.JoinTimeout)
	defer cancel()
	for {
		successor, err := s.awaitTarget(joining, m, g.Epoch)
		if err != nil {
			return none, err
		}
		// Under load, a distant successor can hold a send up and leave the in-sync set again. It soon rejoins.
		if err = s.switchTo(ctx, g, successor); err == nil || !base.Sleep(joining, pauseLasts) {
			return none, err
		}
	}
}

// switchTo pauses the master of g, and elects its successor in the other site.
func (s *Server) switchTo(ctx context.Context, g *group, successor int64) error {
	pausing, cancel := context.WithTimeout(ctx, sitewire.PauseTimeout+pauseLasts)
	defer cancel()
	master, _ := s.beats.lookup(g.brokerKey(g.Master))
	if err := master.pause(pausing, &remoting.PauseMasterRequest{Epoch: g.Epoch, SuccessorID: successor}); err != nil {
		return refusef("the master of %s could not complete the switchover, and stays: %v", g.Name, err)
	}
	paused := time.Now()
	_, err := s.updateGroup(ctx, g.Name, func(now *group) error {
		if time.Since(paused) > pauseLasts {
			return refusef("the controllers were too slow for the switchover, so the master of %s stays", g.Name)
		}
		return s.election(now).endSwitch(g.Epoch, successor)
	})
	return err
}

// endSwitch elects the successor. The old site leaves the in-sync set at once, which spares the sends that are
// held four round trips. But a master that is elected alone assumes a loss, so that one shrinks the set itself.
func (e election) endSwitch(epoch int32, successor int64) error {
	if err := e.succeed(epoch, []int64{successor}); err != nil {
		return err
	}
	if atHome := slices.DeleteFunc(slices.Clone(e.Set), e.isStandby); len(atHome) > 1 {
		e.Set = atHome
	}
	return nil
}

// awaitTarget waits until enough members of the target are in the in-sync set, and returns the best.
func (s *Server) awaitTarget(ctx context.Context, m sitewire.Move, epoch int32) (int64, error) {
	for needed := max(m.Replicas, 1); ; {
		e := s.election(groupIn(s.node().Local(), m.BrokerName))
		joined := slices.DeleteFunc(e.candidatesAt(m.Site, e.Set), func(b heartbeat) bool { return b.MayLack })
		switch {
		case !s.leads():
			return 0, errNotLeader
		case e.Epoch != epoch:
			return 0, refusef("the master of %s has changed during the switch; repeat it", e.Name)
		case len(joined) >= needed:
			return e.bestOfEqual(joined), nil
		case !base.Sleep(ctx, scanInterval):
			return 0, refusef("%d members of %s in site %s have caught up within %v, and the switch needs %d", len(joined), e.Name, m.Site, sitewire.JoinTimeout, needed)
		}
	}
}

// endAbandonedSwitches clears the target of a switch that has failed, or whose command or leader has
// gone. Sends wait for the link between the sites until then.
func (s *Server) endAbandonedSwitches(ctx context.Context) {
	for name, g := range s.node().Local().Values {
		if g.Target == "" || s.switches.isRunning(name) {
			continue
		}
		_, _ = s.updateGroup(ctx, name, func(g *group) error { // the next scan repeats it
			if !s.switches.isRunning(name) {
				g.Target = ""
			}
			return nil
		})
	}
}

func (s *Server) siteView(ctx context.Context, c *remoting.Conn, q sitewire.Query) (sitewire.View, error) {
	opts := s.options.Load()
	v := sitewire.View{ID: s.Seat(), Site: opts.Site, Controllers: s.describePeers(c.LocalAddr().String())}
	if !q.WithGroups {
		return v, nil
	}
	state, err := s.read(ctx)
	if v.IsLeader = err == nil; !v.IsLeader {
		state = s.node().Local()
	}
	for _, name := range slices.Sorted(maps.Keys(state.Values)) {
		g := groupIn(state, name)
		if !g.exists() {
			continue
		}
		described := sitewire.Group{Name: name, Home: g.Home, Target: g.Target, Master: g.Master, Epoch: g.Epoch}
		for _, id := range slices.Sorted(maps.Keys(g.layout().Sites)) {
			described.Members = append(described.Members, sitewire.Member{
				ID: id, Addr: g.Replicas[id].Addr, Site: g.Replicas[id].Site, IsInSync: slices.Contains(g.Set, id), IsHeard: s.beats.alive(g.brokerKey(id)),
			})
		}
		v.Groups = append(v.Groups, described)
	}
	return v, nil
}
