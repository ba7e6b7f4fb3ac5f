package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/settings"
)

// A Fork is a position in the log at which a master has begun that may have lacked messages which
// consumers had read. Queue offsets after it may have been given twice.
type Fork struct {
	At   offset
	Time time.Time
	// IsOwn says that this broker has been the master ever since, and has not restarted.
	IsOwn bool
}

// Forks returns the forks of the log, ordered by position. The caller must not change them.
func (n *Node) Forks() []Fork {
	if forks := n.forks.Load(); forks != nil {
		return *forks
	}
	return nil
}

// setForks makes Forks return some new ones, those that the lineage records, and those of this
// process's earlier roles. Of two at one position the first of these stays.
func (n *Node) setForks(forks ...Fork) {
	add := func(f Fork) {
		if len(forks) < maxSteps && !slices.ContainsFunc(forks, func(other Fork) bool { return other.At == f.At }) {
			forks = append(forks, f)
		}
	}
	for _, s := range slices.Backward(n.version.current().Lineage) {
		if s.IsFork {
			add(Fork{At: s.Start, Time: time.UnixMilli(s.Version)})
		}
	}
	for _, f := range slices.Backward(n.Forks()) {
		if f.At <= endOf(n.env.Log) {
			add(Fork{At: f.At, Time: f.Time})
		}
	}
	slices.SortStableFunc(forks, func(a, b Fork) int { return cmp.Compare(a.At, b.At) })
	n.forks.Store(&forks)
}

// beginForks is called before a promotion, when the log has all that it will get. If that is less
// than consumers may have read, the promotion is a fork.
//
// A slave copies the lineage later than the log. So the epochs that its lineage lacks may have
// begun with a fork too.
func (n *Node) beginForks(mayHaveLost bool) {
	n.version.forkAt(endOf(n.env.Log), mayHaveLost)
	if !mayHaveLost {
		n.setForks()
		return
	}
	forks := []Fork{{At: endOf(n.env.Log), Time: time.Now(), IsOwn: true}}
	if start, ok := n.epochs.get().doubtfulTail(forks[0].At); ok {
		forks = append(forks, Fork{At: start, Time: time.Now(), IsOwn: true})
	}
	known := n.version.current().Lineage.last().Epoch
	for i, e := range n.epochs.get() {
		if i > 0 && e.Number > known && e.Start < forks[0].At {
			forks = append(forks, Fork{At: e.Start, Time: time.Now()})
		}
	}
	n.setForks(forks...)
}

// doubtfulTail returns the start of the epoch that wrote the end of a log, if the list lacks a later one.
//
// A master of the missing epoch may have begun before that end, while the replaced master still took
// messages. Consumers then have offsets of its history that are below the end too, and a fork at the
// end alone would let them skip the messages in between. Nothing says where that master began.
func (l epochs) doubtfulTail(end offset) (start offset, ok bool) {
	i := len(l.upTo(end-1)) - 1
	if i < 0 {
		return 0, false
	}
	return l[i].Start, int(l.last().Number-l[i].Number) > len(l[i+1:])
}

// mayHaveLostAsClassic reports whether a classic master may begin without messages that consumers have
// read. Nothing tells a former slave whether its master was ahead. A new broker counts as crashed,
// because it cannot know whether it has lost its disk, but its log is empty.
func (n *Node) mayHaveLostAsClassic() bool {
	wasSlave := n.version.isShared() && !n.version.isPromoted()
	readsUnflushed := n.env.Crashed && n.env.ReadUnflushed
	return wasSlave || readsUnflushed || n.MayLack() && (n.env.Crashed || !isEmpty(n.env.Log))
}

// mayHaveLostInElection is mayHaveLostAsClassic for a broker that is elected with an in-sync set. A
// controller leaves the winner alone in the set if it has crashed, or was not a member.
func (n *Node) mayHaveLostInElection(epoch int32, set []int64) bool {
	const firstEpoch = 1
	isSafe := settings.AllAckInSyncStateSet.Of(n.env.Config().Settings) && len(set) > 1
	return n.MayLack() || epoch > firstEpoch && !isSafe
}
