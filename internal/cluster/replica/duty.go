package replica

import (
	"time"
)

// SwitchTime is how long after a change of role requests wait for a master that can serve them.
// It is below the 3 s after which clients give up.
const SwitchTime = 2500 * time.Millisecond

// A Duty says where a client's request for the master belongs. The zero Duty means nowhere: the
// group has no master, and is not about to get one.
type Duty struct {
	Own       bool   // this node is the master
	Switching bool   // the outcome of a change of master is not known yet
	Master    string // otherwise the address of the master
	Epoch     int32
}

// Duty returns where a request for the master belongs at present.
func (n *Node) Duty() Duty {
	rs := n.state.Load()
	master := n.upstream.master()
	isPaused := rs.pause.Load() != nil
	awaitsSlaves := rs.Master && n.gathering(rs)
	switch {
	case isPaused || awaitsSlaves:
		return Duty{Switching: true, Epoch: rs.Epoch}
	case rs.Master:
		return Duty{Own: true, Epoch: rs.Epoch}
	case rs.Slave && master != "":
		return Duty{Master: master, Epoch: rs.Epoch}
	}
	return Duty{Switching: time.Since(rs.since) < SwitchTime, Epoch: rs.Epoch}
}

// LastMaster returns the last time at which the node was the master, which is now for a master.
// It returns the zero time for a node that has not been one since startup.
func (n *Node) LastMaster() time.Time {
	if n.Role().Master {
		return time.Now()
	}
	if until := n.masterUntil.Load(); until != nil {
		return *until
	}
	return time.Time{}
}

// gathering reports whether a new master would reject requests only because its slaves have not
// connected yet. The first master of a group has no slaves to expect.
func (n *Node) gathering(rs *roleState) bool {
	if _, err := n.Admit(); err == nil && n.Readable() {
		return false
	}
	return rs.Epoch > 1 && time.Since(rs.since) < SwitchTime
}

// Enter reports whether the Duty is the node's own. If so, Pause waits until Leave is called.
func (n *Node) Enter() bool {
	// The count comes first: either Pause sees it, or this sees the pause.
	n.entered.Add(1)
	rs := n.state.Load()
	isServingMaster := rs.Master && rs.pause.Load() == nil && !n.gathering(rs)
	if isServingMaster {
		return true
	}
	n.Leave()
	return false
}

// Leave ends a request for which Enter returned true.
func (n *Node) Leave() { n.entered.Add(-1) }
