package replica

import (
	"context"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
)

const (
	// forkLife is how long a master keeps the forks with which it has begun. It is limited, because a
	// script that commits an offset of its own choice looks like a consumer that is ahead. The time
	// starts anew with each master and restart, so no wrong clock can shorten it.
	forkLife = 24 * time.Hour
	maxForks = 64
)

// A Fork is a position in the log at which a master has begun that may have lacked messages which
// consumers had read. Queue offsets after it may have been given twice.
type Fork struct {
	At offset `json:"at"`
	// MayBeEarlier says that the log had another master in between, which this one has never followed.
	// Nothing says where that one began, so offsets before At may have been given twice too.
	MayBeEarlier bool `json:"mayBeEarlier,omitempty"`
}

// Forks are the forks of a log, ordered by position. They are never changed in place.
type Forks struct {
	List []Fork
	// Began is when the last one began, if this broker has been the master ever since and has not
	// restarted. Otherwise it is the zero time.
	Began time.Time
}

// Forks returns the forks of the log. The pointer changes with them, and with the node's role.
func (n *Node) Forks() *Forks { return n.forks.Load() }

// publishForks makes Forks return those of the version file.
func (n *Node) publishForks(began time.Time) {
	n.forks.Store(&Forks{List: n.version.current().Forks, Began: began})
}

// withFork returns the forks of a log that goes on at f. Those at or after its end give way to it.
func withFork(forks []Fork, f Fork) []Fork {
	kept := 0
	for _, earlier := range forks {
		if earlier.At < f.At {
			kept++
		} else if earlier.MayBeEarlier {
			f.MayBeEarlier = true
		}
	}
	if kept >= maxForks {
		kept, f.MayBeEarlier = 0, true
	}
	return append(slices.Clone(forks[:kept]), f)
}

// beginForks is called before a promotion, when the log has all that it will get. If that may be less
// than consumers have read, the promotion is a fork. A full disk must not prevent the promotion, so
// the fork counts even if it is not saved.
func (n *Node) beginForks(mayHaveLost, hasMissedMaster bool) {
	if !mayHaveLost {
		n.publishForks(time.Time{})
		return
	}
	f := Fork{At: endOf(n.env.Log), MayBeEarlier: hasMissedMaster}
	if err := n.version.setForks(withFork(n.version.current().Forks, f)); err != nil {
		n.env.Logger.Warn("cannot save where the log may have lost its end", "err", err)
	}
	n.publishForks(time.Now())
}

// copyForks gives a slave its master's forks before it copies the log. It may be promoted before it has
// saved the tables, and must then know the forks of all that it has.
func (n *Node) copyForks(master VersionResponse) error {
	defer n.publishForks(time.Time{})
	return n.version.setForks(master.Forks)
}

// expireForks ends a master's forks after their time. Slaves learn of it with the next version.
func (n *Node) expireForks(ctx context.Context) {
	if base.Sleep(ctx, forkLife) {
		_ = n.version.setForks(nil) // if that is not saved, the next start has them for another day
		n.publishForks(time.Time{})
	}
}

// hasMissedEpoch reports whether the list lacks the epoch before the one that is about to begin.
func (l epochs) hasMissedEpoch(next int32) bool {
	return next > firstEpoch && !slices.ContainsFunc(l, func(e Epoch) bool { return e.Number == next-1 })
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
	isSafe := settings.AllAckInSyncStateSet.Of(n.env.Config().Settings) && len(set) > 1
	return n.MayLack() || epoch > firstEpoch && !isSafe
}
