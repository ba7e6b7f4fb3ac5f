package controller

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
)

// When only the link between two sites is cut, a leader in the standby site keeps its majority through
// the controller in the witness site. It would take the home's brokers for dead, and they could neither
// elect nor change their in-sync set. So the leadership goes to the home, or else to the witness site.

const (
	// placeInterval is how often a controller asks the others for their sites, while a group has a home.
	placeInterval = 2 * time.Second
	// passAgainAfter is how long a controller that has not taken the leadership is left alone. Each
	// attempt keeps the leader from storing changes for a second.
	passAgainAfter = 30 * time.Second
	// settleTime is how long the leader stays after a switch. The new master needs it at once.
	settleTime = 5 * time.Second
)

// switches tracks the requests for a switch that run at this controller.
type switches struct {
	mu      sync.Mutex
	running map[string]bool // by broker name
	ended   time.Time
}

func (w *switches) begin(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	isFree := !w.running[name]
	w.running[name] = true
	return isFree
}

func (w *switches) end(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.running, name)
	w.ended = time.Now()
}

func (w *switches) isRunning(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.running[name]
}

func (w *switches) haveSettled() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.running) == 0 && time.Since(w.ended) > settleTime
}

// A place is what is known about the site of another controller.
type place struct {
	mu        sync.Mutex
	site      string
	isReached bool      // it has responded to the last request
	declined  time.Time // when it last failed to take the leadership; belongs to watch
}

func (p *place) get() (site string, isReached bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.site, p.isReached
}

// watchPlace keeps the place of another controller current until ctx ends.
func (s *Server) watchPlace(ctx context.Context, id string, p *place) {
	for interval := scanInterval; base.Sleep(ctx, interval); interval = placeInterval {
		if noGroupHasAHome := distance("", s.node().Local().Values) == 0; noGroupHasAHome || id == s.Seat() {
			continue
		}
		v, err := ownreq.GetSites.Call(ctx, call.Via(s.client).Within(placeInterval), s.addrOf(id), sitewire.Query{})
		p.mu.Lock()
		if p.isReached = err == nil; p.isReached {
			p.site = v.Site
		}
		p.mu.Unlock()
	}
}

func (s *Server) describePeers(ownAddr string) (all []sitewire.Controller) {
	for _, peer := range s.peers() {
		c := sitewire.Controller{ID: peer.id, Addr: cmp.Or(peer.addr, ownAddr), Site: s.options.Load().Site}
		if peer.id != s.Seat() {
			c.Site, _ = s.places[peer.id].get()
		}
		all = append(all, c)
	}
	return all
}

// distance ranks a site as the leader's. One standby counts for more than any number of third places, so
// that the witness site leads while each site is the home of some group.
func distance(site string, groups map[string]group) (sum int) {
	const thirdPlace, standby = 1, maxGroups + 1
	for _, g := range groups {
		if g.Home == "" || g.Home == site {
			continue
		}
		d := thirdPlace
		for _, r := range g.Replicas {
			if site != "" && r.Site == site {
				d = standby
			}
		}
		sum += d
	}
	return sum
}

// passLeadershipHome gives the leadership to the controller that is nearest to the homes, if this one is not.
func (s *Server) passLeadershipHome() {
	for s.leads() && s.switches.haveSettled() {
		id := s.nearerPeer()
		if id == "" {
			return
		}
		s.updateMu.Lock()
		s.node().PassTo(id)
		s.updateMu.Unlock()
		if s.leads() {
			s.places[id].declined = time.Now()
		}
	}
}

func (s *Server) nearerPeer() (id string) {
	groups := s.node().Local().Values
	least := distance(s.options.Load().Site, groups)
	for _, peer := range s.peers() {
		p := s.places[peer.id]
		if least == 0 || peer.id == s.Seat() || time.Since(p.declined) < passAgainAfter || s.node().Unreachable(peer.id) != nil {
			continue
		}
		if site, isReached := p.get(); isReached && distance(site, groups) < least {
			id, least = peer.id, distance(site, groups)
		}
	}
	return id
}
