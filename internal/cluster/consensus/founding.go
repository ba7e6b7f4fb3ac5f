package consensus

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Raft takes entries with equal index and term to be equal. That does not hold if the same
// members have founded their group twice, so each founding has a random id, which every
// request carries. A leader whose state has no id proposes one. So a new group gets its id
// with its first change, and a group that has none gets one from its next leader.
//
// The id is stored as a key of the map, because a member's snapshot need not keep
// anything else:
//
//	<foundingPrefix><the revision that the id was added to>-<random text>
const foundingPrefix = "\x00founding "

var errOtherFounding = errors.New("the group was founded twice, and the members have different histories")

// findFounding sets s.founding from the map.
func (s *State[V]) findFounding() {
	for key := range s.Values {
		if id, ok := strings.CutPrefix(key, foundingPrefix); ok {
			s.founding = id
		}
	}
}

// checkFounding returns an errOtherFounding if a state with the given id and revision cannot
// have the same history as s.
func (s *State[V]) checkFounding(id string, revision uint64) error {
	// A state has no id until it has applied the entry that founds the group.
	theirsMayPrecede := id == "" && mayPrecede(revision, s.founding)
	oursMayPrecede := s.founding == "" && mayPrecede(s.Revision, id)
	if id == s.founding || theirsMayPrecede || oursMayPrecede {
		return nil
	}
	return fmt.Errorf("%w (founding %q here, %.60q there)", errOtherFounding, s.founding, id)
}

// mayPrecede reports whether a state without an id can be of the founding id. It cannot once
// it is past the revision that the id was added to.
func mayPrecede(revision uint64, id string) bool {
	text, _, _ := strings.Cut(id, "-")
	added, err := strconv.ParseUint(text, 10, 64)
	return err == nil && revision <= added
}

// needsFounding reports whether the group still has to agree on an id. A member that is
// alone meets no other history.
func (n *Node[V]) needsFounding() bool { return len(n.opts.Members) > 1 && n.Local().founding == "" }

// proposeFounding proposes an id if this member leads and has applied its whole log without
// finding one.
func (n *Node[V]) proposeFounding() error {
	if !n.needsFounding() || n.raft.BasicStatus().RaftState != raft.StateLeader {
		return nil
	}
	if last, err := n.storage.LastIndex(); err != nil || n.applied < last {
		return err
	}
	revision := n.Local().Revision
	data, err := json.Marshal(change[V]{Revision: revision, Key: fmt.Sprint(foundingPrefix, revision, "-", rand.Text()), Value: new(V)})
	if err == nil {
		_ = n.raft.Propose(data) // one that is dropped is proposed again
	}
	return err
}

// step hands the messages of another member to raft, unless that member is of another
// founding. If it leads that founding, the majority is there, and this member stops. A
// member that does not lead stops nobody, or one stray file could stop a healthy group.
func (n *Node[V]) step(req request, batch []*pb.Message) error {
	// This check belongs into the loop, so that nothing passes it after newer tenures were saved.
	if err := n.identity().checkTenures(req); err != nil {
		return err
	}
	from := req.From
	foreign := n.Local().checkFounding(from.Founding, req.Revision)
	if foreign != nil && !n.metForeign {
		n.opts.Log.Error("a member is rejected", "member", n.opts.nameOf(from.Self), "err", fmt.Errorf("%w; %s", foreign, foundingAdvice))
		n.metForeign = true
	}
	for _, m := range batch {
		switch kind := m.GetType(); {
		case foreign == nil && n.lacksAcknowledged(m):
			n.fatal = errOutdated
		case foreign == nil:
			_ = n.raft.Step(m) // a message that raft rejects counts as lost
		case kind == pb.MsgHeartbeat, kind == pb.MsgApp, kind == pb.MsgSnap:
			n.fatal = fmt.Errorf("%s leads, but %w; %s", n.opts.nameOf(from.Self), foreign, foundingAdvice)
		}
	}
	return foreign
}

const foundingAdvice = "stop the members whose history does not count, move their " + fileName + " away and start all: they copy the state that is left"
