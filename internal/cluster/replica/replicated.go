package replica

import "context"

// The members share an archive, so no fail-over brings back what was deleted there. A deletion
// therefore waits for every slave that may replace the master, and not only for those that a send
// waits for. Without a controller that is any known slave, also one that is away.

// Replicated returns the position before which no fail-over loses a confirmed message.
func (n *Node) Replicated(ctx context.Context) offset {
	rs := n.state.Load()
	if !rs.Master {
		return 0
	}
	if n.protocol == controlled {
		return unlimited
	}
	q := rs.quorum
	slaves := n.knownSlaves(ctx, q)
	if slaves == 0 {
		return unlimited
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.ackedByLocked(slaves, func(*slave) bool { return true })
}

// ChangesReplicated reports whether no fail-over undoes a change that this broker has published.
// A former master knows the outcome once it has copied its successor's tables.
func (n *Node) ChangesReplicated(ctx context.Context) bool {
	rs := n.state.Load()
	if !rs.Master {
		return rs.Slave && n.version.isCopy()
	}
	q, cfg := rs.quorum, n.env.Config()
	slaves := n.knownSlaves(ctx, q)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.set != nil {
		return q.lackingInSetLocked(cfg, q.tables.version) == nil
	}
	return q.tables.savedBy(q.tables.version)+q.countLocked(func(s *slave) bool { return !s.acksTables }) >= slaves
}

// knownSlaves counts those of a classic master. The result is too low once ctx has ended.
func (n *Node) knownSlaves(ctx context.Context, q *Quorum) (slaves int) {
	for id, addr := range n.group.known(ctx).Members {
		if id != 0 && !n.env.isOwn(addr) {
			slaves++
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return max(slaves, q.peakSlaves, len(q.slaves))
}
