package replica

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
)

// The members share an archive, so no failover brings back what was deleted there. A deletion
// therefore waits for every slave that may replace the master, and not only for those that a send
// waits for. Without a controller that is any known slave, also one that is away.

// Replicated returns the position before which no failover loses a message.
func (n *Node) Replicated(ctx context.Context) offset {
	rs := n.state.Load()
	if !rs.Master {
		return 0
	}
	q, lowest := rs.quorum, offset(unlimited)
	slaves := n.knownSlaves(ctx, q)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.set != nil {
		for _, id := range q.set.electable() {
			lowest = min(lowest, q.set.acked[id])
		}
	} else if slaves > 0 {
		lowest = q.ackedByLocked(slaves, func(*slave) bool { return true })
	}
	return lowest
}

// ChangesReplicated reports whether no failover undoes a change that this broker has published.
// An old master knows the outcome once it has copied its successor's tables, unless the
// group has further slaves that an operator may promote.
func (n *Node) ChangesReplicated(ctx context.Context) bool {
	rs := n.state.Load()
	if !rs.Master {
		hasSuccessorsTables := rs.Slave && n.version.content().isCopy()
		return hasSuccessorsTables && (n.protocol == controlled || n.knownSlaves(ctx, rs.quorum) == 0)
	}
	return n.isReplicatedTo(ctx, rs.quorum, math.MaxInt64)
}

// MarkChanges returns a ChangesReplicated for the changes that a master has published so far. While
// administrators make one change after the other, the slaves may never have the newest.
func (n *Node) MarkChanges() (isReplicated func(context.Context) bool) {
	rs := n.state.Load()
	if !rs.Master {
		return n.ChangesReplicated
	}
	q := rs.quorum
	q.mu.Lock()
	version := q.tables.version
	q.mu.Unlock()
	return func(ctx context.Context) bool {
		if now := n.state.Load(); !now.Master || now.quorum != q {
			return n.ChangesReplicated(ctx)
		}
		return n.isReplicatedTo(ctx, q, version)
	}
}

// isReplicatedTo is ChangesReplicated on a master, for the changes up to a version.
func (n *Node) isReplicatedTo(ctx context.Context, q *Quorum, version int64) bool {
	slaves := n.knownSlaves(ctx, q)
	q.mu.Lock()
	defer q.mu.Unlock()
	if version = min(version, q.tables.version); q.set != nil {
		return !slices.ContainsFunc(q.set.electable(), func(id int64) bool { return !q.hasVersionLocked(id, version) })
	}
	return q.tables.savedBy(version)+q.pollingLocked() >= slaves
}

// electable returns the slaves that are in the controller's set, or may be.
func (set *syncSet) electable() []int64 {
	ids := slices.AppendSeq(slices.Clone(set.agreed), maps.Keys(set.proposed))
	return slices.DeleteFunc(ids, func(id int64) bool { return id == set.self })
}

// Slaves counts the other members that this broker knows of, also those that are away.
//
// An old master that has not come back is still known by the id 0. It counts until it is retired.
// Members outside the home do not count, because nothing at home may wait for them.
func (n *Node) Slaves(ctx context.Context) int {
	if l := n.Layout(); l.Home != "" {
		return max(len(l.Sites)-len(l.Standbys())-1, 0)
	}
	slaves := n.knownSlaves(ctx, n.state.Load().quorum)
	return max(slaves, len(n.env.others(maps.Values(n.group.known(ctx).Members))))
}

// knownSlaves counts the other slaves of a classic group. The result is too low once ctx has ended.
func (n *Node) knownSlaves(ctx context.Context, q *Quorum) int {
	slaves := n.group.known(ctx).slaves(n.env.isOwn)
	q.mu.Lock()
	defer q.mu.Unlock()
	return max(slaves, q.peakSlaves, len(q.slaves))
}

// SiteState says where the members of a group are, and what they have acknowledged to this broker as their master.
// The zero value is a group without sites.
type SiteState struct {
	sitewire.Layout
	// Epoch is the master's, and Version is that of its tables.
	Epoch   int32
	Version int64
	// IsConfirmed says that the controller has just named this master, so no other site has been promoted.
	IsConfirmed bool

	acked map[int64]offset
	saved map[int64]int64
}

// SiteState returns the present state.
func (n *Node) SiteState() SiteState {
	rs := n.state.Load()
	s := SiteState{Layout: n.Layout(), Epoch: rs.Epoch}
	if at := rs.confirmed.Load(); at != nil {
		s.IsConfirmed = time.Since(*at) < settings.ControllerPoll.Of(n.env.Config().Settings)+probeTimeout
	}
	if q := rs.quorum; rs.Master && s.Home != "" {
		q.mu.Lock()
		defer q.mu.Unlock()
		s.Version, s.acked, s.saved = q.tables.version, maps.Clone(q.set.acked), maps.Clone(q.tables.saved)
	}
	return s
}

// Lacking returns the members outside the home that lack the log before end, or a version of the tables.
// One that has not reached this master lacks everything.
func (s SiteState) Lacking(end offset, version int64) []int64 {
	return slices.DeleteFunc(s.Standbys(), func(id int64) bool { return s.acked[id] >= end && s.saved[id] >= version })
}
