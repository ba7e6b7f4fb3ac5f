package controller

import (
	"errors"
	"fmt"
	"net"
	"strings"
)

// A Wait says what a machine that starts is waiting for.
type Wait struct {
	For string // it stays the same for as long as the wait does
	Why error  // details, which may vary; may be nil
}

func (p peer) host() string {
	host, _, _ := net.SplitHostPort(p.addr) // parsePeers has checked it
	return host
}

// machines returns the hosts of all controllers, as an operator lists them.
func (s *Server) machines() string {
	var hosts []string
	for _, p := range s.peers {
		hosts = append(hosts, p.host())
	}
	return strings.Join(hosts, ",")
}

// Joined reports whether this controller has founded the group with the others, or has copied their state.
func (s *Server) Joined() bool { return s.node.Joined() }

// OwnBrokers returns the addresses of the master of Options.OwnBrokers and of the members of its
// in-sync set that could take over, or else why there is no master. It asks no other server, so the
// result may lag behind the leader's state.
func (s *Server) OwnBrokers() (master string, inSync []string, wait *Wait) {
	if s.Leader() == "" {
		return "", nil, s.waitForPeers()
	}
	g := groupIn(s.node.Local(), s.options.Load().OwnBrokers)
	if g.Master == 0 {
		return "", nil, &Wait{For: "a master", Why: s.election(g.clone()).request(-1, false)}
	}
	master = g.Replicas[g.Master].Addr
	if !s.beats.alive(g.brokerKey(g.Master)) {
		return "", nil, &Wait{For: "a heartbeat of the master " + master}
	}
	for _, b := range s.election(g).liveHeartbeats(g.Set) {
		if !b.MayLack || b.BrokerID == g.Master {
			inSync = append(inSync, b.BrokerAddr)
		}
	}
	return master, inSync, nil
}

// waitForPeers says why this controller knows no leader.
func (s *Server) waitForPeers() *Wait {
	var absent []string
	var why error
	for _, p := range s.peers {
		if err := s.node.Unreachable(p.id); err != nil {
			absent, why = append(absent, p.host()), errors.Join(why, fmt.Errorf("%s: %w", p.host(), err))
		}
	}
	switch {
	case len(absent) > 0 && !s.Joined():
		return &Wait{strings.Join(absent, " and ") + ", because a new or wiped machine needs all the others", why}
	case len(absent) > len(s.peers)/2:
		return &Wait{strings.Join(absent, " or ") + ", because the controllers need a majority", why}
	}
	return &Wait{"the controllers to elect a leader", why}
}
