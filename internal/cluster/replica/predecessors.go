package replica

import (
	"cmp"
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
)

// A Predecessor is an earlier master that may know consumer groups which this master lacks. Such a group looks
// like a new one, and if it chose the end of a queue, it would skip all that was sent since it really began.
// So new groups begin at OffsetsTo until that master has offered its groups, or an administrator has given it up.
// No time ends that, because the group may start again at any time.
//
// One that has neither Run nor Member stands for the masters that this one has missed.
type Predecessor struct {
	// Run is that of a master which this one has followed.
	Run string `json:"run,omitempty"`
	// Epoch is the last one of the log when that master was replaced.
	Epoch int32 `json:"epoch,omitempty"`
	// Saves is the last count that this one has had from that master; see versionContent.
	Saves int64 `json:"saves,omitempty"`
	// Member is the id of a broker that may have been the master in an epoch which this one has missed.
	Member int64 `json:"member,omitempty"`
	// OffsetsTo is a position in the log. This master knows the groups that have begun before it.
	OffsetsTo offset `json:"offsetsTo"`
}

func (p Predecessor) isSameAs(other Predecessor) bool {
	return p.Run == other.Run && p.Member == other.Member
}

// withPredecessors adds some to a list, each with at most a position.
func withPredecessors(list []Predecessor, to offset, added ...Predecessor) []Predecessor {
	list = slices.Clone(list)
	for _, p := range added {
		if i := slices.IndexFunc(list, p.isSameAs); i >= 0 {
			list[i].OffsetsTo, list[i].Epoch, list[i].Saves = min(list[i].OffsetsTo, to), max(list[i].Epoch, p.Epoch), max(list[i].Saves, p.Saves)
		} else {
			p.OffsetsTo = to
			list = append(list, p)
		}
	}
	return list
}

// knownTo returns the position before which the broker knows all groups, if its log has this end.
func (c versionContent) knownTo(end offset) offset {
	if c.isCopy() {
		return min(c.OffsetsTo, end)
	}
	return end
}

// follow is called before a slave copies a master's log, and its own has this end. It may be promoted before it has
// saved that one's tables, which replace its predecessors. The next setForks saves the result.
func (f *versionFile) follow(master VersionResponse, end offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if run := master.Lineage.last().Run; run != "" && run != f.now.Lineage.last().Run {
		all := withPredecessors(f.now.Predecessors, f.now.knownTo(end), Predecessor{Run: run, Epoch: master.Lineage.last().Epoch, Saves: master.Saves})
		for _, p := range master.Predecessors {
			if p.Run == "" || p.Run != f.now.Run || p.Saves > f.now.Saves {
				all = withPredecessors(all, min(p.OffsetsTo, end), p)
			}
		}
		f.setPredecessorsLocked(all)
	}
}

// fork is called before a promotion that is a fork, with the last epoch and the end of the log. The next setForks saves the result.
func (f *versionFile) fork(hasMissedMaster bool, epoch int32, end offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var added []Predecessor
	if f.now.isCopy() && len(f.now.Lineage) > 0 {
		if last := (Predecessor{Run: f.now.Lineage.last().Run, Epoch: epoch, Saves: f.now.Saves}); !f.now.Account.coversRun(last) {
			added = append(added, last)
		}
	}
	if hasMissedMaster {
		added = append(added, Predecessor{})
	}
	all := withPredecessors(f.now.Predecessors, f.now.knownTo(end), added...)
	f.setPredecessorsLocked(withPredecessors(all, end, all...))
}

func (f *versionFile) setPredecessorsLocked(all []Predecessor) {
	if !slices.Equal(all, f.now.Predecessors) {
		f.now.Predecessors, f.hasUnsavedForks = all, true
		f.predecessors.Store(&all)
	}
}

// change calls edit with a copy of the content, and saves what that has made of the predecessors and the members.
// That counts even if it is not saved. It reports whether the predecessors have changed.
func (f *versionFile) change(edit func(*versionContent)) (hasChanged bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.now
	next.Predecessors = slices.Clone(next.Predecessors)
	edit(&next)
	hasChanged = !slices.Equal(next.Predecessors, f.now.Predecessors)
	if !hasChanged && slices.Equal(next.Members, f.now.Members) {
		return false, nil
	}
	f.now.Members = next.Members
	f.setPredecessorsLocked(next.Predecessors)
	return hasChanged, f.saveForksLocked()
}

// changeAsMaster is versionFile.change, and tells the slaves. A predecessor that a failed save brings back skips nothing.
func (n *Node) changeAsMaster(rs *roleState, edit func(*versionContent)) {
	if hasChanged, _ := n.version.change(edit); hasChanged {
		rs.tasks.run(func(ctx context.Context) {
			for !n.Readable() { // until then its slaves may have newer tables, which a new version would hide
				if !base.Sleep(ctx, forkSaveInterval) {
					return
				}
			}
			rs.quorum.publish(n.nextVersion())
		})
	}
}

// reviewPredecessors gets the ids of the members that the controller lists.
//
// An epoch that a master has missed may have had no master, or any member. So each becomes a predecessor, until it
// has connected, which it does after its offer. That includes the members that were listed before that epoch:
// a broker that has lost its disk since has another id, and one that was retired has none.
func (n *Node) reviewPredecessors(listed []int64) {
	rs := n.state.Load()
	if !rs.Master {
		if n.upstream.connectedTo.Load() != nil {
			_, _ = n.version.change(func(c *versionContent) { c.Members = listed }) // the next version saves them too
		}
		return
	}
	met, wasPromoted, layout := rs.quorum.metSlaves(), n.hasOpenFork(), n.Layout()
	n.changeAsMaster(rs, func(c *versionContent) {
		if i := slices.IndexFunc(c.Predecessors, Predecessor{}.isSameAs); i >= 0 {
			to := c.Predecessors[i].OffsetsTo
			c.Predecessors = slices.Delete(c.Predecessors, i, i+1)
			for _, id := range slices.Concat(c.Members, listed) {
				if wasPromoted || !layout.IsStandby(id) {
					c.Predecessors = withPredecessors(c.Predecessors, to, Predecessor{Member: id})
				}
			}
		}
		c.Predecessors = slices.DeleteFunc(c.Predecessors, func(p Predecessor) bool {
			return p.Member != 0 && (p.Member == rs.ID || slices.Contains(met, p.Member))
		})
		c.Members = listed
	})
}

// metSlaves returns the ids of the slaves that have announced themselves, or have connected and never will.
func (q *Quorum) metSlaves() []int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	ids := base.SortedKeys(q.tables.saved)
	for _, id := range base.SortedKeys(q.tables.polling) {
		if q.tables.polling[id] {
			ids = append(ids, id)
		}
	}
	return ids
}

// Predecessors are those of a node. The zero value has none.
type Predecessors struct{ node *Node }

// Predecessors returns those of the node.
func (n *Node) Predecessors() Predecessors { return Predecessors{n} }

// OffsetsTo returns the lowest of all predecessors, if there are any. It does not wait for the disk.
func (ps Predecessors) OffsetsTo() (to offset, hasAny bool) {
	if ps.node == nil {
		return 0, false
	}
	all := ps.node.version.predecessors.Load()
	if all == nil || len(*all) == 0 {
		return 0, false
	}
	return slices.MinFunc(*all, func(a, b Predecessor) int { return cmp.Compare(a.OffsetsTo, b.OffsetsTo) }).OffsetsTo, true
}

// Hear drops a master's predecessors that an account covers. The caller has saved the offsets that came with it.
func (ps Predecessors) Hear(a *Account) {
	n := ps.node
	if n == nil {
		return
	}
	if rs := n.state.Load(); rs.Master {
		n.changeAsMaster(rs, func(c *versionContent) {
			c.Predecessors = a.uncovered(c.Predecessors, c.Lineage, n.protocol)
			if run := a.ownRun(); run != "" && slices.ContainsFunc(c.Predecessors, Predecessor{Run: run}.isSameAs) {
				n.env.Logger.Warn("a former master has returned with an older snapshot of its disk, so new groups still begin early; " +
					"seek the groups that were new at the fail-over to a time before it, and then run gantry cluster forget-master")
			}
		})
	}
}

// Forget drops all of them within a Change, and reports whether there were any.
func (ps Predecessors) Forget() (hadAny bool, err error) {
	if ps.node == nil {
		return false, nil
	}
	return ps.node.version.change(func(c *versionContent) { c.Predecessors = nil })
}
