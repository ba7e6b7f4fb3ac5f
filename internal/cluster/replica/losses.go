package replica

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

const (
	// forkHours is how long masters keep a fork. It is limited, because a script that commits an offset
	// of its own choice looks like a consumer that is ahead. Only the hours for which a master has run
	// count, so no wrong clock can shorten it.
	forkHours = 24
	maxForks  = 64
	// restartTime is how long a master keeps a Restart. Running consumers return within a minute, and
	// restarts are too common for their pulls to be checked for a day.
	restartTime = time.Hour
	// returnTime is how long a fork stays open after the old site is back. Its running consumers show themselves by then.
	returnTime = time.Minute
	// forkSaveInterval is the time between two attempts to save the forks on a full disk.
	forkSaveInterval = time.Second
)

// A Fork is a position in the log at which a master has begun that may have lacked messages which
// consumers had read. Queue offsets after it may have been given twice.
type Fork struct {
	At offset `json:"at"`
	// MayBeEarlier says that the log had another master in between, which this one has never followed.
	// Nothing says where that one began, so offsets before At may have been given twice too.
	MayBeEarlier bool `json:"mayBeEarlier,omitempty"`
	// IsOpen says that a master in another site may still serve the lost history to its own consumers. They
	// come when that site returns, which may take days, so the fork does not age until then.
	IsOpen bool `json:"open,omitempty"`
	// Hours is for how long masters have run since.
	Hours int `json:"hours,omitempty"`
}

// Forks are the forks of a log, ordered by position. They are never changed in place.
type Forks struct {
	List []Fork
	// Began is when the last one began, if this broker has been the master ever since and has not
	// restarted. Otherwise it is the zero time.
	Began time.Time
	// Restart is nil unless the master has started without a sign of a loss. See expireForks for its end.
	Restart *Restart

	closed base.Atomic[*time.Time] // when the other site has returned to this master
}

// Overlaps reports whether the history that List[i] has ended may have been served within the last d.
func (f *Forks) Overlaps(i int, d time.Duration) bool {
	if closed := f.closed.Load(); f.List[i].IsOpen {
		return closed == nil || time.Since(*closed) < d
	}
	return i == len(f.List)-1 && time.Since(f.Began) < d
}

// A Restart is where a master has begun after a clean stop. It is hardly ever a fork. But an older snapshot
// of the volume, or a Java slave's directory, looks the same, and only running consumers can show it.
// It is not saved: a consumer that is ahead shows itself at once, and a later master could not tell it
// from one that this master has served.
type Restart struct {
	At    offset
	Began time.Time
}

// IsEmpty reports whether no offset can have been given twice.
func (f *Forks) IsEmpty() bool { return len(f.List) == 0 && f.Restart == nil }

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
			f.MayBeEarlier, f.IsOpen = true, f.IsOpen || earlier.IsOpen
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
	end := n.inheritedEnd()
	if !mayHaveLost && !n.wasRestoredTo(end) {
		n.forks.Store(&Forks{List: n.version.current().Forks, Restart: n.restartAt(end)})
		return
	}
	f := Fork{At: end, MayBeEarlier: hasMissedMaster || n.stoppedAt < n.env.OpenedAt && !n.caughtUp.Load()}
	f.IsOpen = hasMissedMaster && n.epochs.get().last().Number < n.Layout().PromotedIn
	n.version.fork(hasMissedMaster, n.epochs.get().last().Number, end)
	if err := n.version.setForks(withFork(n.version.current().Forks, f)); err != nil {
		n.env.Logger.Warn("cannot save where the log may have lost its end", "err", err)
	}
	n.publishForks(time.Now())
}

// restartAt returns the Restart of a promotion with this inherited end. There is none if this node or a slave
// has followed the last master and has kept running, since nobody can have exchanged that one's directory.
// Consumers may also read on at that slave, of which the master does not learn.
func (n *Node) restartAt(end offset) *Restart {
	if n.caughtUp.Load() || n.hasWitness.Load() || end == 0 {
		return nil
	}
	if n.stoppedAt < n.env.OpenedAt { // a tool has added messages, which no consumer has read
		end = n.stoppedAt
	}
	return &Restart{At: end, Began: time.Now()}
}

// hasKeptRunning reports whether a slave cannot have been put back together with this starting master. One that
// does not tell, as Java's, must have started before this log got its last record.
func (n *Node) hasKeptRunning(slave remoteLog, tables VersionResponse) bool {
	if tables.HasCaughtUp != nil {
		return *tables.HasCaughtUp
	}
	stored, _ := storeTime(n.recordBefore(n.stoppedAt)) // 0 if it is not known
	return 0 < slave.started && slave.started < stored
}

// recordBefore returns the last record of the log before a position, if there is one.
func (n *Node) recordBefore(end offset) (record, error) {
	first, _ := n.env.Log.Range()
	return lastRecord(n.env.Log, first, end, func(record) (bool, error) { return true, nil })
}

// inheritedEnd returns the end of the log before this master's own records. The store of a lone broker
// leads from the start, so it may have delivered delayed messages at the offsets of lost ones already.
func (n *Node) inheritedEnd() offset {
	if n.env.InGroup {
		return endOf(n.env.Log)
	}
	return n.env.OpenedAt
}

// wasRestoredTo reports whether the store is from a back-up whose log has this end. Consumers may have
// read further at the original.
func (n *Node) wasRestoredTo(end offset) bool {
	var mark struct {
		LogEnd offset `json:"logEnd"`
	}
	data, err := statefile.Restored.In(n.env.FS, n.env.Dir).Bytes()
	return err == nil && json.Unmarshal(data, &mark) == nil && mark.LogEnd == end
}

// copyForks gives a slave its master's forks before it copies the log. It may be promoted before it has
// saved the tables, and must then know the forks of all that it has.
func (n *Node) copyForks(master VersionResponse) error {
	defer n.publishForks(time.Time{})
	n.version.follow(master, endOf(n.env.Log))
	return n.version.setForks(master.Forks)
}

// expireForks counts a master's hours in its forks, and drops those that have had their time. Slaves
// learn of that by a new version. They would otherwise bring an old fork back at their promotion.
//
// Forks returns the same list until all have ended, because a new one makes the broker forget what it has served.
// So a Restart ends with the list, or it would prolong the forks. Without a list it lasts for restartTime.
func (n *Node) expireForks(ctx context.Context, q *Quorum) {
	if f := n.Forks(); len(f.List) == 0 && f.Restart != nil && !base.Sleep(ctx, time.Until(f.Restart.Began.Add(restartTime))) {
		return
	}
	if !n.closeForks(ctx, q) {
		return
	}
	for forks := n.version.current().Forks; len(forks) > 0; {
		next := time.Now().Add(time.Hour)
		for n.version.setForks(forks) != nil && time.Now().Before(next) { // a restart would forget an unsaved fork
			if !base.Sleep(ctx, forkSaveInterval) {
				return
			}
		}
		if !base.Sleep(ctx, time.Until(next)) {
			return
		}
		older := anHourOlder(forks)
		_ = n.version.setForks(older) // if that is not saved, the next start has them for longer
		if len(older) < len(forks) {
			q.publish(n.nextVersion())
		}
		forks = older
	}
	n.publishForks(time.Time{})
}

func (n *Node) hasOpenFork() bool {
	return slices.ContainsFunc(n.version.current().Forks, func(f Fork) bool { return f.IsOpen })
}

// closeForks waits until every member of the other sites follows this master or has been removed, and
// then closes the open forks. It reports false if ctx ends first.
func (n *Node) closeForks(ctx context.Context, q *Quorum) bool {
	if !n.hasOpenFork() {
		return true
	}
	forks := n.version.current().Forks
	for !q.hasMetStandbys() {
		_ = n.version.setForks(forks) // it does nothing once they are saved
		if !base.Sleep(ctx, forkSaveInterval) {
			return false
		}
	}
	if !base.Sleep(ctx, returnTime) {
		return false
	}
	forks = slices.Clone(forks)
	for i := range forks {
		forks[i].IsOpen = false
	}
	n.Forks().closed.Store(new(time.Now()))
	_ = n.version.setForks(forks) // expireForks repeats it
	q.publish(n.nextVersion())
	return true
}

// anHourOlder returns the forks that are left after a further hour.
func anHourOlder(forks []Fork) (left []Fork) {
	for _, f := range forks {
		if f.Hours++; f.Hours < forkHours {
			left = append(left, f)
		}
	}
	return left
}

// hasMissedEpoch reports whether the list lacks the epoch before the one that is about to begin.
func (l epochs) hasMissedEpoch(next int32) bool {
	return next > firstEpoch && !slices.ContainsFunc(l, func(e Epoch) bool { return e.Number == next-1 })
}

// mayHaveLostAsClassic reports whether a classic master may begin without messages that consumers have
// read. Nothing tells a former slave whether its master was ahead. A crash counts also under SYNC_FLUSH,
// because a snapshot of a running broker that is put back looks the same. A new broker may lack
// messages, because it cannot know whether it has lost its disk, but its log is empty.
func (n *Node) mayHaveLostAsClassic() bool {
	wasSlave := n.version.wasReplaced() || n.version.isShared() && !n.version.isPromoted()
	return wasSlave || n.wasRecovered || n.MayLack() && !isEmpty(n.env.Log)
}

// loadRecoveredEnd learns what has happened to the end of the log while no broker had a role. The store
// notes a crash. A Java slave's directory is noted here, because this start may fail, and the next one
// no longer sees that Java wrote last.
func (n *Node) loadRecoveredEnd() {
	isFromSlave := n.mayHaveBeenJavaSlave()
	if isFromSlave {
		if err := checkpoint.NoteRecoveredEnd(n.env.FS, n.env.Dir, n.env.OpenedAt); err != nil {
			n.env.Logger.Warn("cannot save where the log may have lost its end", "err", err)
		}
	}
	n.wasRecovered, n.stoppedAt = n.env.Crashed || isFromSlave, n.env.OpenedAt
	if !statefile.RecoveredEnd.In(n.env.FS, n.env.Dir).Exists() {
		return
	}
	end, isKnown := checkpoint.ReadRecoveredEnd(n.env.FS, n.env.Dir, n.env.Logger)
	if !isKnown {
		end = checkpoint.RecoveredEnd{}
	}
	n.wasRecovered, n.stoppedAt = n.wasRecovered || !end.IsClean, end.At
}

// noteCaughtUp records that the node has caught up with a master, or has become one. The forks of its
// log then stand for the recovered end, unless they could not be saved.
func (n *Node) noteCaughtUp() {
	if !n.caughtUp.Swap(true) && n.version.hasSavedForks() {
		_ = statefile.RecoveredEnd.In(n.env.FS, n.env.Dir).Remove() // one that stays causes a needless fork
	}
}

// mayHaveBeenJavaSlave reports whether a Java broker has left the store with a last record from another
// address. Nothing else in its directory tells a slave from a master.
func (n *Node) mayHaveBeenJavaSlave() bool {
	if !n.env.FromJava {
		return false
	}
	last, err := n.recordBefore(n.env.OpenedAt)
	if err != nil || last.bytes == nil {
		return err != nil
	}
	m, err := message.Decode(last.bytes)
	return err != nil || m.StoreHost != n.env.StoreHost
}

// mayHaveLostInElection is mayHaveLostAsClassic for a broker that is elected with an in-sync set. A
// controller leaves the winner alone in the set if it has crashed, or was not a member.
func (n *Node) mayHaveLostInElection(epoch int32, set []int64) bool {
	isSafe := settings.AllAckInSyncStateSet.Of(n.env.Config().Settings) && len(set) > 1
	return n.MayLack() || epoch > firstEpoch && !isSafe
}
