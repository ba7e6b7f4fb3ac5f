package consensus

import (
	"fmt"
	"maps"
)

// Tenures let a member move to another machine without a change of raft's membership. They have a
// number for each member, which the caller raises with each move of that member. A member that has
// never moved has 0.
//
// To raft, a move looks like a member that has lost its disk: the new holder starts empty, and copies
// the state of all others (see join). That is safe only if the old holder takes no part from then on.
// So members reject each other unless they agree on both their tenures, and the new holder copies only
// images that were saved with its tenure. Such an image has everything that its owner has ever
// accepted from the old holder, and the owner accepts no more, not even after a restart.
//
// The caller must move only one member at a time, and the next only after the new holder has joined.
// Otherwise two old holders could form a majority of their own.
type Tenures map[string]uint64

// newest returns the larger tenure of each member.
func (t Tenures) newest(other Tenures) Tenures {
	if len(other) == 0 {
		return t
	}
	all := maps.Clone(other)
	for member, tenure := range t {
		all[member] = max(all[member], tenure)
	}
	return all
}

// SetTenures tells a running member that others have moved. Its own tenure must be as at Open. It must
// not be called concurrently with itself.
func (n *Node[V]) SetTenures(t Tenures) { n.tenures.Store(new(n.knownTenures().newest(t))) }

func (n *Node[V]) knownTenures() Tenures {
	if t := n.tenures.Load(); t != nil {
		return *t
	}
	return n.opts.Tenures
}

// checkTenures returns an error unless the sender of req and the receiver, which is own, both hold
// their seats as far as either knows.
func (own identity) checkTenures(req request) error {
	for _, member := range []string{req.From.Self, own.Self} {
		if here, there := own.Tenures[member], req.From.Tenures[member]; here != there {
			return fmt.Errorf("member %s has moved to another machine, and one side does not know that yet (generation %d here, %d there)", member, here, there)
		}
	}
	return nil
}

// knowsSameMoves reports whether two members agree on all tenures.
func (own identity) knowsSameMoves(other identity) bool {
	for _, member := range own.Members {
		if own.Tenures[member] != other.Tenures[member] {
			return false
		}
	}
	return true
}
