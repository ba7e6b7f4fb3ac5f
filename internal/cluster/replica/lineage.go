package replica

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// maxSteps bounds a lineage. The oldest steps are dropped.
const maxSteps = 64

// A Step is an event in the history of a group's tables: the promotion of a master, or the changes
// that administrators made while one process of that master ran.
type Step struct {
	// Run names the time from a broker's promotion until it next copies tables or starts as a classic
	// slave. Restarts as a master do not end it.
	Run string `json:"run"`
	// Process names the process that made the changes, and is empty for the promotion. A master that
	// is started from a backup thus never repeats a step.
	Process string `json:"process,omitempty"`
	Epoch   int32  `json:"epoch,omitempty"`
	Version int64  `json:"version"` // of the promotion or the last change
}

// A Lineage lists the steps that led to a member's tables, oldest first. Slaves copy it with the
// tables. Unlike a version, it shows without a clock whether tables have missed a change.
type Lineage []Step

// with returns the lineage after a further step.
func (l Lineage) with(s Step) Lineage {
	last := l.last()
	replacesLast := len(l) > 0 && last.Run == s.Run && last.Process == s.Process
	if replacesLast {
		l = l[:len(l)-1]
	}
	return append(slices.Clone(l[max(len(l)+1-maxSteps, 0):]), s)
}

func (l Lineage) last() Step {
	if len(l) == 0 {
		return Step{}
	}
	return l[len(l)-1]
}

// has reports whether s has led to these tables. A step that may have been dropped counts.
func (l Lineage) has(s Step) bool {
	mayHaveBeenDropped := len(l) >= maxSteps && s.Version < l[0].Version
	includes := func(own Step) bool { return own.Run == s.Run && own.Process == s.Process && own.Version >= s.Version }
	return mayHaveBeenDropped || slices.ContainsFunc(l, includes)
}

// lacksChangeOf reports whether these tables have missed the last change of the other ones.
func (l Lineage) lacksChangeOf(other Lineage) bool {
	for _, s := range slices.Backward(other) {
		if s.Process != "" {
			return !l.has(s)
		}
	}
	return false
}

// lacksRunOf reports whether these tables are known to have nothing of the last run of the other ones.
func (l Lineage) lacksRunOf(other Lineage) bool {
	last := other.last()
	return len(l) > 0 && len(other) > 0 && !l.has(last) && !l.hasRun(last.Run)
}

func (l Lineage) hasRun(run string) bool {
	return slices.ContainsFunc(l, func(s Step) bool { return s.Run == run })
}

// compareTables returns a positive number if the tables a are newer than b, and a negative one if
// they are older. The versions, and with them the clocks, decide only if both or neither have
// missed something.
func compareTables(a, b VersionResponse) int {
	if len(a.Lineage) == 0 || len(b.Lineage) == 0 {
		return cmp.Compare(a.Version, b.Version)
	}
	missed := func(byA, byB bool) int {
		switch {
		case byA == byB:
			return 0
		case byA:
			return -1
		}
		return 1
	}
	x, y := a.Lineage, b.Lineage
	return cmp.Or(missed(x.lacksChangeOf(y), y.lacksChangeOf(x)), cmp.Compare(x.last().Epoch, y.last().Epoch),
		missed(!x.has(y.last()), !y.has(x.last())), cmp.Compare(a.Version, b.Version))
}

// goesOnFrom reports whether a slave's lineage passes through the present run of its master. Under a
// controller it must end there, since an old master may be elected before it has copied anything.
func (n *Node) goesOnFrom(slave, master Lineage) bool {
	if n.protocol == controlled {
		slave = slave[max(len(slave)-1, 0):]
	}
	return slave.hasRun(master.last().Run)
}

var errMasterIsBehind = errors.New("this slave keeps its log and tables, and does not follow")

// checkMasterIsCurrent returns an errMasterIsBehind if following would undo what the group has
// confirmed. common is where the two logs stop matching.
//
// A slave normally gives up what its master lacks, because that master was elected or promoted in
// spite of it. But nobody has chosen a master that was started from a backup, with an empty disk,
// or again after it had been replaced. Only the operator can decide between the two states then.
func (n *Node) checkMasterIsCurrent(master remoteLog, theirs VersionResponse, common offset) error {
	first, end := n.env.Log.Range()
	wouldDropWholeLog := common == first && first < end
	mayHaveLostItsDisk := theirs.Unproven && master.first == 0
	if wouldDropWholeLog && mayHaveLostItsDisk {
		return fmt.Errorf("the master at %s has none of these messages and has never had a slave, so it may have lost its disk: %w. "+
			"To continue with this log, restart this broker as the master and the other as its slave. "+
			"To continue with the master's, set inSyncReplicas=1 there or give this broker an empty store", master.Addr, errMasterIsBehind)
	}
	own := n.version.current().Lineage
	wouldUndoChange := theirs.Lineage.lacksChangeOf(own)
	// A master that knows our last step has come after it, so it may replace the end of our log.
	wouldDropRecords := !theirs.Lineage.has(own.last()) && common < end
	if n.goesOnFrom(own, theirs.Lineage) && (wouldUndoChange || wouldDropRecords) {
		return fmt.Errorf("the master at %s is in an earlier state than this broker, as after a backup was restored or a replaced master was started: %w. "+
			"Restart the master while this broker runs, and it fetches what it is missing. If it has stored or changed anything meanwhile, "+
			"make this broker the master, or discard its state: stop it and remove %s", master.Addr, errMasterIsBehind, n.version.file.Path)
	}
	return nil
}
