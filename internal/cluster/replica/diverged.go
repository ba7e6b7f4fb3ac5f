package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

var errLaterHistory = errors.New("this broker does not become the master")

// checkDivergedSlave is for a starting master whose log differs from a slave's after common. It returns
// an errLaterHistory if the group continued at that slave after the local log had ended.
//
// That happens when a snapshot is put back whose last records a takeover or a power loss has lost
// since, or when a replaced master is started as a master again. Such a master would give queue
// offsets a second time. It does not set its own end aside either, because it may have acknowledged
// those messages while the slave was down. Only the operator can choose between the two logs.
//
// Under a controller, the election has made that choice.
func (n *Node) checkDivergedSlave(ctx context.Context, slave remoteLog, common offset) error {
	if n.protocol == classic {
		later, err := n.hasLaterHistory(ctx, slave, common)
		if err != nil {
			return err
		}
		if later {
			base.Reached("slave-has-later-history")
			return fmt.Errorf("the slave at %s has a later history, which differs from this log after %d, as when a snapshot was put back or a replaced master was started: %w. "+
				"To continue with the slave's log, restart it as the master and this broker as its slave, or move this store away. "+
				"To continue with this log, stop the slave and remove its %s", slave.Addr, common, errLaterHistory, statefile.TablesVersion.Rel())
		}
	}
	n.env.Logger.Warn("a slave has another history, so nothing is taken from it", "addr", slave.Addr, "physicalOffset", common)
	return nil
}

// hasLaterHistory reports whether a slave has followed this broker's last run, and has then got a
// promotion, a change or messages that came after all that this broker has.
func (n *Node) hasLaterHistory(ctx context.Context, slave remoteLog, common offset) (bool, error) {
	theirs, err := slave.version(ctx)
	own := n.version.current().Lineage
	if err != nil || !n.goesOnFrom(theirs.Lineage, own) {
		return false, err
	}
	if !own.has(theirs.Lineage.last()) {
		return true, nil
	}
	// One master has written both logs, and has lost the end of one before it wrote the other.
	// So their store times come from the same clock.
	first, end := n.env.Log.Range()
	last, err := lastRecord(n.env.Log, first, end, func(record) (bool, error) { return true, nil })
	if err != nil {
		return false, err
	}
	at, size := max(common, slave.first), offset(n.env.Log.FileSize())
	next, err := slave.record(ctx, at)
	if err == nil && next == nil { // the filler that ends a file
		next, err = slave.record(ctx, at-at%size+size)
	}
	ourLast, ourErr := message.Decode(last.bytes)
	theirNext, theirErr := message.Decode(next)
	bothAreRecords := ourErr == nil && theirErr == nil
	return bothAreRecords && theirNext.StoreTimestamp > ourLast.StoreTimestamp, err
}
