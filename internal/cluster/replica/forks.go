package replica

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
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

	// EarlyHours is for how many more hours new groups start at OffsetsTo if they choose the end of a queue.
	// Only a promotion sets it, because the old master may have known groups that the new one is missing.
	// Such a group looks like a new one, and would skip all that was sent since it really began.
	EarlyHours int `json:"earlyHours,omitempty"`
	// OffsetsTo is the position up to which the promoted broker had the first offsets of all groups.
	// Offsets are replicated later than the log, so At would be too late.
	OffsetsTo offset `json:"offsetsTo,omitempty"`
}

// withEarlyStart returns the fork with new groups starting no later than a position, for at least some hours.
func (f Fork) withEarlyStart(at offset, hours int) Fork {
	if f.EarlyHours > 0 {
		at = min(at, f.OffsetsTo)
	}
	f.OffsetsTo, f.EarlyHours = min(at, f.At), max(hours, f.EarlyHours)
	return f
}

// earlyStartOf returns the position at which new groups start because of these forks, or unlimited.
func earlyStartOf(forks []Fork) offset {
	at := unlimited
	for _, f := range forks {
		if f.EarlyHours > 0 {
			at = min(at, f.OffsetsTo)
		}
	}
	return at
}

// Forks are the forks of a log, ordered by position. They are never changed in place.
type Forks struct {
	List []Fork
	// Began is when the last one began, if this broker has been the master ever since and has not
	// restarted. Otherwise it is the zero time.
	Began time.Time

	closed atomic.Pointer[time.Time] // when the other site has returned to this master
}

// Overlaps reports whether the history that List[i] has ended may have been served within the last d.
func (f *Forks) Overlaps(i int, d time.Duration) bool {
	if closed := f.closed.Load(); f.List[i].IsOpen {
		return closed == nil || time.Since(*closed) < d
	}
	return i == len(f.List)-1 && time.Since(f.Began) < d
}

// IsEmpty reports whether no offset can have been given twice.
func (f *Forks) IsEmpty() bool { return len(f.List) == 0 }

// Forks returns the forks of the log. The pointer changes with them, and with the node's role.
func (n *Node) Forks() *Forks { return n.forks.Load() }

// EarlyStart returns the position in the log at which a new group starts if it chooses the end of a
// queue, as long as a promotion may have lost groups. It does not wait for the disk.
func (n *Node) EarlyStart() (at offset, isEarly bool) {
	if known := n.version.earlyStart.Load(); known != nil && *known != unlimited {
		return *known, true
	}
	return 0, false
}

// EndEarlyStart lets new groups start where they choose, and reports whether they were starting early.
// Consumers that are ahead are still set back. Call it within a Change, which tells the slaves.
func (n *Node) EndEarlyStart() (wasEarly bool, err error) {
	_, wasEarly = n.EarlyStart()
	return wasEarly, n.version.changeForks(func(forks []Fork) []Fork {
		for i := range forks {
			forks[i].EarlyHours, forks[i].OffsetsTo = 0, 0
		}
		return forks
	})
}

// publishForks makes Forks return those of the version file.
func (n *Node) publishForks(began time.Time) {
	n.forks.Store(&Forks{List: n.version.current().Forks, Began: began})
}

// withFork returns the forks of a log that continues at f. Those at or after its end give way to it, and so
// do all if there are too many. f then protects the consumers that they have protected.
func withFork(forks []Fork, f Fork) []Fork {
	kept := 0
	for kept < len(forks) && forks[kept].At < f.At {
		kept++
	}
	if kept >= maxForks {
		kept, f.MayBeEarlier = 0, true
	}
	for _, replaced := range forks[kept:] {
		if replaced.MayBeEarlier {
			f.MayBeEarlier, f.IsOpen = true, f.IsOpen || replaced.IsOpen
		}
		if replaced.EarlyHours > 0 {
			f = f.withEarlyStart(replaced.OffsetsTo, replaced.EarlyHours)
		}
	}
	return append(slices.Clone(forks[:kept]), f)
}

// beginForks is called before the node becomes the master, when the log has all that it will get. If that may
// be less than consumers have read, the log has a fork there. A full disk must not prevent the change of role,
// so the fork counts even if it is not saved.
func (n *Node) beginForks(mayHaveLost, hasMissedMaster bool) {
	f := Fork{At: n.inheritedEnd()}
	if !mayHaveLost && !n.wasRestoredTo(f.At) {
		n.publishForks(time.Time{})
		return
	}
	began := time.Now()
	hasGrownSinceCrash := n.stoppedAt < n.env.OpenedAt && !n.caughtUp.Load()
	f.MayBeEarlier = hasMissedMaster || hasGrownSinceCrash
	f.IsOpen = hasMissedMaster && n.epochs.get().last().Number < n.Layout().PromotedIn
	// A master that has only crashed or was restored has replaced nobody who could know further groups.
	isPromotion := hasMissedMaster || n.version.wasSlave()
	if isPromotion {
		f = f.withEarlyStart(n.version.content().offsetsTo(f.At), forkHours)
	}
	n.logFork(f)
	if err := n.version.changeForks(func(forks []Fork) []Fork { return withFork(forks, f) }); err != nil {
		n.env.Logger.Warn("cannot save where the log may have lost its end", "err", err)
	}
	n.publishForks(began)
}

// logFork tells the operator for how long consumers are protected.
func (n *Node) logFork(f Fork) {
	if f.At == 0 {
		return // the first master of a new replica group
	}
	n.env.Logger.Info("as a precaution, consumers that are ahead of this log are set back for a day; a crash under SYNC_FLUSH loses nothing, "+
		"but after a loss of messages, seek a group whose consumers stay suspended for longer", "physicalOffset", f.At)
	if f.EarlyHours > 0 {
		n.env.Logger.Info("the old master may have known further consumer groups, so for a day new groups start from an earlier offset; "+
			"seek a group that was new at the failover and starts again later than that", "physicalOffset", f.OffsetsTo)
	}
}

// recordBefore returns the last record of the log before a position, if there is one.
func (n *Node) recordBefore(end offset) (record, error) {
	first, _ := n.env.Log.Range()
	return lastRecord(n.env.Log, first, end, func(record) (bool, error) { return true, nil })
}

// inheritedEnd returns the end of the log before this master's own records. The store of a standalone broker
// leads from the start, so it may have delivered delayed messages at the offsets of lost ones already.
func (n *Node) inheritedEnd() offset {
	if n.env.InGroup {
		return endOf(n.env.Log)
	}
	return n.env.OpenedAt
}

// wasRestoredTo reports whether the store is from a backup whose log has this end. Consumers may have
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
	return n.version.follow(master, endOf(n.env.Log))
}

// expireForks counts a master's hours in its forks, and drops those that have had their time. Slaves
// learn of that by a new version. They would otherwise bring an old fork back at their promotion.
//
// Forks returns the same list until all have ended, because a new one makes the broker forget what it has served.
func (n *Node) expireForks(ctx context.Context, q *Quorum) {
	for len(n.version.current().Forks) > 0 {
		next := time.Now().Add(time.Hour)
		for n.version.retrySavingForks() != nil && time.Now().Before(next) { // a restart would forget an unsaved fork
			if !base.Sleep(ctx, forkSaveInterval) {
				return
			}
		}
		if !base.Sleep(ctx, time.Until(next)) {
			return
		}
		hasEnded := false
		_ = n.version.changeForks(func(forks []Fork) []Fork { // if that is not saved, the next start has them for longer
			older := anHourOlder(forks)
			hasEnded = len(older) < len(forks) || earlyStartOf(older) != earlyStartOf(forks)
			return older
		})
		if hasEnded {
			q.publish(n.nextVersion())
		}
	}
	n.publishForks(time.Time{})
}

func (n *Node) hasOpenFork() bool {
	return slices.ContainsFunc(n.version.current().Forks, func(f Fork) bool { return f.IsOpen })
}

// closeForks waits until every member of the other sites follows this master or has been removed, and
// then closes the open forks.
func (n *Node) closeForks(ctx context.Context, q *Quorum) {
	for !q.hasMetStandbys() {
		if !base.Sleep(ctx, forkSaveInterval) {
			return
		}
	}
	if !base.Sleep(ctx, returnTime) {
		return
	}
	n.Forks().closed.Store(new(time.Now()))
	_ = n.version.changeForks(func(forks []Fork) []Fork { // the next version saves them too
		for i := range forks {
			forks[i].IsOpen = false
		}
		return forks
	})
	q.publish(n.nextVersion())
}

// anHourOlder returns the forks that are left after a further hour.
func anHourOlder(forks []Fork) (left []Fork) {
	for _, f := range forks {
		if !f.IsOpen {
			f.Hours++
		}
		// The early start ends also in an open fork, whose old site may never return.
		f.EarlyHours = max(f.EarlyHours-1, 0)
		if f.Hours < forkHours {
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
	mayLackReadMessages := n.MayLack() && !isEmpty(n.env.Log)
	return n.version.wasSlave() || n.wasRecovered || mayLackReadMessages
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
	mayLagBehindOldMaster := epoch > firstEpoch && !isSafe
	return n.MayLack() || mayLagBehindOldMaster
}
